//! Derived data: local caches that a replica can compute from the bodies. [`digests`] stores per-message digests, and
//! [`index_ahead`] builds digests and indexes before clients need them. The rest of this module encodes derived data
//! (digests, email indexes and text segments) as records for snapshots and backups.
//!
//! A replica that lacks bodies could rebuild this data only by reading them all from the repository, so a group with a
//! base passes it on. It remains a cache: the receiver checks it against its own state, which may be newer, and drops
//! what no longer applies.

pub(crate) mod digest_rows;
pub(crate) mod digests;
mod export;
mod import;
pub(crate) mod index_ahead;

pub(crate) use self::export::DerivedExport;
pub use self::import::DerivedImport;
use crate::{FolderId, MailboxId, StoreError};

/// First byte of a record's key. No key of the index starts with it. The record's kind follows.
const MARK: u8 = u8::MAX;

/// Key: that of a message's digests in the index. Value: the folder's UIDVALIDITY, then the digests.
const DIGESTS: u8 = 1;
/// Starts a mailbox's email index. Key: its prefix in the index. Value: the mailbox's residence record, if any.
const EMAIL_START: u8 = 2;
/// A pair of that email index.
const EMAIL_PAIR: u8 = 3;
/// A page of the next text segment. Key: tag, mailbox, folder, segment number and page.
const SEGMENT_PAGE: u8 = 4;
/// Ends a text segment. Key: tag, mailbox, folder and segment number. Value: its head.
const SEGMENT_HEAD: u8 = 5;
/// The sender had loaded the derived data of its base, so the receiver need not.
const COMPLETE: u8 = 6;

const MALFORMED: StoreError = StoreError::Damaged("a key is malformed");

/// A key and its value.
pub type DerivedRecord = (Vec<u8>, Vec<u8>);

/// Whether a key in a snapshot belongs to derived data.
pub(crate) fn is_derived(key: &[u8]) -> bool {
    key.first() == Some(&MARK)
}

/// The mailbox that follows the tag of a key.
pub(crate) fn mailbox_of(key: &[u8]) -> Result<MailboxId, StoreError> {
    number_at(key, 1).map(MailboxId)
}

/// The mailbox and the folder that follow the tag of a key.
pub(crate) fn folder_of(key: &[u8]) -> Result<(MailboxId, FolderId), StoreError> {
    Ok((mailbox_of(key)?, FolderId(number_at(key, 9)?)))
}

fn number_at(key: &[u8], offset: usize) -> Result<u64, StoreError> {
    let bytes = key.get(offset..).and_then(|rest| rest.first_chunk::<8>());
    bytes.map(|bytes| u64::from_be_bytes(*bytes)).ok_or(MALFORMED)
}
