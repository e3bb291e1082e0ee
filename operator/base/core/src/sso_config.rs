//! The part of the mailnodes' configuration that comes from `spec.sso`.

use quorumail_crds::MailCluster;
use serde::{Deserialize, Serialize};

use crate::secret_keys;

/// The OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SsoConfig {
    /// The issuer URL.
    pub issuer: String,
    /// The client's ID.
    pub client_id: String,
    /// File with the client's secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_file: Option<String>,
    /// The claim that holds the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address_claim: Option<String>,
    /// Audiences accepted in bearer tokens.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub audiences: Vec<String>,
    /// File with the CAs of the provider's certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_file: Option<String>,
    /// The provider's name on login pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub display_name: Option<String>,
}

/// A value in a Secret that `spec.sso` refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SsoSecret<'a> {
    /// The referring field, for messages.
    pub field: &'static str,
    /// The name of its volume in a pod, and of its file in `quorumail dev`.
    pub volume: &'static str,
    /// The Secret's name.
    pub name: &'a str,
    /// The key within the Secret.
    pub key: &'a str,
}

impl<'a> SsoSecret<'a> {
    /// All that a cluster refers to.
    pub fn all(cluster: &'a MailCluster) -> impl Iterator<Item = Self> {
        [Self::client(cluster), Self::ca(cluster)].into_iter().flatten()
    }

    fn client(cluster: &'a MailCluster) -> Option<Self> {
        let secret = cluster.spec.sso.as_ref()?.client_secret_ref.as_ref()?;
        Some(Self {
            field: "spec.sso.clientSecretRef",
            volume: "sso-client",
            name: &secret.name,
            key: &secret.key,
        })
    }

    fn ca(cluster: &'a MailCluster) -> Option<Self> {
        let secret = cluster.spec.sso.as_ref()?.ca_secret_ref.as_ref()?;
        Some(Self {
            field: "spec.sso.caSecretRef",
            volume: "sso-ca",
            name: &secret.name,
            key: secret_keys::CA,
        })
    }

    /// Where the Secret is mounted in a pod.
    pub fn directory(&self) -> String {
        format!("/etc/quorumail/{}", self.volume)
    }
}

impl SsoConfig {
    /// The configuration of a cluster's pods.
    pub fn of(cluster: &MailCluster) -> Option<Self> {
        Self::with_files(cluster, |secret| format!("{}/{}", secret.directory(), secret.key))
    }

    /// The same, with the values of Secrets in the files that `file` returns.
    pub fn with_files(cluster: &MailCluster, file: impl Fn(SsoSecret<'_>) -> String) -> Option<Self> {
        let sso = cluster.spec.sso.as_ref()?;
        Some(Self {
            issuer: sso.issuer.clone(),
            client_id: sso.client_id.clone(),
            client_secret_file: SsoSecret::client(cluster).map(&file),
            address_claim: sso.address_claim.clone(),
            audiences: sso.audiences.clone(),
            ca_file: SsoSecret::ca(cluster).map(&file),
            display_name: sso.display_name.clone(),
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn written(sso: &str) -> quorumail_config::sso::Sso {
        let spec = serde_yaml::from_str(&format!(
            "sso: {{issuer: 'https://id.example.org', clientId: mail, {sso}}}"
        ));
        let config = SsoConfig::of(&MailCluster::new("mc", spec.unwrap()));
        serde_yaml::from_str(&serde_yaml::to_string(&config).unwrap()).unwrap()
    }

    #[test]
    fn the_mailnode_reads_what_the_operator_writes() {
        let plain = written("");
        assert_eq!(
            (plain.address_claim.as_str(), plain.client_secret_file, plain.ca_file),
            ("email", None, None)
        );
        let full = written(
            "clientSecretRef: {name: a, key: secret}, caSecretRef: {name: b}, addressClaim: upn, audiences: [imap], \
             displayName: Example",
        );
        assert_eq!(full.client_secret_file.unwrap(), Path::new("/etc/quorumail/sso-client/secret"));
        assert_eq!(full.ca_file.unwrap(), Path::new("/etc/quorumail/sso-ca/ca.crt"));
        assert_eq!(
            [full.address_claim, full.audiences.concat(), full.display_name],
            ["upn", "imap", "Example"]
        );
    }
}
