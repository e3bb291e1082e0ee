//! An email of an account: its metadata from the email index, and ranges of its message.

use std::ops::Range;

use bytes::Bytes;
use quorumail_access::mailbox::{
    MailboxError,
    emails::{Email, keyword_flag},
};
use quorumail_memory::SMALL_MESSAGE;
use quorumail_message::headers;
use quorumail_store::Flags;
use serde_json::{Value, json};

use crate::{account::Account, args::Object, dates};

/// The digest kinds of IMAP that hold the header and the preview.
pub(crate) const HEADER_DIGEST: u8 = 4;
pub(super) const PREVIEW_DIGEST: u8 = 6;
/// A header digest of this length may be cut.
pub(super) const HEADER_DIGEST_BYTES: usize = 60 << 10;
/// How often an email is located while other clients keep moving it.
pub(super) const MAX_ATTEMPTS: usize = 4;

pub(super) async fn state(account: &Account) -> Result<String, MailboxError> {
    account.emails().await?.state().await
}

/// The state, and the emails in the order of `ids`.
pub(crate) async fn locate(
    account: &Account,
    ids: &[String],
) -> Result<(String, Vec<Option<Email>>), MailboxError> {
    account.emails().await?.locate(ids).await
}

pub(crate) async fn find(account: &Account, id: &str) -> Result<Option<Email>, MailboxError> {
    Ok(locate(account, &[id.to_owned()]).await?.1.pop().flatten())
}

/// A range of the message; `None` if the email is gone. The caller has reserved the memory.
pub(crate) async fn read(
    account: &Account,
    email: &Email,
    range: Range<usize>,
) -> Result<Option<Bytes>, MailboxError> {
    let mut place = email.places.first().map(|place| (place.folder, place.uid));
    for _ in 0..MAX_ATTEMPTS {
        let Some((folder, uid)) = place else { return Ok(None) };
        let Some(body) = account.mailbox.body(folder, uid).await? else {
            let moved = find(account, &email.id).await?;
            place = moved.and_then(|email| email.places.first().map(|place| (place.folder, place.uid)));
            continue;
        };
        let mut content = Vec::with_capacity(range.len());
        for start in range.clone().step_by(SMALL_MESSAGE) {
            let end = range.end.min(start + SMALL_MESSAGE);
            let Some(piece) = body.read(start as u32..end as u32).await? else { return Ok(None) };
            content.extend_from_slice(&piece);
        }
        return Ok(Some(content.into()));
    }
    Err(MailboxError::Unavailable)
}

/// The properties that do not need the message.
pub(super) fn metadata(account: &Account, email: &Email) -> Object {
    let folders = email.places.iter().filter_map(|place| account.folder_by_key(place.folder));
    let mailbox_ids: Object = folders.map(|folder| (folder.id.clone(), Value::Bool(true))).collect();
    let keywords: Object = email.keywords().into_iter().map(|keyword| (keyword, Value::Bool(true))).collect();
    let properties = [
        ("id", json!(email.id)),
        ("blobId", json!(email.id)),
        ("threadId", json!(email.thread_id)),
        ("mailboxIds", Value::Object(mailbox_ids)),
        ("keywords", Value::Object(keywords)),
        ("size", json!(email.size)),
        ("receivedAt", json!(dates::format(email.received))),
        ("hasAttachment", json!(email.has_attachment)),
    ];
    properties.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The email's keywords as flags.
pub(crate) fn flags(email: &Email) -> Flags {
    email.keywords().iter().map(|keyword| keyword_flag(keyword)).collect()
}

/// Whether a blob starts as a message does, possibly after an mbox separator.
pub(super) fn is_message(raw: &Bytes) -> bool {
    let start = raw.slice(..raw.len().min(HEADER_DIGEST_BYTES));
    headers::fields(&headers::with_mbox_line_as_field(&start)).next().is_some()
}

/// Runs work whose time grows with a message off the async threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, MailboxError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| {
        tracing::error!(%error, "failed to process a message");
        MailboxError::Unavailable
    })
}
