//! The codec of a failed probe's message, which a MailDomain's condition carries to other processes.

use crate::{Failed, ProbeError, Way};

/// Starts the text of a [`ProbeError::Imap`].
pub(crate) const IMAP_MARK: &str = "IMAP at ";

/// An error of both ways is written once.
pub(crate) fn encode(errors: &[(Way, ProbeError)]) -> String {
    let words: Vec<_> = errors.iter().map(|(way, error)| (way, error.to_string())).collect();
    match words.as_slice() {
        [(one, why), (other, same)] if why == same => format!("{one} and {other}: {why}"),
        words => words.iter().map(|(way, why)| format!("{way}: {why}")).collect::<Vec<_>>().join("; "),
    }
}

impl Failed {
    /// The ways that a message names, each with whether IMAP failed. Any other text names none.
    pub fn decode(message: &str) -> Vec<(Way, bool)> {
        let [first, second] = Way::ALL;
        let found = [
            message.strip_prefix(&format!("{first} and {second}: ")).map(|why| [Some(why), Some(why)]),
            message.strip_prefix(&format!("{second}: ")).map(|why| [None, Some(why)]),
            message
                .strip_prefix(&format!("{first}: "))
                .map(|why| [Some(why), why.split_once(&format!("; {second}: ")).map(|(_, why)| why)]),
        ];
        let errors = Way::ALL.into_iter().zip(found.into_iter().flatten().flatten());
        errors.filter_map(|(way, why)| Some((way, why?.starts_with(IMAP_MARK)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ImapError;

    #[test]
    fn every_pair_of_errors_is_read_back() {
        let host = || "mail-submission".to_owned();
        let error = |kind| match kind {
            0 => None,
            1 => Some(ProbeError::NotSent { host: host(), reason: "451 IMAP at fault".to_owned() }),
            2 => Some(ProbeError::Resolve { host: host(), reason: "unknown".to_owned() }),
            3 => Some(ProbeError::NotFound(30)),
            _ => Some(ProbeError::Imap {
                host: host(),
                source: ImapError::from(std::io::Error::other("closed")),
            }),
        };
        for pair in (0..5).flat_map(|first| (0..5).map(move |second| [first, second])) {
            let ways = || Way::ALL.into_iter().zip(pair);
            let failed = Failed(ways().filter_map(|(way, kind)| Some((way, error(kind)?))).collect());
            let expected: Vec<_> =
                ways().filter(|(_, kind)| *kind > 0).map(|(way, kind)| (way, kind == 4)).collect();
            assert_eq!(Failed::decode(&failed.to_string()), expected, "{failed}");
        }
    }
}
