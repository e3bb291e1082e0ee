//! MailPolicies under `quorumail dev`. A status is a file. A policy is being deleted if the resource files once defined
//! it, no longer do, and are all valid; one that came with a restore therefore stays in force.

use std::{collections::BTreeSet, path::Path, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_core::names::{Key, key};
use quorumail_crds::{MailPolicy, MailPolicySpec};
use quorumail_reconcile::accounts::PolicyStatuses;

use crate::{
    onboarding::{STATUS_DIR, status_file},
    resources::Manifests,
    state::{self, StateError},
    tenants,
};

const KIND: &str = "MailPolicy";
/// The namespaces and names of the policies that the files have defined.
const FILE: &str = "policies.json";

/// The policies in the files and those that are being deleted, with their statuses.
pub(crate) fn read(dir: &Path, resources: &Manifests) -> Result<Vec<Arc<MailPolicy>>, StateError> {
    let mut all: Vec<MailPolicy> = resources.mail_policies.iter().map(|one| MailPolicy::clone(one)).collect();
    let defined: BTreeSet<Key> = all.iter().map(key).collect();
    let known = update_known(dir, |known| known.extend(defined.iter().cloned()))?;
    if resources.problems.is_empty() {
        for (namespace, name) in known.difference(&defined) {
            let mut policy = MailPolicy::new(name, MailPolicySpec::default());
            policy.metadata.uid = Some(format!("{KIND}/{namespace}/{name}"));
            policy.metadata.namespace = Some(namespace.clone());
            policy.metadata.deletion_timestamp = Some(Time(Timestamp::now()));
            all.push(policy);
        }
    } else if resources.clusters.is_empty()
        && known.iter().any(|one| Some(&one.0) != known.first().map(|first| &first.0))
    {
        // The error may hide the MailCluster, without which a tenant's policy would pass for the cluster's.
        all.clear();
    }
    for policy in &mut all {
        policy.status = state::read_json(&status_file(dir, KIND, &key(&*policy)))?;
    }
    Ok(all.into_iter().map(Arc::new).collect())
}

fn update_known(dir: &Path, change: impl FnOnce(&mut BTreeSet<Key>)) -> Result<BTreeSet<Key>, StateError> {
    let before: BTreeSet<Key> = state::read_json(&dir.join(FILE))?.unwrap_or_default();
    let mut known = before.clone();
    change(&mut known);
    if known != before {
        state::write_json(&dir.join(FILE), &known)?;
    }
    Ok(known)
}

/// Writes the statuses, and returns a message for each policy that is not Ready.
pub(crate) fn write(
    dir: &Path,
    resources: &Manifests,
    statuses: PolicyStatuses,
) -> Result<Vec<String>, StateError> {
    let tenancy = tenants::tenancy(resources);
    let mut problems = Vec::new();
    for policy in resources.mail_policies.iter().filter(|policy| !tenancy.allows(&***policy)) {
        let origin = resources.origin(&**policy);
        problems.push(format!("{origin}: its namespace is not in the MailCluster's spec.allowedNamespaces"));
    }
    for (policy, status) in statuses {
        let own = key(&*policy);
        let path = status_file(dir, KIND, &own);
        let Some(status) = status else {
            if policy.status.is_some() {
                std::fs::remove_file(&path).map_err(|source| StateError::Io {
                    action: "remove",
                    path,
                    source,
                })?;
            }
            update_known(dir, |known| known.retain(|other| *other != own))?;
            tell!("{KIND} {}: deleted, and no longer in force", own.1);
            continue;
        };
        if let Some(ready) = status.conditions.first().filter(|ready| ready.status != "True") {
            let origin = match policy.metadata.deletion_timestamp {
                Some(_) => format!("{KIND} {}", own.1),
                None => resources.origin(&*policy),
            };
            problems.push(format!("{origin}: {}", ready.message));
        }
        if policy.status.as_ref() != Some(&status) {
            state::make_dir(&dir.join(STATUS_DIR))?;
            state::write_json(&path, &status)?;
        }
    }
    Ok(problems)
}
