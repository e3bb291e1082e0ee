//! Recognises the message that an uptime probe submits to its own mailbox.
//!
//! A message for one mailbox normally bypasses the queue. This one does not, so that probes fail when the queue stalls.

use quorumail_message::Address;
use quorumail_store::{Directory, Resolution};

/// The operator names a probe's mailbox with this and 16 hexadecimal digits.
const PREFIX: &str = "quorumail-probe-";

/// Whether this is the envelope of a submitted probe. The probe on port 25 has the null reverse-path.
pub(crate) fn is_submitted(reverse_path: Option<&Address>, recipient: &Address) -> bool {
    has_probe_name(recipient) && reverse_path == Some(recipient)
}

/// Whether mail for the recipient goes to a probe's mailbox. Only the operator knows that address.
pub(crate) fn is_mailbox(directory: &Directory, recipient: &Address) -> bool {
    // Not if it only reaches a catch-all.
    has_probe_name(recipient)
        && matches!(directory.resolve(recipient), Resolution::Mailbox(mailbox) if mailbox.address == *recipient)
}

fn has_probe_name(address: &Address) -> bool {
    let is_random =
        |suffix: &str| suffix.len() == 16 && suffix.bytes().all(|digit| digit.is_ascii_hexdigit());
    address.local().strip_prefix(PREFIX).is_some_and(is_random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_mail_from_a_probe_mailbox_to_itself_is_a_submitted_probe() {
        let [probe, user] = ["quorumail-probe-0123456789abcdef@x.org", "quorumail-probe-team@x.org"]
            .map(|text| text.parse::<Address>().unwrap());
        assert!(is_submitted(Some(&probe), &probe));
        assert!(!is_submitted(None, &probe) && !is_submitted(Some(&user), &probe));
        assert!(!is_submitted(Some(&user), &user));
    }
}
