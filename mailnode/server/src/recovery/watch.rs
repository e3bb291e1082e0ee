//! Watches the other nodes for lost volumes, and for a recovery that this node has not heard of.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use quorumail_access::groups::Groups;
use quorumail_consensus::{Problem, ProblemKind};
use quorumail_polling::poll_pause;
use tokio::task::JoinSet;

use super::{Recovery, survey::Survey};

/// Between two surveys while something is wrong, and otherwise.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// The replicas of a new group may not vote for a moment, like those that have lost their volumes.
const LOSS_DELAY: Duration = Duration::from_secs(3);
/// Between two calls of a silent peer.
const CALL_INTERVAL: Duration = Duration::from_millis(500);

/// Asks the peers that are silent on the peer port for their history, so that a node that was cut off learns of a
/// recovery as soon as the network returns. Never returns.
pub(super) async fn call_silent_peers(recovery: Arc<Recovery>, groups: Arc<Groups>) {
    // Calls overlap, because one whose packets were dropped may hang until its timeout. That bounds their number.
    let mut calls = JoinSet::new();
    loop {
        while calls.try_join_next().is_some() {}
        let silent = groups.consensus.silent_peers();
        let pause = if silent.is_empty() { BUSY_INTERVAL } else { CALL_INTERVAL };
        for peer in silent {
            let (recovery, groups) = (Arc::clone(&recovery), Arc::clone(&groups));
            calls.spawn(async move { drop(recovery.consult(&groups, &peer).await) });
        }
        poll_pause(pause).await;
    }
}

/// Never returns.
pub(super) async fn run(recovery: Arc<Recovery>, groups: Arc<Groups>) {
    let (mut surveyed, mut lost_since) = (None::<Instant>, None::<Instant>);
    loop {
        let is_due = recovery.has_news.swap(false, Relaxed)
            || surveyed.is_none_or(|at| at.elapsed() >= IDLE_INTERVAL)
            || lost_since.is_some()
            || groups.consensus.ready().is_err();
        if is_due {
            let loss = loss(&recovery.survey(&groups).await);
            surveyed = Some(Instant::now());
            lost_since = lost_since.or(surveyed).filter(|_| loss.is_some());
            *recovery.loss.lock() = loss.filter(|_| lost_since.is_some_and(|at| at.elapsed() >= LOSS_DELAY));
        }
        let message = recovery.loss().or_else(|| single_copies(&recovery, &groups));
        let problem = message.map(|message| Problem::new(ProblemKind::LostVolumes, message));
        groups.consensus.set_problems(ProblemKind::LostVolumes, Vec::from_iter(problem));
        poll_pause(BUSY_INTERVAL).await;
    }
}

fn loss(survey: &Survey) -> Option<String> {
    let lost = survey.lost_groups();
    let directory = if *lost.first()? == 0 { "the directory and " } else { "" };
    let partitions = lost.iter().filter(|group| **group > 0).count();
    let details = format!(
        "too few replicas are left for {directory}{partitions} of {} partitions. Restore those volumes, or continue \
         from the survivors with `quorumail node recover`",
        survey.partitions()
    );
    Some(quorumail_store::NotReady::VolumesLost(&details).to_string())
}

/// A recovered group acknowledges mail from one volume until all its other replicas have been refilled.
fn single_copies(recovery: &Recovery, groups: &Groups) -> Option<String> {
    let node = recovery.config.node();
    let own: Vec<u32> = {
        let state = recovery.state.lock();
        state.plan.as_ref()?.groups.iter().filter(|lost| lost.node == node).map(|lost| lost.group).collect()
    };
    let mut single = groups.consensus.status();
    single
        .retain(|group| own.contains(&group.group.0) && group.voters == [node] && !group.learners.is_empty());
    (!single.is_empty()).then(|| {
        format!(
            "since `quorumail node recover`, {} groups depend on this node's volume alone, until the other mailnodes \
             have been refilled. Start each lost mailnode with an empty volume",
            single.len()
        )
    })
}
