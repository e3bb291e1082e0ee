//! Recognizes a message under another UID, or in another folder.

use super::ledger::hash;
use crate::import::server::state::IDENTIFYING;

/// The first value of a header field, without white space.
pub(super) fn field(header: &str, name: &str) -> String {
    let mut lines = header.lines().take_while(|line| !line.is_empty());
    let first = lines.find_map(|line| {
        line.split_once(':').filter(|(known, _)| known.trim_end().eq_ignore_ascii_case(name))
    });
    let folded = lines.take_while(|line| line.starts_with([' ', '\t']));
    first.map(|(_, value)| value).into_iter().chain(folded).flat_map(str::split_ascii_whitespace).collect()
}

/// The time of arrival counts only without a Message-ID and a Date, because restoring a Maildir can change it.
pub(super) fn fingerprint(header: &str, size: u64, arrived_millis: i64) -> u64 {
    let fields = IDENTIFYING.map(|name| field(header, name));
    let arrived = if fields[..2].iter().all(String::is_empty) { arrived_millis / 1000 } else { 0 };
    hash(&[fields.join("\n").as_bytes(), &size.to_be_bytes(), &arrived.to_be_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_identifying_fields_count() {
        let selected = "Subject: a b\r\nMessage-ID: <1@a>\r\n\r\n";
        let whole =
            "Received: x\r\n Subject: no\r\nmessage-id:\r\n <1@a>\r\nSubject: a\r\n\tb\r\n\r\nFrom: body";
        assert_eq!(fingerprint(selected, 9, 1000), fingerprint(whole, 9, 2000));
        assert_ne!(fingerprint(selected, 9, 0), fingerprint(selected, 10, 0));
        assert_ne!(fingerprint(selected, 9, 0), fingerprint(&selected.replace('1', "2"), 9, 0));
        assert_ne!(fingerprint("Subject: a\r\n", 9, 1000), fingerprint("Subject: a\r\n", 9, 2000));
    }
}
