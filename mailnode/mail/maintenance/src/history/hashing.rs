//! The leader of each group hashes the bodies that were stored below the format level that has hashes.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use quorumail_access::groups::Groups;
use quorumail_consensus::GroupId;
use quorumail_polling::poll_pause;
use quorumail_store::{
    BodyId, FetchedBodies, HISTORY_LEVEL, HashedBody, HistoryStep, MAX_HASHED_BODIES, Store, StoreError,
    WantedBodies, hash_body,
};

use super::propose;
use crate::cold::throttle::{Pauses, Throttle};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A command of the previous level may still arrive this long after the level was raised.
const SETTLING_TIME: Duration = Duration::from_secs(60);
/// The longest time until unreadable bodies are tried again.
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// Bytes that are read for one command, unless a single body is longer.
const BATCH_BYTES: u64 = 4 << 20;
const PAUSES: Pauses = Pauses { busy: 9, idle: 1 };

/// Never returns.
pub(super) async fn run(groups: &Groups) {
    while groups.consensus.level() < HISTORY_LEVEL {
        poll_pause(POLL_INTERVAL).await;
    }
    let (begun, mut throttle) = (Instant::now(), Throttle::new(groups.store.subscribe()));
    // By group, when its next pass is due; `None` once all its bodies have a hash.
    let mut due = BTreeMap::<GroupId, Option<Instant>>::new();
    loop {
        for group in groups.consensus.led_groups() {
            if due.get(&group).is_none_or(|next| next.is_some_and(|next| next <= Instant::now())) {
                let is_settled = begun.elapsed() >= SETTLING_TIME;
                let result = pass(groups, group, &mut throttle).await;
                if let Err(reason) = &result {
                    tracing::warn!(
                        group = group.0,
                        reason,
                        "some stored mail could not be hashed; will retry"
                    );
                }
                let next = Instant::now() + begun.elapsed().min(MAX_RETRY_INTERVAL);
                due.insert(group, (result.is_err() || !is_settled).then_some(next));
            }
        }
        poll_pause(POLL_INTERVAL).await;
    }
}

async fn blocking<T: Send + 'static>(
    groups: &Groups,
    work: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, String> {
    let store = groups.store.clone();
    let result =
        tokio::task::spawn_blocking(move || work(&store)).await.map_err(|error| error.to_string())?;
    result.map_err(|error| error.to_string())
}

/// An unreadable body does not stop the pass, but makes it fail.
async fn pass(groups: &Groups, group: GroupId, throttle: &mut Throttle) -> Result<(), String> {
    let (mut next, mut result) = (Some(BodyId(0)), Ok(()));
    throttle.resume();
    while let Some(from) = next {
        let page = blocking(groups, move |store| store.unchecked_body_hashes(group.0, from)).await?;
        next = page.next;
        let unhashed = page.bodies.into_iter().filter(|body| body.2.is_none());
        let mut pending: Vec<(BodyId, u32)> = unhashed.map(|(id, len, _)| (id, len)).collect();
        while !pending.is_empty() {
            if !groups.consensus.leads(group) {
                return Err("another node leads the group now".to_owned());
            }
            let (bodies, failure) = hash_all(groups, group.0, take_batch(&mut pending)).await?;
            result = result.and(failure.map_or(Ok(()), Err));
            if !bodies.is_empty() {
                propose(groups, group, HistoryStep::HashBodies { bodies })
                    .await
                    .map_err(|error| error.to_string())?;
            }
            throttle.pause(PAUSES).await;
        }
        throttle.pause(PAUSES).await;
    }
    result
}

fn take_batch(pending: &mut Vec<(BodyId, u32)>) -> Vec<(BodyId, u32)> {
    let mut bytes = 0;
    let fitting = pending.iter().take(MAX_HASHED_BODIES).take_while(|(_, len)| {
        bytes += u64::from(*len);
        bytes <= BATCH_BYTES
    });
    let count = fitting.count().max(1);
    pending.drain(..count).collect()
}

/// The hashes of the readable bodies, and why another one is not readable.
async fn hash_all(
    groups: &Groups,
    group: u32,
    batch: Vec<(BodyId, u32)>,
) -> Result<(Vec<HashedBody>, Option<String>), String> {
    let (mut hashed, mut failure, remote, base) = blocking(groups, move |store| {
        let (mut hashed, mut failure, mut remote) = (Vec::new(), None, Vec::new());
        for (id, len) in batch {
            match store.body(group, id) {
                Ok(Some(bytes)) => hashed.push(HashedBody { id, hash: hash_body(&bytes) }),
                Ok(None) => remote.push((id, len)),
                Err(error) => failure = Some(error.to_string()),
            }
        }
        Ok((hashed, failure, remote, store.base(group)?))
    })
    .await?;
    // Without a base, they have been deleted meanwhile.
    if let Some(base) = base.filter(|_| !remote.is_empty()) {
        let fetched = groups.store.fetch(WantedBodies::new(group, base, remote)).await;
        for (id, body) in fetched.map(FetchedBodies::into_bodies).map_err(|error| error.to_string())? {
            match body {
                Ok(bytes) => hashed.push(HashedBody { id, hash: hash_body(&bytes) }),
                Err(reason) => failure = Some(reason),
            }
        }
    }
    Ok((hashed, failure))
}
