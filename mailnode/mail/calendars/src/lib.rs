//! Calendars and address books, for any protocol: their storage, rights, scheduling and free times. ADR 52.
//!
//! They are records in the data of a mailbox, and so are replicated, moved, backed up and purged with it. An [`Account`]
//! opens a [`Collection`] with the rights of one user. Invitations are written to an [`outbox`] in the commit that
//! changes the event. They travel as mail, also between our own users, and [`incoming`] applies them at delivery.

mod account;
mod answers;
mod audience;
mod batch;
mod changes;
mod collection;
mod departures;
mod edit;
pub mod failures;
pub mod free_busy;
mod hold;
pub mod import;
pub mod incoming;
pub mod invitation;
mod item;
mod keys;
mod moved;
mod organizer;
pub mod outbox;
mod preferences;
pub mod recall;
mod reminders;
#[cfg(test)]
mod samples;
mod scheduling;
mod search;
mod sharing;
pub mod subscription;
pub mod trash;
pub mod upcoming;

use quorumail_access::{groups, mailbox::MailboxError};

pub use crate::{
    account::Account,
    audience::{Audience, sharing_with},
    changes::Changes,
    collection::{Collection, Kind, Properties},
    edit::{Change, Written},
    item::{Entry, Item, MAX_ITEM_BYTES, check_name},
    reminders::Reminders,
    sharing::{Role, acl_names},
};

/// Why an operation failed. The texts are for users.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Also for what the user may not see.
    #[error("it does not exist")]
    NotFound,
    /// A collection of this name exists.
    #[error("it already exists")]
    Exists,
    /// The user lacks a right.
    #[error("{0}")]
    Forbidden(&'static str),
    /// The item is not in the state that the request requires.
    #[error("it was changed in the meantime")]
    Modified,
    /// The content or a name is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The item with this name has the UID.
    #[error("another item has this UID")]
    UidConflict(String),
    /// An item, or an invitation for it, is over its limit.
    #[error("{}", quorumail_store::LastingLoss::TooLarge.text())]
    TooLarge,
    /// The mailbox's quota or a limit on the number of items or collections is reached.
    #[error("{0}")]
    Full(&'static str),
    /// The changes since a sync token are no longer known.
    #[error("the sync token is no longer valid")]
    StaleToken,
    /// No majority answered in time. A change may or may not have been applied.
    #[error("calendars and contacts are temporarily unavailable")]
    Unavailable,
}

impl From<MailboxError> for Error {
    fn from(error: MailboxError) -> Self {
        match error {
            // The limits of a commit.
            MailboxError::Cannot(_) => Self::TooLarge,
            _ => Self::Unavailable,
        }
    }
}

impl From<quorumail_ical::Invalid> for Error {
    fn from(error: quorumail_ical::Invalid) -> Self {
        Self::Invalid(error.0)
    }
}

/// The current time in Unix seconds.
pub fn now() -> i64 {
    groups::now().0.div_euclid(1000)
}

/// Parses or expands items off the threads that serve connections.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        tracing::error!(%error, "failed to process a calendar or contact");
        Error::Unavailable
    })?
}
