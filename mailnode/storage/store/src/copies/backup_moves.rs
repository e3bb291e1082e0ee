//! Decodes what a backup's pairs record about moved mailboxes, so that a backup can be checked without being loaded.

use crate::{MailboxId, MoveRecord, Residence, StoreError, database::records, directory::credentials, keys};

/// A [`StatePair`](crate::StatePair) that belongs to a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MovePair {
    /// In the directory.
    Record(MoveRecord),
    /// In a partition.
    Residence(MailboxId, Residence),
}

impl MovePair {
    /// The first byte of the keys of all such pairs in a group.
    pub fn tag(group: u32) -> u8 {
        if group == 0 { keys::MOVE } else { keys::RESIDENCE }
    }

    /// `None` for a pair of another kind.
    ///
    /// # Errors
    /// When the key or the value is invalid.
    pub fn decode(key: &[u8], value: &[u8]) -> Result<Option<Self>, StoreError> {
        Ok(match key.split_first() {
            Some((&keys::MOVE, _)) => Some(Self::Record(credentials::decode(value)?)),
            Some((&keys::RESIDENCE, id)) => {
                let id = id.first_chunk::<8>().ok_or(StoreError::Damaged("a mailbox key is too short"))?;
                Some(Self::Residence(MailboxId(u64::from_be_bytes(*id)), records::decode(value)?))
            }
            _ => None,
        })
    }
}
