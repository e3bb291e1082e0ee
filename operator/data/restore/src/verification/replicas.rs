//! Compares the replicas of each group with each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{StreamExt as _, future::join_all, stream};
use quorumail_backup::follow::Examination;
use quorumail_client::{
    admin::AdminError,
    proofs::{CopyKind, CopyProof, Verdict},
};
use quorumail_proto::{
    admin::{ClusterStatus, DigestGroupProgress, DigestGroupRequest, RepairBodyRequest},
    message,
};
use quorumail_store::{BodyHash, BodyId, StateDigest};

use super::{Evidence, Reference, References, Run, UNREAD};

/// A node digests at most four replicas at a time, so a second verification can run beside this one.
const GROUPS_AT_ONCE: usize = 2;
/// A replica misses a mark if it receives a snapshot instead, or restarts.
const ATTEMPTS: usize = 2;
/// Bodies whose mailboxes are looked up.
const MAX_BODIES: usize = 10_000;
const REBUILD: &str = "Replace that mailnode's volume, so that it is refilled from the others.";

/// What each voter of a group has reported.
type Reports = Vec<(usize, Result<(StateDigest, DigestGroupProgress), NoDigest>)>;

/// Why a voter has reported no digest.
enum NoDigest {
    /// It failed to read its index.
    Unreadable,
    /// Another attempt may succeed.
    Unavailable(String),
}

impl From<AdminError> for NoDigest {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Refused { code: tonic::Code::DataLoss, .. } => Self::Unreadable,
            error => Self::Unavailable(error.to_string()),
        }
    }
}

/// Bodies that no replica has intact are repaired from `backup`.
pub(super) async fn compare(
    run: &Run<'_>,
    status: &ClusterStatus,
    previous: &[CopyProof],
    backup: Option<&Examination>,
) -> (Evidence, References) {
    let (mut evidence, mut references) = (Evidence::new(CopyKind::Replicas), References::new());
    let corrupt: BTreeSet<u32> = previous.iter().flat_map(|proof| &proof.corrupt_groups).copied().collect();
    let reads_bodies = |group: u32| run.options.full || corrupt.contains(&group);
    if run.options.full || !corrupt.is_empty() {
        run.readings.begin(run.reading(CopyKind::Replicas, "", run.options.full), previous);
    }
    let digests: Vec<_> = (0..=run.partitions)
        .map(|group| digest_all(run, (group, reads_bodies(group)), voters(status, group)))
        .collect();
    let (mut digests, mut done) = (stream::iter(digests).buffer_unordered(GROUPS_AT_ONCE), 0);
    while let Some((group, reports)) = digests.next().await {
        if let Some(text) = missing_replicas(status, group) {
            evidence.add(Verdict::Unknown, Some(group), text);
        }
        match reports {
            Ok(mut reports) => {
                if reports
                    .iter()
                    .any(|(_, report)| report.as_ref().is_ok_and(|(_, found)| found.has_unread_bodies))
                {
                    run.readings.run_out_of_time();
                    if corrupt.contains(&group) {
                        evidence.add(Verdict::Unknown, Some(group), UNREAD);
                    }
                } else if reports.iter().all(|(_, report)| report.is_ok()) {
                    run.readings.finish_group(CopyKind::Replicas, group);
                }
                if let Some(backup) = backup {
                    repair(run, group, backup, &mut reports).await;
                }
                references.extend(judge(run, group, reports, &mut evidence).await.map(|found| (group, found)))
            }
            Err(reason) => evidence.add(Verdict::Unknown, Some(group), reason),
        }
        done += 1;
        run.report(CopyKind::Replicas, done);
    }
    evidence.fully_read_at = run.readings.fully_read_at(CopyKind::Replicas);
    (evidence, references)
}

fn voters(status: &ClusterStatus, group: u32) -> Vec<usize> {
    let voters = status.groups.iter().filter(|known| known.group == group).flat_map(|known| &known.voters);
    voters.map(|node| usize::try_from(*node).unwrap_or(usize::MAX)).collect()
}

/// A finding if a group has fewer voters than it is meant to have. Those that exist may well be equal.
fn missing_replicas(status: &ClusterStatus, group: u32) -> Option<String> {
    let known = status.groups.iter().find(|known| known.group == group)?;
    let (voters, planned) = (known.voters.len(), known.target.len());
    (voters < planned).then(|| {
        format!("only {voters} of {planned} replicas exist; verify again once the others have been refilled")
    })
}

