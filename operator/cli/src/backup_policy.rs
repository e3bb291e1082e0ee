//! Finds the BackupPolicy whose repository a command uses without `--from`, and reads its Secrets. It needs no running
//! mailnode.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _, api::ListParams, core::DeserializeGuard};
use quorumail_backup::{BackupKey, BucketConfig, TemporaryCredentials};
use quorumail_core::{
    names::Key,
    secret_keys::{ACCESS_KEY, CA, SECRET_KEY, SESSION_TOKEN, sole_credential, strip_bom},
};
use quorumail_crds::{
    BackupPolicy,
    backup::{EncryptionKeyRef, S3},
    backuppolicy::BackupPolicySpec,
};
use quorumail_dev::overlay;

use crate::{Failure, connect::Target};

/// The repository of a BackupPolicy.
pub(super) struct PolicyRepository {
    /// Its bucket.
    pub(super) bucket: S3,
    policy: Key,
    key: EncryptionKeyRef,
    secrets: Secrets,
}

/// Where the Secrets are. Each is read only if no flag or variable replaces it.
enum Secrets {
    Kubernetes(Api<Secret>),
    Dev(BTreeMap<Key, Secret>),
}

impl PolicyRepository {
    /// That of the policy with this name, or of the only one. `option` is the command's option for a repository.
    pub(super) async fn find(target: &Target, named: Option<&str>, option: &str) -> Result<Self, Failure> {
        let usage = |why: &dyn std::fmt::Display| {
            Failure::Usage(format!("specify a repository with {option}: {why}"))
        };
        if target.tls_dir.is_some() {
            return Err(usage(&"--admin gives no access to BackupPolicies"));
        }
        let (policies, secrets, place) = if let Some(dir) = &target.dev {
            let files = overlay::manifests(dir).map_err(|error| usage(&error))?;
            (files.backup_policies().clone(), Secrets::Dev(files.secrets), "the resource files".to_owned())
        } else {
            let (client, namespace) = target.api_server().await.map_err(|error| usage(&error))?;
            let api: Api<DeserializeGuard<BackupPolicy>> = Api::namespaced(client.clone(), &namespace);
            let mut policies = BTreeMap::new();
            for found in api.list(&ListParams::default()).await? {
                let name = found.name_any();
                match found.0 {
                    Ok(policy) => drop(policies.insert((namespace.clone(), name), policy.spec)),
                    Err(_) if named.is_some_and(|named| named != name) => {}
                    // It may be the one that is meant.
                    Err(_) => return Err(usage(&format!("this version cannot read BackupPolicy {name}"))),
                }
            }
            let secrets = Secrets::Kubernetes(Api::namespaced(client, &namespace));
            (policies, secrets, format!("namespace {namespace}"))
        };
        let (policy, spec) = select(policies, named, target.cluster.as_deref(), &place, option)?;
        let Some(bucket) = spec.target.s3 else {
            return Err(Failure::Usage(format!(
                "BackupPolicy {} uses a volume, which only pods reach: run this command in the pod that serves it \
                 (docs/how-to/scheduled-backups.md), or create a MailBackup or a MailRestore",
                policy.1
            )));
        };
        Ok(Self { bucket, policy, key: spec.encryption_key_secret_ref, secrets })
    }

    pub(super) async fn key(&self) -> Result<BackupKey, Failure> {
        let EncryptionKeyRef { name, key } = &self.key;
        let secret = self.secret(name).await?;
        BackupKey::parse(value(&secret, key)?)
            .map_err(|error| Failure::Failed(format!("key `{key}` of Secret {name}: {error}")))
    }

    pub(super) async fn ca_pem(&self) -> Result<Option<Vec<u8>>, Failure> {
        let Some(reference) = &self.bucket.ca_secret_ref else { return Ok(None) };
        Ok(Some(value(&self.secret(&reference.name).await?, CA)?.to_vec()))
    }

