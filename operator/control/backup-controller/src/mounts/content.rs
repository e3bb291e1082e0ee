//! The content of the Secrets `<mc>-mounted-repositories` and `<mc>-fence-repository`. Pure.

use std::{collections::BTreeMap, path::Path};

use k8s_openapi::{ByteString, api::core::v1::Secret};
use quorumail_config::{repository as file, standby};
use quorumail_crds::{
    DeletionPolicy, MailCluster,
    backup::{EncryptionKeyRef, S3},
    condition::reason,
};
use quorumail_reconcile::repositories;
use quorumail_restore::restore::ResolvedSource;
use quorumail_runtime::{
    mailcluster::{CONFIG_DIR, INTERNAL_TLS_DIR, metadata},
    repositories::{MountState, STATE_KEY, fence_secret_name, secret_name},
    run_state::Failure,
};
use serde::{Deserialize, Serialize};

use crate::backuppolicy::target::place;

/// The key of the [`Mounts`] in the Secret.
const MOUNTS_KEY: &str = "mounts.json";

/// A repository, as a spec names it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) s3: S3,
    pub(super) key: EncryptionKeyRef,
}

/// A repository, with copies of the secrets that have opened it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Mount {
    pub(super) id: String,
    pub(super) target: Target,
    /// Stored under their own keys of the Secret.
    #[serde(skip)]
    pub(super) files: BTreeMap<String, ByteString>,
}

/// The state that a standby or a recovery loads.
#[derive(Serialize, Deserialize)]
pub(super) struct Load {
    /// The inputs from which it was resolved.
    pub(super) selection: serde_json::Value,
    pub(super) resolved: ResolvedSource,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Mounts {
    pub(super) backups: Option<Mount>,
    /// The source, or the previous value of `backups`.
    pub(super) source: Option<Mount>,
    /// Present until every node has taken over.
    pub(super) load: Option<Load>,
}

impl Mount {
    pub(super) fn place(&self) -> String {
        place(&self.target.s3)
    }

    fn key_of(&self, name: &str) -> String {
        format!("{}.{name}", self.id)
    }

    /// `directory` is where the pods find the secrets.
    fn entry(&self, directory: &str) -> file::Repository {
        let path =
            |name: &str| self.files.contains_key(name).then(|| Path::new(directory).join(self.key_of(name)));
        repositories::entry(&self.target.s3, path)
    }
}

impl Mounts {
    /// Returns `None` if the operator did not write this Secret.
    pub(super) fn read(secret: &Secret, cluster: &MailCluster) -> Option<Self> {
        let data = secret.data.as_ref()?;
        let mut mounts: Self = serde_json::from_slice(&data.get(MOUNTS_KEY)?.0).ok()?;
        for mount in mounts.backups.iter_mut().chain(&mut mounts.source) {
            let prefix = mount.key_of("");
            let own = data
                .iter()
                .filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone())));
            mount.files = own.collect();
        }
        if MountState::of(secret)?.owner != cluster.metadata.uid {
            // A MailCluster that takes over retained volumes needs their repositories, but chooses its own source.
            mounts.load = None;
        }
        Some(mounts)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Mount> {
        self.backups.iter().chain(&self.source)
    }

    /// Mounts the repository that receives the backups. The previous one stays, because it holds the current bases.
    pub(super) fn set_backups(&mut self, new: Mount, may_need: impl Fn(&str) -> bool) -> Result<(), Failure> {
        if let Some(old) = self.backups.as_ref().filter(|old| old.id != new.id) {
            let third = self.source.as_ref().filter(|source| source.id != old.id && source.id != new.id);
            if let Some(third) = third.filter(|third| may_need(&third.id)) {
                let text = format!(
                    "{} is not mounted, because mail may still be only in {}; first complete a backup to {}",
                    new.place(),
                    third.place(),
                    old.place()
                );
                return Err(Failure::new(reason::CONFLICT, text));
            }
            self.source = self.backups.take();
        }
        self.source = self.source.take().filter(|source| source.id != new.id);
        self.backups = Some(new);
        Ok(())
    }

    pub(super) fn to_secret(&self, cluster: &MailCluster, problem: Option<Failure>) -> Secret {
        let mut metadata = metadata(cluster, &secret_name(cluster));
        // It must last as long as the volumes, and survive a deletion of the certificates by label.
        metadata.labels = None;
        if cluster.spec.storage.deletion_policy == DeletionPolicy::Retain {
            metadata.owner_references = None;
        }
        Secret { metadata, data: Some(self.data(cluster, problem, CONFIG_DIR)), ..Secret::default() }
    }

    /// No mail depends on this Secret, so it is always deleted with the MailCluster.
    pub(super) fn to_fence_secret(&self, cluster: &MailCluster) -> Secret {
        let metadata = metadata(cluster, &fence_secret_name(cluster));
        Secret { metadata, data: Some(self.data(cluster, None, INTERNAL_TLS_DIR)), ..Secret::default() }
    }

    fn data(
        &self,
        cluster: &MailCluster,
        problem: Option<Failure>,
        directory: &str,
    ) -> BTreeMap<String, ByteString> {
        let mut repositories = file::Repositories::default();
        repositories.backups = self.backups.as_ref().map(|mount| mount.entry(directory));
        repositories.source = self.source.as_ref().map(|mount| mount.entry(directory));
        let cold = cluster.spec.cold_storage.as_ref().filter(|_| self.all().next().is_some());
        repositories.cold_after_seconds = cold.map(|cold| cold.after.duration().as_secs());
        let mut state = MountState::default();
        state.owner.clone_from(&cluster.metadata.uid);
        state.source_partitions = self.load.as_ref().map(|load| load.resolved.initial_partitions);
        state.problem = problem.map(|failure| (failure.reason.to_owned(), failure.message));
        let mut data = BTreeMap::from([
            json(file::FILE, &repositories),
            json(STATE_KEY, &state),
            json(MOUNTS_KEY, self),
        ]);
        data.extend(self.load.as_ref().map(|load| json(standby::FILE, &load.resolved.standby)));
        for mount in self.all() {
            data.extend(mount.files.iter().map(|(name, value)| (mount.key_of(name), value.clone())));
        }
        data
    }
}

