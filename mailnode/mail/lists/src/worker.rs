//! Expands posts in the partitions that this node leads, and takes away what nobody wants any more.
//!
//! Each step is one command that queues the copies of the next members and moves the post's cursor. Whoever leads goes on from
//! the cursor; two that believe to lead do no harm, for a step that does not begin at the cursor does nothing.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use quorumail_access::groups::{self, CommandFailure, DIRECTORY, Groups};
use quorumail_consensus::GroupId;
use quorumail_events::Generated;
use quorumail_message::Address;
use quorumail_polling::poll_pause;
use quorumail_store::{
    ACCOUNTS_LEVEL, Applied, ListId, ListPost, ListRecord, MailboxId, Op, PostState, QueueEntry, Store,
    StoreError, Timestamp,
};
use tokio::{sync::Notify, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{Decision, ListFailure, Lists, TIMEOUT, metrics::PostOutcome, notices::generated, token};

/// Days after which a held message goes away.
pub const HELD_DAYS: i64 = 5;
/// Members that one step serves: a command of some tens of KiB.
const STEP: usize = 200;
/// Begins a cursor in the order of [`order_by_account`]. No address begins with it.
const ACCOUNT_ORDER: char = ' ';
/// Posts that are looked at in one partition at a time.
const POSTS: usize = 100;
/// Partitions that are worked on at a time.
const AT_ONCE: usize = 8;
/// Between two looks, however often the queue changes.
const MIN_PAUSE: Duration = Duration::from_millis(50);
/// Between two looks when nothing changes.
const LOOK: Duration = Duration::from_secs(2);
/// Between two looks at what has become old.
const TIDY: Duration = Duration::from_secs(20);

/// Runs until cancelled. `changed` is notified when there may be something to do.
pub async fn run(lists: Arc<Lists>, changed: Arc<Notify>, stop: CancellationToken) {
    let (mut next_tidy, mut today) = (Instant::now(), 0);
    while !stop.is_cancelled() {
        let mut notified = std::pin::pin!(changed.notified());
        // From here on a notification counts.
        notified.as_mut().enable();
        // Digests are due at midnight.
        let before = std::mem::replace(&mut today, crate::digests::day(lists.groups.digest_time()));
        let tidy = Instant::now() >= next_tidy || today != before;
        if tidy {
            next_tidy = Instant::now() + TIDY;
        }
        let led = lists.groups.partitions().filter(|group| lists.groups.consensus.leads(*group));
        let led: Vec<GroupId> = led.collect();
        // One task for all partitions, most of which have nothing to do. An error is logged when it is read again.
        let has_posts = |store: &Store, group: GroupId| {
            !store.expanding_posts(group.0, 1).is_ok_and(|posts| posts.is_empty())
        };
        let busy = read(&lists, move |store| {
            Ok(led.into_iter().filter(|group| tidy || has_posts(&store, *group)).collect())
        });
        let work = busy.await.into_iter().map(|group| partition(&lists, group, tidy, &stop));
        stream::iter(work.collect::<Vec<_>>()).buffer_unordered(AT_ONCE).collect::<Vec<()>>().await;
        tokio::select! {
            () = stop.cancelled() => {}
            () = notified => drop(tokio::time::timeout(MIN_PAUSE, stop.cancelled()).await),
            () = poll_pause(LOOK) => {}
        }
    }
}

async fn partition(lists: &Lists, group: GroupId, tidy: bool, stop: &CancellationToken) {
    let posts = read(lists, move |store| store.expanding_posts(group.0, POSTS)).await;
    for post in posts {
        if stop.is_cancelled() || !lists.groups.consensus.leads(group) {
            return;
        }
        if let Some(record) = record_of(lists, post.list).await
            && let Err(error) = expand(lists, &record, post, stop).await
        {
            tracing::warn!(list = %record.address, ?error, "failed to expand a post; will resume");
        }
    }
    if tidy {
        lists.send_digests(group, stop).await;
        expire(lists, group).await;
        forget_gone(lists, group).await;
    }
}

/// The list of a post, also when it was deleted since: what it had taken still goes to its members.
async fn record_of(lists: &Lists, list: ListId) -> Option<Arc<ListRecord>> {
    let directory = lists.groups.directory();
    if let Some(record) = directory.kept_list(list) {
        return Some(record);
    }
    // The replica here may lag behind, or be on its way back.
    lists.groups.directory_is_current().await.ok()?;
    directory.kept_list(list)
}

/// What this replica has; nothing when it cannot be read.
async fn read<T: Send + 'static>(
    lists: &Lists,
    from: impl FnOnce(Store) -> Result<Vec<T>, StoreError> + Send + 'static,
) -> Vec<T> {
    let store = lists.groups.store.clone();
    match tokio::task::spawn_blocking(move || from(store)).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => {
            tracing::warn!(%error, "lists could not be read");
            Vec::new()
        }
        Err(_) => Vec::new(),
    }
}

