//! Brings the mail that a fenced cluster accepted after the cut into its successor. ADR 45.
//!
//! Messages get new UIDs, and each folder remembers them, so a salvage can be repeated. Other changes, such as flags,
//! deletions and settings, are not carried over.

use std::{
    collections::{BTreeSet, HashMap},
    path::Path,
    sync::Arc,
    time::Instant,
};

use futures::{StreamExt as _, TryStreamExt as _};
use quorumail_backup::{Fence, LoadedMailboxes, Repository, RepositoryConfig};
use quorumail_client::admin::AdminClient;
use quorumail_message::Address;
use quorumail_proto::admin::AccountIds;
use quorumail_store::{MailboxId, PartitionId, Store, StoreError};

use super::{
    MAILBOXES_AT_ONCE, Opened, RestoreError, RestoreProgress, RestoreRequest, Restored, Tally, cluster,
    cut::Cut,
    incoming, joined, lists, missing, quarantine, queue,
    retry::with_retries,
    scope::{Part, Parts},
    scratch_directory,
    walk::Ahead,
};

/// The result of [`salvage`].
#[derive(Debug, serde::Serialize)]
#[non_exhaustive]
pub struct Salvaged {
    /// What was added.
    #[serde(flatten)]
    pub restored: Restored,
    /// Whether the old cluster had stopped and archived everything. If not, it may have more mail.
    pub complete: bool,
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
    let mut repository = Repository::open(repository.clone()).await?;
    let fence = predecessor(&repository, &incoming::wait_for_alike(admin).await?).await?;
    if let Some(other) = final_backup {
        repository = Repository::open(other.clone()).await?;
    }
    let manifest = repository.newest(&fence.cluster_uid).await?;
    let manifest =
        manifest.ok_or_else(|| RestoreError::NoBackup(format!(" of cluster {}", fence.cluster_uid)))?;
    let dir = scratch_directory(scratch)?;
    let (LoadedMailboxes { backup, partitions }, _) =
        repository.load_last_state(manifest.clone(), dir.path()).await?;
    let gaps =
        super::damage::salvage_gaps(&repository.inventory(&fence.cluster_uid).await?.latest_from(&manifest));
    let until = backup.reached().values().map(|reached| reached.at).min();
    let opened = Opened { manifest, until, loaded: backup, repository, scratch: None, _dir: dir };

    let request = RestoreRequest { accounts: false, ..RestoreRequest::everything() };
    let parts = opened.parts(&request)?;
    let tally = Tally::new(progress, &parts);
    opened.tell_damage(&tally);
    gaps.iter().for_each(|gap| tally.problem(gap.clone()));
    let salvage = Salvage {
        admin,
        store: opened.store(),
        cut: cut_of(admin, &fence).await?,
        accounts: with_retries("the directory", || admin.account_ids()).await?,
        partitions,
        request,
        ahead: Ahead::new(&opened.loaded),
        tally: &tally,
    };
    let groups: Vec<u32> = opened.loaded.reached().keys().copied().filter(|group| *group != 0).collect();
    salvage.run(parts, &groups, &fence.cluster_uid).await?;
    let store = opened.store().clone();
    let is_sealed = joined(tokio::task::spawn_blocking(move || is_sealed(&store, &groups)).await)?;
    let complete = is_sealed && opened.loaded.damage().is_empty() && gaps.is_empty();
    Ok(Salvaged { restored: tally.finish(&opened, begun, false), complete })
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
        "cluster {uid} has taken over from no cluster with a backup in this repository; run this against the promoted standby"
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
    cut: Cut,
    accounts: AccountIds,
    /// Where the old cluster has each mailbox whole.
    partitions: HashMap<MailboxId, PartitionId>,
    request: RestoreRequest,
    ahead: Ahead,
    tally: &'a Tally<'p>,
}

impl Salvage<'_, '_> {
    async fn run(self, mut parts: Parts, groups: &[u32], source: &str) -> Result<(), RestoreError> {
        let (admin, store, cut, tally) = (self.admin, self.store, &self.cut, self.tally);
        let mailboxes = futures::stream::iter(parts.mailboxes).map(|part| self.mailbox(part));
        let matched: Vec<Option<Part>> = mailboxes.buffer_unordered(MAILBOXES_AT_ONCE).try_collect().await?;
        let matched: Vec<Part> = matched.into_iter().flatten().collect();
        quarantine::restore(admin, store, &matched, cut, tally).await?;
        for part in &matched {
            if store.directory().has_legal_hold(part.mailbox) {
                super::deleted::restore_messages(
                    admin,
                    (&store.directory(), store),
                    source,
                    part,
                    cut,
                    tally,
                )
                .await?;
            }
        }
        parts.lists.retain_mut(|list| {
            let address = current_address(&self.accounts, list.id.0, &list.address.key());
            if address.is_err() && list.id.0 > self.accounts.last_inherited {
                tally.problem(format!(
                    "mailing list {} was created after the cut; create it here and run this again",
                    list.address
                ));
            }
            address.map(|address| Arc::make_mut(list).address = address).is_ok()
        });
        lists::restore_all_posts(admin, store, &parts.lists, cut, false, tally).await?;
        queue::restore(admin, &store.directory(), store, groups, cut, false, tally).await
    }

    /// Adds a mailbox's later messages. Returns the part with its current address, if it has one.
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
        let has_later = !self.later_messages(&part).await?.is_empty();
        let address = match current_address(&self.accounts, part.mailbox.0, &part.to) {
            Ok(address) => address,
            Err(reason) => {
                if has_later {
                    tally.problem(format!("{} has mail, but {reason} and run this again", part.to));
                }
                tally.left_out(1);
                return Ok(None);
            }
        };
        part.to = address.to_string();
        if let Some(record) = &mut part.record {
            Arc::make_mut(record).address = address;
        }
        if !has_later {
            tally.left_out(1);
            return Ok(Some(part));
        }
        part.renamed = Arc::new(missing::renamed(admin, store, &part, request).await?);
        // Again, under the current names of the folders.
        let later = self.later_messages(&part).await?;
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
        Ok(Some(part))
    }

    async fn later_messages(&self, part: &Part) -> Result<missing::Missing, StoreError> {
        let (cut, store, part) = (self.cut.clone(), self.store.clone(), part.clone());
        joined(tokio::task::spawn_blocking(move || cut.later_messages(&store, &part)).await)
    }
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
