//! Brings what a fenced cluster created after the cut into its successor, and reports every other change. ADR 45.
//!
//! The old cluster's last state is compared with its state at the cut ([`history`]). [`index`] accounts for every key
//! that differs; [`folders`], [`data`], [`desk`] and [`members`] look into the kinds that can be brought over. Messages
//! get new UIDs. The successor remembers what it was given, so a salvage can be repeated.
//!
//! [`volume`] salvages mail from a volume instead of a repository.

mod data;
mod desk;
mod folders;
mod history;
mod index;
mod left_behind;
mod members;
mod present;
mod scheduled;
mod volume;

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
    sync::Arc,
    time::Instant,
};

use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_backup::{Fence, LoadedMailboxes, ReplayEnd, Repository, RepositoryConfig};
use quorumail_client::admin::AdminClient;
use quorumail_message::Address;
use quorumail_proto::admin::AccountIds;
use quorumail_store::{ListRecord, MailboxId, MailboxRecord, PartitionId, Store, StoreError, mailbox_data};

use self::{
    history::{Change, History},
    left_behind::Remainder,
};
pub use self::{
    left_behind::LeftBehind,
    volume::{OldVolume, VolumeChoices, VolumeReport},
};
use super::{
    MAILBOXES_AT_ONCE, MAX_PROBLEMS, Opened, RestoreError, RestoreProgress, RestoreRequest, Restored, Tally,
    cluster,
    cut::Cut,
    deleted, incoming, joined, list_digests, list_entries, lists,
    lost_bodies::Repairs,
    missing::{self, Missing},
    quarantine, queue, reports,
    retry::with_retries,
    scope::{Part, Parts, was_probe},
    scratch_directory,
    sort_order::AccountMap,
    walk::Ahead,
};

/// The result of [`salvage`].
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Salvaged {
    /// What was added.
    #[serde(flatten)]
    pub restored: Restored,
    /// Whether the old cluster has stopped, and its successor now has everything that it changed after the cut.
    pub complete: bool,
    /// Whether the old cluster had stopped and archived everything. If not, it may have more mail.
    pub stopped: bool,
    /// Whether the old cluster is a history that was abandoned when the volumes were rolled back. It cannot return.
    pub forked: bool,
    /// The changes that were not brought over, in up to 1,000 entries.
    pub left_behind: Vec<LeftBehind>,
    /// The number of all such changes.
    pub left_behind_count: u64,
}