/// Queues the copies of all members that have none yet.
async fn expand(
    lists: &Lists,
    record: &ListRecord,
    post: ListPost,
    stop: &CancellationToken,
) -> Result<(), ListFailure> {
    let mut as_group = lists.group_expansion(record, &post).await?;
    let mut members = match &mut as_group {
        Some(expansion) => std::mem::take(&mut expansion.members),
        None => {
            let remembered = lists.subscribers(record).await?;
            lists.recipients(record, &remembered)
        }
    };
    let PostState::Expanding(mut cursor) = post.state.clone() else { return Ok(()) };
    if as_group.is_none() {
        lists.apply_choices(record, post.id, &mut members).await?;
    }
    let (begun, resumed) = (Instant::now(), cursor.as_ref().is_some_and(|cursor| !cursor.is_empty()));
    if uses_account_order(cursor.as_deref(), lists.groups.consensus.level() >= ACCOUNTS_LEVEL) {
        let directory = lists.groups.directory();
        order_by_account(&mut members, |address| {
            let owner = directory.owner(address)?;
            (!directory.is_hidden_from(address, &record.address)).then_some(owner.id)
        });
    }
    let group = Groups::group(record.partition);
    let propose = |op| lists.groups.propose(group, groups::random_command(), op, Bytes::new(), TIMEOUT);
    let is_unwanted = as_group.as_ref().is_some_and(|expansion| expansion.is_unwanted());
    if cursor.is_none() && !is_unwanted && lists.groups.directory().has_archive(record.id) {
        let op = Op::ArchivePost { list: record.id, post: post.id };
        propose(op).await.map_err(crate::failed)?;
        lists.metrics.count_archived();
        // Where the command has moved it to: before all addresses.
        cursor = Some(String::new());
    }
    loop {
        let step = next_step(&members, cursor.as_deref());
        let now = groups::now();
        let copies = step.members.len();
        let entries = step.members.iter().map(|(_, member)| match &as_group {
            Some(expansion) => expansion.copy(lists, record, &post, member, now),
            None => copy(lists, record, &post, member, now),
        });
        let entries: Vec<QueueEntry> = entries.collect();
        let events: Vec<_> = entries.iter().map(|entry| generated(entry, Some(post.id))).collect();
        let op = Op::ExpandPost {
            list: record.id,
            post: post.id,
            after: cursor,
            entries,
            next: step.next.clone(),
        };
        propose(op).await.map_err(crate::failed)?;
        events.iter().for_each(Generated::record);
        lists.metrics.count_copies(copies);
        if step.next.is_none() {
            lists.metrics.count_post(PostOutcome::Distributed);
            if let Some(expansion) = &as_group {
                expansion.record_withheld(&post);
            }
            let (members, millis) = (members.len(), begun.elapsed().as_millis());
            tracing::info!(list = %record.address, post = %post.id, members, resumed, millis, "a post was expanded");
            return Ok(());
        }
        cursor = step.next;
        if stop.is_cancelled() {
            return Ok(());
        }
    }
}

/// An expansion keeps the order in which it began. Nodes below [`ACCOUNTS_LEVEL`] can resume only by address.
fn uses_account_order(cursor: Option<&str>, is_supported: bool) -> bool {
    cursor.and_then(|cursor| cursor.chars().next()).map_or(is_supported, |first| first == ACCOUNT_ORDER)
}

/// Replaces the members' keys with ones that a rename cannot move across the cursor, and sorts by them.
fn order_by_account(members: &mut [(String, Address)], account: impl Fn(&Address) -> Option<MailboxId>) {
    for (key, address) in members.iter_mut() {
        *key = match account(address) {
            Some(id) => format!("{ACCOUNT_ORDER}mailbox {:020}", id.0),
            None => format!("{ACCOUNT_ORDER}address {key}"),
        };
    }
    members.sort_by(|a, b| a.0.cmp(&b.0));
}

/// The members that a step serves, and where it ends; none: with it all are served.
struct Step<'a> {
    members: &'a [(String, Address)],
    next: Option<String>,
}

fn next_step<'a>(members: &'a [(String, Address)], cursor: Option<&str>) -> Step<'a> {
    let from = cursor.map_or(0, |cursor| members.partition_point(|(key, _)| key.as_str() <= cursor));
    let rest = members.get(from..).unwrap_or_default();
    let now = &rest[..rest.len().min(STEP)];
    let next = if rest.len() > STEP { now.last().map(|(key, _)| key.clone()) } else { None };
    Step { members: now, next }
}

