//! The syntax of a directory record's revision: `FINGERPRINT[!DOMAIN,...][@NAMESPACE]`.
//!
//! The operator writes it and the state machine stores it uninterpreted, at every format level. Only routing reads it,
//! to keep a tenant's unverified domains from other namespaces.

use std::fmt;

const UNVERIFIED: char = '!';
const NAMESPACE: char = '@';

/// The parts of a revision.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Revision<'a> {
    /// Identifies the desired state.
    pub fingerprint: &'a str,
    /// Of a domain: its own name and aliases, as far as the namespace has not proven that it owns them.
    pub unverified: Vec<&'a str>,
    /// The tenant that owns the record. Absent or empty for the MailCluster's own namespace.
    pub namespace: Option<&'a str>,
}

impl<'a> Revision<'a> {
    /// Ends the fingerprint of a mailbox that should have `send_as`. A mailnode of version 0.1.0 drops that field but
    /// stores the revision; the suffix reveals this after the update.
    pub const SEND_AS_SUFFIX: &'static str = "+send-as";
    /// In the fingerprint of a domain or mailbox that should have `filters`, for the same reason.
    pub const FILTERS_MARK: &'static str = "+filters";

    /// Part of the fingerprint of a mailbox with a sending limit of its own; see [`Revision::SEND_AS_SUFFIX`].
    pub const SENDING_LIMIT_MARK: &'static str = "+limit";
    /// Part of the fingerprint of a mailbox with shares; see [`Revision::SEND_AS_SUFFIX`].
    pub const SHARES_MARK: &'static str = "+shares";
    /// Part of the fingerprint of a mailbox with a Sieve script or an automatic reply, for the same reason.
    pub const SIEVE_MARK: &'static str = "+sieve";
    /// Part of the fingerprint of a mailbox with a retention, for the same reason.
    pub const RETENTION_MARK: &'static str = "+retention";
    /// Part of the fingerprint of a mailbox that allows or forbids its user's forwarding, for the same reason.
    pub const USER_FORWARDING_MARK: &'static str = "+forward";

    /// Any text is a revision.
    pub fn parse(text: &'a str) -> Self {
        let (head, namespace) = match text.split_once(NAMESPACE) {
            // Mailnodes append `-` while a change is only partly applied; no namespace ends with one.
            Some((head, namespace)) => (head, Some(namespace.trim_end_matches('-'))),
            None => (text, None),
        };
        let (fingerprint, names) = head.split_once(UNVERIFIED).unwrap_or((head, ""));
        Self { fingerprint, unverified: names.split_terminator(',').collect(), namespace }
    }
}

impl fmt::Display for Revision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.fingerprint)?;
        if !self.unverified.is_empty() {
            write!(f, "{UNVERIFIED}{}", self.unverified.join(","))?;
        }
        self.namespace.map_or(Ok(()), |namespace| write!(f, "{NAMESPACE}{namespace}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_revisions_keep_their_meaning() {
        for (text, fingerprint, unverified, namespace) in [
            ("r1-00", "r1-00", vec![], None),
            ("restored@", "restored", vec![], Some("")),
            ("r1-00@team-a", "r1-00", vec![], Some("team-a")),
            ("r1-00!a.org,b.org@team-a", "r1-00", vec!["a.org", "b.org"], Some("team-a")),
        ] {
            let revision = Revision { fingerprint, unverified, namespace };
            assert_eq!(Revision::parse(text), revision);
            assert_eq!(revision.to_string(), text);
        }
    }
}