async fn digest_all(
    run: &Run<'_>,
    (group, read_bodies): (u32, bool),
    voters: Vec<usize>,
) -> (u32, Result<Reports, String>) {
    let mut reports = Err("no mailnode reports its replicas".to_owned());
    for _ in 0..if voters.is_empty() { 0 } else { ATTEMPTS } {
        reports = digest_once(run, (group, read_bodies), &voters).await.map_err(|error| error.to_string());
        if reports.as_ref().is_ok_and(is_final) {
            break;
        }
    }
    (group, reports)
}

/// An unreadable index is not asked again: its node may have restarted to rebuild it, and the finding would be lost.
fn is_final(reports: &Reports) -> bool {
    reports.iter().all(|(_, report)| report.is_ok())
        || reports.iter().any(|(_, report)| matches!(report, Err(NoDigest::Unreadable)))
}

async fn digest_once(
    run: &Run<'_>,
    (group, read_bodies): (u32, bool),
    voters: &[usize],
) -> Result<Reports, AdminError> {
    let time_left = run.readings.time_left();
    let request = message!(DigestGroupRequest {
        group,
        mark: rand::random::<[u8; 16]>().to_vec(),
        read_bodies: read_bodies && time_left.is_some(),
        read_limit_micros: time_left.and_then(|time| u64::try_from(time.as_micros()).ok()),
    });
    let mut watches = Vec::new();
    for &node in voters {
        let mut request = request.clone();
        request.read_from = run.readings.cursor(CopyKind::Replicas, group, node);
        watches.push(run.admin.digest_group(node, request));
    }
    let watches = join_all(watches).await;
    run.admin.mark_group(group, &request.mark).await?;
    let mut results = Vec::new();
    for (&node, watch) in voters.iter().zip(watches) {
        results.push(async move {
            let advance = move |next: u64| run.readings.advance(CopyKind::Replicas, group, node, next);
            let mut result = watch?.result_with(advance).await?;
            result.has_unread_bodies |= read_bodies && time_left.is_none();
            let digest = StateDigest::decode(&result.digest);
            Ok::<_, NoDigest>((digest.map_err(|error| NoDigest::Unavailable(error.to_string()))?, result))
        });
    }
    let results = join_all(results).await;
    let micros = results.iter().flatten().map(|(_, found)| found.read_micros).max();
    run.readings.spend(Duration::from_micros(micros.unwrap_or(0)));
    Ok(voters.iter().copied().zip(results).collect())
}

/// Moves the bodies that the backup could replace from the bad ones to the repaired ones.
async fn repair(run: &Run<'_>, group: u32, backup: &Examination, reports: &mut Reports) {
    for (node, report) in reports {
        let Ok((_, found)) = report else { continue };
        for body in std::mem::take(&mut found.bad_bodies) {
            let repaired = match backup.body(group, BodyId(body)).await {
                Ok(Some(content)) => {
                    let request = message!(RepairBodyRequest { group, body, content: content.into() });
                    run.admin.repair_body(*node, request).await.map_err(|error| error.to_string())
                }
                Ok(None) => Err("the repository lacks it".to_owned()),
                Err(error) => Err(error.to_string()),
            };
            match repaired {
                Ok(()) => found.repaired_bodies += 1,
                Err(reason) => {
                    tracing::info!(group, body, reason, "a corrupt body was not repaired from the backup");
                    found.bad_bodies.push(body);
                }
            }
        }
    }
}

/// Returns the state that a majority of the voters has.
async fn judge(run: &Run<'_>, group: u32, reports: Reports, evidence: &mut Evidence) -> Option<Reference> {
    let (voters, mut digests) = (reports.len(), Vec::new());
    for (node, report) in reports {
        match report {
            Ok((digest, found)) => {
                judge_bodies(run, (group, node), found, evidence).await;
                digests.push((node, digest));
            }
            Err(NoDigest::Unreadable) => {
                let text = format!(
                    "the index of mailnode {node} is damaged or unreadable. It rebuilds a damaged index from intact \
                     replicas by itself; see `quorumail status`, and check its disk."
                );
                evidence.add(Verdict::Differs, Some(group), text);
            }
            Err(NoDigest::Unavailable(reason)) => evidence.add(
                Verdict::Unknown,
                Some(group),
                format!("mailnode {node} was not compared: {reason}"),
            ),
        }
    }
    let votes = |digest: &StateDigest| digests.iter().filter(|(_, other)| other == digest).count();
    let (node, digest) = digests.iter().max_by_key(|(_, digest)| votes(digest))?.clone();
    let has_majority = votes(&digest) > voters / 2;
    for (other, theirs) in &digests {
        if theirs.last != digest.last {
            evidence.add(
                Verdict::Unknown,
                Some(group),
                format!("mailnode {other} digested another position; try again"),
            );
        } else if let Some(difference) = digest.difference(theirs) {
            let advice = if has_majority {
                REBUILD
            } else {
                "No majority agrees; compare the mailboxes with a backup."
            };
            evidence.differs(group, &format!("mailnode {other}"), &difference, advice);
            if difference.has_bodies {
                let bodies = differing_bodies(run, group, [node, *other]).await.unwrap_or_default();
                name_owners(run, (group, node), &bodies, evidence).await;
            }
        }
    }
    if digest.unhashed > 0 {
        evidence.add(
            Verdict::Unknown,
            Some(group),
            "some stored mail is still being hashed; try again later",
        );
    }
    evidence.equal.insert(group);
    has_majority.then_some(Reference { digest, node })
}

