//! Relays for particular recipient domains: `smtp.relays`.

use std::path::PathBuf;

use serde::Deserialize;

use crate::{ConfigError, Relay, RelayTls, default_relay_port};

/// A host that takes the mail for some domains.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct DomainRelay {
    /// Domain names, or `*.` and a domain name for its subdomains.
    pub domains: Vec<String>,
    /// Name or address.
    pub host: String,
    /// Its port.
    #[serde(default = "default_relay_port")]
    pub port: u16,
    /// As [`Relay::tls`].
    #[serde(default)]
    pub tls: RelayTls,
    /// As [`Relay::implicit_tls`].
    #[serde(default)]
    pub implicit_tls: Option<bool>,
    /// Directory with the files `username` and `password`, for AUTH.
    #[serde(default)]
    pub credentials_dir: Option<PathBuf>,
}

impl DomainRelay {
    /// The same settings as those of a general relay, with the user name that was read from its file.
    pub fn relay(&self, username: Option<String>) -> Relay {
        let password_file = self.credentials_dir.as_ref().map(|directory| directory.join("password"));
        let Self { port, tls, implicit_tls, .. } = *self;
        Relay { host: self.host.clone(), port, tls, implicit_tls, username, password_file }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let is_pattern = |pattern: &String| {
            let name = pattern.strip_prefix("*.").unwrap_or(pattern);
            !name.is_empty() && !name.contains(|c: char| c == '*' || c.is_uppercase())
        };
        let needs_tls = self.credentials_dir.is_some() || self.implicit_tls == Some(true);
        let reason = if self.host.is_empty() || self.port == 0 {
            "needs a host and a port"
        } else if self.domains.is_empty() || !self.domains.iter().all(is_pattern) {
            "needs domains in lower case, such as example.org or *.example.org"
        } else if needs_tls && self.tls == RelayTls::None {
            "must not have tls None with credentials or implicitTls"
        } else {
            return Ok(());
        };
        Err(ConfigError::Invalid { field: "smtp.relays", reason: format!("relay {:?} {reason}", self.host) })
    }
}
