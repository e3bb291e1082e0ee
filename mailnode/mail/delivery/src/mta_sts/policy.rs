//! The TXT record (RFC 8461 3.1) and the policy file (RFC 8461 3.2) of MTA-STS.

use std::time::Duration;

use quorumail_smtp_client::matches_host;

use crate::{PolicyKind, TlsPolicy};

/// RFC 8461 3.2: about one year, in seconds.
const MAX_AGE: u64 = 31_557_600;
/// MX patterns of one policy, and the length of each.
const MAX_PATTERNS: usize = 256;
const MAX_PATTERN: usize = 255;

/// What a sender does when a host fails the policy (RFC 8461 5).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Enforce,
    Testing,
    None,
}

const MODES: [(&str, Mode); 3] =
    [("enforce", Mode::Enforce), ("testing", Mode::Testing), ("none", Mode::None)];

/// A valid policy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Policy {
    pub(crate) mode: Mode,
    pub(crate) mx: Vec<String>,
    pub(crate) max_age: Duration,
}

/// The policy id in the TXT records of `_mta-sts.DOMAIN`; `None` unless exactly one of them is an MTA-STS record.
pub(crate) fn id(records: &[String]) -> Option<&str> {
    let mut ours =
        records.iter().filter_map(|record| record.strip_prefix("v=STSv1")?.trim_start().strip_prefix(';'));
    let (Some(fields), None) = (ours.next(), ours.next()) else { return None };
    let id = fields.split(';').find_map(|field| field.trim().strip_prefix("id="))?;
    ((1..=32).contains(&id.len()) && id.bytes().all(|octet| octet.is_ascii_alphanumeric())).then_some(id)
}

impl Policy {
    /// Unknown fields are ignored, and so are repetitions of all fields but `mx`.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let values = |name: &'static str| {
            let fields = text.trim_start_matches('\u{feff}').lines().filter_map(|line| line.split_once(':'));
            fields.filter(move |(key, _)| key.trim() == name).map(|(_, value)| value.trim())
        };
        if values("version").next() != Some("STSv1") {
            return Err("the version is not STSv1");
        }
        let mode = values("mode").next().and_then(|mode| MODES.iter().find(|(name, _)| *name == mode));
        let (_, mode) = *mode.ok_or("the mode is not enforce, testing or none")?;
        let seconds = values("max_age").next().and_then(|seconds| seconds.parse::<u64>().ok());
        let max_age = Duration::from_secs(seconds.ok_or("max_age is not a number")?.min(MAX_AGE));
        let mx: Vec<_> =
            values("mx").map(|pattern| pattern.trim_end_matches('.').to_ascii_lowercase()).collect();
        if mx.len() > MAX_PATTERNS {
            return Err("it has too many mx fields");
        }
        if !mx.iter().all(|pattern| is_pattern(pattern)) {
            return Err("an mx field is not a host name");
        }
        if mx.is_empty() && mode != Mode::None {
            return Err("it has no mx field");
        }
        Ok(Self { mode, mx, max_age })
    }

    /// RFC 8461 4.1.
    pub(crate) fn lists(&self, host: &str) -> bool {
        self.mx.iter().any(|pattern| matches_host(pattern, host))
    }

    /// The policy as TLS reports show it.
    pub(crate) fn describe(&self) -> TlsPolicy {
        let mut strings = vec!["version: STSv1".to_owned()];
        strings.extend(
            MODES.iter().filter(|(_, mode)| *mode == self.mode).map(|(name, _)| format!("mode: {name}")),
        );
        strings.extend(self.mx.iter().map(|pattern| format!("mx: {pattern}")));
        strings.push(format!("max_age: {}", self.max_age.as_secs()));
        TlsPolicy { kind: PolicyKind::Sts, strings, mx_patterns: self.mx.clone() }
    }
}

fn is_pattern(pattern: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.bytes().all(|octet| octet.is_ascii_alphanumeric() || b"-_".contains(&octet))
    };
    pattern.len() <= MAX_PATTERN && pattern.strip_prefix("*.").unwrap_or(pattern).split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str =
        "version: STSv1\r\nmode: enforce\r\nmx: MX.x.org\r\nmx:*.mail.x.org.\nmax_age: 86400\r\n";

    #[test]
    fn exactly_one_record_with_a_valid_id_announces_a_policy() {
        let of = |records: &[&str]| {
            id(&records.iter().map(|record| (*record).to_owned()).collect::<Vec<_>>()).map(str::to_owned)
        };
        assert_eq!(of(&["v=spf1 -all", "v=STSv1; id=2026a;"]).as_deref(), Some("2026a"));
        assert_eq!(of(&["v=STSv1;x=y;id=1"]).as_deref(), Some("1"));
        assert_eq!(of(&["v=STSv1; id=1", "v=STSv1; id=2"]), None);
        for bad in ["v=STSv1;", "v=STSv10; id=1", "id=1; v=STSv1", "v=STSv1; id=", "v=STSv1; id=a/b"] {
            assert_eq!(of(&[bad]), None, "{bad}");
        }
    }

    #[test]
    fn a_wildcard_stands_for_exactly_one_label() {
        let policy = Policy::parse(GOOD).unwrap();
        assert!(policy.lists("mx.x.org") && policy.lists("a.mail.x.org"));
        for host in ["x.org", "mail.x.org", "a.b.mail.x.org", "amx.x.org", "mx.x.org.y.org"] {
            assert!(!policy.lists(host), "{host}");
        }
    }

    #[test]
    fn unknown_and_repeated_fields_are_ignored() {
        assert_eq!(Policy::parse(&format!("{GOOD}mode: none\nextension: 1\n\n")), Policy::parse(GOOD));
        assert_eq!(Policy::parse(&GOOD.replace("86400", "9999999999")).unwrap().max_age.as_secs(), MAX_AGE);
        assert_eq!(Policy::parse("version: STSv1\nmode: none\nmax_age: 1").unwrap().mode, Mode::None);
    }

    #[test]
    fn a_malformed_policy_is_refused() {
        let many = "mx: a.org\n".repeat(MAX_PATTERNS) + "max_age";
        for (old, new) in [
            ("STSv1", "STSv2"),
            ("enforce", "strict"),
            ("86400", "-1"),
            ("mx:", "xm:"),
            ("MX.x", "a.*"),
            ("max_age", &many),
        ] {
            assert!(Policy::parse(&GOOD.replace(old, new)).is_err(), "{new}");
        }
        assert!(Policy::parse("<html>not found</html>").is_err());
    }
}
