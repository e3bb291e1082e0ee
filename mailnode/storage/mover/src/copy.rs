//! The `Copying` phase: pages of keys with their bodies while the mailbox is in use, the freeze, and the switch.

use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join_all;
use quorumail_store::{
    BodyId, BodyQuery, BodyReply, MoveChange, MovePage, MovePhase, MoveQuery, MoveReply, MoveStep, Op,
    PartitionId, Refusal, ResidenceState, UploadId,
};
use tokio::time::{Instant, timeout};

use crate::{
    Cluster, Event,
    driver::{Driver, Failure, STEP_TIMEOUT, refused, unavailable},
    pace::{COMMAND_COST, KEY_COST},
};

/// Most bytes of a body in one command, and of the smaller bodies that are copied at a time.
const CHUNK_BYTES: u32 = 1 << 20;
/// Most bodies that are copied at a time.
const BATCH_BODIES: usize = 128;
/// Most changed keys that are left to be copied during a freeze.
const FROZEN_CHANGES: u64 = 1000;
/// Most bytes of bodies in a round that is exempt from the rate limit.
const UNPACED_BYTES: u64 = 4 << 20;
/// Freezes after which a move is undone.
const MAX_ATTEMPTS: u32 = 10;
/// The longest freeze, as a multiple of the first.
const MAX_TIMEOUT_FACTOR: u32 = 4;

