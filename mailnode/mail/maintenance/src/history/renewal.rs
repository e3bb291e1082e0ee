//! After a fork, the directory's leader renews every mailbox. Each step may be repeated, so the next leader starts over.

use std::time::Duration;

use futures::{StreamExt as _, future::BoxFuture, stream};
use quorumail_access::groups::{CommandFailure, DIRECTORY, Groups};
use quorumail_polling::poll_pause;
use quorumail_store::{Applied, Fork, HistoryStep, MailboxId, PartitionId};

use super::propose;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const MAILBOXES_AT_ONCE: usize = 16;

/// Never returns.
pub(super) async fn run(groups: &Groups) {
    loop {
        poll_pause(POLL_INTERVAL).await;
        let pending = groups.directory().fork().filter(|fork| !fork.is_renewed);
        if let Some(fork) = pending.filter(|_| groups.consensus.leads(DIRECTORY))
            && let Err(error) = renew_all(groups, &fork).await
        {
            tracing::warn!(%error, "failed to renew the mailboxes after a fork; will retry");
        }
    }
}

async fn renew_all(groups: &Groups, fork: &Fork) -> Result<(), CommandFailure> {
    let (successor, directory) = (fork.successor, groups.directory());
    let begin =
        HistoryStep::Begin { successor, generation: fork.generation, has_sibling: false, holds_queue: false };
    for partition in groups.partitions() {
        propose(groups, partition, begin.clone()).await?;
    }
    let records =
        directory.mailboxes().into_iter().chain(directory.deleted().into_iter().map(|found| found.record));
    let archives = directory.lists().into_iter().map(|list| (MailboxId(list.id.0), list.partition));
    let mailboxes = records.map(|record| (record.id, record.partition)).chain(archives);
    let renewals: Vec<_> =
        mailboxes.map(|(mailbox, partition)| renew(groups, fork, mailbox, partition)).collect();
    // A mailbox that fails does not hold up the others.
    let results: Vec<_> = stream::iter(renewals).buffer_unordered(MAILBOXES_AT_ONCE).collect().await;
    results.into_iter().collect::<Result<(), _>>()?;
    propose(groups, DIRECTORY, HistoryStep::Renewed { successor }).await?;
    tracing::info!("all folders have a new UIDVALIDITY");
    Ok(())
}

fn renew<'a>(
    groups: &'a Groups,
    fork: &Fork,
    mailbox: MailboxId,
    partition: PartitionId,
) -> BoxFuture<'a, Result<(), CommandFailure>> {
    let step = HistoryStep::Renew { mailbox, successor: fork.successor, generations: fork.skipped };
    Box::pin(async move {
        while propose(groups, Groups::group(partition), step.clone()).await? == Applied::More {}
        Ok(())
    })
}
