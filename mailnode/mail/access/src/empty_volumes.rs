//! Keeps a cluster closed that had mail and finds all its volumes empty. ADR 23.
//!
//! The volumes cannot tell a new cluster from a lost one, so the operator writes the cluster UID into a file beside the
//! configuration. While that file has content, an empty directory is not founded. Account changes, backups and the
//! archive all need the founding number.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
};

use quorumail_store::NotReady;

/// The name of the file.
const FILE: &str = "cluster-uid";
/// It has content while the cluster is to be loaded from a repository.
const AWAITS_SOURCE_FILE: &str = "awaits-source";

/// The file that says whether the cluster has existed before. The default says that it has not.
#[derive(Debug, Default)]
pub struct RecordedUid(Option<PathBuf>);

impl RecordedUid {
    /// For the node with this configuration file. Reads nothing yet.
    pub fn beside(config_file: &Path) -> Self {
        Self(Some(config_file.with_file_name(FILE)))
    }

    /// The UID; empty if the operator knows none, and `None` without a readable file.
    pub fn read(&self) -> Option<String> {
        Some(std::fs::read_to_string(self.0.as_ref()?).ok()?.trim().to_owned())
    }

    /// Why no new cluster may be founded on empty volumes. A node that has started on them before can load no source,
    /// and must not open in place of the recovery either.
    pub fn refusal_to_found(&self) -> Option<String> {
        let file = self.0.as_ref()?.with_file_name(AWAITS_SOURCE_FILE);
        let awaits_source = std::fs::metadata(file).is_ok_and(|file| file.len() > 0);
        let why = "the cluster is to be loaded from a repository, which needs unused volumes";
        self.refusal().or_else(|| awaits_source.then(|| NotReady::EmptyVolumes(why).to_string()))
    }

    /// Why empty volumes must not be used; `None` if the cluster is new.
    pub fn refusal(&self) -> Option<String> {
        let path = self.0.as_ref()?;
        let why = match std::fs::read_to_string(path) {
            Ok(uid) if uid.trim().is_empty() => return None,
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Ok(uid) => format!("{} says that cluster {} had mail", path.display(), uid.trim()),
            Err(error) => {
                format!("{} cannot be read ({error}), so the cluster may have had mail", path.display())
            }
        };
        Some(NotReady::EmptyVolumes(&format!("{why}; see docs/how-to/disaster-recovery.md")).to_string())
    }
}