impl<C: Cluster> Driver<'_, C> {
    /// Returns after the switch, or when the state of the move must be read again.
    pub(crate) async fn copy(&mut self) -> Result<(), Failure> {
        let (from, to, attempt) = (self.record.from, self.record.to, self.record.attempt);
        // An earlier try may have left the mailbox frozen. That must end before anything waits for the target.
        match self.state(from).await? {
            Some(ResidenceState::Leaving { is_frozen: true, attempt: frozen, .. }) if frozen < attempt => {
                self.thaw(attempt).await?;
            }
            Some(ResidenceState::Leaving { is_frozen: true, .. }) => return self.switch(None).await,
            Some(_) => {}
            None => {
                self.step(from, MoveStep::Track).await?;
            }
        }
        self.check()?;
        self.step(to, MoveStep::Prepare).await?;
        let mut cursor = self.cursor().await?;
        let (mut least_backlog, mut improved) = (u64::MAX, Instant::now());
        loop {
            let page = self.read_page(&cursor).await?;
            if page.frozen.is_some() {
                // By a driver that was replaced, or by a command whose outcome was unknown.
                return Ok(());
            }
            let (backlog, changes) = (page.backlog, page.changes);
            cursor = self.write_page(cursor, page, false).await?;
            match backlog {
                Some(backlog) if backlog >= least_backlog => {
                    if improved.elapsed() >= self.settings.stall_timeout {
                        return Err(changes_too_fast());
                    }
                }
                _ => (least_backlog, improved) = (backlog.unwrap_or(u64::MAX), Instant::now()),
            }
            if backlog == Some(0) {
                let freeze = self.op(MoveStep::Freeze { attempt, max_changes: changes + FROZEN_CHANGES });
                match self.propose(from.0, freeze, Bytes::new()).await? {
                    Ok(_) => return self.switch(Some(cursor)).await,
                    // Too much has changed during this round.
                    Err(Refusal::OverQuota) => {}
                    Err(refusal) => return Err(refused(refusal)),
                }
            }
        }
    }

    /// With the source frozen: copies the last changes and switches, or thaws the source.
    async fn switch(&mut self, cursor: Option<Bytes>) -> Result<(), Failure> {
        self.frozen_since = self.frozen_since.or(Some(Instant::now()));
        let (id, attempt) = (self.record.id, self.record.attempt);
        let limit = self.settings.freeze_timeout * (attempt + 1).min(MAX_TIMEOUT_FACTOR);
        let copied = timeout(limit, self.copy_last_changes(cursor)).await;
        let reason = match copied {
            Ok(Ok(())) => return self.change(MoveChange::Switch { id, attempt }).await,
            Ok(Err(Failure::Transient(reason))) => reason,
            Ok(Err(fatal)) => return Err(fatal),
            Err(_) => format!("the last changes were not copied within {} ms", limit.as_millis()),
        };
        if attempt + 1 >= MAX_ATTEMPTS {
            return Err(Failure::Fatal(format!("{MAX_ATTEMPTS} attempts to switch have failed: {reason}")));
        }
        // From here on, no switch of this attempt can succeed, whoever has proposed it.
        self.change(MoveChange::Retry { id, attempt }).await?;
        self.thaw(attempt + 1).await?;
        Err(Failure::Transient(reason))
    }

    async fn copy_last_changes(&mut self, cursor: Option<Bytes>) -> Result<(), Failure> {
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => self.cursor().await?,
        };
        loop {
            let page = self.read_page(&cursor).await?;
            if page.frozen != Some(self.record.attempt) {
                return Err(Failure::Transient("another driver has ended the freeze".to_owned()));
            }
            let is_last = page.backlog == Some(0);
            cursor = self.write_page(cursor, page, is_last).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// The directory must have reached this attempt.
    async fn thaw(&mut self, attempt: u32) -> Result<(), Failure> {
        self.step(self.record.from, MoveStep::Thaw { attempt }).await?;
        self.end_pause();
        Ok(())
    }

    /// Ends the copying if the move was cancelled, or if the target has run out of space.
    fn check(&self) -> Result<(), Failure> {
        if self.current().is_none_or(|record| record.phase != MovePhase::Copying) {
            return Err(Failure::Transient("the move is no longer being copied".to_owned()));
        }
        if !self.cluster.has_room(self.record.to) {
            return Err(Failure::Fatal(format!("a disk of partition {} is nearly full", self.record.to)));
        }
        Ok(())
    }

    /// The partition's part in this move; `None` if it has not begun there.
    async fn state(&self, partition: PartitionId) -> Result<Option<ResidenceState>, Failure> {
        match self.query(partition, MoveQuery::Residence(self.record.mailbox)).await? {
            MoveReply::Residence(known) => {
                Ok(known.filter(|known| known.id == self.record.id).map(|known| known.state))
            }
            other => Err(unexpected(other)),
        }
    }

    async fn cursor(&self) -> Result<Bytes, Failure> {
        match self.state(self.record.to).await? {
            Some(ResidenceState::Arriving { cursor, .. }) => Ok(cursor),
            _ => Err(Failure::Transient("the target does not expect the mailbox".to_owned())),
        }
    }

    async fn read_page(&self, cursor: &Bytes) -> Result<MovePage, Failure> {
        self.check()?;
        let (mailbox, id, limit) = (self.record.mailbox, self.record.id, self.settings.page_records);
        match self
            .query(self.record.from, MoveQuery::Page { mailbox, id, cursor: cursor.clone(), limit })
            .await?
        {
            MoveReply::Page(page) => Ok(page),
            other => Err(unexpected(other)),
        }
    }

    /// Copies the page's bodies and then its keys. Returns the next cursor.
    async fn write_page(&mut self, from: Bytes, page: MovePage, is_last: bool) -> Result<Bytes, Failure> {
        let MovePage { next, records, bodies, backlog, frozen, .. } = page;
        let missing = self.missing(bodies).await?;
        // The last rounds are not slowed down: the longer they take, the more is left for the freeze.
        let is_last_round = backlog == Some(0) && !from.is_empty() && total_bytes(&missing) <= UNPACED_BYTES;
        let is_paced = !is_last_round && frozen.is_none();
        let mut rest = missing.as_slice();
        while !rest.is_empty() {
            self.check()?;
            let (batch, later) = rest.split_at(batch_len(rest));
            match *batch {
                [(body, len)] if len > CHUNK_BYTES => self.copy_large_body(body, len, is_paced).await?,
                _ => self.copy_small_bodies(batch, is_paced).await?,
            }
            self.progressed = Instant::now();
            self.cluster.observe(Event::Copied(total_bytes(batch)));
            rest = later;
        }
        if is_paced {
            let bytes: usize = records.iter().map(|record| record.value.as_ref().map_or(0, Bytes::len)).sum();
            self.pace.admit(COMMAND_COST + records.len() as u64 * KEY_COST + bytes as u64).await;
        }
        self.step(self.record.to, MoveStep::Records { from, next: next.clone(), records, is_last }).await?;
        self.progressed = Instant::now();
        Ok(next)
    }

    async fn missing(&self, bodies: Vec<(BodyId, u32)>) -> Result<Vec<(BodyId, u32)>, Failure> {
        if bodies.is_empty() {
            return Ok(bodies);
        }
        match self.query(self.record.to, MoveQuery::MissingBodies(self.record.mailbox, bodies)).await? {
            MoveReply::MissingBodies(missing) => Ok(missing),
            other => Err(unexpected(other)),
        }
    }

    /// Proposes them in their order, so that their new ids ascend like the old ones.
    async fn copy_small_bodies(&self, batch: &[(BodyId, u32)], is_paced: bool) -> Result<(), Failure> {
        if is_paced {
            self.pace.admit(total_bytes(batch) + batch.len() as u64 * COMMAND_COST).await;
        }
        let source = self.record.from.0;
        let reads = batch.iter().map(|&(body, len)| BodyQuery::Read(body, 0..len).encode_checked()).collect();
        let replies = self.cluster.query_all(source, reads, STEP_TIMEOUT).await;
        let replies = replies.map_err(|error| unavailable(source, &error))?;
        let mut writes = Vec::with_capacity(batch.len());
        for (&(body, len), reply) in batch.iter().zip(replies) {
            let content = content_of(&reply, len as usize)?;
            writes.push(self.propose(self.record.to.0, self.op(MoveStep::Body(body)), content));
        }
        let outcomes = try_join_all(writes).await?;
        outcomes.into_iter().find_map(Result::err).map_or(Ok(()), |refusal| Err(refused(refusal)))
    }

    async fn copy_large_body(&self, body: BodyId, len: u32, is_paced: bool) -> Result<(), Failure> {
        let (target, upload) = (self.record.to.0, UploadId(self.cluster.random()));
        if let Err(failure) = self.upload(upload, body, len, is_paced).await {
            // If this fails as well, the janitor drops the chunks.
            let _ = self.propose(target, Op::DropUploads(vec![upload]), Bytes::new()).await;
            return Err(failure);
        }
        let op = Box::new(self.op(MoveStep::Body(body)));
        let op = Op::WithUpload { upload, chunks: len.div_ceil(CHUNK_BYTES), op };
        self.propose(target, op, Bytes::new()).await?.map_err(refused)?;
        Ok(())
    }

    async fn upload(&self, upload: UploadId, body: BodyId, len: u32, is_paced: bool) -> Result<(), Failure> {
        for number in 0..len.div_ceil(CHUNK_BYTES) {
            self.check()?;
            let start = number * CHUNK_BYTES;
            let size = (len - start).min(CHUNK_BYTES);
            if is_paced {
                self.pace.admit(u64::from(size) + COMMAND_COST).await;
            }
            let content = self.read_body(body, start..start + size).await?;
            let outcome = self.propose(self.record.to.0, Op::Chunk { upload, number }, content).await?;
            // Refused only while too many other chunks wait.
            outcome.map_err(|refusal| Failure::Transient(refusal.to_string()))?;
        }
        Ok(())
    }

    async fn read_body(&self, body: BodyId, range: Range<u32>) -> Result<Bytes, Failure> {
        let len = range.len();
        let reply = self.query_bytes(self.record.from, BodyQuery::Read(body, range).encode_checked()).await?;
        content_of(&reply, len)
    }

    async fn query(&self, partition: PartitionId, query: MoveQuery) -> Result<MoveReply, Failure> {
        Ok(MoveReply::decode(&self.query_bytes(partition, query.encode()).await?))
    }

    async fn query_bytes(&self, partition: PartitionId, query: Bytes) -> Result<Bytes, Failure> {
        let reply = self.cluster.query(partition.0, query, STEP_TIMEOUT).await;
        reply.map_err(|error| unavailable(partition.0, &error))
    }
}

