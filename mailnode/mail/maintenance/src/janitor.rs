//! Removes what nobody wants any more: the mail of deleted mailboxes once their grace period is over, deleted mailing lists likewise,
//! deleted messages whose time in the vault is over, chunks of messages whose command never came, and bounces of members of
//! lists that are long past.
//!
//! The leader of the directory does the first, in steps that may each be repeated: the partition purges what the
//! mailbox held, its mail leaves the queue, and the directory forgets the mailbox. It forgets lists as well; what these
//! had goes with [`quorumail_lists::worker`].
//! The leader of a partition does the others, and copies legal holds and keep periods from the directory.
//! Nothing is removed while the clocks are in doubt ([`Groups::expiry_time`]).

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, DIRECTORY, Groups};
use quorumail_consensus::GroupId;
use quorumail_lists::{policy::BOUNCES_ADD_UP_MILLIS, worker::HELD_DAYS};
use quorumail_polling::poll_pause;
use quorumail_store::{
    Applied, MailboxId, MailboxRecord, Op, Operation, PartitionId, Store, StoreError, SubscriberChange,
};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{keep_periods, metrics::DeletedMailMetrics, purge, removals, welcome::PROBE_REVISION};

/// How often deleted mailboxes are looked at.
const LOOK: Duration = Duration::from_secs(5);
/// Age from which chunks are dropped that no command took, in milliseconds: far longer than any command may take.
const UPLOAD_MILLIS: i64 = 60 * 60 * 1000;
/// Shortest and longest time between two looks at deleted messages; a tenth of the time that they are kept.
const LOOK_AT_DELETED: [Duration; 2] = [LOOK, Duration::from_secs(300)];
/// Between two looks for old bounces: each reads all that is remembered of addresses of lists.
const LOOK_AT_BOUNCES: Duration = Duration::from_secs(3600);
/// Between two looks for old chunks: each passes over all that were taken since the index was last compacted.
const LOOK_AT_CHUNKS: Duration = Duration::from_secs(600);
/// Between two attempts to finish a purge that waits for the queue: each reads all queues.
const QUEUE_INTERVAL: Duration = Duration::from_secs(60);
/// For each step.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Mailboxes purged, and lists and addresses forgotten, in one look; the others wait for the next.
const AT_ONCE: usize = 100;
/// For so long after its time is over a deleted list is still known, in milliseconds. Where nothing is to be kept, what it had taken goes out
/// all the same, and who wrote what waits for a moderator learns that it goes away.
const LATE_MILLIS: i64 = (HELD_DAYS + 1) * 24 * 60 * 60 * 1000;

/// Runs until cancelled. Deleted messages are kept for as long as `keep`.
pub async fn run(groups: Arc<Groups>, keep: Duration, metrics: DeletedMailMetrics, stop: CancellationToken) {
    let between = (keep / 10).clamp(LOOK_AT_DELETED[0], LOOK_AT_DELETED[1]);
    let [mut next_look, mut next_bounces, mut next_chunks] = [Instant::now(); 3];
    let mut postponed = HashMap::new();
    while stop.run_until_cancelled(poll_pause(LOOK)).await.is_some() {
        copy_legal_holds(&groups).await;
        metrics.set_unconfirmed(removals::unconfirmed(&groups));
        if groups.consensus.leads(DIRECTORY) {
            removals::expire(&groups).await;
            purge_due(&groups, &mut postponed).await;
            forget_lists(&groups).await;
        }
        if Instant::now() >= next_chunks {
            let all = drop_chunks(&groups).await;
            next_chunks = Instant::now() + if all { LOOK_AT_CHUNKS } else { Duration::ZERO };
        }
        if Instant::now() >= next_look {
            report_dropped_early(&groups, &metrics);
            let all = drop_deleted(&groups, keep).await;
            next_look = Instant::now() + if all { between } else { Duration::ZERO };
        }
        if Instant::now() >= next_bounces {
            let all = forget_bounces(&groups).await;
            next_bounces = Instant::now() + if all { LOOK_AT_BOUNCES } else { Duration::ZERO };
        }
    }
}

/// What a replica here holds whose time is over; nothing when it cannot be read.
async fn due<T: Send + 'static>(
    groups: &Groups,
    look: impl FnOnce(&Store) -> Result<Vec<T>, StoreError> + Send + 'static,
) -> Vec<T> {
    let store = groups.store.clone();
    match tokio::task::spawn_blocking(move || look(&store)).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => {
            tracing::warn!(%error, "failed to scan for expired data");
            Vec::new()
        }
        Err(_) => Vec::new(),
    }
}

