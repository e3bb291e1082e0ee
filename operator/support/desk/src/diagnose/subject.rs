//! Tells findings of one [`Cause`] apart. A [`Finding`] is released and cannot gain a field, so its text holds this.

use super::{Cause, Finding};

const MAIL_TO: &str = "mail to ";
const MAIL_FROM: &str = "mail from ";
const LACKS_RIGHT: &str = " has no permission to ";

/// What a finding about an address concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Subject {
    /// The mail that was sent to it.
    IncomingMail,
    /// The mail that it has sent.
    OutgoingMail,
    /// A permission that its Mailbox denies.
    Permission,
}

impl Subject {
    /// The text of a finding with this subject.
    pub(super) fn text(self, address: &str, rest: &str) -> String {
        match self {
            Self::IncomingMail => format!("{MAIL_TO}{address} {rest}"),
            Self::OutgoingMail => format!("{MAIL_FROM}{address} {rest}"),
            Self::Permission => format!("{address}{LACKS_RIGHT}{rest}"),
        }
    }
}

impl Finding {
    /// Its subject, if its cause has several.
    pub fn subject(&self) -> Option<Subject> {
        match self.cause {
            Cause::PermissionDenied => self.text.contains(LACKS_RIGHT).then_some(Subject::Permission),
            _ if self.text.starts_with(MAIL_TO) => Some(Subject::IncomingMail),
            _ => self.text.starts_with(MAIL_FROM).then_some(Subject::OutgoingMail),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_subject_is_read_back() {
        for (cause, subject) in [
            (Cause::RecentRefusals, Subject::IncomingMail),
            (Cause::DeliveryProblems, Subject::OutgoingMail),
            (Cause::PermissionDenied, Subject::Permission),
        ] {
            assert_eq!(Finding::note(cause, subject.text("a@x.org", "send")).subject(), Some(subject));
        }
        assert_eq!(
            Finding::note(Cause::PermissionDenied, "a@x.org has no password".to_owned()).subject(),
            None
        );
    }
}
