//! The rates of background work that the file sets. The node derives the others from the size of its volume.

use serde_yaml::Value;

use crate::{Compaction, Config, Scrub, Snapshots};

/// Each is `None` unless it was configured.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConfiguredRates {
    /// `scrub.bytesPerSecond`.
    pub scrub: Option<u64>,
    /// `compaction.bytesPerSecond`.
    pub compaction: Option<u64>,
    /// `snapshots.bytesPerSecond`.
    pub snapshots: Option<u64>,
    /// `snapshots.atOnce`.
    pub snapshots_at_once: Option<usize>,
}

impl ConfiguredRates {
    /// Those in the text of a file. The sections' own types cannot tell an absent key from one with the default value.
    pub(crate) fn parse(text: &str) -> Result<Self, serde_yaml::Error> {
        let file: Value = serde_yaml::from_str(text)?;
        let rate = |section: &str| file[section]["bytesPerSecond"].as_u64();
        Ok(Self {
            scrub: rate("scrub"),
            compaction: rate("compaction"),
            snapshots: rate("snapshots"),
            snapshots_at_once: file["snapshots"]["atOnce"].as_u64().and_then(|count| count.try_into().ok()),
        })
    }
}

impl Config {
    /// The rates that are in the file, or that a caller has changed from their defaults.
    pub fn configured_rates(&self) -> ConfiguredRates {
        fn configured<T: PartialEq>(in_file: Option<T>, value: T, default: T) -> Option<T> {
            (in_file.is_some() || value != default).then_some(value)
        }
        let (file, snapshots) = (self.rates_in_file, Snapshots::default());
        let (scrub, compaction) = (Scrub::default(), Compaction::default());
        ConfiguredRates {
            scrub: configured(file.scrub, self.scrub.bytes_per_second, scrub.bytes_per_second),
            compaction: configured(
                file.compaction,
                self.compaction.bytes_per_second,
                compaction.bytes_per_second,
            ),
            snapshots: configured(
                file.snapshots,
                self.snapshots.bytes_per_second,
                snapshots.bytes_per_second,
            ),
            snapshots_at_once: configured(file.snapshots_at_once, self.snapshots.at_once, snapshots.at_once),
        }
    }
}
