//! What this node remembers of all nodes' logs and of its own losses, and the notes in the journal that store it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use parking_lot::Mutex;
use quorumail_journal::{Journal, NoteWrite};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::machine::{GroupId, NodeId};
use crate::runtime::offload;
use crate::storage::terms::Terms;
use crate::storage::tip::Synced;

const DOUBT_NOTE: &str = "doubt";
const POSITIONS_NOTE: &str = "positions";
const TERMS_NOTE: &str = "terms";

/// How far the replicas of one node have synced.
pub(crate) type Positions = BTreeMap<GroupId, Synced>;

/// The consequences of a loss, which must outlast a restart.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Doubt {
    /// The replicas that have not rejoined yet.
    pub(crate) groups: BTreeSet<GroupId>,
    /// What has revealed the loss, for administrators.
    pub(crate) evidence: String,
    /// The `resumes_at` of the journal's last loss that has led to doubt.
    pub(crate) journal_loss: u64,
    /// Whether a group has continued although acknowledged entries may be gone.
    pub(crate) needs_renewal: bool,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) doubt: Doubt,
    /// What the note has.
    saved_doubt: Doubt,
    /// When this process last had a replica in doubt.
    pub(crate) doubted: Option<Instant>,
    /// Whether it has let a group continue that may lack acknowledged entries.
    pub(crate) may_have_lost_entries: bool,
    /// Whether it has answered a peer in doubt while it had no doubt of its own.
    pub(crate) has_vouched: bool,
    /// The ends of the logs when the process started, for the replicas that had the right to vote.
    pub(crate) at_start: Positions,
    /// The peers whose memory has been compared with `at_start`.
    pub(crate) checked: BTreeSet<NodeId>,
    /// By node, including this one.
    pub(crate) positions: BTreeMap<NodeId, Positions>,
    /// Rises when this node's positions change.
    pub(crate) revision: u64,
}

impl State {
    /// Notes that a group continues although acknowledged entries may be gone.
    pub(crate) fn note_possible_loss(&mut self) {
        (self.doubt.needs_renewal, self.may_have_lost_entries) = (true, true);
    }

    /// Whether the peer may forget what it remembers of this node's earlier processes.
    pub(crate) fn has_checked(&self, peer: NodeId) -> bool {
        self.checked.contains(&peer) && self.saved_doubt.groups.is_superset(&self.doubt.groups)
    }

    /// Whether this node had synced more before it started.
    pub(crate) fn is_behind(&self, remembered: &Positions) -> bool {
        let is_behind = |(group, earlier)| self.at_start.get(group).is_some_and(|own| own.is_behind(earlier));
        remembered.iter().map(|(group, earlier)| (group, *earlier)).any(is_behind)
    }

    /// Replaces the positions of a node, and returns whether they have changed. A replica that may not vote keeps its
    /// earlier one, so that a second loss is noticed too.
    pub(crate) fn remember(
        &mut self,
        node: NodeId,
        replicas: impl Iterator<Item = (GroupId, Option<Synced>)>,
    ) -> bool {
        let known = self.positions.entry(node).or_default();
        let now =
            replicas.filter_map(|(group, synced)| Some((group, synced.or(known.get(&group).copied())?)));
        let now: Positions = now.collect();
        std::mem::replace(known, now) != *known
    }
}

/// What the other notes have.
#[derive(Debug, Default)]
struct Saved {
    positions: BTreeMap<NodeId, Positions>,
    has_unsynced_positions: bool,
    terms: BTreeMap<GroupId, Terms>,
}

#[derive(Debug, Default)]
pub(crate) struct Memory {
    pub(crate) state: Mutex<State>,
    /// Wakes the task that saves and reports.
    pub(crate) changed: Notify,
    /// Locked while a note is written.
    saved: tokio::sync::Mutex<Saved>,
}

impl Memory {
    /// Reads the notes. Returns the terms of the logs, and the error of an unreadable record of doubt.
    pub(crate) async fn load(&self, journal: &Journal) -> (BTreeMap<GroupId, Terms>, Option<io::Error>) {
        let mut saved = self.saved.lock().await;
        // Without these two, less is noticed.
        saved.positions = read(journal, POSITIONS_NOTE).await.unwrap_or_default();
        saved.terms = read(journal, TERMS_NOTE).await.unwrap_or_default();
        let doubt = read::<Doubt>(journal, DOUBT_NOTE).await;
        let mut state = self.state.lock();
        state.positions = saved.positions.clone();
        state.revision = 1;
        state.doubt = doubt.as_ref().cloned().unwrap_or_default();
        state.saved_doubt = state.doubt.clone();
        (saved.terms.clone(), doubt.err())
    }

    /// Writes the doubt durably, and then the positions as `how` says, as far as they have changed.
    pub(crate) async fn save(&self, journal: &Journal, how: NoteWrite) -> io::Result<()> {
        let mut saved = self.saved.lock().await;
        let (doubt, positions) = {
            let state = self.state.lock();
            let is_due = state.positions != saved.positions
                || (how == NoteWrite::Atomic && saved.has_unsynced_positions);
            (
                (state.doubt != state.saved_doubt).then(|| state.doubt.clone()),
                is_due.then(|| state.positions.clone()),
            )
        };
        if let Some(doubt) = doubt {
            write(journal, DOUBT_NOTE, &doubt, NoteWrite::Atomic).await?;
            self.state.lock().saved_doubt = doubt;
        }
        if let Some(positions) = positions {
            write(journal, POSITIONS_NOTE, &positions, how).await?;
            (saved.positions, saved.has_unsynced_positions) = (positions, how != NoteWrite::Atomic);
        }
        Ok(())
    }

    /// Writes the committed terms of the logs durably, if there are new ones.
    pub(crate) async fn save_terms(
        &self,
        journal: &Journal,
        terms: BTreeMap<GroupId, Terms>,
    ) -> io::Result<()> {
        let mut saved = self.saved.lock().await;
        let is_saved = |(group, now): (&GroupId, &Terms)| {
            saved.terms.get(group).is_some_and(|before| before.has_same_spans(now))
        };
        if !terms.iter().all(is_saved) {
            write(journal, TERMS_NOTE, &terms, NoteWrite::Atomic).await?;
            saved.terms = terms;
        }
        Ok(())
    }
}

async fn read<T: DeserializeOwned + Default>(journal: &Journal, name: &'static str) -> io::Result<T> {
    let journal = journal.clone();
    let read = offload(move || journal.read_note(name)).await?.and_then(|bytes| {
        bytes.map_or_else(|| Ok(T::default()), |bytes| postcard::from_bytes(&bytes).map_err(io::Error::other))
    });
    read.inspect_err(|error| tracing::warn!(%error, name, "failed to read a note of the journal"))
}

async fn write(
    journal: &Journal,
    name: &'static str,
    value: &impl Serialize,
    how: NoteWrite,
) -> io::Result<()> {
    let (journal, bytes) = (journal.clone(), postcard::to_vec(value).map_err(io::Error::other)?);
    offload(move || journal.write_note(name, &bytes, how)).await?
}