    /// Sets the keys, and returns their session token if they have one.
    pub(super) async fn add_credentials(
        &self,
        access: &mut BucketConfig,
    ) -> Result<Option<TemporaryCredentials>, Failure> {
        let secret = self.secret(&self.bucket.credentials_secret_ref.name).await?;
        let keys = [ACCESS_KEY, SECRET_KEY, SESSION_TOKEN, sole_credential(&self.bucket).unwrap_or_default()];
        quorumail_core::ciphertext::check_keys(&secret, &keys)
            .map_err(|found| Failure::Failed(found.to_string()))?;
        let text = |key: &str| {
            value(&secret, key).map(|bytes| strip_bom(&String::from_utf8_lossy(bytes)).trim().to_owned())
        };
        if let Some(key) = sole_credential(&self.bucket) {
            access.secret_key = text(key)?;
            return Ok(None);
        }
        (access.access_key, access.secret_key) = (text(ACCESS_KEY)?, text(SECRET_KEY)?);
        Ok(text(SESSION_TOKEN).ok().map(TemporaryCredentials::SessionToken))
    }

    async fn secret(&self, name: &str) -> Result<Secret, Failure> {
        let (namespace, policy) = &self.policy;
        let failed = |why: &str| Failure::Failed(format!("Secret {name} of BackupPolicy {policy}: {why}"));
        let found = match &self.secrets {
            Secrets::Dev(all) => all.get(&(namespace.clone(), name.to_owned())).cloned(),
            Secrets::Kubernetes(api) => match api.get_opt(name).await {
                Ok(found) => found,
                Err(kube::Error::Api(status)) => return Err(failed(&status.message)),
                // An error about a response that was not understood may quote the Secret.
                Err(_) => return Err(failed("the API server request failed")),
            },
        };
        found.ok_or_else(|| failed("it does not exist"))
    }
}

fn value<'s>(secret: &'s Secret, key: &str) -> Result<&'s [u8], Failure> {
    let value = secret.data.as_ref().and_then(|data| data.get(key)).filter(|value| !value.0.is_empty());
    let missing = || Failure::Failed(format!("Secret {} has no key `{key}`", secret.name_any()));
    value.map(|value| value.0.as_slice()).ok_or_else(missing)
}

/// The named policy, or else the only one that may be for `cluster`. `place` and `option` are for messages.
fn select(
    mut policies: BTreeMap<Key, BackupPolicySpec>,
    named: Option<&str>,
    cluster: Option<&str>,
    place: &str,
    option: &str,
) -> Result<(Key, BackupPolicySpec), Failure> {
    policies.retain(|(_, name), spec| match (named, cluster, &spec.cluster_ref) {
        (Some(named), ..) => name == named,
        (None, Some(cluster), Some(reference)) => reference.name == cluster,
        _ => true,
    });
    if policies.len() > 1 {
        let names: Vec<&str> = policies.keys().map(|(_, name)| name.as_str()).collect();
        let names = names.join(", ");
        return Err(Failure::Usage(format!(
            "several BackupPolicies are in {place}; use --policy with one of {names}"
        )));
    }
    policies.pop_first().ok_or_else(|| {
        let name = named.map(|name| format!(" {name}")).unwrap_or_default();
        Failure::Usage(format!("found no BackupPolicy{name} in {place}; specify a repository with {option}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_named_policy_is_used_or_else_the_only_one_of_the_cluster() {
        let policy = |name: &str, cluster: &str| {
            let spec = "schedule: '@daily', target: {}, encryptionKeySecretRef: {name: k}";
            let spec = serde_yaml::from_str(&format!("{{{spec}, clusterRef: {{name: {cluster}}}}}")).unwrap();
            (("mail".to_owned(), name.to_owned()), spec)
        };
        let both: BTreeMap<Key, BackupPolicySpec> = [policy("a", "one"), policy("b", "two")].into();
        let selected = |named: Option<&str>, cluster: Option<&str>| {
            select(both.clone(), named, cluster, "x", "--to")
                .map_or_else(|error| error.to_string(), |(key, _)| key.1)
        };
        assert_eq!([selected(Some("a"), Some("two")), selected(None, Some("two"))], ["a", "b"]);
        assert!(selected(None, None).ends_with("use --policy with one of a, b"));
        assert!(selected(Some("c"), None).starts_with("found no BackupPolicy c in x"));
        assert!(selected(Some("c"), None).ends_with("specify a repository with --to"));
        assert!(select([policy("a", "one")].into(), None, None, "x", "--to").is_ok());
    }
}
