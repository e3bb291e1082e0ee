//! The references that values of the index hold to bodies.

use crate::{
    BodyId, DigestPost, StoreError,
    body_store::{body_table::Body, chunks::Chunk},
    database::records::{Message, Posted, Queued, decode},
    keys::{self, BodyHolder},
    mailboxes::{quarantine::Quarantined, vault::Kept},
};

/// The body to which the value of a key holds a reference.
pub(crate) fn reference(key: &[u8], value: &[u8]) -> Result<Option<BodyId>, StoreError> {
    Ok(Some(match key.first().and_then(|tag| keys::body_holder(*tag)) {
        Some(BodyHolder::Message) => decode::<Message>(value)?.body.id,
        Some(BodyHolder::Kept) => decode::<Kept>(value)?.body.id,
        Some(BodyHolder::Quarantined) => decode::<Quarantined>(value)?.body,
        Some(BodyHolder::Queued) => decode::<Queued>(value)?.body,
        Some(BodyHolder::Posted) => decode::<Posted>(value)?.body,
        Some(BodyHolder::DigestPost) => decode::<DigestPost>(value)?.body,
        Some(BodyHolder::Chunk) => decode::<Chunk>(value)?.body,
        Some(BodyHolder::MovedBody) => decode::<Body>(value)?.id,
        Some(BodyHolder::Event) | None => return Ok(None),
    }))
}

/// The tags under which a mailbox holds bodies.
pub(crate) fn of_mailboxes() -> impl Iterator<Item = u8> {
    keys::of_mailbox().filter(|tag| keys::body_holder(*tag).is_some_and(|holder| holder != BodyHolder::Event))
}

/// The tags under which mail waits for its delivery.
pub(crate) fn of_undelivered_mail() -> impl Iterator<Item = u8> {
    (0..=u8::MAX).filter(|tag| match keys::body_holder(*tag) {
        Some(BodyHolder::Queued | BodyHolder::Posted | BodyHolder::DigestPost) => true,
        Some(BodyHolder::Message | BodyHolder::Kept | BodyHolder::Quarantined | BodyHolder::Event) => false,
        Some(BodyHolder::Chunk | BodyHolder::MovedBody) | None => false,
    })
}
