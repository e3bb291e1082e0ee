//! What a signed-in user does with their own quarantine.

use quorumail_locale::Locale;
use quorumail_store::{MailboxRecord, QuarantinedMessage};

use crate::{Quarantine, QuarantineError, Releaser, text::Summary};

/// The reason in the mail log.
pub(crate) const BY_USER: &str = "by the user";

impl Quarantine {
    /// The number of messages that are held for a mailbox.
    pub async fn count(&self, mailbox: &MailboxRecord) -> Result<u64, QuarantineError> {
        Ok(self.state(mailbox).await?.map_or(0, |state| state.messages))
    }

    /// A message as its recipient sees it.
    pub fn summary(&self, mailbox: &MailboxRecord, message: &QuarantinedMessage) -> Summary {
        self.summary_in(&Locale::default(), mailbox, message)
    }

    /// The same, with the times as the recipient reads them.
    pub fn summary_in(
        &self,
        locale: &Locale,
        mailbox: &MailboxRecord,
        message: &QuarantinedMessage,
    ) -> Summary {
        Summary::new(locale, mailbox, message, self.expiry(message))
    }

    /// Moves a message into the INBOX, unless it is [dangerous](QuarantineError::Dangerous).
    pub async fn release_own(&self, mailbox: &MailboxRecord, number: u64) -> Result<(), QuarantineError> {
        self.release_because(mailbox, number, Releaser::User, None, BY_USER).await
    }

    /// Like [`Quarantine::delete`], but skips recalled messages, so that their recall can be undone.
    pub async fn delete_own(
        &self,
        mailbox: &MailboxRecord,
        mut numbers: Vec<u64>,
    ) -> Result<Vec<u64>, QuarantineError> {
        let mut recalled = self.list(Some(mailbox), None, None, usize::MAX).await?;
        recalled.retain(|(_, message)| message.hold_reason().recall().is_some());
        numbers.retain(|number| recalled.iter().all(|(_, message)| message.number != *number));
        self.delete_by(mailbox, numbers, None, true).await
    }
}
