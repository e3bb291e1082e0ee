//! The write load of mailboxes, as a moving average like the load average of Unix.
//!
//! A node counts the changes that the store announces for the partitions that it leads, so the sum over all nodes
//! counts each change once, wherever leaders and mailboxes have been. It reads the announcements in batches a few times
//! a second, and not at all while there are none. Only the busiest mailboxes are tracked one by one; the others count
//! towards their partition. Nothing is stored: a node that restarts begins at zero.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use quorumail_access::groups::Groups;
use quorumail_consensus::GroupId;
use quorumail_store::{Change, MailboxId};
use tokio::sync::broadcast::{
    Receiver,
    error::{RecvError, TryRecvError},
};
use tokio_util::sync::CancellationToken;

/// The time in which the weight of a write falls to 1/e.
const TIME_CONSTANT: Duration = Duration::from_secs(15 * 60);
/// How often the weights are lowered.
const DECAY_INTERVAL: Duration = Duration::from_secs(10);
/// How long announcements collect before they are read.
const BATCH_DELAY: Duration = Duration::from_millis(200);
/// Announcements that are read at a time. Those that the store has dropped meanwhile are not counted.
const MAX_BATCH: usize = 4096;
/// Mailboxes that are tracked one by one. At this number, the less busy half is dropped.
const MAX_TRACKED: usize = 16_384;
/// A mailbox whose writes weigh less than this is forgotten.
const MIN_WEIGHT: f64 = 0.01;

/// Writes per minute.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Rates {
    /// A mailbox that has moved may occur twice.
    pub(crate) mailboxes: Vec<(MailboxId, f64)>,
    /// Of the mailboxes that are not tracked, by partition.
    pub(crate) untracked: Vec<(u32, f64)>,
}

/// Measures the load on this node.
pub(crate) struct LoadMeter(Mutex<Weights>);

impl LoadMeter {
    /// Measures until `stop` is cancelled.
    pub(crate) fn start(groups: Arc<Groups>, stop: CancellationToken) -> Arc<Self> {
        let meter = Arc::new(Self(Mutex::new(Weights::new(Instant::now()))));
        let changes = groups.store.subscribe();
        tokio::spawn(stop.run_until_cancelled_owned(Arc::clone(&meter).measure(groups, changes)));
        meter
    }

    pub(crate) fn rates(&self) -> Rates {
        self.weights().rates(Instant::now())
    }

    fn weights(&self) -> MutexGuard<'_, Weights> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn measure(self: Arc<Self>, groups: Arc<Groups>, mut changes: Receiver<Change>) {
        loop {
            let first = match changes.recv().await {
                Ok(change) => change,
                Err(RecvError::Lagged(_)) => continue,
                Err(RecvError::Closed) => return,
            };
            // A receiver that does not wait costs the writers no wake-up.
            tokio::time::sleep(BATCH_DELAY).await;
            self.count(first, &mut changes, &groups.consensus.led_groups());
        }
    }

    fn count(&self, first: Change, changes: &mut Receiver<Change>, led: &[GroupId]) {
        let later = (0..MAX_BATCH).map_while(|_| match changes.try_recv() {
            Ok(change) => Some(Some(change)),
            Err(TryRecvError::Lagged(_)) => Some(None),
            Err(TryRecvError::Empty | TryRecvError::Closed) => None,
        });
        let mut weights = self.weights();
        weights.decay(Instant::now());
        // A move announces the folder list and then every folder. That must count once, or the move would look like
        // load that calls for another move.
        let mut listed = HashSet::new();
        for change in std::iter::once(first).chain(later.flatten()) {
            let (group, mailbox) = match change {
                Change::FolderList { group, mailbox } if listed.insert(mailbox) => (group, mailbox),
                Change::Folder { group, mailbox, .. } if !listed.contains(&mailbox) => (group, mailbox),
                _ => continue,
            };
            if led.contains(&GroupId(group)) {
                weights.add(group, mailbox);
            }
        }
    }
}

/// Sums of writes, each weighted by its age.
struct Weights {
    /// By partition and mailbox.
    tracked: HashMap<(u32, MailboxId), f64>,
    /// By partition.
    untracked: BTreeMap<u32, f64>,
    decayed_at: Instant,
}

impl Weights {
    fn new(now: Instant) -> Self {
        Self { tracked: HashMap::new(), untracked: BTreeMap::new(), decayed_at: now }
    }

