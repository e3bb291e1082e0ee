//! What the repository knows about the histories of clusters: how far each has got, and which began where. ADR 53.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use quorumail_store::{GroupHistory, Timestamp};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::{
    Cluster, Fence, Repository, RepositoryError,
    archive::{RunInfo, Shipped},
    format::{self, decode, encode, escape},
    repository::READS_AT_ONCE,
    seal::Kind,
};

const LINEAGE: &str = "histories/lineage/";
const TIPS: &str = "histories/tips/";
/// The epochs in a tip. They locate a fork even if the abandoned history restarted that often afterwards.
const TIP_EPOCHS: usize = 64;
/// Attempts to claim a generation while others do the same.
const MAX_CLAIMS: u32 = 64;

/// How a history began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Origin {
    /// A running cluster found that it does not continue what the repository holds.
    Fork,
    /// A standby was promoted, unless the fence names another one.
    Promotion,
    /// A cluster was recovered.
    Recovery,
}

/// The beginning of a history. It is recorded before the history begins, so the successor may never have existed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Lineage {
    /// The UID of the cluster that it continues.
    pub predecessor: String,
    /// Its own UID.
    pub successor: String,
    /// The event that began it.
    pub origin: Origin,
    /// When it began.
    pub at: Timestamp,
    /// Unique in the repository, and higher than that of every earlier history.
    pub generation: u32,
    /// For a recovery: whether another history has continued the predecessor too.
    pub has_sibling: bool,
    /// For a fork: the last log index that both histories have, by group, if that is known of all groups.
    pub positions: Option<BTreeMap<u32, u64>>,
    /// For a fork: the times of the last change that both histories have, and of the last known one of the predecessor.
    pub abandoned: Option<(Timestamp, Timestamp)>,
}

impl Lineage {
    /// A draft for [`Repository::record_lineage`].
    pub fn new(predecessor: &str, successor: &str, origin: Origin) -> Self {
        let (predecessor, successor, at) = (predecessor.to_owned(), successor.to_owned(), format::now());
        Self {
            predecessor,
            successor,
            origin,
            at,
            generation: 0,
            has_sibling: false,
            positions: None,
            abandoned: None,
        }
    }
}

impl Repository {
    /// A fence at the place of the fork that began the history `cluster_uid`, for a salvage. It is not stored.
    ///
    /// # Errors
    /// [`RepositoryError::BadConfiguration`] if the place is unknown, or the abandoned history has no backup.
    pub async fn fork_as_fence(&self, cluster_uid: &str) -> Result<Option<Fence>, RepositoryError> {
        let is_ours = |known: &Lineage| known.origin == Origin::Fork && known.successor == cluster_uid;
        let Some(fork) = self.lineages().await?.into_iter().find(is_ours) else { return Ok(None) };
        let (Some(positions), Some(base)) = (fork.positions, self.newest(&fork.predecessor).await?) else {
            return Err(RepositoryError::BadConfiguration(format!(
                "this repository does not show where the history forked; copy the missing mail with `quorumail restore \
                 --of {} --until latest --mailbox ADDRESS`",
                fork.predecessor
            )));
        };
        let cut = fork.abandoned.map_or(fork.at, |(common, _)| common);
        // The state at the fork can be loaded only from a backup that precedes it. Even such a backup may exceed a
        // position by log entries that hold no command, so this takes the newest of those that exceed them least.
        let (mut base, mut least) = (base.id, u64::MAX);
        for backup in self.list().await?.backups {
            if backup.cluster.uid == fork.predecessor {
                let groups = self.base_manifest(&backup.id).await?.groups;
                let beyond = groups
                    .iter()
                    .filter_map(|group| group.log_index.checked_sub(*positions.get(&group.group)?));
                let excess: u64 = beyond.sum();
                if excess <= least {
                    (base, least) = (backup.id, excess);
                }
            }
        }
        Ok(Some(Fence { positions, ..Fence::new(&fork.predecessor, cluster_uid, base, cut) }))
    }
}

/// What is about to refer to a group's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum TipOf {
    /// A backup.
    Backup,
    /// A run of the archive.
    Archive,
}

fn tips_below(cluster_uid: &str) -> String {
    format!("{TIPS}{}/", escape(cluster_uid))
}

