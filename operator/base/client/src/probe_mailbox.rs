//! Recognizes the temporary mailboxes that probes create, so that listings and restores can skip them.

use quorumail_proto::admin::MailboxEntry;

/// What the addresses of probes begin with.
pub const LOCAL_PART: &str = "quorumail-probe-";
/// Revision by which the mailboxes of probes are told from those of resources and of people.
pub const REVISION: &str = "probe";

/// Whether an entry of the directory is the mailbox of a probe.
pub fn is_probe(entry: &MailboxEntry) -> bool {
    is_made_by_probe(&entry.address, &entry.revision)
}

/// Whether a mailbox with this address and revision belongs to a probe.
pub fn is_made_by_probe(address: &str, revision: &str) -> bool {
    revision == REVISION && address.starts_with(LOCAL_PART)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_probe_made_is_a_mailbox_of_a_probe() {
        let entry = |address: &str, revision: &str| MailboxEntry {
            address: address.to_owned(),
            revision: revision.to_owned(),
            ..MailboxEntry::default()
        };
        assert!(is_probe(&entry("quorumail-probe-00aa@example.org", "probe")));
        // A person's, whatever it is called.
        assert!(!is_probe(&entry("quorumail-probe-00aa@example.org", "r1-abc")));
        assert!(!is_probe(&entry("alice@example.org", "probe")));
    }
}
