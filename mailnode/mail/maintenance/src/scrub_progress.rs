//! The position of a scrub in a file, so that a pass continues after a restart, and a restart does not begin one.

use std::{
    fs, io,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The version of the files.
const VERSION: u32 = 1;

/// Where a pass continues. The default value means that no pass is under way.
pub(crate) trait Cursor: Default + PartialEq + Serialize + DeserializeOwned {
    /// The name of the file in the data directory.
    const FILE: &'static str;
}

/// How far a pass has come.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScrubProgress<C> {
    pub(crate) version: u32,
    pub(crate) next: C,
    /// When the pass began, or the last one did; in Unix seconds.
    pub(crate) begun: u64,
    /// When the last full pass ended; zero when none has.
    pub(crate) finished: u64,
}

pub(crate) fn unix_seconds() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

impl<C: Cursor> ScrubProgress<C> {
    pub(crate) fn new() -> Self {
        Self { version: VERSION, next: C::default(), begun: 0, finished: 0 }
    }

    /// The file only saves work, so one that cannot be read counts as absent.
    pub(crate) fn load(dir: &Path) -> Self {
        let file = C::FILE;
        let text = match fs::read_to_string(dir.join(file)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Self::new(),
            Err(error) => {
                tracing::warn!(%error, file, "failed to read the scrub progress; restarting the scrub");
                return Self::new();
            }
        };
        match serde_yaml::from_str::<Self>(&text) {
            Ok(progress) if progress.version == VERSION => progress,
            _ => {
                tracing::warn!(file, "failed to parse the scrub progress; restarting the scrub");
                Self::new()
            }
        }
    }

    /// Not synced: after a crash, the last part is read again.
    pub(crate) fn save(&self, dir: &Path) {
        let file = C::FILE;
        let text = serde_yaml::to_string(self).expect("numbers can always be written as YAML");
        let new = dir.join(format!("{file}.new"));
        let saved = fs::write(&new, text).and_then(|()| fs::rename(&new, dir.join(file)));
        if let Err(error) = saved {
            tracing::warn!(%error, file, "failed to save the scrub progress");
        }
    }

    /// Whether there is something to read now.
    pub(crate) fn is_due(&self, every: Duration, now: u64) -> bool {
        // A clock that was set back must not stop it for long.
        self.next != C::default() || now < self.begun || now - self.begun >= every.as_secs()
    }
}
