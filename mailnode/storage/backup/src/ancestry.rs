//! Orders backups by ancestry. Their ids and times come from the clock of whoever started them, which may be wrong.
//!
//! Within a cluster, a backup follows its parent. Where a prune has broken that chain, start times decide, unless a
//! clock was provably wrong; then log indexes do. Log indexes alone cannot, because they go back when volumes are
//! rolled back.

use std::collections::{BTreeMap, HashMap};

use quorumail_store::Timestamp;

use crate::{BackupId, Manifest};

/// Object stores may round modification times down to the second.
const MODIFIED_PRECISION_MILLIS: i64 = 1000;

/// The facts that determine a backup's place in the order.
#[derive(Debug, Clone)]
pub(crate) struct Descent {
    pub(crate) id: BackupId,
    pub(crate) cluster_uid: String,
    parent: Option<BackupId>,
    /// The sum of its groups' log indexes.
    progress: u128,
    started: Timestamp,
    /// When its manifest was written, by the object store's clock. Copying a repository resets it.
    stored: Timestamp,
}

impl Descent {
    pub(crate) fn new(manifest: &Manifest, stored: Timestamp) -> Self {
        Self {
            id: manifest.id.clone(),
            cluster_uid: manifest.cluster.uid.clone(),
            parent: manifest.parent.clone(),
            progress: progress(manifest),
            started: manifest.started,
            stored,
        }
    }

    /// Whether it claims to have started after it was stored.
    fn is_from_the_future(&self) -> bool {
        self.started > self.stored.plus_millis(MODIFIED_PRECISION_MILLIS)
    }

    /// Compares two backups of one cluster that no chain of parents connects. Not transitive.
    fn precedes(&self, other: &Self) -> bool {
        let is_lower = self.id < other.id;
        let (lower, higher) = if is_lower { (self, other) } else { (other, self) };
        let is_clock_wrong = lower.parent.as_ref().is_some_and(|parent| *parent >= higher.id)
            || (higher.is_from_the_future() && !lower.is_from_the_future() && higher.stored <= lower.stored);
        is_lower != (is_clock_wrong && lower.progress >= higher.progress)
    }
}

fn progress(manifest: &Manifest) -> u128 {
    manifest.groups.iter().map(|group| u128::from(group.log_index)).sum()
}

/// Whether a cluster's `newest` backup follows `base`. It need not, if the manifest of `base` is gone or unreadable.
pub(crate) fn supersedes(newest: &Manifest, base: &Manifest) -> bool {
    newest.id > base.id || (newest.id < base.id && progress(newest) >= progress(base))
}

/// Sorts values by the backups that they describe. The backups of different clusters are interleaved by time.
pub(crate) fn oldest_first<T>(backups: impl IntoIterator<Item = (Descent, T)>) -> Vec<T> {
    let (descents, values): (Vec<Descent>, Vec<T>) = backups.into_iter().unzip();
    let mut clusters = BTreeMap::<&str, Vec<usize>>::new();
    for (number, descent) in descents.iter().enumerate() {
        clusters.entry(&descent.cluster_uid).or_default().push(number);
    }
    let mut keys = vec![None; descents.len()];
    for members in clusters.into_values() {
        let mut latest = None;
        for (rank, number) in order_cluster(&descents, members).into_iter().enumerate() {
            let descent = &descents[number];
            let time = if descent.is_from_the_future() { descent.stored } else { descent.started };
            latest = latest.max(Some((time, &descent.id)));
            keys[number] = Some((latest, rank));
        }
    }
    let mut keyed: Vec<_> = keys.into_iter().zip(values).collect();
    keyed.sort_by_key(|(key, _)| *key);
    keyed.into_iter().map(|(_, value)| value).collect()
}

