//! Copies incidents into the desk's records, so that backups contain them, and recreates them after a restore.
//!
//! A record without a MailIncident either was restored or belongs to an incident that was deleted. A state document
//! tells them apart: it lists the incidents that this platform has had, and is lost together with them.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use quorumail_crds::mailincident::DeliveryState;

use super::{Incident, KEPT, Phase, create_once, digest, notices::marker_prefix, stored, update};
use crate::{
    Desk, DeskError,
    records::{Batch, Scan},
};

/// Name of the state document.
const KNOWN: &str = "incidents";
/// Prefix of the copies.
const COPY: &str = "incident/";
/// Prefix of their digests, which are cheap to scan.
const DIGEST: &str = "incident-digest/";
/// Most digests that are read.
const MAX_DIGESTS: usize = 2000;

pub(crate) async fn tick(desk: &Desk, _: Timestamp) -> Result<(), DeskError> {
    let digests = desk.records().scan::<String>(Scan::prefix(DIGEST).limit(MAX_DIGESTS)).await?;
    let mut digests: BTreeMap<_, _> =
        digests.into_iter().map(|(key, digest)| (key[DIGEST.len()..].to_owned(), digest.value)).collect();
    let (mut known, version) = match desk.platform.load_state(KNOWN).await? {
        Some((text, version)) => (serde_json::from_str(&text).unwrap_or_default(), Some(version)),
        None => (BTreeSet::<String>::new(), None),
    };
    let before = known.clone();

    for name in digests.keys().filter(|name| !before.contains(*name)) {
        restore(desk, name).await?;
    }
    let mut result = Ok(());
    for incident in prune(desk).await? {
        let json = serde_json::to_string(&incident).map_err(|error| DeskError::Failed(error.to_string()))?;
        let digest = digest(&[&json]);
        known.insert(incident.name.clone());
        if digests.remove(&incident.name).as_ref() != Some(&digest) && incident.status.phase != Phase::Pending
        {
            let mut batch = Batch::new();
            batch.put(format!("{COPY}{}", incident.name), &incident);
            batch.put(format!("{DIGEST}{}", incident.name), &digest);
            result = result.and(desk.records().commit(batch).await);
        }
    }
    // A digest that is not known yet may be part of a restore that has not written the copy yet.
    for name in digests.keys().filter(|name| before.contains(*name)) {
        // An incident that exists but is unreadable keeps its copy.
        if desk.platform.incidents().get(name).await.is_ok_and(|found| found.is_none()) {
            forget(desk, name).await?;
            known.remove(name);
        }
    }
    if known != before {
        desk.platform.save_state(KNOWN, &serde_json::json!(known).to_string(), version).await?;
    }
    result
}

/// Deletes the oldest finished incidents, and returns the rest. A manifest would only bring its incident back.
async fn prune(desk: &Desk) -> Result<Vec<Incident>, DeskError> {
    let all = stored(desk).await?.into_iter().map(Incident::from);
    let (mut finished, mut kept): (Vec<_>, Vec<_>) =
        all.partition(|one| one.status.resolved.is_some() && !one.is_open() && !one.is_applied());
    finished.sort_by_key(|incident| std::cmp::Reverse(incident.started()));
    for incident in finished.split_off(KEPT.min(finished.len())) {
        desk.platform.incidents().delete(&incident.name).await?;
    }
    kept.append(&mut finished);
    Ok(kept)
}

async fn restore(desk: &Desk, name: &str) -> Result<(), DeskError> {
    let Some(copy) = desk.records().get::<Incident>(&format!("{COPY}{name}")).await? else { return Ok(()) };
    let Incident { spec, mut status, .. } = copy.value;
    // They may have been sent after the backup, and are out of date in any case.
    let deliveries = status.notices.iter_mut().flat_map(|notice| &mut notice.deliveries);
    for delivery in deliveries.filter(|delivery| delivery.state == DeliveryState::Pending) {
        delivery.state = DeliveryState::Failed;
        delivery.error = Some("not sent again after a restore".to_owned());
    }
    let is_new = desk.platform.incidents().get(name).await?.is_none();
    create_once(desk, name, spec).await?;
    let adopt = |incident: &mut Incident| {
        // An incident that a manifest has just recreated has a younger log than its copy.
        let began = |log: &[quorumail_crds::mailincident::LogEntry]| log.first().map(|entry| entry.time.0);
        if is_new || began(&status.log) < began(&incident.status.log) {
            incident.status = status.clone();
        }
        Ok(())
    };
    match update(desk, name, adopt).await {
        // Another desk of the namespace has an incident of this name.
        Ok(_) | Err(DeskError::NotFound(_)) => Ok(()),
        Err(error) => Err(error),
    }
}

async fn forget(desk: &Desk, name: &str) -> Result<(), DeskError> {
    let mut batch = Batch::new();
    batch.delete(format!("{COPY}{name}")).delete(format!("{DIGEST}{name}"));
    for (marker, _) in desk.records().scan::<serde::de::IgnoredAny>(Scan::prefix(marker_prefix(name))).await?
    {
        batch.delete(marker);
    }
    desk.records().commit(batch).await
}
