//! Writes the chunks of a group's backup to a store: all of them, or the pairs that one mailbox needs.

use std::collections::HashMap;

use bytes::Bytes;
use quorumail_journal::Position;
use quorumail_store::{BodyHash, BodyRef, PairKind, StateLoader, StateSelection};
use tokio::sync::mpsc;

use crate::{
    PackId, RepositoryError, chunks,
    format::{BodyRun, GroupRoot, RUN_BODIES},
};

/// The part of a root that the selection's current pass reads.
pub(crate) fn selected(root: &GroupRoot, selection: &StateSelection) -> GroupRoot {
    let all = root.state_chunks();
    let chunks = all.iter().enumerate().filter(|(at, chunk)| {
        selection.needs_keys(&chunk.first_key, all.get(at + 1).map(|next| next.first_key.as_slice()))
    });
    let runs = root.runs.iter().filter(|run| {
        let first = run.range.saturating_mul(RUN_BODIES);
        selection.needs_bodies(first..first.saturating_add(RUN_BODIES))
    });
    GroupRoot {
        packs: root.packs.clone(),
        chunks: chunks.map(|(_, chunk)| chunk.clone()).collect(),
        runs: runs.cloned().collect(),
    }
}

pub(crate) struct ChunkRead {
    pub(crate) object: String,
    pub(crate) messages: u32,
    pub(crate) read: Result<Bytes, RepositoryError>,
}

pub(crate) struct RunRead {
    pub(crate) object: String,
    pub(crate) range: u64,
    pub(crate) bodies: u32,
    pub(crate) read: Result<BodyRun, RepositoryError>,
}

pub(crate) struct Problem {
    pub(crate) object: String,
    pub(crate) error: RepositoryError,
    pub(crate) messages: u64,
}

/// Writes pairs and body locations to the store, on a blocking thread.
pub(crate) struct Filler {
    pub(crate) loader: StateLoader,
    /// `None` takes every pair.
    pub(crate) selection: Option<StateSelection>,
    packs: HashMap<PackId, u64>,
    /// The origin of bodies whose location is unknown.
    lost: u64,
    /// The current range and its run, which is `None` if it is damaged.
    run: Option<(u64, Option<BodyRun>)>,
    /// No chunk was left out.
    pub(crate) is_whole: bool,
    pub(crate) problems: Vec<Problem>,
}

impl Filler {
    pub(crate) fn new(
        loader: StateLoader,
        packs: HashMap<PackId, u64>,
        lost: u64,
        selection: Option<StateSelection>,
    ) -> Self {
        Self { loader, selection, packs, lost, run: None, is_whole: true, problems: Vec::new() }
    }

    /// Makes one pass. Runs after the last body are not needed, and may be damaged.
    pub(crate) fn fill(
        &mut self,
        mut chunks: mpsc::Receiver<ChunkRead>,
        mut runs: mpsc::Receiver<RunRead>,
    ) -> Result<(), RepositoryError> {
        self.run = None;
        while let Some(ChunkRead { object, messages, read }) = chunks.blocking_recv() {
            let chunk = match read {
                Ok(chunk) => chunk,
                Err(error) if error.is_damage() => {
                    self.is_whole = false;
                    self.problems.push(Problem { object, error, messages: messages.into() });
                    continue;
                }
                Err(error) => return Err(error),
            };
            for pair in chunks::pairs(&object, &chunk) {
                let (key, value) = pair?;
                // This refuses the records of a later version, also those that are not selected.
                let kind = StateLoader::kind(key, value)?;
                if self.selection.as_mut().is_some_and(|selection| !selection.take(key, value)) {
                    continue;
                }
                match kind {
                    PairKind::Body(id, len) => {
                        let place = self.place(&mut runs, id.0, len, StateLoader::body_hash(value)?)?;
                        self.loader.put_body(key, value, place)?;
                    }
                    _ => self.loader.put(key, value)?,
                }
            }
        }
        Ok(())
    }

    /// Locates a body. Must be called in ascending order of ids.
    fn place(
        &mut self,
        runs: &mut mpsc::Receiver<RunRead>,
        id: u64,
        len: u32,
        hash: Option<BodyHash>,
    ) -> Result<BodyRef, RepositoryError> {
        let range = id / RUN_BODIES;
        while self.run.as_ref().is_none_or(|(current, _)| *current < range) {
            let Some(RunRead { object, range, bodies, read }) = runs.blocking_recv() else { break };
            self.run = Some((
                range,
                match read {
                    Ok(run) => Some(run),
                    Err(error) if error.is_damage() => {
                        self.problems.push(Problem { object, error, messages: bodies.into() });
                        None
                    }
                    Err(error) => return Err(error),
                },
            ));
        }
        let run =
            self.run.as_ref().filter(|(current, _)| *current == range).and_then(|(_, run)| run.as_ref());
        let found = run.and_then(|run| {
            let body = run.find(id).filter(|body| body.checked.is_none() || body.checked == hash)?;
            let segment = *self.packs.get(run.packs.get(body.at.pack as usize)?)?;
            Some(Position { segment, offset: body.at.offset.into(), len: body.at.len })
        });
        let record = found.unwrap_or(Position { segment: self.lost, offset: 0, len });
        Ok(BodyRef { record, offset: 0, len })
    }
}
