//! Messages of an import that get new UIDs, in the order in which they came. Their bodies go to the partition side by side; then one
//! command after the other gives the next UIDs to all whose turn it is. So a mailbox costs no round trip for each message, and
//! clients never see a message appear below one that they know.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use futures::{
    StreamExt as _,
    future::{BoxFuture, OptionFuture},
    stream::FuturesOrdered,
};
use quorumail_access::groups::{self, CHUNK_BYTES, CommandFailure, Groups};
use quorumail_consensus::GroupId;
use quorumail_proto::admin::MessageImported;
use quorumail_store::{
    Applied, Flags, ListId, MailboxId, Op, Quota, RESTORING_LEVEL, RestorePlace, Timestamp, UploadId,
    UploadedMessage,
};
use tonic::Status;

use crate::import::{TIMEOUT, answer, outcome, running, unexpected};

/// The mailbox that an import goes into.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) groups: Arc<Groups>,
    /// Its partition when the import began. [`Groups`] follows it from there.
    pub(crate) group: GroupId,
    pub(crate) mailbox: MailboxId,
    /// Whether the import restores a mailbox that was already deleted when it began.
    pub(crate) is_deleted: bool,
}

/// A message that waits for its UID.
pub(crate) struct Message {
    /// Which one of the import.
    pub(crate) number: u64,
    /// The UID that it had.
    pub(crate) uid: u32,
    pub(crate) folder: String,
    /// Names it where it comes from.
    pub(crate) source: u128,
    pub(crate) flags: Flags,
    pub(crate) internal_date: Timestamp,
    pub(crate) body: Bytes,
}

/// A message whose turn comes, with the length of its body and where that is staged. None: the body goes with a command
/// of its own.
type Ready = (Message, usize, Option<(GroupId, UploadId)>);
/// Answers, each with the length of the body.
type Answers = Result<Vec<(usize, MessageImported)>, Status>;

/// Messages on their way, in their order.
pub(crate) struct InOrder {
    target: Target,
    bodies: FuturesOrdered<BoxFuture<'static, Result<Ready, Status>>>,
    ready: VecDeque<Ready>,
    /// The one that is under way.
    command: Option<BoxFuture<'static, Answers>>,
    /// Messages without an answer.
    waiting: usize,
}

impl Target {
    /// As it is now: it may have been raised, or the mailbox deleted, since the import began.
    pub(crate) fn quota(&self) -> Result<Quota, Status> {
        let directory = self.groups.directory();
        match directory.mailbox(self.mailbox) {
            Some(record) => Ok(record.quota),
            None if self.is_deleted && crate::mailbox::retained(&self.groups, self.mailbox).is_some() => {
                Ok(Quota::default())
            }
            // An archive has none.
            None if directory.archived_list(ListId(self.mailbox.0)).is_some() => Ok(Quota::default()),
            None => Err(Status::not_found("the mailbox was deleted")),
        }
    }

    async fn bring(self, mut message: Message) -> Result<Ready, Status> {
        let length = message.body.len();
        // Nodes of the version before would end when they met a command for many.
        if length > CHUNK_BYTES || self.groups.consensus.level() < RESTORING_LEVEL {
            return Ok((message, length, None));
        }
        let group = self.groups.partition_of(self.mailbox, self.group);
        // Refused where others have left too many bodies behind: then it goes with a command of its own.
        let upload = self.groups.upload(group, message.body.clone(), TIMEOUT).await.ok();
        if upload.is_some() {
            message.body = Bytes::new();
        }
        Ok((message, length, upload.map(|upload| (group, upload))))
    }

    async fn put_one(self, message: Message, length: usize, quota: Quota) -> Answers {
        let op = Op::RestoreMessage {
            mailbox: self.mailbox,
            folder: message.folder,
            place: RestorePlace::Next { source: message.source },
            flags: message.flags,
            internal_date: message.internal_date,
            quota,
        };
        let written =
            self.groups.propose(self.group, groups::random_command(), op, message.body, TIMEOUT).await;
        Ok(vec![(length, outcome(message.number, message.uid, written)?)])
    }

    /// All of one folder, and staged in `group`.
    async fn put_many(
        self,
        group: GroupId,
        folder: String,
        messages: Vec<(Message, usize, UploadId)>,
        quota: Quota,
    ) -> Answers {
        let (mut asked, mut uploaded) = (Vec::new(), Vec::new());
        for (Message { number, uid, source, flags, internal_date, .. }, length, upload) in messages {
            asked.push((number, uid, length));
            uploaded.push(UploadedMessage { upload, source, flags, internal_date });
        }
        let op = Op::RestoreMessages { mailbox: self.mailbox, folder, messages: uploaded, quota };
        let written = self.groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await;
        let restored = match written {
            Ok(Applied::RestoredMessages(restored)) if restored.len() == asked.len() => restored,
            Ok(other) => return Err(unexpected(&other)),
            // A body is missing that came too long ago: all are sent again.
            Err(CommandFailure::Refused(refusal)) => return Err(Status::unavailable(refusal.to_string())),
            Err(CommandFailure::Unavailable(reason)) => return Err(Status::unavailable(reason)),
        };
        let answers = asked.into_iter().zip(restored);
        Ok(answers.map(|((number, uid, length), was)| (length, answer(number, uid, was))).collect())
    }
}

impl InOrder {
    pub(crate) fn new(target: Target) -> Self {
        let (bodies, ready) = (FuturesOrdered::new(), VecDeque::new());
        Self { target, bodies, ready, command: None, waiting: 0 }
    }

    /// Messages without an answer.
    pub(crate) fn waiting(&self) -> usize {
        self.waiting
    }

    pub(crate) fn push(&mut self, message: Message) {
        self.waiting += 1;
        self.bodies.push_back(running(self.target.clone().bring(message)));
    }

    /// What the next command answers; nothing when no message waits. May be dropped and called again at any time.
    pub(crate) async fn next(&mut self) -> Answers {
        loop {
            if self.command.is_none() {
                self.command = self.next_command()?;
            }
            tokio::select! {
                Some(answers) = OptionFuture::from(self.command.as_mut()) => {
                    self.command = None;
                    let answers = answers?;
                    self.waiting -= answers.len();
                    return Ok(answers);
                }
                Some(ready) = self.bodies.next() => self.ready.push_back(ready?),
                else => return Ok(Vec::new()),
            }
        }
    }

    /// For the messages whose turn it is: as many as one command can take in.
    fn next_command(&mut self) -> Result<Option<BoxFuture<'static, Answers>>, Status> {
        let Some((first, length, upload)) = self.ready.pop_front() else { return Ok(None) };
        let (target, quota) = (self.target.clone(), self.target.quota()?);
        let Some((group, upload)) = upload else {
            return Ok(Some(running(target.put_one(first, length, quota))));
        };
        let folder = first.folder.clone();
        let mut many = vec![(first, length, upload)];
        while let Some((message, length, upload)) = self.ready.pop_front() {
            match upload {
                Some((staged_in, upload)) if staged_in == group && message.folder == folder => {
                    many.push((message, length, upload));
                }
                _ => {
                    self.ready.push_front((message, length, upload));
                    break;
                }
            }
        }
        Ok(Some(running(target.put_many(group, folder, many, quota))))
    }
}
