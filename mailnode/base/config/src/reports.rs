//! The `reports` section.

use std::time::Duration;

use quorumail_message::Address;
use serde::{Deserialize, Deserializer, de::Error as _};

/// The DMARC and TLS reports that the node sends.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Reports {
    /// Their sender.
    #[serde(deserialize_with = "address")]
    pub from: Address,
    /// Whether DMARC aggregate reports are sent.
    pub dmarc: bool,
    /// Whether TLS reports are sent.
    pub tls: bool,
    /// The period of a report; a day but in tests.
    #[serde(default = "one_day", deserialize_with = "crate::duration")]
    pub interval: Duration,
}

fn one_day() -> Duration {
    Duration::from_secs(24 * 60 * 60)
}

fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Address, D::Error> {
    let text = String::deserialize(deserializer)?;
    text.parse().map_err(|error| D::Error::custom(format!("address {text:?}: {error}")))
}
