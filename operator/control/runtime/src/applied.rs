//! What was applied last, so that what nobody has changed since is not written again. To etcd such a write changes nothing, but admission
//! webhooks and the audit log see it all the same.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use kube::{
    Api, ResourceExt as _,
    api::{DynamicObject, Patch, PatchParams},
};
use parking_lot::Mutex;
use quorumail_core::names::FIELD_MANAGER;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{field_owners, status::Ours};

/// Objects that are remembered; some ten belong to a MailCluster. With more all are forgotten, and written once more.
const REMEMBERED: usize = 10_000;

/// Kind, namespace and name.
type Key = (String, String, String);

/// What is remembered of each object: a hash of what was applied, and the resource version that came of it.
#[derive(Debug, Default)]
pub struct Applied(Mutex<HashMap<Key, (u64, String)>>);

impl Applied {
    /// Applies `wanted` to the object of this name, which was `found` as it is, unless that is what came of it the last time.
    pub async fn apply<K: Ours>(
        &self,
        client: &kube::Client,
        (namespace, name): (&str, &str),
        wanted: &impl Serialize,
        found: Option<K>,
    ) -> kube::Result<K> {
        let key = (K::kind(&()).into_owned(), namespace.to_owned(), name.to_owned());
        let wanted = serde_json::to_value(wanted).map_err(kube::Error::SerdeError)?;
        let mut hasher = DefaultHasher::new();
        wanted.hash(&mut hasher);
        let hash = hasher.finish();
        let api: Api<K> = Api::namespaced(client.clone(), namespace);
        if let Some(found) = found {
            if self.came_of(&key, hash, &found) {
                return Ok(found);
            }
            if let Some(managers) = field_owners::taken_over(&key.0, found.meta()) {
                let metadata =
                    json!({"resourceVersion": found.resource_version(), "managedFields": managers});
                api.patch(name, &PatchParams::default(), &Patch::Merge(json!({"metadata": metadata})))
                    .await?;
            }
        }
        let params = PatchParams::apply(FIELD_MANAGER).force();
        let patched = api.patch(name, &params, &Patch::Apply(&wanted)).await?;
        let mut known = self.0.lock();
        if known.len() >= REMEMBERED {
            known.clear();
        }
        known.insert(key, (hash, patched.resource_version().unwrap_or_default()));
        Ok(patched)
    }

    fn came_of<K: Ours>(&self, key: &Key, hash: u64, found: &K) -> bool {
        let version = found.resource_version();
        self.0.lock().get(key).is_some_and(|known| known.0 == hash && Some(&known.1) == version.as_ref())
    }
}

/// Whether an object is as it is wanted, whatever others have added to it.
pub fn is_as_wanted(found: &DynamicObject, wanted: &DynamicObject) -> bool {
    let meta =
        |object: &DynamicObject| json!({"labels": object.labels(), "owners": object.owner_references()});
    holds(&meta(found), &meta(wanted)) && holds(&found.data["spec"], &wanted.data["spec"])
}

/// Whether everything that is wanted is there as it is wanted. Others may have added to it.
fn holds(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) => {
            wanted.iter().all(|(key, wanted)| found.get(key).is_some_and(|found| holds(found, wanted)))
        }
        _ => found == wanted,
    }
}
