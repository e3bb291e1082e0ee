//! Counts and names the changes that a salvage does not bring over.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

/// Examples in one [`LeftBehind`].
const MAX_EXAMPLES: usize = 5;

/// Changes of one kind that the old primary made after the cut, and that its successor lacks.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[non_exhaustive]
pub struct LeftBehind {
    /// The mailbox, mailing list, domain or support desk; `cluster` for any other record.
    pub owner: String,
    /// What was changed, such as `flags` or `password`.
    pub kind: String,
    /// The number of messages or records.
    pub count: u64,
    /// The names of the first folders or records, if they have names.
    pub examples: Vec<String>,
}

/// Collects [`LeftBehind`]s by owner and kind. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Remainder(Arc<Mutex<BTreeMap<(String, String), LeftBehind>>>);

impl Remainder {
    /// `example` may be empty.
    pub(super) fn add(&self, owner: &str, kind: &str, count: u64, example: &str) {
        if count == 0 {
            return;
        }
        let (mut all, owner, kind) = (self.0.lock(), owner.to_owned(), kind.to_owned());
        let entry = all.entry((owner.clone(), kind.clone()));
        let entry = entry.or_insert(LeftBehind { owner, kind, count: 0, examples: Vec::new() });
        entry.count += count;
        let is_new = !example.is_empty() && !entry.examples.iter().any(|known| known == example);
        if is_new && entry.examples.len() < MAX_EXAMPLES {
            entry.examples.push(example.to_owned());
        }
    }

    /// The first `limit` entries, and the number of changes in all of them.
    pub(super) fn finish(&self, limit: usize) -> (Vec<LeftBehind>, u64) {
        let all = self.0.lock();
        (all.values().take(limit).cloned().collect(), all.values().map(|entry| entry.count).sum())
    }
}
