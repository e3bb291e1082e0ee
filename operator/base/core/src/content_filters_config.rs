//! The external content filters in a mailnode's configuration file.

use quorumail_crds::{
    SecretKeyRef, Span,
    mailcluster::{
        MailCluster,
        content_filters::{ClamAv, OnFailure, Rspamd},
    },
};
use serde::{Deserialize, Serialize};

/// Where the Secret with the password of rspamd's controller is mounted in a pod.
pub const RSPAMD_SECRET_DIR: &str = "/etc/quorumail/rspamd";

/// The Secret with the password of rspamd's controller, if the MailCluster names one.
pub fn rspamd_password(cluster: &MailCluster) -> Option<&SecretKeyRef> {
    cluster.spec.filters.as_ref()?.rspamd.as_ref()?.password_secret_ref.as_ref()
}

/// The rspamd spam filter.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RspamdConfig {
    /// `host:port` of the normal worker.
    pub address: String,
    /// `host:port` of the controller.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub controller_address: Option<String>,
    /// File with the controller's password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
    /// Time limit for one message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// What happens to a message when the filter fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
}

impl RspamdConfig {
    /// The section for a resource; `None` if that has no address.
    pub fn of(spec: &Rspamd) -> Option<Self> {
        let file = |secret: &SecretKeyRef| format!("{RSPAMD_SECRET_DIR}/{}", secret.key);
        Some(Self {
            address: spec.address.clone()?,
            controller_address: spec.controller_address.clone(),
            password_file: spec.password_secret_ref.as_ref().map(file),
            timeout: spec.timeout.clone(),
            on_failure: spec.on_failure,
        })
    }
}

/// The ClamAV virus scanner.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ClamAvConfig {
    /// `host:port` of clamd.
    pub address: String,
    /// Time limit for one message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<Span>,
    /// What happens to a message when the scanner fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on_failure: Option<OnFailure>,
}

impl ClamAvConfig {
    /// The section for a resource; `None` if that has no address.
    pub fn of(spec: &ClamAv) -> Option<Self> {
        Some(Self {
            address: spec.address.clone()?,
            timeout: spec.timeout.clone(),
            on_failure: spec.on_failure,
        })
    }
}

#[cfg(test)]
mod tests {
    use quorumail_config::content_filters as node;

    use crate::filters_config::FiltersConfig;

    #[test]
    fn the_mailnode_reads_the_filters_of_a_resource_and_defers_only_for_viruses_and_milters() {
        let text =
            "{apiVersion: quorumail.io/v1alpha1, kind: MailCluster, metadata: {name: mc}, spec: {filters: {
            rspamd: {address: 'r:11333', controllerAddress: 'r:11334', passwordSecretRef: {name: s, key: k}},
            clamav: {address: '[::1]:3310', timeout: 1m},
            spamassassin: {address: 's:783', learn: true},
            milters: [{name: dkim, address: 'm:8891', mail: Submission}]}}}";
        let written = FiltersConfig::of(&serde_yaml::from_str(text).unwrap()).unwrap();
        let read: quorumail_config::Filters =
            serde_yaml::from_str(&serde_yaml::to_string(&written).unwrap()).unwrap();
        let (rspamd, clamav, spamd) =
            (read.rspamd.unwrap(), read.clamav.unwrap(), read.spamassassin.unwrap());
        assert_eq!(rspamd.password_file.unwrap().to_str(), Some("/etc/quorumail/rspamd/k"));
        assert_eq!((clamav.timeout.as_secs(), spamd.learn), (60, true));
        assert_eq!(read.milters[0].mail, node::MilterMail::Submission);
        assert_eq!([rspamd.on_failure, spamd.on_failure], [node::OnFailure::Accept; 2]);
        assert_eq!([clamav.on_failure, read.milters[0].on_failure], [node::OnFailure::Defer; 2]);
    }
}