/// The partitions that this node leads and that pass the test. One task tests all of them.
async fn led_partitions(
    groups: &Groups,
    test: impl Fn(&Store, GroupId) -> bool + Send + 'static,
) -> Vec<GroupId> {
    let led: Vec<GroupId> = groups.partitions().filter(|group| groups.consensus.leads(*group)).collect();
    due(groups, move |store| Ok(led.into_iter().filter(|group| test(store, *group)).collect())).await
}

/// Lifts holds in the partitions, and places those whose put was interrupted.
async fn copy_legal_holds(groups: &Groups) {
    // An error is logged when the partition is read again.
    let differs = |store: &Store, group| !differing_holds(store, group).is_ok_and(|holds| holds.is_empty());
    for group in led_partitions(groups, differs).await {
        let differing = due(groups, move |store| differing_holds(store, group)).await;
        // An outdated replica of the directory must not lift a hold.
        if differing.is_empty() || groups.directory_is_current().await.is_err() {
            continue;
        }
        for mailbox in differing {
            let is_held = groups.directory().has_legal_hold(mailbox);
            let (id, operation) = (groups::random_command(), Operation::SetLegalHold { mailbox, is_held });
            if let Err(error) = groups.execute(group, id, operation, Bytes::new(), TIMEOUT).await {
                tracing::warn!(mailbox = mailbox.0, %error, "failed to update a legal hold; will retry");
                break;
            }
        }
    }
}

fn differing_holds(store: &Store, group: GroupId) -> Result<Vec<MailboxId>, StoreError> {
    let copied = store.legal_holds(group.0)?.into_iter().collect();
    let desired = store.directory().legal_holds(PartitionId(group.0));
    Ok(desired.symmetric_difference(&copied).copied().take(AT_ONCE).collect())
}

/// Drops deleted messages that were kept for long enough; whether it came to an end. Nothing is proposed where there are
/// none.
async fn drop_deleted(groups: &Groups, keep: Duration) -> bool {
    let keep = i64::try_from(keep.as_millis()).unwrap_or(i64::MAX);
    let Some(now) = groups.expiry_time() else { return false };
    let before = now.plus_millis(keep.saturating_neg());
    let mut all = true;
    for group in groups.partitions().filter(|group| groups.consensus.leads(*group)) {
        if let Err(error) = keep_periods::copy_to(groups, group).await {
            tracing::warn!(group = group.0, %error, "failed to update keep periods; will retry");
            continue;
        }
        let mailboxes = due(groups, move |store| store.expired_deleted(group.0, before, now, AT_ONCE)).await;
        all &= mailboxes.len() < AT_ONCE;
        for mailbox in mailboxes {
            // The partition may not know of a new hold yet.
            if groups.directory().has_legal_hold(mailbox) {
                continue;
            }
            if let Err(error) = in_steps(groups, group, || Op::DropDeleted { mailbox, before }).await {
                tracing::warn!(group = group.0, %error, "failed to purge expired deleted messages; will retry");
                break;
            }
        }
    }
    all
}

/// Tells of deleted messages that were not kept for so long. All replicas drop them, and the leader tells.
fn report_dropped_early(groups: &Groups, metrics: &DeletedMailMetrics) {
    for ((group, mailbox), messages) in groups.store.take_dropped_early() {
        if !groups.consensus.leads(GroupId(group)) {
            continue;
        }
        metrics.count_dropped_early(messages);
        let record = groups.directory().mailbox(mailbox);
        let mailbox = record.map_or_else(|| mailbox.0.to_string(), |record| record.address.to_string());
        tracing::warn!(
            mailbox,
            messages,
            "deleted messages were purged early: their mailbox exceeded the per-mailbox retention limit"
        );
    }
}

/// Forgets addresses of lists of which only bounces are known that do not add up with later ones any more; whether it came to an end.
/// They would take the room of others.
async fn forget_bounces(groups: &Groups) -> bool {
    let Some(now) = groups.expiry_time() else { return false };
    let before = now.plus_millis(-BOUNCES_ADD_UP_MILLIS);
    let mut all = true;
    for group in groups.partitions().filter(|group| groups.consensus.leads(*group)) {
        let addresses = due(groups, move |store| store.old_bounces(group.0, before, AT_ONCE)).await;
        all &= addresses.len() < AT_ONCE;
        for (list, address) in addresses {
            let op = Op::ChangeSubscriber { list, address, change: SubscriberChange::Resume };
            if let Err(error) =
                groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await
            {
                tracing::warn!(group = group.0, %error, "failed to expire old bounces of a list; will retry");
                break;
            }
        }
    }
    all
}

