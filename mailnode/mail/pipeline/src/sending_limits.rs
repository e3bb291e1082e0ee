//! Limits the recipients that an account submits per hour, so that a stolen password does limited damage.
//!
//! The count lives in the account's partition, so it covers all nodes. Mail beyond the limit is accepted and held in the
//! queue: the thief learns nothing, and a legitimate sender loses nothing.

use std::{num::NonZeroU32, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups};
use quorumail_events::{Action, Handled};
use quorumail_store::{
    ACCOUNTS_LEVEL, CommandId, HoldCause, MailboxRecord, Op, Operation, QueueId, Refusal, TAGGED_LEVEL,
};

use crate::{Envelope, Pipeline, probe};

/// Long enough for a leader election.
const COUNT_TIMEOUT: Duration = Duration::from_secs(10);

impl Pipeline {
    /// Counts the recipients of a submitted message. Returns the reason to hold it if they exceed the account's limit;
    /// they do not count then. If the count is unavailable, the message is not held.
    pub(crate) async fn exceeded_sending_limit(&self, envelope: &Envelope) -> Option<HoldCause> {
        let account = self.groups.directory().mailbox_named(envelope.user.as_ref()?)?;
        let limit = limit_of(&self.groups, &account, self.limits.recipients_per_hour)?;
        if matches!(&envelope.recipients[..], [to] if probe::is_submitted(Some(&account.address), to)) {
            return None;
        }
        let recipients = envelope.recipients.len();
        let (result, reason) =
            match count(&self.groups, &account, recipients, limit, groups::random_command(), false).await {
                Ok(None) => ("allowed", None),
                Ok(reason) => ("held", reason),
                Err(error) => {
                    tracing::warn!(%error, account = %account.address, "failed to check a sending limit");
                    ("unavailable", None)
                }
            };
        self.limits.metrics.submitted(result);
        reason
    }
}

/// The recipients per hour that an account may have, given the cluster's limit; `None` if unlimited.
/// A tenant can only lower the cluster's limit, which protects the outbound addresses that all tenants share.
pub(crate) fn limit_of(groups: &Groups, account: &MailboxRecord, cluster: Option<NonZeroU32>) -> Option<u32> {
    let cluster = cluster.map(NonZeroU32::get);
    match (account.recipients_per_hour, cluster) {
        (0, _) => cluster,
        (own, Some(most)) if groups.directory().is_tenant(account.address.domain()) => Some(own.min(most)),
        (MailboxRecord::UNLIMITED, _) => None,
        (own, _) => Some(own),
    }
}

/// Counts recipients, once for one `command`. Returns the reason to hold their message if they exceed the limit.
pub(crate) async fn count(
    groups: &Groups,
    account: &MailboxRecord,
    recipients: usize,
    limit: u32,
    command: CommandId,
    is_redirect: bool,
) -> Result<Option<HoldCause>, CommandFailure> {
    if groups.consensus.level() < TAGGED_LEVEL {
        return Err(CommandFailure::Unavailable(format!("sending limits need format level {TAGGED_LEVEL}")));
    }
    let recipients = u32::try_from(recipients).unwrap_or(u32::MAX);
    // Counted apart, so that incoming mail cannot stop a user from sending.
    let op = if is_redirect && groups.consensus.level() >= ACCOUNTS_LEVEL {
        Operation::CountRedirects { mailbox: account.id, recipients, limit }
    } else {
        Op::CountRecipients { mailbox: account.id, recipients, limit }.into()
    };
    match groups.execute(Groups::group(account.partition), command, op, Bytes::new(), COUNT_TIMEOUT).await {
        Ok(_) => Ok(None),
        Err(CommandFailure::Refused(Refusal::OverQuota)) => Ok(Some(HoldCause::SendingLimit {
            account: account.address.to_string(),
            recipients_per_hour: limit,
        })),
        Err(failure) => Err(failure),
    }
}

/// Logs that a message is durable and held.
pub(crate) fn record_hold(id: QueueId, cause: &HoldCause) {
    let reason = cause.to_string();
    Handled { id: id.to_string(), action: Action::Held, place: "queue", to: Vec::new(), reason }.record();
}
