//! Lists a group's bodies in runs, one for each range of ids, and reuses the parent's unchanged ones.

use std::sync::Arc;

use quorumail_store::{BodyHash, BodyId, StoredBody};

use super::{Progress, Taker};
use crate::{
    RepositoryError,
    checkpoint::Checkpoint,
    format::{BlobRef, BodyRun, GroupRoot, Hash, RUN_BODIES, RunBody, RunEntry},
    notes::RunNote,
    pack_table::PackTable,
    seal::Kind,
};

impl<P: Fn(Progress)> Taker<'_, P> {
    pub(super) fn take_bodies(
        &mut self,
        parent_root: Option<BlobRef>,
        log_index: u64,
    ) -> Result<(), RepositoryError> {
        let (mut range, mut saved_bytes) = (Vec::<StoredBody>::new(), 0);
        // A checkpoint replaces the parent, so it must reach at least as far.
        let last_range = |root: &GroupRoot| root.runs.last().map(|run| run.range);
        let parent_range = self.parent.as_ref().and_then(|parent| last_range(&parent.root));
        while let Some(body) = self.reader.next_body()? {
            self.io.yield_if_busy()?;
            if range.first().is_some_and(|first| first.id.0 / RUN_BODIES != body.id.0 / RUN_BODIES) {
                self.add_run(&range)?;
                range.clear();
                if Checkpoint::is_due(self.bodies.closed_bytes, saved_bytes)
                    && last_range(&self.root) >= parent_range
                {
                    self.checkpoint(parent_root, log_index)?;
                    saved_bytes = self.bodies.closed_bytes;
                }
            }
            if !(range.is_empty() && self.skip_runs(body.id)) {
                range.push(body);
            }
        }
        if !range.is_empty() {
            self.add_run(&range)?;
        }
        Ok(())
    }

    /// [`Taker::skip_chunks`] for the runs from the one on that begins with `body`.
    fn skip_runs(&mut self, body: BodyId) -> bool {
        let (earlier, range) = (Arc::clone(&self.earlier), body.0 / RUN_BODIES);
        let mut last = None;
        for note in earlier.runs_from(range) {
            // Includes the ranges before it that had no bodies.
            let from = last.unwrap_or(BodyId(range * RUN_BODIES));
            let ids = note.ids.filter(|_| self.reader.are_bodies_unchanged(from..=note.last_id()));
            let Some(entry) = ids.and_then(|ids| self.share_run(note.range, &ids)) else { break };
            self.advance(entry.bodies.into(), entry.bytes);
            self.counts.bodies += u64::from(entry.bodies);
            self.counts.body_bytes += entry.bytes;
            self.root.runs.push(entry);
            self.notes.runs.push(*note);
            last = Some(note.last_id());
        }
        if let Some(last) = last {
            self.reader.skip_bodies_through(last);
        }
        last.is_some()
    }

    /// The bodies of one range of ids, of which there is at least one.
    fn add_run(&mut self, bodies: &[StoredBody]) -> Result<(), RepositoryError> {
        self.check_cancelled()?;
        let range = bodies[0].id.0 / RUN_BODIES;
        let ids = hash_of_ids(bodies.iter().map(|body| (body.id.0, body.len, body.hash())));
        let is_identified = bodies.iter().all(|body| body.hash().is_some() || body.is_remote());
        let bytes: u64 = bodies.iter().map(|body| u64::from(body.len)).sum();
        let count = u32::try_from(bodies.len()).expect("a range has few ids");
        let entry = match is_identified.then(|| self.share_run(range, &ids)).flatten() {
            Some(entry) => {
                self.advance(bodies.len() as u64, bytes);
                entry
            }
            None => self.store_run(range, bodies)?,
        };
        self.counts.bodies += u64::from(count);
        self.counts.body_bytes += bytes;
        self.root.runs.push(entry);
        self.notes.runs.push(RunNote { range, ids: is_identified.then_some(ids) });
        Ok(())
    }

    /// Reuses the parent's run, if it lists the same bodies and all of its packs are usable.
    fn share_run(&mut self, range: u64, ids: &Hash) -> Option<RunEntry> {
        let parent = self.parent.as_ref()?;
        let run = parent.run(range).filter(|run| run.ids == *ids && parent.may_share(run))?;
        let blob = parent.run_blob(run)?;
        let at = self.table.place_twice(&blob);
        let mut uses = Vec::with_capacity(run.uses.len());
        for (pack, live) in &run.uses {
            uses.push((self.table.add(parent.root.packs[*pack as usize].id, *live), *live));
        }
        Some(RunEntry { at, uses, ..run.clone() })
    }

    fn store_run(&mut self, range: u64, bodies: &[StoredBody]) -> Result<RunEntry, RepositoryError> {
        let run =
            self.parent.as_ref().and_then(|parent| Some((Arc::clone(parent), parent.run(range)?.clone())));
        let before = match run {
            Some((parent, run)) => {
                self.io.ask(async move |repository| parent.read_run(&repository, &run).await)?
            }
            None => None,
        };
        let mut run = BodyRun::default();
        let mut table = PackTable::default();
        for (number, body) in bodies.iter().enumerate() {
            let stored = match self.known_body(before.as_ref(), body) {
                None if body.is_remote() => self.store_remote(before.as_ref(), &bodies[number..])?,
                None => match self.read_local(body)? {
                    Some(bytes) => Some((self.store_again(before.as_ref(), body, &bytes)?, body.hash())),
                    None => None,
                },
                known => known,
            };
            if let Some((blob, checked)) = stored {
                let (id, at) = (body.id.0, table.place(&blob));
                run.bodies.push(RunBody { id, hash: blob.hash, at, len: body.len, checked });
            }
            self.advance(1, body.len.into());
        }
        run.packs = table.iter().map(|(pack, _)| pack).collect();
        let encoded = run.encode();
        let hash = self.io.keys().hash(&encoded);
        let same = self.parent.as_ref().and_then(|parent| {
            parent.run(range).filter(|run| run.hash == hash).and_then(|run| parent.run_blob(run))
        });
        let blob = match same {
            Some(blob) => blob,
            None => self.state.add(&mut self.io, Kind::Run, hash, &encoded)?,
        };
        let at = self.table.place_twice(&blob);
        let uses = table.iter().map(|(pack, live)| (self.table.add(pack, live), live)).collect();
        let count = u32::try_from(bodies.len()).expect("a range has few ids");
        let ids = hash_of_ids(run.bodies.iter().map(|body| (body.id, body.len, body.checked)));
        Ok(RunEntry {
            range,
            hash,
            at,
            ids: if run.bodies.len() == bodies.len() { ids } else { RunEntry::INCOMPLETE },
            bodies: count,
            bytes: run.bodies.iter().map(|body| u64::from(body.len)).sum(),
            uses,
        })
    }
}

fn hash_of_ids(bodies: impl Iterator<Item = (u64, u32, Option<BodyHash>)>) -> Hash {
    let mut hasher = blake3::Hasher::new();
    for (id, len, hash) in bodies {
        hasher.update(&id.to_le_bytes()).update(&len.to_le_bytes());
        if let Some(hash) = hash {
            hasher.update(&hash.0);
        }
    }
    *hasher.finalize().as_bytes()
}
