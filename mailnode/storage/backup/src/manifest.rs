//! Manifests, which list the contents of a backup. A manifest is written last, and the backup exists only from then on.

use quorumail_store::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    BackupId, BlobRef, PackId, RepositoryError,
    format::{FORMAT, decode, encode},
};

/// The statistics of a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Mailboxes with mail.
    pub mailboxes: u64,
    /// Messages in their folders.
    pub messages: u64,
    /// Bodies of messages and queue entries; long ones consist of several.
    pub bodies: u64,
    /// Sum of their lengths in bytes, before deduplication.
    pub body_bytes: u64,
}

/// A pack that a group's backup refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PackUse {
    /// The pack's id.
    pub pack: PackId,
    /// Length of the whole pack in bytes.
    pub bytes: u64,
    /// Bytes in it that this backup refers to.
    pub live_bytes: u64,
}

/// The backup of one group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupManifest {
    /// The group's number; 0 is the directory.
    pub group: u32,
    /// The UID of the cluster, within which body ids are unique.
    pub cluster_uid: String,
    /// The store's applied position. Opaque; empty if the group held nothing.
    pub position: Vec<u8>,
    /// Raft log index that it had applied; 0 when the group held nothing.
    pub log_index: u64,
    /// When the state was taken, by the node's clock: everything in it was proposed before.
    pub applied_at: Timestamp,
    /// The location of its root; `None` if the group held nothing.
    pub root: Option<BlobRef>,
    /// Its statistics.
    pub counts: Counts,
    /// All packs that it refers to.
    pub packs: Vec<PackUse>,
    /// Bytes that this backup added to the repository.
    pub uploaded_bytes: u64,
}

impl GroupManifest {
    /// Encodes it for an RPC response.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![FORMAT];
        out.extend_from_slice(&encode(self));
        out
    }

    /// Reads what [`GroupManifest::encode`] wrote.
    ///
    /// # Errors
    /// [`RepositoryError::NewerFormat`], or [`RepositoryError::Damaged`] for other bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, RepositoryError> {
        let object = "the backup of a group";
        let (format, rest) =
            bytes.split_first().ok_or_else(|| RepositoryError::damaged(object, "it is empty"))?;
        crate::seal::check_format(object, *format)?;
        decode(object, rest)
    }
}

/// The location of a backup's Kubernetes resources.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resources {
    /// Their JSON.
    pub blob: BlobRef,
    /// The pack that holds the blob.
    pub pack: PackUse,
}

/// The cluster that a backup was made of.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cluster {
    /// The name of the MailCluster.
    pub name: String,
    /// The MailCluster's namespace; empty outside Kubernetes.
    pub namespace: String,
    /// Its unique id, see [`Cluster::uid_of`].
    pub uid: String,
}

/// Hex digits of the founding number at the end of a UID.
const FOUNDING_DIGITS: usize = 16;

impl Cluster {
    /// Builds a cluster's UID from its name and the random number that it got when it was created. A recreated cluster
    /// has the same name, but other mail and a new log. `founding` is 0 for clusters that predate these numbers.
    pub fn uid_of(name: &str, founding: u64) -> String {
        match founding {
            0 => name.to_owned(),
            founding => format!("{name}_{founding:0FOUNDING_DIGITS$x}"),
        }
    }

    /// The name in a UID, which a recreated cluster shares with its predecessors.
    pub fn name_in(uid: &str) -> &str {
        match uid.rsplit_once('_') {
            Some((name, founding))
                if founding.len() == FOUNDING_DIGITS && founding.bytes().all(|b| b.is_ascii_hexdigit()) =>
            {
                name
            }
            _ => uid,
        }
    }
}

/// Why a backup was made.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Trigger {
    /// By the schedule of this BackupPolicy.
    Policy(String),
    /// By this MailBackup, or by a user.
    Manual(String),
    /// For this rehearsal.
    Rehearsal(String),
}

/// The input to [`Repository::finish`](crate::Repository::finish).
#[derive(Debug, Clone)]
pub struct ManifestDraft {
    /// The source cluster.
    pub cluster: Cluster,
    /// When the backup started.
    pub started: Timestamp,
    /// The backup that it is incremental to.
    pub parent: Option<BackupId>,
    /// Why it was made.
    pub trigger: Trigger,
    /// All groups of the cluster, each once.
    pub groups: Vec<GroupManifest>,
    /// The Kubernetes resources.
    pub resources: Option<Resources>,
    /// Version of Quorumail.
    pub version: String,
}

