//! The external content filters of the `filters` section: rspamd, ClamAV, SpamAssassin and milters.

use std::{net::Ipv6Addr, path::PathBuf, time::Duration};

use serde::{Deserialize, Deserializer, de::Error as _};

/// Longer than rspamd's own `task_timeout` of 8 seconds, after which it still returns a result.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(20);
/// The SMTP client waits meanwhile.
const MAX_TIMEOUT: Duration = Duration::from_secs(60);

/// What happens to a message when a filter fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum OnFailure {
    /// It is accepted without this filter's verdict.
    Accept,
    /// It is refused temporarily.
    Defer,
}

/// The rspamd spam filter.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Rspamd {
    /// `host:port` of the normal worker.
    #[serde(deserialize_with = "address")]
    pub address: String,
    /// `host:port` of the controller; without it, rspamd is not trained.
    #[serde(default, deserialize_with = "optional_address")]
    pub controller_address: Option<String>,
    /// File with the controller's password, read at each use.
    #[serde(default)]
    pub password_file: Option<PathBuf>,
    /// Time limit for one message.
    #[serde(default = "default_timeout", deserialize_with = "timeout")]
    pub timeout: Duration,
    /// What happens to a message when the filter fails.
    #[serde(default = "accept")]
    pub on_failure: OnFailure,
}

/// The ClamAV virus scanner.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClamAv {
    /// `host:port` of clamd.
    #[serde(deserialize_with = "address")]
    pub address: String,
    /// Time limit for one message.
    #[serde(default = "default_timeout", deserialize_with = "timeout")]
    pub timeout: Duration,
    /// What happens to a message when the scanner fails.
    #[serde(default = "defer")]
    pub on_failure: OnFailure,
}

/// The SpamAssassin spam filter.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SpamAssassin {
    /// `host:port` of spamd.
    #[serde(deserialize_with = "address")]
    pub address: String,
    /// Whether it is trained.
    #[serde(default)]
    pub learn: bool,
    /// Time limit for one message.
    #[serde(default = "default_timeout", deserialize_with = "timeout")]
    pub timeout: Duration,
    /// What happens to a message when the filter fails.
    #[serde(default = "accept")]
    pub on_failure: OnFailure,
}

/// A filter that speaks the milter protocol.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Milter {
    /// Identifies it in logs and metrics.
    pub name: String,
    /// `host:port`.
    #[serde(deserialize_with = "address")]
    pub address: String,
    /// The mail that it sees.
    #[serde(default)]
    pub mail: MilterMail,
    /// Time limit for one message.
    #[serde(default = "default_timeout", deserialize_with = "timeout")]
    pub timeout: Duration,
    /// What happens to a message when the milter fails.
    #[serde(default = "defer")]
    pub on_failure: OnFailure,
}

/// The mail that a milter sees.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum MilterMail {
    /// Both kinds.
    #[default]
    All,
    /// Mail from other systems.
    Inbound,
    /// Mail from users who have logged in.
    Submission,
}

/// Whether `text` is a host name, an IPv4 address or a bracketed IPv6 address, followed by a colon and a port.
pub fn is_host_and_port(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_name = host.starts_with(|c: char| c.is_ascii_alphanumeric())
        && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_'));
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let is_ipv6 = bracketed.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok());
    (is_name || is_ipv6) && !port.starts_with(['0', '+']) && port.parse::<u16>().is_ok()
}

fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let text = String::deserialize(deserializer)?;
    if is_host_and_port(&text) {
        Ok(text)
    } else {
        Err(D::Error::custom(format!("{text:?} is not host:port")))
    }
}

fn optional_address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    address(deserializer).map(Some)
}

fn timeout<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let timeout = crate::duration(deserializer)?;
    if timeout.is_zero() || timeout > MAX_TIMEOUT {
        return Err(D::Error::custom("a filter's timeout must be above 0 and at most 60s"));
    }
    Ok(timeout)
}

fn default_timeout() -> Duration {
    DEFAULT_TIMEOUT
}

fn accept() -> OnFailure {
    OnFailure::Accept
}

fn defer() -> OnFailure {
    OnFailure::Defer
}