    fn add(&mut self, partition: u32, mailbox: MailboxId) {
        *self.tracked.entry((partition, mailbox)).or_default() += 1.0;
        if self.tracked.len() >= MAX_TRACKED {
            let mut all: Vec<_> = self.tracked.drain().collect();
            all.select_nth_unstable_by(MAX_TRACKED / 2, |a, b| b.1.total_cmp(&a.1));
            for ((partition, _), weight) in all.split_off(MAX_TRACKED / 2) {
                *self.untracked.entry(partition).or_default() += weight;
            }
            self.tracked.extend(all);
        }
    }

    fn decay(&mut self, now: Instant) {
        let elapsed = now.saturating_duration_since(self.decayed_at);
        if elapsed < DECAY_INTERVAL {
            return;
        }
        self.decayed_at = now;
        let factor = (-elapsed.div_duration_f64(TIME_CONSTANT)).exp();
        let still_counts = |weight: &mut f64| {
            *weight *= factor;
            *weight >= MIN_WEIGHT
        };
        self.tracked.retain(|_, weight| still_counts(weight));
        self.untracked.retain(|_, weight| still_counts(weight));
    }

    fn rates(&mut self, now: Instant) -> Rates {
        self.decay(now);
        let minutes = TIME_CONSTANT.as_secs_f64() / 60.0;
        Rates {
            mailboxes: self
                .tracked
                .iter()
                .map(|((_, mailbox), weight)| (*mailbox, weight / minutes))
                .collect(),
            untracked: self
                .untracked
                .iter()
                .map(|(partition, weight)| (*partition, weight / minutes))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorumail_store::FolderId;
    use tokio::sync::broadcast;

    use super::*;

    #[test]
    fn a_steady_rate_is_measured_and_fades_when_it_ends() {
        let start = Instant::now();
        let (mut weights, at) = (Weights::new(start), |seconds: u64| start + Duration::from_secs(seconds));
        for second in 0..7200 {
            weights.decay(at(second));
            weights.add(1, MailboxId(7));
        }
        let rate = weights.rates(at(7200)).mailboxes[0].1;
        assert!((59.0..61.0).contains(&rate), "{rate}");
        let rate = weights.rates(at(7200 + 900)).mailboxes[0].1;
        assert!((21.0..23.0).contains(&rate), "{rate}");
        assert_eq!(weights.rates(at(7200 + 86_400)), Rates::default());
    }

    #[test]
    fn memory_is_bounded_and_keeps_the_busy_mailboxes_and_the_total() {
        let now = Instant::now();
        let mut weights = Weights::new(now);
        for other in 1..=60_000 {
            weights.add(1, MailboxId(other));
            if other % 1000 == 0 {
                weights.add(1, MailboxId(0));
            }
            assert!(weights.tracked.len() < MAX_TRACKED);
        }
        let Rates { mailboxes, untracked } = weights.rates(now);
        assert!(mailboxes.contains(&(MailboxId(0), 4.0)));
        let total = mailboxes.iter().map(|(_, rate)| rate).sum::<f64>() + untracked[0].1;
        assert!((total - 4004.0).abs() < 0.001, "{total}");
    }

    #[test]
    fn only_changes_of_folders_in_led_partitions_count() {
        let change =
            |group, mailbox| Change::Folder { group, mailbox: MailboxId(mailbox), folder: FolderId(1) };
        let (sender, mut changes) = broadcast::channel(4);
        // The first one is overwritten before it is read.
        for sent in [change(1, 9), change(2, 8), Change::Queue { group: 1 }, change(1, 7), change(1, 7)] {
            sender.send(sent).unwrap();
        }
        let meter = LoadMeter(Mutex::new(Weights::new(Instant::now())));
        meter.count(change(1, 7), &mut changes, &[GroupId(1)]);
        assert_eq!(meter.weights().tracked, HashMap::from([((1, MailboxId(7)), 3.0)]));
    }

    #[test]
    fn the_announcement_of_a_whole_mailbox_counts_once() {
        let (group, mailbox) = (1, MailboxId(7));
        let (sender, mut changes) = broadcast::channel(128);
        for folder in 0..100 {
            sender.send(Change::Folder { group, mailbox, folder: FolderId(folder) }).unwrap();
        }
        let meter = LoadMeter(Mutex::new(Weights::new(Instant::now())));
        meter.count(Change::FolderList { group, mailbox }, &mut changes, &[GroupId(1)]);
        assert_eq!(meter.weights().tracked, HashMap::from([((group, mailbox), 1.0)]));
    }
}
