//! What a script decided for a message.

use quorumail_message::Address;

use crate::{HeaderEdits, Notification, vacation::Vacation};

/// The actions of a successful run. Without copies, redirects and a rejection, the message is discarded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Where the message is stored, including the implicit keep; each folder name once.
    pub copies: Vec<FileInto>,
    /// Each address once.
    pub redirects: Vec<Address>,
    /// Whether a script ran a `redirect` that it was [denied](crate::Script::deny_redirects).
    pub has_denied_redirect: bool,
    /// The reason for refusing the message. There are no other actions then.
    pub reject: Option<String>,
    /// A reply, which is subject to [`Vacation::addressee`] and to tracking.
    pub vacation: Option<Vacation>,
    /// The ids that `duplicate` checked. RFC 7352 3: they are to be remembered once the actions have succeeded.
    pub duplicate_checks: Vec<DuplicateCheck>,
}

impl Outcome {
    /// That of an empty script, and what is to happen after an error.
    pub fn keep() -> Self {
        Self { copies: vec![FileInto::default()], ..Self::default() }
    }
}

/// What a run does besides its [`Outcome`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Effects {
    /// One for each of [`Outcome::copies`].
    pub copy_edits: Vec<HeaderEdits>,
    /// Those that came before the first `redirect`.
    pub redirect_edits: HeaderEdits,
    /// Each recipient once.
    pub notifications: Vec<Notification>,
    /// Whether a script that may not redirect ran `notify`.
    pub has_denied_notification: bool,
}

/// One stored copy of the message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileInto {
    /// `None` for `keep`.
    pub folder: Option<String>,
    /// A folder with this attribute, such as `\Junk`, takes precedence over `folder` (RFC 8579 4).
    pub special_use: Option<String>,
    /// Whether the script asked to create a missing folder (RFC 5490 3.2).
    pub create: bool,
    /// Valid system flags and keywords.
    pub flags: Vec<String>,
}

/// A hash that names something that `duplicate` or `vacation` remembers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TrackingKey(pub [u8; 16]);

impl TrackingKey {
    pub(crate) fn of(parts: &[&str]) -> Self {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(&(part.len() as u64).to_be_bytes()).update(part.as_bytes());
        }
        let mut key = [0; 16];
        hasher.finalize_xof().fill(&mut key);
        Self(key)
    }
}

/// One id that `duplicate` checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DuplicateCheck {
    /// Of the handle and the id.
    pub key: TrackingKey,
    /// How long it is remembered.
    pub seconds: u64,
    /// Whether that time starts again with each duplicate.
    pub last: bool,
}
