//! Submission for JMAP (RFC 8621 7): a call that can be repeated without sending twice, and delayed sending that can be
//! cancelled (RFC 4865).
//!
//! A delayed message is checked and signed at once. It is then an ordinary queue entry in the sender's partition whose
//! first attempt lies in the future, so it needs no timer and survives any node.

use std::time::Duration;

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_consensus::GroupId;
use quorumail_events::{Action, Handled};
use quorumail_message::{Address, MailParameters};
use quorumail_store::{CommandId, MailboxRecord, Op, QueueId, RecordCommit, Timestamp};

use crate::{
    Accepted, Envelope, Pipeline, Rejection,
    mail_log::Arrival,
    rejection::unavailable,
    send_as::{check_from, may_send_as},
    sieve::derive,
};

/// Time after the release in which a cancellation that began before it can still be committed.
const COMMIT_GRACE_MILLIS: i64 = 1000;
/// How far the clock of the partition's leader may be ahead of this node's.
const CLOCK_SKEW_MILLIS: i64 = 1000;
/// How long a cancellation keeps the delivery worker away from the entry. Much longer than its two commands can take.
const POSTPONE_MILLIS: i64 = 60_000;
const CANCEL_TIMEOUT: Duration = Duration::from_secs(15);

/// A message that a user submits.
#[derive(Debug, Clone)]
pub struct Submission {
    /// The id in the queue and the mail log. A repetition with the same id soon after stores nothing again.
    pub id: QueueId,
    /// Its sender and recipients must have passed [`Pipeline::check_sender`] and [`Pipeline::check_recipient`].
    pub envelope: Envelope,
    /// The parameters of MAIL and RCPT.
    pub parameters: MailParameters,
    /// Until then nothing is delivered, and [`Pipeline::cancel`] succeeds.
    pub release: Option<Timestamp>,
}

/// How an accepted message is stored.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Handling {
    /// Directly or in any partition's queue.
    Plain,
    /// In the queue of this partition, unless it has ever had a message with this id.
    Once(GroupId),
    /// Directly or in the queue of this partition, with command ids derived from the message's id.
    Repeatable(GroupId),
    /// Like `Repeatable`, but always in the queue and not delivered before the given time.
    Delayed(GroupId, Timestamp),
}

impl Handling {
    /// Whether the message may bypass the queue.
    pub(crate) fn may_deliver_directly(self) -> bool {
        matches!(self, Self::Plain | Self::Repeatable(_))
    }

    /// The time of the first attempt, if the message is delayed.
    pub(crate) fn due(self) -> Option<Timestamp> {
        match self {
            Self::Delayed(_, release) => Some(due(release)),
            _ => None,
        }
    }

    /// The id of the command that takes this step for the message.
    pub(crate) fn command(self, id: QueueId, step: &str) -> CommandId {
        match self {
            Self::Plain | Self::Once(_) => groups::random_command(),
            Self::Repeatable(_) | Self::Delayed(..) => derive(CommandId(id.0), step),
        }
    }
}

fn due(release: Timestamp) -> Timestamp {
    release.plus_millis(COMMIT_GRACE_MILLIS + CLOCK_SKEW_MILLIS)
}

impl Pipeline {
    /// As [`Pipeline::accept_with`], for a message of `account`. Needs format level 3.
    pub async fn submit(
        &self,
        account: &MailboxRecord,
        submission: Submission,
        body: Bytes,
    ) -> Result<Accepted, Rejection> {
        let Submission { id, envelope, mut parameters, release } = submission;
        let group = Groups::group(account.partition);
        let handling = release.map_or(Handling::Repeatable(group), |at| Handling::Delayed(group, at));
        parameters.submitter = release.map(|_| account.address.clone());
        let mut arrival = Arrival::new(id, &envelope, &body);
        let result = self.check_and_store(id, handling, envelope, parameters, body, &mut arrival).await;
        arrival.record(&result);
        result
    }

    /// Removes a delayed message from the queue and, in the same command, applies `commit` to the account's data.
    /// Returns `false`, without either change, if its delivery may have begun.
    ///
    /// The worker reads due entries without a command, so a removal alone could overtake a delivery in progress. The
    /// entry is therefore postponed first, and removed only if that was committed before it was due.
    pub async fn cancel(
        &self,
        account: &MailboxRecord,
        id: QueueId,
        release: Timestamp,
        commit: RecordCommit,
    ) -> Result<bool, Rejection> {
        let (group, due) = (Groups::group(account.partition), due(release));
        let until = groups::now().plus_millis(POSTPONE_MILLIS);
        let is_cancelled = groups::now() < release
            && self.change_delayed(group, Op::PostponeQueued { id, due, until }).await?
            && groups::now() < release.plus_millis(COMMIT_GRACE_MILLIS)
            && self.change_delayed(group, Op::CancelQueued { id, due, commit }).await?;
        if is_cancelled {
            let reason = "cancelled by the sender".to_owned();
            Handled { id: id.to_string(), action: Action::Deleted, place: "queue", to: Vec::new(), reason }
                .record();
        }
        Ok(is_cancelled)
    }

    /// Whether the account may use this address in the envelope and in From.
    pub fn may_send_as(&self, account: &MailboxRecord, address: &Address) -> bool {
        may_send_as(&self.groups.directory(), account, address)
    }

    /// Checks the From field of a message that `user` is about to submit. [`Pipeline::submit`] does so again.
    pub fn check_author(&self, user: &Address, message: &[u8]) -> Result<(), Rejection> {
        check_from(&self.groups.directory(), user, message)
    }

    async fn change_delayed(&self, group: GroupId, op: Op) -> Result<bool, Rejection> {
        match self.groups.propose(group, groups::random_command(), op, Bytes::new(), CANCEL_TIMEOUT).await {
            Ok(_) => Ok(true),
            Err(CommandFailure::Refused(_)) => Ok(false),
            Err(CommandFailure::Unavailable(reason)) => {
                tracing::warn!(reason, "failed to cancel a delayed message");
                Err(unavailable())
            }
        }
    }
}
