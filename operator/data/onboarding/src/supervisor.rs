//! Gives each resource a task of its own, so that a slow server delays no other.

use std::{collections::HashMap, sync::Arc, time::Duration};

use kube::Resource;
use quorumail_core::names::{Key, key};
use serde::Serialize;
use tokio::task::{AbortHandle, JoinSet};

use crate::Host;

/// How often resources are looked at.
pub(crate) const TICK: Duration = Duration::from_secs(1);

/// Runs `follow` for each resource of `list`, until it is dropped. `follow` ends when its resource is gone.
pub(crate) async fn supervise<K: Resource, F: Future<Output = ()> + Send + 'static>(
    list: impl Fn() -> Vec<Arc<K>>,
    follow: impl Fn(Arc<K>) -> F,
) {
    let (mut tasks, mut running) = (JoinSet::new(), HashMap::<Key, AbortHandle>::new());
    loop {
        while let Some(ended) = tasks.try_join_next() {
            if let Err(error) = ended {
                tracing::error!(%error, "a reconciler panicked and is restarted");
            }
        }
        running.retain(|_, task| !task.is_finished());
        for resource in list() {
            running.entry(key(&*resource)).or_insert_with(|| tasks.spawn(follow(resource)));
        }
        tokio::time::sleep(TICK).await;
    }
}

/// The current version of a resource.
pub(crate) fn current<K: Resource>(all: Vec<Arc<K>>, resource: &K) -> Option<Arc<K>> {
    all.into_iter().find(|other| other.meta().uid == resource.meta().uid)
}

/// Writes a status if it differs from the one that was `written` last.
pub(crate) async fn publish<K: Resource<DynamicType = ()>, S: Serialize + Clone + PartialEq>(
    host: &dyn Host,
    resource: &K,
    written: &mut S,
    status: &S,
) {
    if written != status {
        match host.write_status(&K::kind(&()), &key(resource), serde_json::json!(status)).await {
            Ok(()) => written.clone_from(status),
            Err(error) => tracing::warn!(%error, name = resource.meta().name, "failed to write a status"),
        }
    }
}
