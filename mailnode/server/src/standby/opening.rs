//! Finishes a promotion once Raft runs: the takeover, the second factors, and the pins of the standby.

use std::{sync::Arc, time::Duration};

use anyhow::Context as _;
use futures::future::BoxFuture;
use quorumail_access::{
    groups::{self, DIRECTORY, Groups},
    sealing,
};
use quorumail_backup::{Fence, RepositoryError};
use quorumail_maintenance::takeover;
use quorumail_store::Founding;
use tokio_util::sync::DropGuard;

use super::{Problem, Stage, Standby};

const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// The first attempts fail while leaders are elected.
const BEGIN_INTERVAL: Duration = Duration::from_millis(200);

/// Returns once the node may serve mail. `ports` is the guard of [`listen`](super::listen).
pub(crate) fn open<'a>(
    standby: &'a Arc<Standby>,
    groups: &'a Groups,
    ports: DropGuard,
) -> BoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move {
        let state = standby.state();
        let Some(plan) = state.plan else { return Ok(()) };
        if state.stage == Stage::TakingOver {
            tokio::select! {
                reason = groups.consensus.fatal() => anyhow::bail!(reason),
                () = take_over(standby, groups, &plan) => {}
            }
            let is_lossless = groups.store.succession(DIRECTORY.0)?.is_some_and(|found| found.is_lossless);
            // First, so that a caller who sees the node active finds the other services.
            drop(ports);
            let recorded = standby.update(|state| {
                (state.stage, state.promoted_at, state.is_lossless) =
                    (Stage::Active, groups::now().0, is_lossless);
            });
            recorded.context("failed to record the promotion")?;
            tracing::info!(source = plan.cluster_uid, is_lossless, "took over from the source cluster");
        }
        if !state.is_unpinned {
            let standby = Arc::clone(standby);
            tokio::spawn(async move {
                if let Err(error) = unpin(&standby).await {
                    tracing::warn!(%error, "failed to remove the standby's pin; will retry at the next start");
                }
            });
        }
        Ok(())
    })
}

async fn take_over(standby: &Standby, groups: &Groups, plan: &Fence) {
    while let Err(problem) = begin(standby, groups, plan).await {
        standby.report(Some(&problem));
        tokio::time::sleep(BEGIN_INTERVAL).await;
    }
    standby.report(None);
    takeover::run(groups, Founding(plan.founding), plan.new_uid_validity).await;
    while let Err(problem) = reseal(standby, groups).await {
        standby.report(Some(&problem));
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
    standby.report(None);
}

/// A rehearsal has no lineage, and neither has a plan of version 0.3.0.
async fn begin(standby: &Standby, groups: &Groups, plan: &Fence) -> Result<(), Problem> {
    if groups.directory().founding() == Some(Founding(plan.founding)) {
        return Ok(());
    }
    let lineages = standby.mounted.source().await?.repository().lineages().await?;
    let Some(lineage) = lineages.iter().find(|known| known.successor == plan.successor) else {
        return Ok(());
    };
    takeover::begin(groups, Founding(plan.founding), lineage).await.map_err(Problem::Beginning)
}

/// The TOTP keys are encrypted with the source's sealing keys, which only the repository has.
async fn reseal(standby: &Standby, groups: &Groups) -> Result<(), Problem> {
    let mut keys = Vec::new();
    for id in sealing::unknown_keys(groups) {
        match standby.mounted.source().await?.repository().sealing_key(id).await? {
            Some(key) => keys.push(key),
            None => {
                tracing::warn!(%id, "the repository lacks a sealing key; reset the affected second factors")
            }
        }
    }
    sealing::inherit(groups, &keys).await.map_err(Problem::Resealing)
}

/// The base is pinned under the cluster's new UID by now.
async fn unpin(standby: &Standby) -> Result<(), Problem> {
    match standby.mounted.source().await {
        // The repository is no longer mounted.
        Err(RepositoryError::BadConfiguration(_)) => {}
        reader => {
            reader?.repository().release_pins(&standby.holder(), &[], Duration::ZERO).await?;
        }
    }
    Ok(standby.update(|state| state.is_unpinned = true)?)
}
