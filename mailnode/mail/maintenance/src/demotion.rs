//! Takes a primary out of service, on request or because its standby has fenced it. ADR 45.
//!
//! The directory's record decides. Each node that sees it stops serving, and then copies it to the partitions that it
//! leads, so a partition is sealed only after its deliveries have recorded their results.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use quorumail_access::groups::{self, CommandFailure, DIRECTORY, Groups};
use quorumail_consensus::GroupId;
use quorumail_polling::poll_pause;
use quorumail_store::{ACCOUNTS_LEVEL, Demotion, NotReady, Operation, Refusal, TakeoverState};
use tokio::time::Instant;

use crate::archiver::Archiver;

/// For each command and query.
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Lets a cancellation reach the partitions and its caller before the nodes restart.
const RESUME_DELAY: Duration = Duration::from_secs(3);

/// Demotes the cluster or cancels that. With a `successor`, the demotion is permanent.
pub fn request(
    groups: &Groups,
    is_sealed: bool,
    successor: Option<String>,
) -> BoxFuture<'_, Result<(), CommandFailure>> {
    Box::pin(async move {
        let is_reached = |known: &Option<Demotion>| match known {
            Some(Demotion { successor: Some(other), .. }) if !is_sealed => {
                Err(Refusal::Conflict(format!("cluster {other} has taken over; this one cannot resume")))
            }
            Some(known) => {
                Ok(known.is_sealed == is_sealed && (successor.is_none() || known.successor.is_some()))
            }
            None => Ok(!is_sealed),
        };
        let known = current(groups).await?;
        if is_reached(&known)? {
            return Ok(());
        }
        let version = known.map_or(1, |known| known.version + 1);
        execute(groups, DIRECTORY, Operation::Demote { version, is_sealed, successor: successor.clone() })
            .await?;
        let known = current(groups).await?;
        is_reached(&known)?
            .then_some(())
            .ok_or_else(|| unavailable("a concurrent request has changed the demotion"))
    })
}

/// The directory's record, and whether all partitions have copied it.
pub async fn progress(groups: &Groups) -> Result<(Option<Demotion>, bool), CommandFailure> {
    let Some(wanted) = current(groups).await? else { return Ok((None, true)) };
    let read = |group| groups.consensus.query(group, Bytes::from_static(TakeoverState::QUERY), TIMEOUT);
    let mut is_copied = true;
    for reply in try_join_all(groups.partitions().map(read)).await.map_err(unavailable)? {
        let state = TakeoverState::decode(&reply).map_err(unavailable)?;
        is_copied &= state.demotion.is_some_and(|copy| copy.version == wanted.version);
    }
    Ok((Some(wanted), is_copied))
}

/// Why this node must not serve, as far as it knows; `None` if it may.
pub fn reason(groups: &Groups, archiver: &Archiver) -> Option<String> {
    let sealed = groups.directory().demotion().filter(|demotion| demotion.is_sealed);
    match archiver.successor().or_else(|| sealed.as_ref()?.successor.clone()) {
        Some(successor) => Some(NotReady::Fenced(&format!("cluster {successor} has taken over")).to_string()),
        None => sealed.map(|_| {
            NotReady::Demoted("promote the standby, or run `quorumail standby demote --cancel`").to_string()
        }),
    }
}

/// For a node that serves: returns the [`reason`] once it must stop.
pub fn demoted<'a>(groups: &'a Groups, archiver: &'a Archiver) -> BoxFuture<'a, String> {
    Box::pin(async move {
        loop {
            // A replica that catches up may pass a demotion that was cancelled long ago.
            if reason(groups, archiver).is_some()
                && (archiver.successor().is_some() || current(groups).await.is_ok())
                && let Some(reason) = reason(groups, archiver)
            {
                return reason;
            }
            if let Some(cancelled) = groups.directory().demotion().filter(|demotion| !demotion.is_sealed)
                && let Err(error) = copy_to_partitions(groups, &cancelled).await
            {
                tracing::warn!(%error, "failed to remove the seal of a partition; will retry");
            }
            poll_pause(POLL_INTERVAL).await;
        }
    })
}

/// For a node that has stopped serving: seals the partitions that it leads, and reports the current [`reason`]. Returns
/// if the demotion is cancelled.
pub fn seal<'a>(
    groups: &'a Groups,
    archiver: &'a Archiver,
    report: &'a (dyn Fn(String) + Sync),
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        archiver.hurry();
        let mut demoted_at = Instant::now();
        loop {
            match reason(groups, archiver) {
                Some(reason) => {
                    report(reason);
                    demoted_at = Instant::now();
                }
                None if demoted_at.elapsed() >= RESUME_DELAY => return,
                None => {}
            }
            if let Err(error) = seal_once(groups, archiver).await {
                tracing::warn!(%error, "failed to update the seals of the demoted cluster; will retry");
            }
            poll_pause(POLL_INTERVAL).await;
        }
    })
}

async fn seal_once(groups: &Groups, archiver: &Archiver) -> Result<(), CommandFailure> {
    // Below this level each node stops when it reads the fence itself.
    if groups.consensus.level() < ACCOUNTS_LEVEL {
        return Ok(());
    }
    match (groups.directory().demotion(), archiver.successor()) {
        (None | Some(Demotion { successor: None, .. }), Some(successor)) => {
            request(groups, true, Some(successor)).await
        }
        (Some(wanted), _) => copy_to_partitions(groups, &wanted).await,
        (None, None) => Ok(()),
    }
}

async fn copy_to_partitions(groups: &Groups, wanted: &Demotion) -> Result<(), CommandFailure> {
    let (store, mut behind, version) = (groups.store.clone(), groups.consensus.led_groups(), wanted.version);
    let behind = tokio::task::spawn_blocking(move || {
        behind.retain(|group| !matches!(store.demotion(group.0), Ok(Some(copy)) if copy.version >= version));
        behind
    });
    let behind = behind.await.map_err(unavailable)?;
    // A lagging replica may still have the record of the cluster that this one took over from.
    if behind.is_empty() || current(groups).await?.as_ref() != Some(wanted) {
        return Ok(());
    }
    let copy =
        Operation::Demote { version, is_sealed: wanted.is_sealed, successor: wanted.successor.clone() };
    try_join_all(behind.into_iter().map(|group| execute(groups, group, copy.clone()))).await?;
    Ok(())
}

async fn current(groups: &Groups) -> Result<Option<Demotion>, CommandFailure> {
    groups.directory_is_current().await.map_err(unavailable)?;
    Ok(groups.directory().demotion())
}

async fn execute(groups: &Groups, group: GroupId, operation: Operation) -> Result<(), CommandFailure> {
    groups.execute(group, groups::random_command(), operation, Bytes::new(), TIMEOUT).await.map(drop)
}

fn unavailable(error: impl ToString) -> CommandFailure {
    CommandFailure::Unavailable(error.to_string())
}