fn copy(lists: &Lists, record: &ListRecord, post: &ListPost, member: &Address, now: Timestamp) -> QueueEntry {
    QueueEntry {
        id: token::copy_id(record, post.id, member),
        reverse_path: Some(token::bounces(record, member)),
        recipients: vec![lists.queued_from(Some(&record.address), member, now)],
        arrived: now,
        size: post.size,
        eight_bit: post.eight_bit,
        parameters: Default::default(),
    }
}

/// Takes away what was held for too long.
async fn expire(lists: &Lists, group: GroupId) {
    let Some(now) = lists.groups.expiry_time() else { return };
    let before = now.plus_millis(-HELD_DAYS * 24 * 60 * 60 * 1000);
    let held = read(lists, move |store| store.held_posts(group.0, usize::MAX)).await;
    for post in held.into_iter().filter(|post| post.arrived < before && post.can_expire()).take(POSTS) {
        // What waits for a list that is no more goes with it.
        let Some(record) = lists.groups.directory().kept_list(post.list) else { continue };
        match lists.decide(&record, post.id, Decision::Expire).await {
            Ok(()) => tracing::info!(post = %post.id, "discarding an expired held message"),
            Err(error) => {
                tracing::warn!(post = %post.id, %error, "failed to discard an expired held message")
            }
        }
    }
}

/// Takes away what is here of lists that are no more.
async fn forget_gone(lists: &Lists, group: GroupId) {
    let here = read(lists, move |store| store.lists_here(group.0)).await;
    let is_gone = |list: &ListId| lists.groups.directory().kept_list(*list).is_none();
    if !here.iter().any(is_gone) || lists.groups.directory_is_current().await.is_err() {
        return;
    }
    // The replica here may have lagged behind.
    for list in here.into_iter().filter(is_gone) {
        if let Err(error) = forget(lists, group, list).await {
            tracing::warn!(%list, %error, "failed to remove the remaining data of a deleted list");
        }
    }
}

async fn forget(lists: &Lists, group: GroupId, list: ListId) -> Result<(), CommandFailure> {
    debug_assert!(group != DIRECTORY, "lists have their homes in partitions");
    loop {
        let (op, command) = (Op::ForgetList(list), groups::random_command());
        match lists.groups.propose(group, command, op, Bytes::new(), TIMEOUT).await? {
            Applied::More => tokio::task::yield_now().await,
            _ => return Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_renamed_between_steps_are_served_once() {
        let account = |address: &Address| address.local()[1..].parse().ok().map(MailboxId);
        let members = |initial: char| {
            let local = (0..STEP + 50)
                .map(|id| format!("{}{id}@example.org", if id % 2 == 0 { initial } else { 'm' }));
            let all = local.chain(["guest@outside.test".to_owned()]);
            let mut all: Vec<(String, Address)> =
                all.map(|key| (key.clone(), key.parse().unwrap())).collect();
            all.sort_by(|a, b| a.0.cmp(&b.0));
            order_by_account(&mut all, account);
            all
        };
        for (before, after) in [(members('a'), members('z')), (members('z'), members('a'))] {
            let first = next_step(&before, Some(""));
            assert!(uses_account_order(first.next.as_deref(), false));
            let second = next_step(&after, first.next.as_deref());
            let served = first.members.iter().chain(second.members).map(|(_, address)| account(address));
            let expected = std::iter::once(None).chain((0..).map(MailboxId).map(Some).take(STEP + 50));
            assert_eq!(served.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn an_expansion_from_before_the_upgrade_resumes_by_address() {
        assert!(!uses_account_order(Some("bob@example.org"), true));
        for start in [None, Some("")] {
            assert!(uses_account_order(start, true) && !uses_account_order(start, false));
        }
    }

    #[test]
    fn steps_serve_each_member_once_wherever_they_begin_again() {
        let member = |number: usize| {
            let key = format!("m{number:05}@example.org");
            (key.clone(), key.parse().unwrap())
        };
        for count in [0, 1, STEP - 1, STEP, STEP + 1, 5 * STEP + 3] {
            let members: Vec<_> = (0..count).map(member).collect();
            let (mut cursor, mut served, mut steps) = (None::<String>, Vec::new(), 0);
            loop {
                let step = next_step(&members, cursor.as_deref());
                served.extend(step.members.iter().map(|(key, _)| key.clone()));
                steps += 1;
                let Some(next) = step.next else { break };
                cursor = Some(next);
            }
            assert_eq!(served, members.iter().map(|(key, _)| key.clone()).collect::<Vec<_>>());
            assert_eq!(steps, count.div_ceil(STEP).max(1));
        }
        // Whoever the cursor names may be a member no more.
        let members: Vec<_> = (0..10).map(member).collect();
        assert_eq!(next_step(&members, Some("m00004@example.orga")).members.len(), 5);
    }
}
