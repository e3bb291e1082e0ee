//! The codec of the condition with which a resource waits for the approvers of one support desk.

use quorumail_crds::condition::{Observed, kind, reason};

const MARK: &str = " awaits approval at the support desk ";

/// `meanwhile` is empty, or begins with a semicolon.
pub(super) fn condition(subject: &str, desk: &str, meanwhile: &str) -> Observed {
    Observed::no(kind::READY, reason::AWAITING_APPROVAL, format!("{subject}{MARK}{desk}{meanwhile}"))
}

/// The address of the desk, from the message of such a condition.
pub fn of(message: &str) -> Option<&str> {
    message.split_once(MARK)?.1.split(';').next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_desk_is_read_back() {
        for meanwhile in ["", "; the previous rights stay in force"] {
            assert_eq!(of(&condition("the change", "help@x.org", meanwhile).message), Some("help@x.org"));
        }
        assert_eq!(of("the change was rejected by ann: ask the support desk help@x.org"), None);
    }
}