async fn judge_bodies(
    run: &Run<'_>,
    (group, node): (u32, usize),
    found: DigestGroupProgress,
    evidence: &mut Evidence,
) {
    if found.repaired_bodies > 0 {
        let text = format!(
            "{} corrupt or missing message bodies on mailnode {node} were repaired; check its disk",
            found.repaired_bodies
        );
        evidence.add(Verdict::Equal, Some(group), text);
    }
    if !found.bad_bodies.is_empty() {
        let text = format!(
            "{} message bodies on mailnode {node} are corrupt or missing, and no replica could replace them. A \
             verification with --from repairs those that the newest backup or its archive has, and after a fork \
             `quorumail standby salvage` does. Do not replace the volume.",
            found.bad_bodies.len()
        );
        evidence.add(Verdict::Differs, Some(group), text);
        evidence.corrupt_groups.insert(group);
        name_owners(run, (group, node), &found.bad_bodies.into_iter().map(BodyId).collect(), evidence).await;
    }
}

/// Adds the mailboxes that use these bodies on a node.
pub(super) async fn name_owners(
    run: &Run<'_>,
    (group, node): (u32, usize),
    bodies: &BTreeSet<BodyId>,
    evidence: &mut Evidence,
) {
    let ids = bodies.iter().take(MAX_BODIES).map(|body| body.0).collect();
    match run.admin.body_owners(node, group, ids).await {
        Ok(owners) => evidence.mailboxes.extend(owners),
        Err(error) => {
            evidence.add(Verdict::Unknown, Some(group), format!("the mailboxes could not be named: {error}"))
        }
    }
}

/// The bodies that two replicas both have, with different hashes.
async fn differing_bodies(
    run: &Run<'_>,
    group: u32,
    nodes: [usize; 2],
) -> Result<BTreeSet<BodyId>, AdminError> {
    let [mut some, mut others] = nodes.map(|node| Hashes::new(run, group, node));
    let mut found = BTreeSet::new();
    while found.len() < MAX_BODIES
        && let Some(page) = some.next_page().await?
    {
        let Some(last) = page.keys().next_back() else { continue };
        let theirs = others.up_to(*last).await?;
        found.extend(
            page.iter()
                .filter(|(id, hash)| theirs.get(id).is_some_and(|other| other != *hash))
                .map(|(id, _)| *id),
        );
    }
    Ok(found)
}

/// Reads the hashes of a replica in ascending order of ids.
pub(super) struct Hashes<'a> {
    run: &'a Run<'a>,
    group: u32,
    node: usize,
    next: Option<u64>,
    pending: BTreeMap<BodyId, BodyHash>,
}

impl<'a> Hashes<'a> {
    pub(super) fn new(run: &'a Run<'a>, group: u32, node: usize) -> Self {
        Self { run, group, node, next: Some(0), pending: BTreeMap::new() }
    }

    async fn next_page(&mut self) -> Result<Option<BTreeMap<BodyId, BodyHash>>, AdminError> {
        let Some(from) = self.next else { return Ok(None) };
        let page = self.run.admin.body_hashes(self.node, self.group, from).await?;
        self.next = page.next;
        let hashes = page.hashes.as_chunks().0.iter().copied().map(BodyHash);
        Ok(Some(page.bodies.into_iter().map(BodyId).zip(hashes).collect()))
    }

    /// The hashes after those of the previous call, up to the id `last`.
    pub(super) async fn up_to(&mut self, last: BodyId) -> Result<BTreeMap<BodyId, BodyHash>, AdminError> {
        while self.next.is_some_and(|next| next <= last.0) {
            let page = self.next_page().await?;
            self.pending.extend(page.into_iter().flatten());
        }
        let later = self.pending.split_off(&BodyId(last.0.saturating_add(1)));
        Ok(std::mem::replace(&mut self.pending, later))
    }
}
