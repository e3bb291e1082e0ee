//! Binary data (RFC 8620 6): messages, their decoded parts, and uploads.
//!
//! The blob id of a message is its email id, and that of an upload starts with `U`. Either may be followed by `-` and a
//! part id. An upload belongs to the user who made it, and can be used in all of that user's accounts.

pub(crate) mod copy;
pub(crate) mod download;
mod stream;
pub(crate) mod upload;

use std::ops::Range;

use bytes::Bytes;
use quorumail_access::{
    emails::Place,
    mailbox::{Body, MailboxError},
};
use quorumail_memory::{Reservation, SMALL_MESSAGE};
use quorumail_store::UploadId;

use crate::{account::Account, parts};

/// A blob that the user may read. It holds no content.
pub(crate) struct Blob {
    body: Body,
    /// Bytes of the message or upload.
    stored_size: u32,
    /// Where the message is; `None` for an upload.
    place: Option<Place>,
    part: Option<String>,
}

/// Looks a blob up without reading it. For a part, only its message is looked up.
pub(crate) async fn find(account: &Account, blob_id: &str) -> Result<Option<Blob>, MailboxError> {
    let (id, part) =
        blob_id.split_once('-').map_or((blob_id, None), |(id, part)| (id, Some(part.to_owned())));
    if let Some(upload) = parse_upload_id(id) {
        let found = account.mailbox.upload(upload).await?;
        return Ok(found.map(|(body, stored_size)| Blob { body, stored_size, place: None, part }));
    }
    let emails = account.emails().await?;
    let (_, mut found) = emails.locate(&[id]).await?;
    let Some(email) = found.pop().flatten() else { return Ok(None) };
    for place in email.places {
        if let Some(body) = account.mailbox.body(place.folder, place.uid).await? {
            return Ok(Some(Blob { body, stored_size: email.size, place: Some(place), part }));
        }
    }
    Ok(None)
}

/// Reads one blob, with a reservation for `copies` of it (at least 2). `None` if there is no such blob.
///
/// Do not wait for a client or for another reservation while you hold this one. For several blobs, use [`find`], reserve
/// the sum of their [`Blob::stored_size`] once, and [`Blob::load`] them.
pub(crate) async fn read(
    account: &Account,
    blob_id: &str,
    copies: usize,
) -> Result<Option<(Bytes, Reservation)>, MailboxError> {
    let Some(blob) = find(account, blob_id).await? else { return Ok(None) };
    let reservation = account.jmap.memory().load(blob.stored_size(), copies.max(2)).await;
    let reservation = reservation.map_err(|_| MailboxError::Unavailable)?;
    Ok(blob.load().await?.map(|content| (content, reservation)))
}

impl Blob {
    /// Bytes of the whole message or upload. [`Blob::load`] holds them, and for a part its content as well.
    pub(crate) fn stored_size(&self) -> usize {
        self.stored_size as usize
    }

    /// A folder that has its message; `None` for an upload.
    pub(crate) fn folder(&self) -> Option<quorumail_access::mailbox::FolderKey> {
        self.place.as_ref().map(|place| place.folder)
    }

    /// The content; `None` if the blob has gone or has no such part. The caller has reserved the memory.
    pub(crate) async fn load(&self) -> Result<Option<Bytes>, MailboxError> {
        let Some(stored) = self.load_range(0..self.stored_size).await? else { return Ok(None) };
        let Some(part) = self.part.clone() else { return Ok(Some(stored)) };
        let extracted = tokio::task::spawn_blocking(move || parts::extract(&stored, &part)).await;
        Ok(extracted.map_err(|_| MailboxError::Unavailable)?.map(Bytes::from))
    }

    async fn load_range(&self, range: Range<u32>) -> Result<Option<Bytes>, MailboxError> {
        if range.len() <= SMALL_MESSAGE {
            return self.body.read(range).await;
        }
        let mut content = Vec::with_capacity(range.len());
        for start in range.clone().step_by(SMALL_MESSAGE) {
            let end = range.end.min(start.saturating_add(SMALL_MESSAGE as u32));
            let Some(piece) = self.body.read(start..end).await? else { return Ok(None) };
            content.extend_from_slice(&piece);
        }
        Ok(Some(content.into()))
    }
}

fn upload_blob_id(upload: UploadId) -> String {
    format!("U{:032x}", upload.0)
}

fn parse_upload_id(id: &str) -> Option<UploadId> {
    let upload = UploadId(u128::from_str_radix(id.strip_prefix('U')?, 16).ok()?);
    (upload_blob_id(upload) == id).then_some(upload)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upload_has_exactly_one_blob_id() {
        let id = upload_blob_id(UploadId(0xab));
        assert_eq!(parse_upload_id(&id), Some(UploadId(0xab)));
        for other in ["U", "Uab", &id.to_uppercase(), &id.replace('U', "M"), &id.replacen('0', "+", 1)] {
            assert_eq!(parse_upload_id(other), None, "{other}");
        }
    }
}