/// Salvages into the cluster of `admin`, which was promoted from `repository`. `final_backup` is another repository
/// with a later backup of the old cluster, which is then read instead of the archive.
///
/// # Errors
/// As [`restore`](super::restore).
pub async fn salvage(
    admin: &AdminClient,
    (repository, final_backup): (&RepositoryConfig, Option<&RepositoryConfig>),
    scratch: Option<&Path>,
    progress: &(dyn Fn(RestoreProgress) + Send + Sync),
) -> Result<Salvaged, RestoreError> {
    let begun = Instant::now();
    let fenced = Repository::open(repository.clone()).await?;
    let fence = predecessor(&fenced, &incoming::wait_for_alike(admin).await?).await?;
    let (forks, others): (Vec<_>, Vec<_>) = fenced
        .forks_of(&fence.cluster_uid)
        .await?
        .into_iter()
        .partition(|fork| fork.successor == fence.successor);
    let forked = !forks.is_empty();
    let repository = match final_backup {
        Some(other) => Repository::open(other.clone()).await?,
        None => fenced.clone(),
    };
    let manifest = repository.newest(&fence.cluster_uid).await?;
    let manifest =
        manifest.ok_or_else(|| RestoreError::NoBackup(format!(" of cluster {}", fence.cluster_uid)))?;
    let dir = scratch_directory(scratch)?;
    let (LoadedMailboxes { backup, partitions }, _) =
        repository.load_last_state(manifest.clone(), dir.path()).await?;
    let gaps =
        super::damage::salvage_gaps(&repository.inventory(&fence.cluster_uid).await?.latest_from(&manifest));
    let end = backup.reached().values().map(|reached| reached.at).min().map(ReplayEnd::Instant);
    let opened = Opened {
        manifest,
        missing: Default::default(),
        end,
        loaded: backup,
        repository,
        scratch: None,
        _dir: dir,
    };

    let request = RestoreRequest { accounts: false, ..RestoreRequest::everything() };
    let mut parts = opened.parts(&request)?;
    let (cut_dir, mut partitions) = (scratch_directory(scratch)?, partitions);
    let history = History::load(&fenced, &fence, &opened.loaded, cut_dir.path()).await;
    for part in history.iter().flat_map(deleted_after_cut) {
        partitions.insert(part.mailbox, part.partition);
        parts.mailboxes.push(part);
    }
    let tally = Tally::new(progress, &parts);
    opened.report_damage(&tally);
    gaps.iter().for_each(|gap| tally.problem(gap.clone()));
    // The volumes were rolled back more than once.
    for other in others.iter().map(|fork| &fork.successor).filter(|_| forked) {
        if fenced.newest(other).await?.is_some() {
            tally.problem(format!(
                "another abandoned history, {other}, was not salvaged; copy its mail with `quorumail restore --of {other} \
                 --until latest --mailbox ADDRESS --in-place`, and then delete its backups"
            ));
        }
    }
    if let Err(reason) = &history {
        tally.problem(format!(
            "only mail was salvaged, and other changes are unknown, because {reason}; `quorumail restore --of {} \
             --mailbox ADDRESS --in-place --until latest` adds the events, contacts and scripts that a mailbox lacks",
            fence.cluster_uid
        ));
    }
    let accounts = with_retries("the directory", || admin.account_ids()).await?;
    let addresses = parts.mailboxes.iter().filter_map(|part| {
        Some((part.mailbox, current_address(&accounts, part.mailbox.0, &part.to).ok()?.key()))
    });
    let remainder = Remainder::default();
    let salvage = Salvage {
        admin,
        store: opened.store(),
        source: &fence.cluster_uid,
        forked,
        history: history.ok(),
        cut: cut_of(admin, &fence).await?,
        account_map: AccountMap::new(&accounts, addresses),
        accounts,
        partitions,
        request,
        ahead: Ahead::new(&opened.loaded),
        remainder: &remainder,
        tally: &tally,
    };
    let groups: Vec<u32> = opened.loaded.reached().keys().copied().filter(|group| *group != 0).collect();
    Box::pin(Repairs::find(admin, opened.store(), &tally)).await?.apply(&tally).await;
    Box::pin(salvage.run(parts, &groups)).await?;
    let store = opened.store().clone();
    let is_sealed = joined(tokio::task::spawn_blocking(move || is_sealed(&store, &groups)).await)?;
    let stopped = is_sealed && gaps.is_empty() && opened.loaded.damage().is_empty();
    let (restored, (left_behind, left_behind_count)) =
        (tally.finish(&opened, begun, false), remainder.finish(MAX_PROBLEMS));
    let complete = stopped && restored.problem_count == 0 && left_behind_count == 0;
    Ok(Salvaged { restored, complete, stopped, forked, left_behind, left_behind_count })
}

/// The mailboxes that the old cluster deleted after the cut. The successor may still serve them.
fn deleted_after_cut(history: &History) -> Vec<Part> {
    let before = history.before.directory();
    let deleted = history.after.directory().deleted().into_iter().map(|deleted| deleted.record);
    let part = |record: Arc<MailboxRecord>| Part {
        mailbox: record.id,
        partition: record.partition,
        to: record.address.to_string(),
        record: Some(record),
        renamed: Arc::default(),
    };
    deleted.filter(|record| before.mailbox(record.id).is_some() && !was_probe(record)).map(part).collect()
}

/// The fence that names this cluster as the successor.
async fn predecessor(repository: &Repository, uid: &str) -> Result<Fence, RestoreError> {
    if let Some(fork) = repository.fork_as_fence(uid).await? {
        return Ok(fork);
    }
    let backups = repository.list().await?.backups;
    for cluster in backups.into_iter().map(|backup| backup.cluster.uid).collect::<BTreeSet<_>>() {
        if let Some(fence) = repository.fence(&cluster).await?.filter(|fence| fence.successor == uid) {
            return Ok(fence);
        }
    }
    Err(RestoreError::Target(format!(
        "cluster {uid} has taken over from no cluster with a backup in this repository; run this against the \
         promoted standby. If its volumes were rolled back, the repository has nothing newer; run `quorumail standby \
         rolled-back`"
    )))
}

async fn cut_of(admin: &AdminClient, fence: &Fence) -> Result<Cut, RestoreError> {
    let mut staged = BTreeSet::new();
    for (&group, _) in fence.positions.range(1..) {
        let bodies = with_retries("the inherited uploads", || admin.staged_bodies(group)).await?;
        staged.extend(bodies.into_iter().map(|body| (group, body)));
    }
    Ok(Cut { positions: fence.positions.clone(), at: Some(fence.cut), staged: Arc::new(staged) })
}

fn is_sealed(store: &Store, groups: &[u32]) -> Result<bool, StoreError> {
    groups.iter().try_fold(true, |all, group| {
        Ok(all && store.demotion(*group)?.is_some_and(|record| record.is_sealed))
    })
}