/// The description of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Its name.
    pub id: BackupId,
    /// Id of the repository that it belongs to.
    pub repository: String,
    /// Id of the key that the repository was opened with.
    pub key_id: String,
    /// The source cluster.
    pub cluster: Cluster,
    /// When it started.
    pub started: Timestamp,
    /// When it was complete.
    pub finished: Timestamp,
    /// The backup that it is incremental to.
    pub parent: Option<BackupId>,
    /// Why it was made.
    pub trigger: Trigger,
    /// Its groups, ascending.
    pub groups: Vec<GroupManifest>,
    /// The Kubernetes resources.
    pub resources: Option<Resources>,
    /// Version of Quorumail that made it.
    pub version: String,
}

/// The summary of a backup, for listings.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BackupInfo {
    /// Its name.
    pub id: BackupId,
    /// The source cluster.
    pub cluster: Cluster,
    /// When it started.
    pub started: Timestamp,
    /// When it was complete.
    pub finished: Timestamp,
    /// The backup that it is incremental to.
    pub parent: Option<BackupId>,
    /// Why it was made.
    pub trigger: Trigger,
    /// Number of groups.
    pub groups: usize,
    /// Sums over its groups.
    pub counts: Counts,
    /// Bytes that it added to the repository.
    pub uploaded_bytes: u64,
    /// Version of Quorumail that made it.
    pub version: String,
    /// Id of the key that the repository was opened with.
    pub key_id: String,
}

impl Manifest {
    /// All packs that the backup refers to, possibly with duplicates.
    pub fn packs(&self) -> impl Iterator<Item = &PackUse> {
        self.groups
            .iter()
            .flat_map(|group| &group.packs)
            .chain(self.resources.as_ref().map(|resources| &resources.pack))
    }

    /// Drops the pack lists, which take most of a manifest's memory.
    pub(crate) fn without_packs(mut self) -> Self {
        for group in &mut self.groups {
            group.packs = Vec::new();
        }
        self
    }

    /// When its last group was copied. An archive can continue the backup from then on.
    pub(crate) fn taken_at(&self) -> Timestamp {
        self.groups.iter().map(|group| group.applied_at).max().unwrap_or(self.finished)
    }

    /// Whether a version before 0.4.0 made it.
    pub(crate) fn is_before_0_4(&self) -> bool {
        ["0.1.", "0.2.", "0.3."].iter().any(|old| self.version.starts_with(old))
    }

    /// The backup of a group.
    pub fn group(&self, group: u32) -> Option<&GroupManifest> {
        self.groups.iter().find(|found| found.group == group)
    }

    /// Summarizes it for a listing.
    pub fn info(&self) -> BackupInfo {
        let mut counts = Counts::default();
        for group in &self.groups {
            counts.mailboxes += group.counts.mailboxes;
            counts.messages += group.counts.messages;
            counts.bodies += group.counts.bodies;
            counts.body_bytes += group.counts.body_bytes;
        }
        BackupInfo {
            id: self.id.clone(),
            cluster: self.cluster.clone(),
            started: self.started,
            finished: self.finished,
            parent: self.parent.clone(),
            trigger: self.trigger.clone(),
            groups: self.groups.len(),
            counts,
            uploaded_bytes: self.groups.iter().map(|group| group.uploaded_bytes).sum(),
            version: self.version.clone(),
            key_id: self.key_id.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_of_one_name_have_uids_of_their_own_and_the_name_is_found_in_them() {
        let (old, new, older) = (
            Cluster::uid_of("mail/kept", 7),
            Cluster::uid_of("mail/kept", u64::MAX),
            Cluster::uid_of("mail/kept", 0),
        );
        assert_eq!(old, "mail/kept_0000000000000007");
        assert_eq!(older, "mail/kept");
        for uid in [old, new, older] {
            assert_eq!(Cluster::name_in(&uid), "mail/kept");
        }
        assert_eq!(Cluster::name_in("a_b"), "a_b");
    }
}
