//! A server outside the cluster, as MailMigration and MailDirectory name it.

use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::SecretRef;

/// A server. A tenant may name only those in the MailCluster's `allowedHosts`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct RemoteServer {
    /// Host name or IP address.
    #[schemars(length(min = 1, max = 253))]
    #[x_kube(validation = Rule::new(format!("isIP(self) || {}", crate::host_name_rule("self.lowerAscii()"))).message("server.host must be a host name or an IP address, without a scheme or a port"))]
    pub host: String,

    /// Defaults to the protocol's usual port for `security`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 65535))]
    pub port: Option<u16>,

    /// Tls: from the start. StartTls: after the greeting. None: passwords travel in plain text.
    #[serde(default)]
    pub security: Security,

    /// Secret with the certificates to trust under `ca.crt`. Defaults to the public authorities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretRef>,
}

/// How a connection is protected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Security {
    /// TLS from the start.
    #[default]
    Tls,
    /// TLS after the greeting.
    StartTls,
    /// Not at all.
    None,
}

impl RemoteServer {
    /// The port, given the protocol's usual ones.
    pub fn port_or(&self, tls: u16, plain: u16) -> u16 {
        self.port.unwrap_or(if self.security == Security::Tls { tls } else { plain })
    }
}
