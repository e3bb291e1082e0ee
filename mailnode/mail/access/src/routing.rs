//! Sends a mailbox's commands and queries to the partition that serves it, also while it moves. ADR 34.
//!
//! Callers name the partition that they know, which may be outdated. A request for a mailbox goes to the one in this
//! node's directory instead. If that partition refuses it because of a move, the request waits for the directory and
//! the target, and is then repeated; a command keeps its id. Callers never see these refusals, only a delay or, once
//! their timeout is over, a temporary failure.

mod restage;

use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::{FutureExt as _, future::BoxFuture};
use quorumail_consensus::GroupId;
use quorumail_store::{
    Applied, CommandId, MailboxId, MailboxRecord, Op, Operation, Query, Refusal, Reply, ReplyLink,
    thread_link,
};

use crate::{
    groups::{CHUNK_BYTES, CommandFailure, Groups, QueryFailure},
    read_scope,
};

/// The first pause between two checks of a moving mailbox. Each further one is twice as long.
const MIN_PAUSE: Duration = Duration::from_millis(5);
/// The longest such pause.
const MAX_PAUSE: Duration = Duration::from_millis(50);
/// A request goes to the same partition again after this many pauses, because the freeze may have been given up.
const PAUSES_PER_REPETITION: u32 = 4;

/// Where one request goes, and how long it may still take.
pub(crate) struct Route<'a> {
    groups: &'a Groups,
    /// `None`: the request stays in its group.
    mailbox: Option<MailboxId>,
    pub(crate) group: GroupId,
    deadline: Instant,
    pause: Duration,
}

impl<'a> Route<'a> {
    pub(crate) fn new(
        groups: &'a Groups,
        mailbox: Option<MailboxId>,
        known: GroupId,
        within: Duration,
    ) -> Self {
        let group = mailbox.map_or(known, |mailbox| groups.partition_of(mailbox, known));
        Self { groups, mailbox, group, deadline: Instant::now() + within, pause: MIN_PAUSE }
    }

    fn for_read(groups: &'a Groups, mailbox: Option<MailboxId>, known: GroupId, within: Duration) -> Self {
        let route = Self::new(groups, mailbox, known, within);
        if let Some(mailbox) = mailbox
            && groups.directory().mailbox_move(mailbox).is_some()
        {
            read_scope::reads_moved(mailbox, route.group);
        }
        route
    }

    pub(crate) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Whether the command must be repeated after [`Route::follow`].
    pub(crate) fn must_repeat(&self, outcome: &Result<Applied, CommandFailure>) -> bool {
        self.mailbox.is_some()
            && matches!(outcome, Err(CommandFailure::Refused(Refusal::Moving | Refusal::Moved)))
    }

    /// After a refusal because of a move: returns when the request is worth repeating in `self.group`. Fails with the
    /// reason at the deadline.
    ///
    /// Boxed, so that other requests do not carry the state of this future.
    pub(crate) fn follow(&mut self) -> BoxFuture<'_, Result<(), String>> {
        async move {
            let followed = tokio::time::timeout(self.left(), self.wait_until_served()).await;
            followed.unwrap_or_else(|_| Err(Refusal::Moving.to_string()))
        }
        .boxed()
    }

    async fn wait_until_served(&mut self) -> Result<(), String> {
        let Some(mailbox) = self.mailbox else { return Err(Refusal::Moved.to_string()) };
        let (refused_by, repeat_at) = (self.group, Instant::now() + self.pause * PAUSES_PER_REPETITION);
        let probe = Query::Usage(vec![mailbox]);
        loop {
            // On failure the local replica is the best guess, and the partition checks it.
            drop(self.groups.directory_is_current().await);
            self.group = self.groups.partition_of(mailbox, self.group);
            if self.group != refused_by || Instant::now() >= repeat_at {
                // A read, so that waiting commands do not fill the target's log with their bodies.
                read_scope::expire(self.group);
                let reply = self.groups.query_in(self.group, &probe, self.left()).await;
                if !matches!(reply.map_err(|error| error.to_string())?, Reply::Moved) {
                    return Ok(());
                }
            }
            tokio::time::sleep(self.pause).await;
            self.pause = MAX_PAUSE.min(self.pause * 2);
        }
    }

    /// Uploads the body to each partition that the command is sent to.
    async fn propose_in_chunks(
        mut self,
        id: CommandId,
        operation: Operation,
        body: Bytes,
        replies: Vec<ReplyLink>,
    ) -> Result<Applied, CommandFailure> {
        let groups = self.groups;
        loop {
            let group = self.group;
            let (upload, chunks) = groups.upload_chunks(group, &body, self.left()).await?;
            let mut command =
                groups.proposal(id, operation.clone().with_upload(upload, chunks), Bytes::new());
            command.replies.clone_from(&replies);
            while self.group == group {
                match groups.send(group, &command, self.left()).await {
                    outcome if self.must_repeat(&outcome) => {}
                    Err(CommandFailure::Refused(refusal @ Refusal::Incomplete)) => {
                        return Err(CommandFailure::Unavailable(refusal.to_string()));
                    }
                    outcome => return outcome,
                }
                if let Err(reason) = self.follow().await {
                    groups.drop_uploads(group, vec![upload]);
                    return Err(CommandFailure::Unavailable(reason));
                }
            }
            groups.drop_uploads(group, vec![upload]);
        }
    }
}

