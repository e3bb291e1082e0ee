//! Applies each mailbox's [`Retention`]: expunges old mail from Trash and Junk, and moves old mail from INBOX to Archive.
//!
//! A partition's leader reads its own replica and proposes nothing unless a message is due. Save dates ascend with
//! UIDs, so it reads a folder from its start only until it meets a page without old mail. Every step may be repeated by
//! another leader without harm.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use quorumail_access::groups::{self, CommandFailure, Groups, INBOX};
use quorumail_consensus::GroupId;
use quorumail_polling::poll_pause;
use quorumail_store::{
    Applied, FolderId, FolderInfo, MAILBOX_DATA_LEVEL, MailboxFeed, MailboxId, MailboxRecord, Octets, Op,
    Query, Quota, Refusal, Reply, Retention, SpecialUse, Timestamp, Uid,
};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::metrics::MailboxCareMetrics;

/// How often the schedule is searched for mailboxes whose turn has come.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
/// Longest time between two passes over a mailbox. It is a tenth of the shortest retention if that is less.
const MAX_PASS_INTERVAL: Duration = Duration::from_secs(3600);
/// Longest time before a failed pass is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// Messages of a folder's first page. Most passes read no more.
const FIRST_PAGE: usize = 32;
/// Messages of each further page, and so of one command.
const PAGE: usize = 500;
/// Pages of one folder that a pass changes. The rest waits until the other mailboxes have had their turn.
const MAX_STEPS: usize = 20;
/// Pause after each step, which leaves the partition to its users.
const STEP_INTERVAL: Duration = Duration::from_millis(20);
/// For each command.
const TIMEOUT: Duration = Duration::from_secs(20);
/// Created for old mail if no folder has that special use.
const ARCHIVE: &str = "Archive";
const UNREADABLE: &str = "the local replica cannot be read";

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Runs until cancelled.
pub async fn run(groups: Arc<Groups>, metrics: MailboxCareMetrics, stop: CancellationToken) {
    let rounds = async {
        let (mut feed, mut schedule) = (MailboxFeed::new(groups.directory()), Schedule::new());
        loop {
            poll_pause(ROUND_INTERVAL).await;
            if groups.consensus.level() >= MAILBOX_DATA_LEVEL && groups.expiry_time().is_some() {
                round(&groups, &metrics, &mut feed, &mut schedule).await;
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// For each mailbox that this node is responsible for: the retention of its last pass, and the time of the next.
type Schedule = HashMap<MailboxId, (Retention, Instant)>;

async fn round(
    groups: &Groups,
    metrics: &MailboxCareMetrics,
    feed: &mut MailboxFeed,
    schedule: &mut Schedule,
) {
    let (changed, now) = (feed.advance(groups.led_partitions()), Instant::now());
    let retained = |id| feed.mailbox(id).filter(|record| !record.retention.is_off());
    for id in changed {
        match retained(id) {
            Some(record) if schedule.get(&id).is_some_and(|(last, _)| *last == record.retention) => {}
            Some(record) => drop(schedule.insert(id, (record.retention, now))),
            None => drop(schedule.remove(&id)),
        }
    }
    let mut due: Vec<_> = schedule.iter().filter(|(_, (_, at))| *at <= now).map(|(id, _)| *id).collect();
    due.sort_unstable();
    for id in due {
        let Some(record) = retained(id) else {
            schedule.remove(&id);
            continue;
        };
        let group = Groups::group(record.partition);
        if groups.consensus.leads(group) {
            let pause = Pass { groups, metrics, record: &record, group }.run().await;
            schedule.insert(id, (record.retention, Instant::now() + pause));
        }
    }
}

fn pass_interval(retention: Retention) -> Duration {
    let all = [retention.trash_seconds, retention.junk_seconds, retention.archive_seconds];
    let shortest = all.into_iter().filter(|seconds| *seconds > 0).min().unwrap_or(u64::MAX);
    Duration::from_secs(shortest / 10).min(MAX_PASS_INTERVAL)
}

/// One pass over one mailbox.
struct Pass<'a> {
    groups: &'a Groups,
    metrics: &'a MailboxCareMetrics,
    record: &'a MailboxRecord,
    group: GroupId,
}

impl Pass<'_> {
    /// Returns the time until the next pass.
    async fn run(self) -> Duration {
        let interval = pass_interval(self.record.retention);
        match self.clean_folders().await {
            Ok(true) => interval,
            Ok(false) => Duration::ZERO,
            Err(error) => {
                tracing::warn!(mailbox = %self.record.address, %error, "failed to apply retention; will retry");
                interval.min(RETRY_INTERVAL)
            }
        }
    }

    /// Returns whether all that was due is done.
    async fn clean_folders(&self) -> Result<bool, Error> {
        let folders = match self.read(Query::Folders(self.record.id)).await? {
            Reply::Folders(folders) => folders,
            // The leader of its new partition goes on.
            Reply::Moved => return Ok(false),
            _ => return Err(UNREADABLE.into()),
        };
        let Some(now) = self.groups.expiry_time() else { return Ok(false) };
        let (retention, mut is_done) = (self.record.retention, true);
        for folder in &folders {
            let seconds = match folder.special_use {
                _ if folder.name == INBOX => retention.archive_seconds,
                Some(SpecialUse::Trash) => retention.trash_seconds,
                Some(SpecialUse::Junk) => retention.junk_seconds,
                _ => 0,
            };
            if seconds > 0 && folder.messages > 0 {
                let millis = i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX);
                is_done &= self.clean(folder, now.plus_millis(-millis), &folders).await?;
            }
        }
        Ok(is_done)
    }

    /// Removes the messages that were saved before `cutoff`, and returns whether none is left.
    async fn clean(&self, folder: &FolderInfo, cutoff: Timestamp, all: &[FolderInfo]) -> Result<bool, Error> {
        let select = Query::Select { mailbox: self.record.id, name: folder.name.clone() };
        let Reply::Selected(selection) = self.read(select).await? else { return Err(UNREADABLE.into()) };
        let Some(selection) = selection.filter(|selection| selection.folder.id == folder.id) else {
            return Ok(false);
        };
        let mut uids = each_uid(selection.uids.ranges()?);
        let (mut length, mut steps) = (FIRST_PAGE, 0);
        while steps < MAX_STEPS && self.is_current() {
            let page: Vec<Uid> = uids.by_ref().take(length).collect();
            let old = self.saved_before(folder.id, page, cutoff).await?;
            if old.is_empty() {
                return Ok(true);
            }
            let changed = if folder.name == INBOX {
                self.archive(folder.id, old, all).await?
            } else {
                self.expunge(folder, old).await?
            };
            if changed > 0 {
                let (mailbox, folder) = (&self.record.address, &folder.name);
                tracing::info!(%mailbox, %folder, messages = changed, "retention removed old mail from a folder");
                steps += 1;
                sleep(STEP_INTERVAL).await;
            }
            length = PAGE;
        }
        Ok(false)
    }

    /// Whether the mailbox still has this retention and partition, so that a corrected mistake stops at the next step.
    fn is_current(&self) -> bool {
        let current = self.groups.directory().mailbox(self.record.id);
        current.is_some_and(|current| {
            current.retention == self.record.retention && current.partition == self.record.partition
        }) && self.groups.consensus.leads(self.group)
    }

    async fn saved_before(
        &self,
        folder: FolderId,
        uids: Vec<Uid>,
        cutoff: Timestamp,
    ) -> Result<Vec<Uid>, Error> {
        let query = Query::SaveDates { mailbox: self.record.id, folder, uids: uids.clone() };
        let Reply::SaveDates(dates) = self.read(query).await? else { return Err(UNREADABLE.into()) };
        let old = uids.into_iter().zip(dates).filter(|(_, saved)| saved.is_some_and(|saved| saved < cutoff));
        Ok(old.map(|(uid, _)| uid).collect())
    }

    /// Returns how many messages were expunged. They are kept as deleted mail.
    async fn expunge(&self, folder: &FolderInfo, uids: Vec<Uid>) -> Result<usize, Error> {
        let count = self
            .groups
            .remove_messages((self.group, self.record.id), (folder.id, folder.uid_validity), &uids, TIMEOUT)
            .await?;
        let label = if folder.special_use == Some(SpecialUse::Junk) { "junk" } else { "trash" };
        self.metrics.count_retention(label, count);
        Ok(count)
    }

    /// Returns how many messages were moved. Flagged ones stay, and so do those that a client is about to expunge.
    async fn archive(&self, inbox: FolderId, uids: Vec<Uid>, all: &[FolderInfo]) -> Result<usize, Error> {
        let mailbox = self.record.id;
        let (octets, digests) = (Octets::Nothing, Vec::new());
        let query = Query::Messages { mailbox, folder: inbox, uids, octets, digests, max_bytes: u32::MAX };
        let Reply::Messages(found) = self.read(query).await? else { return Err(UNREADABLE.into()) };
        let uids: Vec<Uid> = found
            .into_iter()
            .flatten()
            .filter(|found| {
                !found.meta.flags.iter().any(|flag| flag.0 == "\\Flagged" || flag.0 == "\\Deleted")
            })
            .map(|found| found.meta.uid)
            .collect();
        if uids.is_empty() {
            return Ok(0);
        }
        let to = self.archive_folder(all).await?;
        let op = Op::Copy { mailbox, folder: inbox, uids, to, remove: true, quota: Quota::default() };
        let count = if let Applied::Copied { uids, .. } = self.propose(op).await? { uids.len() } else { 0 };
        self.metrics.count_retention("inbox", count);
        Ok(count)
    }

    /// The name of the folder for old mail, which is created if there is none.
    async fn archive_folder(&self, all: &[FolderInfo]) -> Result<String, Error> {
        if let Some(folder) = all.iter().find(|folder| folder.special_use == Some(SpecialUse::Archive)) {
            return Ok(folder.name.clone());
        }
        let special_use = Some(SpecialUse::Archive);
        let create = Op::CreateFolder { mailbox: self.record.id, folder: ARCHIVE.to_owned(), special_use };
        match self.propose(create).await {
            Ok(_) | Err(CommandFailure::Refused(Refusal::AlreadyExists(_))) => Ok(ARCHIVE.to_owned()),
            Err(failure) => Err(failure.into()),
        }
    }

    async fn read(&self, query: Query) -> Result<Reply, Error> {
        let (store, group) = (self.groups.store.clone(), self.group.0);
        Ok(tokio::task::spawn_blocking(move || store.query(group, &query)).await?)
    }

    async fn propose(&self, op: Op) -> Result<Applied, CommandFailure> {
        self.groups.propose(self.group, groups::random_command(), op, Bytes::new(), TIMEOUT).await
    }
}

fn each_uid(ranges: Vec<(Uid, Uid)>) -> impl Iterator<Item = Uid> + Send {
    ranges.into_iter().flat_map(|(first, last)| first.0..=last.0).map(Uid)
}
