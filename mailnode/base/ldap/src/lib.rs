//! Connections to LDAP servers (RFC 4511), and the records through which the operator lets mailnodes check passwords
//! there (docs/adr/0051-onboarding.md).

use std::{sync::Arc, time::Duration};

use ldap3::{Ldap, LdapConnAsync, LdapConnSettings};
use quorumail_listener::tls::pinning_client_config;
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

/// The record space of directories and migrations.
pub const SPACE: &str = "onboarding@quorumail.invalid";
/// In place of a password hash, followed by the key of a [`Login`].
pub const MARKER: &str = "$directory$";
/// For connecting and binding.
const BIND_TIMEOUT: Duration = Duration::from_secs(10);

/// Whether a password hash is a [`MARKER`].
pub fn is_marker(hash: &str) -> bool {
    hash.starts_with(MARKER)
}

/// The prefix of a tenant's [`Login`] records; `tenant` is empty for the cluster's own namespace.
pub fn login_prefix(tenant: &str) -> String {
    format!("login/{tenant}/")
}

/// How one user binds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The user's entry.
    pub dn: String,
    /// The key of the [`Server`] record.
    pub server: String,
}

/// An LDAP server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Server {
    /// `ldap://` or `ldaps://`, with host and port.
    pub url: String,
    /// Whether StartTLS is required.
    pub start_tls: bool,
    /// PEM certificates to trust instead of the system's: authorities, or the server's own.
    pub ca: Option<String>,
}

/// A bound connection, which closes when it is dropped.
pub struct Connection {
    /// For requests.
    pub ldap: Ldap,
    _driver: JoinSet<ldap3::result::Result<()>>,
}

impl Server {
    /// Connects and binds. `None` if the server refuses the credentials; an error says nothing about them.
    pub async fn bind(&self, dn: &str, password: &str) -> Result<Option<Connection>, String> {
        // That would be an anonymous bind, which succeeds (RFC 4513 5.1.2).
        if dn.is_empty() || password.is_empty() || password.contains('\0') {
            return Ok(None);
        }
        let settings = self.settings()?;
        let bind = async {
            let (connection, mut ldap) = LdapConnAsync::with_settings(settings, &self.url).await?;
            let mut driver = JoinSet::new();
            driver.spawn(connection.drive());
            let result = ldap.simple_bind(dn, password).await?;
            match result.rc {
                // constraintViolation (locked), noSuchObject, inappropriateAuthentication, invalidCredentials.
                19 | 32 | 48 | 49 => Ok(None),
                _ => result.success().map(|_| Some(Connection { ldap, _driver: driver })),
            }
        };
        match tokio::time::timeout(BIND_TIMEOUT, Box::pin(bind)).await {
            Ok(result) => result.map_err(|error| format!("{}: {error}", self.url)),
            Err(_) => Err(format!("{}: timed out", self.url)),
        }
    }

    fn settings(&self) -> Result<LdapConnSettings, String> {
        quorumail_listener::tls::install_provider();
        let settings = LdapConnSettings::new().set_starttls(self.start_tls);
        let Some(ca) = &self.ca else { return Ok(settings) };
        let pinned: Vec<CertificateDer<'static>> =
            CertificateDer::pem_slice_iter(ca.as_bytes()).flatten().collect();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(pinned.iter().cloned());
        let config = pinning_client_config(roots, pinned).ok_or("caSecretRef has no PEM certificate")?;
        Ok(settings.set_config(Arc::new(config)))
    }
}