/// The successor's address for an account of the old cluster, or why it has none. The id decides, because the address
/// may have changed hands. Only accounts that both clusters created after the cut are matched by address.
fn current_address(accounts: &AccountIds, id: u64, old: &str) -> Result<Address, &'static str> {
    let found = if id <= accounts.last_inherited {
        accounts.addresses.get(&id).ok_or("the account has been deleted; undelete it")?
    } else {
        let mut created = accounts.addresses.iter().filter(|(id, _)| **id > accounts.last_inherited);
        let same = created.find(|(_, address)| address.eq_ignore_ascii_case(old));
        same.ok_or("the account was created after the cut; create it here")?.1
    };
    found.parse().map_err(|_| "the account has an invalid address; rename it")
}

struct Salvage<'a, 'p> {
    admin: &'a AdminClient,
    store: &'a Store,
    /// The UID of the old cluster.
    source: &'a str,
    /// Whether a fork has abandoned it. Its mail may then have come from a volume already.
    forked: bool,
    /// `None` if only mail can be salvaged.
    history: Option<History>,
    cut: Cut,
    accounts: AccountIds,
    account_map: AccountMap,
    /// Where the old cluster has each mailbox whole.
    partitions: HashMap<MailboxId, PartitionId>,
    request: RestoreRequest,
    ahead: Ahead,
    remainder: &'a Remainder,
    tally: &'a Tally<'p>,
}

impl Salvage<'_, '_> {
    async fn run(self, parts: Parts, groups: &[u32]) -> Result<(), RestoreError> {
        let (admin, store, cut, tally) = (self.admin, self.store, &self.cut, self.tally);
        if let Some(history) = &self.history {
            desk::salvage(admin, history, groups, self.source, self.remainder, tally).await?;
        }
        let mailboxes = futures::stream::iter(parts.mailboxes).map(|part| self.mailbox(part));
        let matched: Vec<Option<Part>> = mailboxes.buffer_unordered(MAILBOXES_AT_ONCE).try_collect().await?;
        let matched: Vec<Part> = matched.into_iter().flatten().collect();
        quarantine::restore(admin, store, &matched, cut, tally).await?;
        for part in &matched {
            deleted::restore_messages(admin, (&store.directory(), store), self.source, part, cut, tally)
                .await?;
        }
        let lists = self.matched_lists(parts.lists);
        lists::restore_all_posts(admin, store, &lists, cut, false, tally).await?;
        queue::restore(admin, &store.directory(), store, groups, cut, false, tally).await?;
        reports::restore(admin, store, groups, tally).await?;
        let Some(history) = &self.history else { return Ok(()) };
        for list in &lists {
            list_entries::restore(admin, (&store.directory(), store), Some(&history.before), list, tally)
                .await?;
            members::salvage(admin, history, list, self.remainder, tally).await?;
            list_digests::restore(
                admin,
                (&store.directory(), store),
                Some(&history.before),
                list,
                cut,
                tally,
            )
            .await?;
        }
        let matched =
            matched.iter().map(|part| part.mailbox.0).chain(lists.iter().map(|list| list.id.0)).collect();
        let (groups, remainder, at) = ([&[0], groups].concat(), self.remainder.clone(), cut.at);
        let compared = history.read(move |history| {
            scheduled::compare(history, &groups, at, &remainder)?;
            index::compare(history, &groups, &matched, &remainder)
        });
        Ok(compared.await?)
    }

    /// The lists that the successor has too, with their current addresses.
    fn matched_lists(&self, mut lists: Vec<Arc<ListRecord>>) -> Vec<Arc<ListRecord>> {
        lists.retain_mut(|list| {
            let address = current_address(&self.accounts, list.id.0, &list.address.key());
            if address.is_err() && list.id.0 > self.accounts.last_inherited {
                self.tally.problem(format!(
                    "mailing list {} was created after the cut; create it here and run this again",
                    list.address
                ));
            }
            address.map(|address| Arc::make_mut(list).address = address).is_ok()
        });
        lists
    }