impl Repository {
    /// `None` if the object is missing or damaged.
    pub(crate) async fn read_record<T: DeserializeOwned>(
        &self,
        name: &str,
        kind: Kind,
    ) -> Result<Option<T>, RepositoryError> {
        let read = self.0.objects.get(name).await;
        match read.and_then(|sealed| decode(name, &self.0.keys.open_object(name, kind, &sealed)?)) {
            Err(RepositoryError::Missing { .. }) => Ok(None),
            Err(error) if error.is_damage() => {
                tracing::warn!(object = name, %error, "ignoring an unreadable record");
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    pub(crate) async fn write_record(
        &self,
        name: &str,
        kind: Kind,
        plain: Vec<u8>,
    ) -> Result<(), RepositoryError> {
        self.0.objects.put(name, self.0.keys.seal_object(name, kind, &plain).into()).await
    }

    fn read_records<T: DeserializeOwned + Send + 'static>(
        &self,
        names: Vec<String>,
        kind: Kind,
    ) -> BoxFuture<'static, Result<Vec<T>, RepositoryError>> {
        let repository = self.clone();
        let reads = stream::iter(names).map(move |name| {
            let repository = repository.clone();
            async move { repository.read_record::<T>(&name, kind).await }
        });
        Box::pin(
            reads.buffered(READS_AT_ONCE).try_filter_map(|found| std::future::ready(Ok(found))).try_collect(),
        )
    }

    async fn names(&self, prefix: &str) -> Result<Vec<String>, RepositoryError> {
        Ok(self.0.objects.list(prefix).await?.into_iter().map(|listed| listed.name).collect())
    }

    /// Records how far a group's history has got. It must precede the manifest or the run that depends on it.
    pub async fn put_tip(
        &self,
        cluster_uid: &str,
        (group, of): (u32, TipOf),
        history: GroupHistory,
    ) -> Result<(), RepositoryError> {
        let of = match of {
            TipOf::Backup => "backup",
            TipOf::Archive => "archive",
        };
        let name = format!("{}{group}-{of}", tips_below(cluster_uid));
        self.write_record(&name, Kind::Tip, encode(&(group, history.shortened(TIP_EPOCHS)))).await
    }

    /// The tips of all groups of a cluster, or of one.
    pub async fn tips(
        &self,
        cluster_uid: &str,
        group: Option<u32>,
    ) -> Result<Vec<(u32, GroupHistory)>, RepositoryError> {
        let below = tips_below(cluster_uid);
        let mut names = self.names(&below).await?;
        names.retain(|name| group.is_none_or(|group| name.starts_with(&format!("{below}{group}-"))));
        self.read_records(names, Kind::Tip).await
    }

    /// Progress reports without a time, made from the tips of a cluster's archive. They show that it existed after all
    /// of `archive/` is gone.
    pub(crate) async fn archive_tips(&self, cluster_uid: &str) -> Result<Vec<RunInfo>, RepositoryError> {
        let mut names = self.names(&tips_below(cluster_uid)).await?;
        names.retain(|name| name.ends_with("-archive"));
        let tips: Vec<(u32, GroupHistory)> = self.read_records(names, Kind::Tip).await?;
        let report = |(group, tip): (u32, GroupHistory)| {
            let next = tip.last().index.saturating_add(1);
            Shipped { group, next, through: Timestamp(0) }.as_run(cluster_uid)
        };
        Ok(tips.into_iter().filter_map(report).collect())
    }

    /// All recorded beginnings, by ascending generation.
    pub async fn lineages(&self) -> Result<Vec<Lineage>, RepositoryError> {
        self.read_records(self.names(LINEAGE).await?, Kind::Lineage).await
    }

    /// The forks that descend from a cluster, also indirectly, by ascending generation.
    pub async fn forks_of(&self, cluster_uid: &str) -> Result<Vec<Lineage>, RepositoryError> {
        let (mut forks, mut family) = (self.lineages().await?, BTreeSet::from([cluster_uid.to_owned()]));
        forks.retain(|found| {
            found.origin == Origin::Fork
                && family.contains(&found.predecessor)
                && family.insert(found.successor.clone())
        });
        Ok(forks)
    }

    /// Records a beginning under the next free generation, which is higher than `above`, and returns it.
    pub async fn record_lineage(&self, mut draft: Lineage, above: u32) -> Result<Lineage, RepositoryError> {
        let names = self.names(LINEAGE).await?;
        let claimed = names.iter().filter_map(|name| name.strip_prefix(LINEAGE)?.parse::<u32>().ok()).max();
        let known: Vec<Lineage> = self.read_records(names, Kind::Lineage).await?;
        if draft.origin == Origin::Recovery {
            let is_sibling =
                |other: &Lineage| other.predecessor == draft.predecessor && other.origin != Origin::Promotion;
            draft.has_sibling = known.iter().any(is_sibling)
                || self.0.objects.has(&crate::fence::object(&draft.predecessor)).await?;
        }
        let highest = match claimed {
            Some(claimed) => claimed,
            None => self.unrecorded_successors(&draft.predecessor).await?,
        };
        draft.generation = highest.max(above);
        for _ in 0..MAX_CLAIMS {
            draft.generation = draft.generation.saturating_add(1);
            let name = format!("{LINEAGE}{:010}", draft.generation);
            let sealed = self.0.keys.seal_object(&name, Kind::Lineage, &encode(&draft));
            self.0.objects.put_new(&name, sealed.into()).await?;
            if self.read_record(&name, Kind::Lineage).await?.as_ref() == Some(&draft) {
                return Ok(draft);
            }
        }
        Err(RepositoryError::damaged(LINEAGE, "no record that was written there could be read back"))
    }

    /// The number of takeovers by versions that recorded no lineage, as far as their fences and pins show them.
    async fn unrecorded_successors(&self, predecessor: &str) -> Result<u32, RepositoryError> {
        let holders = self.pins().await?.into_iter().map(|pin| pin.holder);
        let clusters: BTreeSet<String> =
            holders.filter(|holder| holder != predecessor && Cluster::name_in(holder) != holder).collect();
        Ok(u32::try_from(clusters.len() + self.names("fences/").await?.len()).unwrap_or(u32::MAX))
    }
}
