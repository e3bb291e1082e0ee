//! Remembers the last apply of each object, to skip the next one if nothing has changed. Such a write is a no-op for
//! etcd, but it still reaches admission webhooks and the audit log.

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

/// The most objects in the cache; a MailCluster has about ten. A full cache is cleared, and each object is applied once
/// more.
const MAX_OBJECTS: usize = 10_000;

/// Kind, namespace and name.
type Key = (String, String, String);

/// For each object, a hash of the applied manifest and the resulting resource version.
#[derive(Debug, Default)]
pub struct Applied(Mutex<HashMap<Key, (u64, String)>>);

impl Applied {
    /// Applies `wanted` to the named object, unless its current state, `found`, is the result of applying the same
    /// manifest.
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
            if self.is_unchanged(&key, hash, &found) {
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
        if known.len() >= MAX_OBJECTS {
            known.clear();
        }
        known.insert(key, (hash, patched.resource_version().unwrap_or_default()));
        Ok(patched)
    }

    fn is_unchanged<K: Ours>(&self, key: &Key, hash: u64, found: &K) -> bool {
        let version = found.resource_version();
        self.0.lock().get(key).is_some_and(|known| known.0 == hash && Some(&known.1) == version.as_ref())
    }
}

/// Whether an object has the desired labels, owners and spec. Fields that others added are ignored.
pub fn is_as_wanted(found: &DynamicObject, wanted: &DynamicObject) -> bool {
    let meta =
        |object: &DynamicObject| json!({"labels": object.labels(), "owners": object.owner_references()});
    contains(&meta(found), &meta(wanted)) && contains(&found.data["spec"], &wanted.data["spec"])
}

/// Whether `found` has every field of `wanted`, with the same value.
fn contains(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) => {
            wanted.iter().all(|(key, wanted)| found.get(key).is_some_and(|found| contains(found, wanted)))
        }
        _ => found == wanted,
    }
}
