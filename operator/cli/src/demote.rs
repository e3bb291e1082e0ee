//! `quorumail standby demote`.

use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use clap::Args;
use quorumail_client::admin::AdminClient;
use quorumail_restore::archive::{Wish, archive};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress,
};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The audit trail accepts the entry of a cancellation only after its partition has followed the directory.
const UNSEAL_DELAY: Duration = Duration::from_secs(1);
/// For the clock differences between mailnodes.
const CLOCK_MARGIN_MILLIS: i64 = 1000;
const STEPS: [&str; 2] = ["closing sessions", "archiving"];

#[derive(Debug, Args)]
pub(super) struct DemoteArgs {
    /// Resume service, unless the standby has been promoted. The mailnodes restart.
    #[arg(long)]
    cancel: bool,
    /// Seconds to wait for the archive. The cluster stays demoted after that.
    #[arg(long, value_name = "SECONDS", default_value_t = 300, conflicts_with = "cancel")]
    timeout: u32,
}

#[derive(Serialize)]
struct Outcome {
    demoted: bool,
}

pub(super) async fn run(target: &Target, format: Format, args: &DemoteArgs) -> Result<(), Failure> {
    let admin = target.connect().await?;
    if args.cancel {
        admin.demote(true).await?;
        sleep(UNSEAL_DELAY).await;
        return output::print(format, &Outcome { demoted: false }, |_| {
            "the cluster resumes service\n".to_owned()
        });
    }
    if !admin.demotion().await?.demoted
        && let Err(reason) = archived_until(&admin).await
    {
        return Err(Failure::Failed(format!("the cluster was not demoted, because {reason}")));
    }
    admin.demote(false).await?;
    let (deadline, step) = (Instant::now() + Duration::from_secs(args.timeout.into()), AtomicUsize::new(0));
    let look = async || {
        let step = step.load(Relaxed);
        (step as u64, STEPS.len() as u64, STEPS[step].to_owned())
    };
    progress::follow(format, drain(&admin, deadline, &step), look).await.map_err(|reason| {
        Failure::Failed(format!(
            "do not promote the standby yet: {reason}; run this again, or resume service with --cancel"
        ))
    })?;
    output::print(format, &Outcome { demoted: true }, |_| {
        "the cluster is demoted, and the archive has all its mail; promote the standby now\n".to_owned()
    })
}

/// Waits until all groups are sealed and archived. Fails with the last obstacle.
async fn drain(admin: &AdminClient, deadline: Instant, step: &AtomicUsize) -> Result<(), String> {
    let mut goal = None;
    while let Err(reason) = check(admin, &mut goal).await {
        if Instant::now() >= deadline {
            return Err(reason);
        }
        step.store(usize::from(goal.is_some()), Relaxed);
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Succeeds once the archive has reached `goal`, which is set when all groups are first seen sealed.
async fn check(admin: &AdminClient, goal: &mut Option<i64>) -> Result<(), String> {
    let status = admin.demotion().await.map_err(|error| error.to_string())?;
    if !status.sealed {
        *goal = None;
        return Err("some partitions still accept changes".to_owned());
    }
    let goal = *goal.get_or_insert(status.now + CLOCK_MARGIN_MILLIS);
    if archived_until(admin).await? < Some(goal) {
        return Err("the archive lacks the last changes".to_owned());
    }
    Ok(())
}

/// In Unix milliseconds. Fails unless the archive works.
async fn archived_until(admin: &AdminClient) -> Result<Option<i64>, String> {
    let state = archive(admin, Wish::Tell).await.map_err(|error| error.to_string())?;
    if !state.troubles.is_empty() {
        return Err(format!("the continuous archive has problems: {}", state.troubles.join("; ")));
    }
    if state.running < state.nodes {
        return Err(format!(
            "only {} of {} mailnodes run the continuous archive",
            state.running, state.nodes
        ));
    }
    Ok(state.through.map(|at| at.0))
}
