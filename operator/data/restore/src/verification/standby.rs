//! Compares the digests that standbys have published with the cluster's.

use std::{collections::BTreeSet, time::Duration};

use quorumail_backup::{Repository, RepositoryError, StandbyNode};
use quorumail_client::proofs::{CopyKind, Verdict};
use tokio::time::{Instant, sleep};

use super::{Evidence, References, Run, backup::Backups};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RECREATE: &str = "Replace the volume of that node, so that it loads the backup again.";

/// `None` if no standby follows the cluster.
pub(super) async fn compare(
    run: &Run<'_>,
    repository: &Repository,
    references: &References,
    backups: &Backups<'_>,
) -> Option<Evidence> {
    let deadline = Instant::now() + run.options.wait;
    loop {
        let mut evidence = Evidence::new(CopyKind::Standby);
        match compare_once(run, repository, (references, backups), &mut evidence).await {
            Ok(None) => return None,
            Ok(Some(is_pending)) if is_pending && Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Ok(Some(_)) => return Some(evidence),
            Err(error) => {
                evidence.unknown(error);
                return Some(evidence);
            }
        }
    }
}

/// Returns whether a digest may still arrive, or `None` without a standby.
async fn compare_once(
    run: &Run<'_>,
    repository: &Repository,
    (references, backups): (&References, &Backups<'_>),
    evidence: &mut Evidence,
) -> Result<Option<bool>, RepositoryError> {
    let mut nodes = Vec::new();
    for node in repository.standby_nodes().await? {
        // The operator's temporary clusters pin their backup as a standby does.
        if node.cluster.contains("/rehearsal-") {
            continue;
        }
        let is_ours = node.source == run.cluster
            || repository.forks_of(&node.source).await?.iter().any(|fork| fork.successor == run.cluster);
        nodes.extend(is_ours.then_some(node));
    }
    if nodes.is_empty() || run.options.backup.is_some() {
        return Ok(None);
    }
    let (mut is_pending, mut covered) = (false, BTreeSet::new());
    for StandbyNode { cluster, holder, source, .. } in &nodes {
        if *source != run.cluster {
            evidence.add(
                Verdict::Differs,
                None,
                format!("{holder} holds the abandoned history {source}; take a backup"),
            );
            is_pending |= backups.id().is_some();
            continue;
        }
        let published = repository.digests(holder).await?;
        let mut is_late = published.is_empty();
        for (group, digest) in published {
            let Some(reference) = references.get(&group) else { continue };
            let at_backup = backups.digests.get(&group).filter(|_| !backups.has_archive());
            let expected = [Some(&reference.digest), at_backup].into_iter().flatten();
            let mut pairs = expected.zip(digest.iter().cycle());
            let Some((ours, theirs)) = pairs.find(|(ours, theirs)| ours.last == theirs.last) else {
                is_late = true;
                continue;
            };
            if ours.last != reference.digest.last {
                evidence.until = backups.until();
            }
            match ours.difference(theirs) {
                Some(difference) => evidence.differs(group, holder, &difference, RECREATE),
                None => drop(covered.insert((cluster, group))),
            }
        }
        if is_late {
            is_pending |= backups.id().is_some();
            evidence.unknown(format!(
                "{holder} has not reached the cluster's state in time; see `quorumail standby status` there. If it was \
                 deleted, remove its pin with `quorumail backup pin remove`"
            ));
        }
    }
    let is_covered = |group: &u32| nodes.iter().all(|node| covered.contains(&(&node.cluster, *group)));
    evidence.equal = (0..=run.partitions).filter(is_covered).collect();
    if !backups.is_proven() {
        evidence.unknown("its old mail is in the backup, which is not proven");
    }
    run.report(CopyKind::Standby, u32::try_from(evidence.equal.len()).unwrap_or(u32::MAX));
    Ok(Some(is_pending))
}