/// A topological sort of `members`, which are indexes of `all`.
fn order_cluster(all: &[Descent], mut members: Vec<usize>) -> Vec<usize> {
    members.sort_by_key(|number| &all[*number].id);
    let mut children: HashMap<&BackupId, Vec<usize>> =
        members.iter().map(|number| (&all[*number].id, Vec::new())).collect();
    let (mut ready, mut ordered) = (Vec::new(), Vec::new());
    for number in members {
        let siblings = all[number].parent.as_ref().and_then(|parent| children.get_mut(parent));
        siblings.unwrap_or(&mut ready).push(number);
    }
    while let Some(oldest) =
        (0..ready.len()).reduce(|a, b| if all[ready[b]].precedes(&all[ready[a]]) { b } else { a })
    {
        let number = ready.remove(oldest);
        ready.extend(children.remove(&all[number].id).unwrap_or_default());
        ordered.push(number);
    }
    // Only forged manifests can form a cycle of parents. They must be listed too.
    let mut cyclic: Vec<usize> = children.into_values().flatten().collect();
    cyclic.sort_unstable();
    cyclic.extend(ordered);
    cyclic
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: i64 = 60_000;
    const EPOCH: i64 = 1_795_600_000_000;

    /// One backup a minute. Each is the error of its clock in minutes, its progress, and the number of its parent.
    fn history(backups: &[(i64, u128, Option<usize>)]) -> Vec<Descent> {
        let mut all: Vec<Descent> = Vec::new();
        for (minute, (error, progress, parent)) in (0..).zip(backups) {
            let started = Timestamp(EPOCH + (minute + error) * MINUTE);
            all.push(Descent {
                id: BackupId::new(started),
                cluster_uid: "c".to_owned(),
                parent: parent.map(|parent| all[parent].id.clone()),
                progress: *progress,
                started,
                stored: Timestamp(EPOCH + minute * MINUTE + 5000),
            });
        }
        all
    }

    fn order(all: &[Descent], present: &[usize]) -> Vec<usize> {
        oldest_first(present.iter().rev().map(|number| (all[*number].clone(), *number)))
    }

    #[test]
    fn backups_keep_their_true_order_whichever_were_pruned() {
        for (case, backups) in [
            ("a fast clock", [(0, 1, None), (10, 2, Some(0)), (0, 3, Some(1)), (0, 4, Some(2))]),
            ("an idle cluster", [(0, 1, None), (10, 1, Some(0)), (0, 1, Some(1)), (0, 1, Some(2))]),
            ("the first is fast", [(10, 1, None), (0, 2, Some(0)), (0, 3, Some(1)), (0, 4, Some(2))]),
            ("parents chosen by id", [(0, 1, None), (10, 2, Some(0)), (0, 3, Some(1)), (0, 4, Some(1))]),
            ("a slow clock", [(0, 1, None), (0, 2, Some(0)), (0, 3, Some(1)), (-10, 4, Some(2))]),
            ("a rollback", [(0, 50, None), (0, 90, Some(0)), (0, 60, Some(1)), (0, 70, Some(2))]),
            ("a full backup after one", [(0, 50, None), (0, 90, Some(0)), (0, 60, None), (0, 70, Some(2))]),
            ("a branch", [(0, 50, None), (0, 90, Some(0)), (0, 60, Some(0)), (0, 70, Some(2))]),
            ("a slow store", [(9, 50, None), (9, 90, Some(0)), (9, 60, Some(1)), (9, 70, Some(2))]),
        ] {
            let all = history(&backups);
            for subset in 0..16 {
                let present: Vec<usize> = (0..4).filter(|number| (subset >> number) & 1 == 1).collect();
                assert_eq!(order(&all, &present), present, "{case}");
            }
        }
    }

    #[test]
    fn parents_decide_in_a_copy_of_the_repository() {
        let mut all = history(&[(0, 50, None), (10, 90, Some(0)), (0, 60, Some(1)), (0, 70, Some(2))]);
        for descent in &mut all {
            descent.stored = Timestamp(2 * EPOCH);
        }
        assert_eq!(order(&all, &[0, 1, 2, 3]), [0, 1, 2, 3]);
    }

    #[test]
    fn clusters_are_interleaved_by_time_and_a_cycle_loses_no_backup() {
        let mut all = history(&[(10, 9, None), (0, 1, None), (0, 9, Some(0)), (0, 2, Some(1))]);
        for number in [1, 3] {
            all[number].cluster_uid = "b".to_owned();
        }
        assert_eq!(order(&all, &[0, 1, 2, 3]), [0, 1, 2, 3]);
        all[1].parent = Some(all[3].id.clone());
        assert_eq!(order(&all, &[0, 1, 2, 3]).len(), 4);
    }
}
