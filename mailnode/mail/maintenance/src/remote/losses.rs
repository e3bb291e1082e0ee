//! Finds remote bodies that their base has lost, before a client asks for them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorumail_backup::{BackupId, BadPacks, BaseReader, Manifest, RepositoryError};
use quorumail_polling::coarse_sleep;
use quorumail_store::{Base, BodyId, Store};
use tokio::time::Instant;

use super::{Problem, blocking, health::Health};
use crate::mounted::Mounted;

/// Between two looks at whether a check is due. A new base makes it due.
const TICK_INTERVAL: Duration = Duration::from_secs(2);
/// The bounds of the time between two checks. The longest is below the window of the alert `RemoteBodiesDamaged`.
const CHECK_INTERVALS: (Duration, Duration) = (Duration::from_secs(60), Duration::from_secs(1800));
/// Within these bounds, a check is followed by a pause this many times as long. It lists all packs of the repository.
const PAUSE_FACTOR: u32 = 300;
/// The shortest time and the factor while there is a problem, because whoever repairs it waits for the next check.
const RECHECK: (Duration, u32) = (Duration::from_secs(5), 20);

/// Never returns.
pub(super) async fn watch(health: Arc<Health>, store: Store, mounted: Mounted) {
    let (mut checked, mut due) = (Vec::new(), Instant::now());
    loop {
        coarse_sleep(TICK_INTERVAL).await;
        if health.metrics.bodies.get() <= 0 {
            health.set_lost(None);
            continue;
        }
        let bases = match blocking(&store, Store::bases).await {
            Ok(bases) => bases,
            Err(error) => {
                health.set_lost(Some(error.into()));
                // The next successful read leads to a check, which clears the problem.
                checked.clear();
                continue;
            }
        };
        if health.outage().is_some() || (bases == checked && Instant::now() < due) {
            continue;
        }
        let begun = Instant::now();
        let result = check(&store, &mounted, &bases).await;
        // The duration of a failed check is that of its retries.
        let took = if result.is_ok() { begun.elapsed() } else { Duration::ZERO };
        match result {
            Ok((0, _)) => health.set_lost(None),
            Ok((count, packs)) => {
                health.metrics.damaged_bodies.inc_by(count);
                let message = format!(
                    "the only copy of {count} message bodies is missing or damaged in {packs}; put the objects back \
                     from an earlier version of the bucket"
                );
                health.set_lost(Some(Problem { reason: "Damaged", message }));
            }
            Err(error) => health.set_lost(Some(error.into())),
        }
        let (shortest, factor) =
            if health.problem().is_some() { RECHECK } else { (CHECK_INTERVALS.0, PAUSE_FACTOR) };
        let pause = (took * factor).clamp(shortest, CHECK_INTERVALS.1);
        (checked, due) = (bases, Instant::now() + pause);
    }
}

/// Returns the number of lost bodies, and the names of bad packs.
async fn check(
    store: &Store,
    mounted: &Mounted,
    bases: &[(u32, Base)],
) -> Result<(u64, String), RepositoryError> {
    let mut groups = BTreeMap::<(&str, &str), Vec<u32>>::new();
    for (group, base) in bases {
        groups.entry((base.repository.as_str(), base.backup.as_str())).or_default().push(*group);
    }
    let (mut count, mut packs) = (0, String::new());
    for ((repository, backup), groups) in groups {
        let (reader, backup) = (mounted.by_id(repository).await?, backup.parse::<BackupId>()?);
        let base = reader.repository().base_manifest(&backup).await?;
        let bad = reader.repository().bad_packs(&base).await?;
        for group in groups {
            let lost = lost_in_group(store, &reader, &base, group, &bad).await?;
            if lost > 0 {
                (count, packs) = (count + lost, bad.names());
            }
        }
    }
    Ok((count, packs))
}

async fn lost_in_group(
    store: &Store,
    reader: &BaseReader,
    base: &Manifest,
    group: u32,
    bad: &BadPacks,
) -> Result<u64, RepositoryError> {
    let Some(copy) = base.group(group).filter(|copy| bad.affect(copy)) else { return Ok(0) };
    let (mut lost, mut next) = (0, Some(BodyId(u64::MAX)));
    while let Some(below) = next {
        let page = blocking(store, move |store| store.remote_bodies(group, below, u64::MAX)).await?;
        // The group may have a newer base by now.
        let ids = page.bodies.iter().map(|(id, _)| *id).filter(|id| id.0 & (u64::MAX >> 1) <= copy.log_index);
        let ids: Vec<BodyId> = ids.collect();
        lost += reader.count_lost(base, group, &ids, bad).await?;
        next = page.next;
    }
    Ok(lost)
}
