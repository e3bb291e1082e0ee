//! State strings (RFC 8620 1.6.2): a MODSEQ of the mailbox and the folders that the user could read at that time.
//!
//! They are built from replicated data only, so all replicas issue and accept the same. Each ends with a MAC over its
//! content and its user. Otherwise a guest could claim to have seen a hidden folder, and learn the ids of its emails.

use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::{Kind, ObjectId};
use crate::{FolderId, MailboxId, ModSeq, database::records};

const MAC_BYTES: usize = 8;
/// No state is longer, even with every second of 10,000 folders shared.
const MAX_STATE_CHARS: usize = 200_000;

/// What a user could see at one time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Point {
    pub(super) mod_seq: ModSeq,
    /// Ascending inclusive ranges of folder ids; `None` for all folders.
    pub(super) folders: Option<Vec<(u64, u64)>>,
}

impl Point {
    pub(super) fn sees(&self, FolderId(folder): FolderId) -> bool {
        self.folders.as_ref().is_none_or(|ranges| {
            let at = ranges.partition_point(|(_, last)| *last < folder);
            ranges.get(at).is_some_and(|(first, _)| *first <= folder)
        })
    }
}

/// What a client knows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) point: Point,
    /// In an intermediate state, the client knows the objects of a kind up to an id as they were at a later point.
    pub(super) ahead: Option<(Kind, ObjectId, Point)>,
}

/// Issues and checks the states of one user in one mailbox.
pub(super) struct Signer {
    pub(super) secret: u128,
    pub(super) viewer: MailboxId,
}

impl Signer {
    pub(super) fn issue(&self, state: &State) -> String {
        let content = records::encode(state);
        let mut text = String::new();
        for byte in content.iter().chain(&self.mac(&content)) {
            // Writing to a string cannot fail.
            let _ = write!(text, "{byte:02x}");
        }
        text
    }

    pub(super) fn verify(&self, text: &str) -> Option<State> {
        if text.len() > MAX_STATE_CHARS {
            return None;
        }
        let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..text.len()).step_by(2).map(byte).collect::<Option<_>>()?;
        let (content, mac) = bytes.split_last_chunk::<MAC_BYTES>()?;
        // As numbers, so that the time does not depend on where they differ.
        if u64::from_ne_bytes(*mac) != u64::from_ne_bytes(self.mac(content)) {
            return None;
        }
        records::decode(content).ok()
    }

    fn mac(&self, content: &[u8]) -> [u8; MAC_BYTES] {
        let mut key = [0; 32];
        key[..16].copy_from_slice(&self.secret.to_be_bytes());
        key[16..24].copy_from_slice(&self.viewer.0.to_be_bytes());
        let mut mac = [0; MAC_BYTES];
        mac.copy_from_slice(&blake3::keyed_hash(&key, content).as_bytes()[..MAC_BYTES]);
        mac
    }
}