    /// Salvages a mailbox's messages, folders and data. Returns the part with its current address, if it has one.
    async fn mailbox(&self, mut part: Part) -> Result<Option<Part>, RestoreError> {
        let (admin, store, request, tally) = (self.admin, self.store, &self.request, self.tally);
        if part.record.is_some() {
            let Some(partition) = self.partitions.get(&part.mailbox) else {
                tally.problem(format!("mailbox {} was being moved, and no partition has all of it", part.to));
                tally.left_out(1);
                return Ok(None);
            };
            part.partition = *partition;
        }
        let (later, changes) = (self.later_messages(&part).await?, self.data_changes(&part).await?);
        let has_later = !later.is_empty() || data::matters(&changes);
        let address = match current_address(&self.accounts, part.mailbox.0, &part.to) {
            Ok(address) => address,
            Err(reason) => {
                if has_later {
                    tally.problem(format!(
                        "{} has mail or other data, but {reason} and run this again",
                        part.to
                    ));
                }
                data::leave(&part.to, &changes, self.remainder);
                tally.left_out(1);
                return Ok(None);
            }
        };
        part.to = address.to_string();
        if let Some(record) = &mut part.record {
            Arc::make_mut(record).address = address;
        }
        let created = self.compare_folders(&part, later).await?;
        if !has_later && created.is_empty() {
            tally.left_out(1);
            return Ok(Some(part));
        }
        part.renamed = Arc::new(missing::renamed(admin, store, &part, request).await?);
        // Again, under the current names of the folders.
        let mut later = self.later_messages(&part).await?;
        if self.forked {
            let present = present::leave_out(admin, store, &part, &mut later).await?;
            tally.add(|restored| restored.already_there += present);
        }
        // A folder that takes new UIDs is created even if it is empty.
        created.iter().for_each(|folder| later.refuse(&part.target_name(None, folder)));
        tally.add(|restored| restored.folders += later.folders());
        let mailbox = cluster::Mailbox {
            admin,
            store,
            part: &part,
            request,
            was_lost: false,
            ahead: &self.ahead,
            tally,
        };
        if mailbox.add_missing(later).await?.is_some() {
            tally.mailbox_done();
        }
        self.add_data(&part, &changes).await?;
        Ok(Some(part))
    }

    async fn later_messages(&self, part: &Part) -> Result<Missing, StoreError> {
        let (cut, store, part) = (self.cut.clone(), self.store.clone(), part.clone());
        joined(tokio::task::spawn_blocking(move || cut.later_messages(&store, &part)).await)
    }

    async fn data_changes(&self, part: &Part) -> Result<Vec<Change>, StoreError> {
        let Some(history) = &self.history else { return Ok(Vec::new()) };
        let (groups, space) = (groups_of(history, part), mailbox_data::space(part.mailbox));
        history.read(move |history| history.changes(groups, &space)).await
    }

    /// Returns the names of the folders that were created after the cut.
    async fn compare_folders(&self, part: &Part, later: Missing) -> Result<Vec<String>, StoreError> {
        let Some(history) = &self.history else { return Ok(Vec::new()) };
        let (groups, part, remainder) = (groups_of(history, part), part.clone(), self.remainder.clone());
        history.read(move |history| folders::compare(history, groups, &part, &later, &remainder)).await
    }

    async fn add_data(&self, part: &Part, changes: &[Change]) -> Result<(), RestoreError> {
        let Some(history) = &self.history else { return Ok(()) };
        let (group, mailbox) = (part.partition.0, part.mailbox);
        let folders = history.read(move |history| {
            history.after.export(group)?.map_or(Ok(Vec::new()), |export| export.folders(mailbox))
        });
        let folders =
            folders.await?.into_iter().map(|folder| (folder.id, part.target_name(None, &folder.name)));
        let target = data::Target {
            admin: self.admin,
            address: &part.to,
            folders: folders.collect(),
            accounts: &self.account_map,
            source: self.source,
            remainder: self.remainder,
            tally: self.tally,
        };
        Ok(target.salvage(changes).await?)
    }
}

/// The partitions that had a mailbox at the cut and at the end.
fn groups_of(history: &History, part: &Part) -> [u32; 2] {
    let before = history.before.directory();
    let record = before.mailbox(part.mailbox).or_else(|| Some(before.deleted_mailbox(part.mailbox)?.record));
    [record.map_or(part.partition, |record| record.partition).0, part.partition.0]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mail_follows_its_account_and_never_goes_to_the_next_holder_of_the_address() {
        let addresses = [(1, "renamed@x.org"), (70_000, "leaver@x.org"), (70_001, "new@x.org")];
        let addresses = addresses.into_iter().map(|(id, address)| (id, address.to_owned())).collect();
        let accounts = AccountIds { addresses, last_inherited: 2, ..AccountIds::default() };
        for (id, old, current) in [
            (1, "alice@x.org", Some("renamed@x.org")),
            (2, "leaver@x.org", None),
            (3, "New@x.org", Some("new@x.org")),
            (4, "renamed@x.org", None),
        ] {
            let found = current_address(&accounts, id, old).ok().map(|address| address.key());
            assert_eq!(found.as_deref(), current, "{old}");
        }
    }
}