/// Drops chunks that were not taken, and returns whether there were none. Nothing is proposed then, so that idle
/// partitions stay quiet.
async fn drop_chunks(groups: &Groups) -> bool {
    let Some(now) = groups.expiry_time() else { return false };
    let before = now.plus_millis(-UPLOAD_MILLIS);
    let is_stale =
        move |store: &Store, group: GroupId| store.has_uploads_before(group.0, before).unwrap_or(false);
    let stale = led_partitions(groups, is_stale).await;
    for &group in &stale {
        let op = Op::DropChunks(before);
        match groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT).await {
            Ok(_) => tracing::info!(group = group.0, "dropped chunks of incomplete messages"),
            Err(error) => tracing::warn!(group = group.0, %error, "old chunks could not be dropped"),
        }
    }
    stale.is_empty()
}

/// Proposes a command again and again until all is gone.
async fn in_steps(groups: &Groups, group: GroupId, op: impl Fn() -> Op) -> Result<(), CommandFailure> {
    loop {
        // The store measures keep periods against the time of each command.
        if groups.expiry_time().is_none() {
            return Err(CommandFailure::Unavailable("the clocks are in doubt".to_owned()));
        }
        match groups.propose(group, groups::random_command(), op(), Bytes::new(), TIMEOUT).await? {
            Applied::More => tokio::task::yield_now().await,
            _ => return Ok(()),
        }
    }
}

/// `postponed` has the time of the next attempt for each purge that waits for the queue.
async fn purge_due(groups: &Arc<Groups>, postponed: &mut HashMap<MailboxId, Instant>) {
    postponed.retain(|_, next| *next > Instant::now());
    let Some(now) = groups.expiry_time() else { return };
    let directory = groups.directory();
    let mut due = directory.deleted_where(|mailbox| mailbox.purge_at <= now);
    // One that was deleted during a move waits until that is finished or undone.
    due.retain(|mailbox| {
        directory.kept_until(mailbox) <= now
            && directory
                .removal(&mailbox.record.address, mailbox.record.id)
                .is_none_or(|one| one.purge_after <= now)
            && !postponed.contains_key(&mailbox.record.id)
            && directory.mailbox_move(mailbox.record.id).is_none_or(|latest| latest.phase.is_finished())
    });
    for deleted in due.into_iter().take(AT_ONCE) {
        let id = deleted.record.id;
        match purge_contents(groups, &deleted.record).await {
            Ok(0) => {}
            Ok(entries) => {
                tracing::info!(
                    mailbox = id.0,
                    entries,
                    "a purge waits until the mailbox's forwards are delivered"
                );
                postponed.insert(id, Instant::now() + QUEUE_INTERVAL);
                continue;
            }
            Err(error) => {
                tracing::warn!(mailbox = id.0, %error, "failed to purge a deleted mailbox; will retry");
                continue;
            }
        }
        let forget = Op::ForgetMailbox(id);
        match groups.propose(DIRECTORY, groups::random_command(), forget, Bytes::new(), TIMEOUT).await {
            Ok(_) => tracing::info!(mailbox = id.0, "a deleted mailbox was purged"),
            Err(error) => {
                tracing::warn!(mailbox = id.0, %error, "failed to remove a purged mailbox from the directory")
            }
        }
    }
}

/// Returns the number of the mailbox's queue entries that are still being delivered.
async fn purge_contents(groups: &Arc<Groups>, mailbox: &MailboxRecord) -> Result<usize, purge::Error> {
    removals::begin_purge(groups, mailbox).await?;
    keep_periods::end(groups, mailbox).await?;
    purge::drop_uploads(groups, mailbox).await?;
    in_steps(groups, Groups::group(mailbox.partition), || Op::PurgeMailbox(mailbox.id)).await?;
    // Probes come too often to read all queues for each, and their mail is nobody's.
    if mailbox.revision == PROBE_REVISION {
        return Ok(0);
    }
    let in_delivery = purge::clear_queue(groups, mailbox).await?;
    if in_delivery == 0 {
        quorumail_outcomes::erase(groups, mailbox).await?;
    }
    Ok(in_delivery)
}

async fn forget_lists(groups: &Groups) {
    let Some(now) = groups.expiry_time() else { return };
    let before = now.plus_millis(-LATE_MILLIS);
    let due = groups.directory().deleted_lists().into_iter().filter(|list| list.purge_at <= before);
    for deleted in due.take(AT_ONCE) {
        let (address, list) = (deleted.record.address.clone(), deleted.record.id);
        let forget = Op::ForgetRetiredList { address, list };
        match groups.propose(DIRECTORY, groups::random_command(), forget, Bytes::new(), TIMEOUT).await {
            Ok(_) => tracing::info!(%list, "a deleted mailing list was removed from the directory"),
            Err(error) => {
                tracing::warn!(%list, %error, "failed to remove a deleted mailing list from the directory")
            }
        }
    }
}