/// JSON is also valid YAML.
fn json(key: &str, value: &impl Serialize) -> (String, ByteString) {
    (key.to_owned(), ByteString(serde_json::to_vec_pretty(value).expect("all keys and paths are text")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(id: &str) -> Mount {
        let target =
            format!("{{s3: {{endpoint: 'https://s3.example.org', bucket: {id}}}, key: {{name: k}}}}");
        let files = [(repositories::ENCRYPTION_KEY.to_owned(), ByteString(id.into()))].into();
        Mount { id: id.to_owned(), target: serde_yaml::from_str(&target).unwrap(), files }
    }

    fn ids(mounts: &Mounts) -> Vec<&str> {
        mounts.all().map(|mount| mount.id.as_str()).collect()
    }

    #[test]
    fn a_new_target_never_unmounts_a_repository_in_use() {
        let mut mounts = Mounts { source: Some(mount("a")), ..Mounts::default() };
        for (new, expected) in [("a", &["a"][..]), ("b", &["b", "a"]), ("b", &["b", "a"]), ("a", &["a", "b"])]
        {
            mounts.set_backups(mount(new), |_| true).unwrap();
            assert_eq!(ids(&mounts), expected);
        }
        assert!(mounts.set_backups(mount("c"), |id| id == "b").is_err());
        assert_eq!(ids(&mounts), ["a", "b"]);
        mounts.set_backups(mount("c"), |_| false).unwrap();
        assert_eq!(ids(&mounts), ["c", "a"]);
    }

    #[test]
    fn mailnodes_can_read_the_secret_and_a_recreated_cluster_keeps_only_its_repositories() {
        let mut cluster = MailCluster::new("mc", serde_yaml::from_str("coldStorage: {after: 1m}").unwrap());
        cluster.metadata.uid = Some("first".to_owned());
        let load = "{selection: 1, resolved: {standby: {mode: Standby, source: main}, initialPartitions: 4, skipped: []}}";
        let mounts =
            Mounts { backups: None, source: Some(mount("a")), load: serde_yaml::from_str(load).unwrap() };
        let secret = mounts.to_secret(&cluster, None);
        assert_eq!(secret.metadata.owner_references, None);
        assert_eq!(Mounts::read(&secret, &cluster).unwrap().to_secret(&cluster, None), secret);

        let data = secret.data.as_ref().unwrap();
        let repositories: file::Repositories = serde_yaml::from_slice(&data[file::FILE].0).unwrap();
        assert_eq!(repositories.cold_after_seconds, Some(60));
        assert_eq!(repositories.source.unwrap().key_file, Path::new(CONFIG_DIR).join("a.key"));
        assert_eq!(data["a.key"].0, b"a");
        assert_eq!(
            serde_yaml::from_slice::<standby::Standby>(&data[standby::FILE].0).unwrap().source,
            "main"
        );

        cluster.metadata.uid = Some("second".to_owned());
        let kept = Mounts::read(&secret, &cluster).unwrap();
        assert!(kept.load.is_none() && ids(&kept) == ["a"]);
    }
}
