//! `standby.yaml`, beside the configuration file: a new node loads another cluster's state from the mounted repository.
//!
//! A node whose data directory already belongs to a running cluster does not load anything.

use std::{io::ErrorKind, path::Path};

use serde::{Deserialize, Serialize};

use crate::ConfigError;

/// The name of the file.
pub const FILE: &str = "standby.yaml";

/// Why the state is loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Mode {
    /// Follows the source until it is promoted, and then fences it.
    Standby,
    /// Opens as soon as the state is loaded. The source may keep running.
    Recovery,
    /// A recovery that sends no mail to other systems.
    Rehearsal,
}

/// The file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
#[non_exhaustive]
pub struct Standby {
    /// Why the state is loaded.
    pub mode: Mode,
    /// The UID of the source cluster, as in its backups.
    pub source: String,
    /// The backup to recover. Without it, the newest state is loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// The instant up to which the archive is replayed onto `backup`, in milliseconds since the Unix epoch. Without it,
    /// only `backup` is loaded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<i64>,
}

impl Standby {
    /// Loads the newest state of the cluster with the UID `source`.
    pub fn new(mode: Mode, source: &str) -> Self {
        Self { mode, source: source.to_owned(), backup: None, until: None }
    }

    /// Reads the file beside `config_file`; `None` if there is none.
    ///
    /// # Errors
    /// When it cannot be read or is invalid.
    pub fn load(config_file: &Path) -> Result<Option<Self>, ConfigError> {
        let path = config_file.with_file_name(FILE);
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(source) => return Err(ConfigError::Read { path, source }),
        };
        let standby: Self =
            serde_yaml::from_str(&text).map_err(|source| ConfigError::Parse { path, source })?;
        let (field, reason) = if standby.source.is_empty() {
            ("standby.source", "must be the UID of a cluster")
        } else if standby.mode == Mode::Standby && standby.backup.is_some() {
            ("standby.backup", "a standby follows the newest backup; use mode Recovery")
        } else if standby.until.is_some() && standby.backup.is_none() {
            ("standby.until", "requires a backup")
        } else {
            return Ok(Some(standby));
        };
        Err(ConfigError::Invalid { field, reason: reason.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_optional_and_a_wrong_field_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let config = dir.path().join("mailnode.yaml");
        assert_eq!(Standby::load(&config).unwrap(), None);
        let load = |text: &str| {
            std::fs::write(dir.path().join(FILE), text).unwrap();
            Standby::load(&config)
        };
        assert_eq!(load("{mode: Standby, source: a}").unwrap(), Some(Standby::new(Mode::Standby, "a")));
        for (text, field) in [
            ("{mode: Standby, source: ''}", "standby.source"),
            ("{mode: Standby, source: a, backup: b}", "standby.backup"),
            ("{mode: Recovery, source: a, until: 1}", "standby.until"),
            ("{mode: Standby, source: a, promote: true}", "promote"),
        ] {
            assert!(load(text).unwrap_err().to_string().contains(field), "{text}");
        }
    }
}