fn content_of(reply: &Bytes, len: usize) -> Result<Bytes, Failure> {
    let reason = match BodyReply::decode(reply) {
        Some(BodyReply::Range(content)) if content.len() == len => return Ok(content),
        Some(BodyReply::Unreadable(reason)) => format!("a message cannot be read: {reason}"),
        // The page no longer names it when it is read again.
        _ => "a message was purged while it was being copied".to_owned(),
    };
    Err(Failure::Transient(reason))
}

/// How many of the first bodies are copied together; at least one.
fn batch_len(bodies: &[(BodyId, u32)]) -> usize {
    let fits = |count: &usize| total_bytes(&bodies[..*count]) <= u64::from(CHUNK_BYTES);
    (1..=bodies.len().min(BATCH_BODIES)).take_while(fits).last().unwrap_or(1)
}

fn total_bytes(bodies: &[(BodyId, u32)]) -> u64 {
    bodies.iter().map(|(_, len)| u64::from(*len)).sum()
}

fn changes_too_fast() -> Failure {
    Failure::Fatal(
        "the mailbox changes faster than it can be copied; try again when it is less busy".to_owned(),
    )
}

fn unexpected(reply: MoveReply) -> Failure {
    match reply {
        MoveReply::Overflow => changes_too_fast(),
        MoveReply::Failed(reason) => Failure::Transient(reason),
        _ => Failure::Transient("a partition sent an unexpected reply".to_owned()),
    }
}
