//! The `filters.quarantine` section.

use std::time::Duration;

use serde::{Deserialize, Deserializer, de::Error as _};

const DAY: Duration = Duration::from_secs(24 * 3600);

/// How long quarantined mail is kept, and how users hear of it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Quarantine {
    /// Messages are deleted this long after they arrived.
    #[serde(deserialize_with = "crate::duration")]
    pub keep: Duration,
    /// The digest.
    pub digest: Digest,
}

impl Default for Quarantine {
    fn default() -> Self {
        Self { keep: 30 * DAY, digest: Digest::default() }
    }
}

/// The message that tells a user what is new in their quarantine.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Digest {
    /// Whether digests are sent on schedule.
    pub enabled: bool,
    /// Time between two digests.
    #[serde(deserialize_with = "crate::duration")]
    pub interval: Duration,
    /// The hour of the day, in UTC, from which the intervals are counted.
    pub hour: u8,
    /// Scheme, host and port of release links; derived from the host name if absent.
    #[serde(deserialize_with = "origin")]
    pub url: Option<String>,
}

impl Default for Digest {
    fn default() -> Self {
        Self { enabled: true, interval: DAY, hour: 6, url: None }
    }
}

/// Whether a text is `https://HOST[:PORT]`, with at most a slash after it.
pub fn is_https_origin(url: &str) -> bool {
    let host = url.strip_prefix("https://").map(|rest| rest.strip_suffix('/').unwrap_or(rest));
    host.is_some_and(|host| {
        !host.is_empty() && host.chars().all(|c| c.is_ascii_alphanumeric() || "-.:[]".contains(c))
    })
}

fn origin<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let url = String::deserialize(deserializer)?;
    if !is_https_origin(&url) {
        return Err(D::Error::custom(format!("{url:?} must be https://HOST or https://HOST:PORT")));
    }
    Ok(Some(url))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_https_origin_is_a_base_for_links() {
        for url in ["https://mail.example.org", "https://mail.example.org:8443/", "https://[2001:db8::1]:443"]
        {
            assert!(is_https_origin(url), "{url}");
        }
        for url in ["http://h", "https://", "https:///", "https://h/path", "https://u@h", "https://h\"", "h"]
        {
            assert!(!is_https_origin(url), "{url}");
        }
    }
}
