//! Reads and changes a user's forwarding and sender lists.

use std::time::Duration;

use bytes::Bytes;
use quorumail_store::{MailSettings, MailboxId, Op, Refusal, TAGGED_LEVEL};

use crate::{
    groups::{self, CommandFailure, DIRECTORY, Groups},
    mailbox::MailboxError,
};

const WRITE_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a change is tried while other sessions change the settings too.
const MAX_ATTEMPTS: usize = 8;

/// The settings of a mailbox, with every change that was acknowledged before the call. The caller checks rights.
pub async fn get(groups: &Groups, mailbox: MailboxId) -> Result<MailSettings, MailboxError> {
    if groups.consensus.level() < TAGGED_LEVEL {
        return Err(MailboxError::Unavailable);
    }
    groups.directory_is_current().await.map_err(|_| MailboxError::Unavailable)?;
    Ok(groups.directory().mail_settings(mailbox).as_deref().cloned().unwrap_or_default())
}

/// Applies `edit` to the current settings, and returns whether that changed them.
///
/// Fails with [`MailboxError::Cannot`] beyond the limits of [`MailSettings::check`].
pub async fn change(
    groups: &Groups,
    mailbox: MailboxId,
    edit: impl Fn(&mut MailSettings),
) -> Result<bool, MailboxError> {
    for _ in 0..MAX_ATTEMPTS {
        let current = get(groups, mailbox).await?;
        let mut settings = current.clone();
        edit(&mut settings);
        if settings == current {
            return Ok(false);
        }
        settings.check().map_err(MailboxError::Cannot)?;
        let op = Op::SetMailSettings { mailbox, settings, restore: false };
        match groups.propose(DIRECTORY, groups::random_command(), op, Bytes::new(), WRITE_TIMEOUT).await {
            Ok(_) => return Ok(true),
            Err(CommandFailure::Refused(Refusal::Conflict(_))) => {}
            Err(CommandFailure::Refused(refusal)) => return Err(MailboxError::Cannot(refusal.to_string())),
            Err(CommandFailure::Unavailable(reason)) => {
                tracing::warn!(%mailbox, reason, "failed to save mail settings");
                return Err(MailboxError::Unavailable);
            }
        }
    }
    Err(MailboxError::Unavailable)
}