/// The link of a message that is new to a mailbox. A restored one keeps the thread that it had.
fn replies_in(operation: &Operation, body: &[u8]) -> Vec<ReplyLink> {
    let is_restored = matches!(operation, Operation::Base(Op::RestoreMessage { .. } | Op::BringBack(_)));
    if is_restored || operation.mailbox().is_none() { Vec::new() } else { Vec::from_iter(thread_link(body)) }
}

impl Groups {
    /// The partition of a mailbox in this node's directory; `known` for a list archive or a deleted mailbox.
    pub fn partition_of(&self, mailbox: MailboxId, known: GroupId) -> GroupId {
        self.directory().mailbox(mailbox).map_or(known, |record| Self::group(record.partition))
    }

    /// The partition that holds a mailbox's uploads and the mail that it has queued. A move does not change it, so a
    /// repeated command finds the first one there.
    pub fn home_of(&self, mailbox: &MailboxRecord) -> GroupId {
        Self::group(self.directory().home(mailbox))
    }

    /// Proposes a command and waits until a majority has it on disk and it is applied. A body that is too large for one
    /// command goes before it in chunks; proposed again under its id, the command is applied once all the same.
    ///
    /// An operation on a [mailbox](Op::mailbox) follows it to another partition, together with the uploads that it
    /// names, which must be in `group`.
    pub fn propose(
        &self,
        group: GroupId,
        id: CommandId,
        op: Op,
        body: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Result<Applied, CommandFailure>> {
        self.execute(group, id, op.into(), body, within)
    }

    /// Like [`Groups::propose`], for any operation. Fails temporarily while the format level is too low for it.
    pub fn execute(
        &self,
        group: GroupId,
        id: CommandId,
        operation: Operation,
        body: Bytes,
        within: Duration,
    ) -> BoxFuture<'_, Result<Applied, CommandFailure>> {
        let replies = replies_in(&operation, &body);
        self.execute_with_replies(group, id, operation, body, replies, within)
    }

    /// Like [`Groups::execute`], for an operation whose messages were staged: `replies` are their [`thread_link`]s.
    pub fn execute_with_replies(
        &self,
        group: GroupId,
        id: CommandId,
        operation: Operation,
        body: Bytes,
        replies: Vec<ReplyLink>,
        within: Duration,
    ) -> BoxFuture<'_, Result<Applied, CommandFailure>> {
        Box::pin(async move {
            let mut route = Route::new(self, operation.mailbox(), group, within);
            if body.len() > CHUNK_BYTES {
                return route.propose_in_chunks(id, operation, body, replies).boxed().await;
            }
            let (mut command, mut staged_in) = (self.proposal(id, operation, body), group);
            command.replies = replies;
            loop {
                if route.group != staged_in {
                    route.restage(staged_in, command.operation.uploads()).await?;
                    staged_in = route.group;
                }
                let outcome = self.send(route.group, &command, route.left()).await;
                if !route.must_repeat(&outcome) {
                    return outcome;
                }
                route.follow().await.map_err(CommandFailure::Unavailable)?;
            }
        })
    }

    /// Reads what was acknowledged before the call or, within a [`read_scope`], before the scope began. A query about
    /// [mailboxes](Query::mailboxes) follows them to other partitions.
    pub fn query<'a>(
        &'a self,
        group: GroupId,
        query: &'a Query,
        within: Duration,
    ) -> BoxFuture<'a, Result<Reply, QueryFailure>> {
        Box::pin(async move {
            let mailboxes = query.mailboxes();
            let only = mailboxes.first().copied().filter(|_| mailboxes.len() == 1);
            let mut route = Route::for_read(self, only, group, within);
            loop {
                let reply = self.query_in(route.group, query, route.left()).await?;
                if !matches!(reply, Reply::Moved) {
                    return Ok(reply);
                }
                if mailboxes.len() > 1 {
                    return self.usage_in_halves(group, &mailboxes, route.left()).await;
                }
                route.follow().await.map_err(QueryFailure::Unavailable)?;
            }
        })
    }

    /// Like [`Groups::query_bytes`], for a query about a mailbox, which it follows to another partition. Also returns
    /// the partition that answered.
    pub async fn query_mailbox(
        &self,
        (group, mailbox): (GroupId, MailboxId),
        query: Bytes,
        within: Duration,
    ) -> Result<(GroupId, Bytes), QueryFailure> {
        let mut route = Route::for_read(self, Some(mailbox), group, within);
        loop {
            let reply = self.query_bytes(route.group, query.clone(), route.left()).await?;
            if !Reply::is_moved(&reply) {
                return Ok((route.group, reply));
            }
            route.follow().await.map_err(QueryFailure::Unavailable)?;
        }
    }

    /// Answers a [`Query::Usage`] of which some mailboxes have moved. It recurses until each of those is alone.
    fn usage_in_halves<'a>(
        &'a self,
        group: GroupId,
        mailboxes: &'a [MailboxId],
        within: Duration,
    ) -> BoxFuture<'a, Result<Reply, QueryFailure>> {
        async move {
            let (deadline, mut usage) = (Instant::now() + within, Vec::new());
            for half in mailboxes.chunks(mailboxes.len().div_ceil(2)) {
                let left = deadline.saturating_duration_since(Instant::now());
                match self.query(group, &Query::Usage(half.to_vec()), left).await? {
                    Reply::Usage(found) => usage.extend(found),
                    other => return Ok(other),
                }
            }
            Ok(Reply::Usage(usage))
        }
        .boxed()
    }
}
