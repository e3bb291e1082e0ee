//! Makes a client's call conditional on a state, as JMAP's `ifInState` does (RFC 8620 5.3).
//!
//! The first command that changes emails or folders carries the conditions, so the store admits only one of several
//! calls that require the same state. Like a [read scope](crate::read_scope), the conditions belong to a task, which must
//! send its commands one at a time.

use std::{cell::RefCell, time::Duration};

use bytes::Bytes;
use quorumail_consensus::GroupId;
use quorumail_store::{
    Applied, MailboxId, Op, Operation, Precondition, Refusal, STATE_MISMATCH, mailbox_data::FOLDER_ORDER_KEY,
};

use crate::{
    groups::{self, CommandFailure, Groups},
    mailbox::MailboxError,
};

/// The prefixes of a user's mailbox data that are part of the state of folders.
pub(crate) const FOLDER_RECORDS: [&str; 3] =
    [quorumail_store::mailbox_data::IMPORTANT_KEY, FOLDER_ORDER_KEY, "subscription/#users/"];

tokio::task_local! {
    static SCOPE: RefCell<(Verdict, Conditions)>;
}

/// What a call requires, by mailbox. The default requires nothing.
#[derive(Debug, Clone, Default)]
pub struct Conditions(pub(crate) Vec<(MailboxId, Precondition)>);

/// The outcome of a call's conditions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The call has changed nothing.
    Pending,
    /// They held at the first change, or there were none.
    Held,
    /// They did not hold, and nothing was changed.
    Failed,
    /// The first change timed out. No other was attempted.
    Unknown,
}

/// Runs a call under conditions. Once they have failed, its changes fail with [`MailboxError::Unavailable`].
pub async fn run<T>(conditions: Conditions, call: impl Future<Output = T>) -> (T, Verdict) {
    let verdict = if conditions.0.is_empty() { Verdict::Held } else { Verdict::Pending };
    let call = async { (call.await, SCOPE.with(|scope| scope.borrow().0)) };
    SCOPE.scope(RefCell::new((verdict, conditions)), call).await
}

/// Like [`Groups::execute`], under the task's conditions. The outer error means that they rule the command out.
pub(crate) async fn execute(
    groups: &Groups,
    group: GroupId,
    operation: Operation,
    body: Bytes,
    within: Duration,
) -> Result<Result<Applied, CommandFailure>, MailboxError> {
    let id = groups::random_command();
    let mut conditions = match SCOPE.try_with(|scope| scope.borrow().clone()) {
        Ok((Verdict::Failed | Verdict::Unknown, _)) => return Err(MailboxError::Unavailable),
        Ok((Verdict::Pending, conditions)) if changes_state(&operation) => conditions.0,
        _ => return Ok(groups.execute(group, id, operation, body, within).await),
    };
    conditions.retain(|(mailbox, _)| Some(*mailbox) == operation.mailbox());
    let conditions = conditions.into_iter().map(|(_, condition)| condition).collect();
    let guarded = Operation::Guarded { conditions, operation: Box::new(operation) };
    let outcome = groups.execute(group, id, guarded, body, within).await;
    let verdict = match &outcome {
        Ok(_) => Verdict::Held,
        Err(CommandFailure::Refused(Refusal::Conflict(text))) if text == STATE_MISMATCH => Verdict::Failed,
        Err(CommandFailure::Refused(_)) => Verdict::Pending,
        Err(CommandFailure::Unavailable(_)) => Verdict::Unknown,
    };
    SCOPE.with(|scope| scope.borrow_mut().0 = verdict);
    if verdict == Verdict::Failed { Err(MailboxError::Unavailable) } else { Ok(outcome) }
}

/// A command that leaves the state as it is would not exclude other calls.
fn changes_state(operation: &Operation) -> bool {
    match operation {
        Operation::Base(Op::CommitRecords(commit)) => commit
            .writes
            .iter()
            .any(|write| FOLDER_RECORDS.iter().any(|prefix| write.key.starts_with(*prefix))),
        Operation::Base(Op::TrackEmails { .. }) => false,
        other => other.mailbox().is_some(),
    }
}
