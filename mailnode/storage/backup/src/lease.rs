//! Leases, which make writing to the repository and deleting from it mutually exclusive.
//!
//! A holder writes an object under `locks/` and then lists the others, so at least one of two conflicting holders sees
//! the other. Only the object store's clock counts: a lock has expired if it is more than [`LEASE`] older than one
//! written just now. A holder renews its lock long before that. A late renewal loses the lease permanently, because
//! others may have started since. The time that a machine was suspended counts too.
//!
//! A lock that cannot be deleted is released with a tombstone. Its process reuses the name for the next lease, and a
//! prune deletes it.

use std::{
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::task::TaskTracker;

use crate::{Repository, RepositoryError};

/// A lease expires after this long without a renewal.
pub const LEASE: Duration = Duration::from_secs(15 * 60);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2 * 60);
/// A holder that fails to renew stops this long before others consider its lease expired.
const MARGIN: Duration = Duration::from_secs(2 * 60);
/// How long a backup waits for an exclusive lease to end. The lease of a killed process has expired by then.
const WAIT_TIMEOUT: Duration = Duration::from_secs(LEASE.as_secs() + 60);
/// How often a waiting backup tries to take its lease.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// How long a reader may take to write its lock.
const READ_LOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest name of a holder that is shown.
const MAX_HOLDER: usize = 200;
/// Expired locks that one new lease cleans up.
const MAX_EXPIRED: usize = 16;
/// Entries of [`REUSABLE`].
const MAX_REUSABLE: usize = 256;

/// The locks that this process has released with a tombstone, each with the id of its repository. Only their owner can
/// reuse them safely: two processes might choose the same one, and then release each other's lease.
static REUSABLE: Mutex<Vec<(String, String)>> = Mutex::new(Vec::new());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaseKind {
    /// For backups, which may run concurrently.
    Shared,
    /// For deletions; conflicts with every other lease.
    Exclusive,
}

#[derive(Serialize, Deserialize)]
struct Lock {
    holder: String,
}

/// The right to write to a repository, or to delete from it, until dropped.
pub struct Lease {
    held: Arc<Held>,
    renewal: tokio::task::JoinHandle<()>,
}

struct Held {
    repository: Repository,
    object: String,
    content: Bytes,
    /// When the lock was last written.
    renewed: Mutex<LeaseTime>,
    is_released: AtomicBool,
}

/// An instant on two clocks: the monotonic one stops while the machine is suspended, and the wall clock can be changed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LeaseTime {
    monotonic: Instant,
    wall: SystemTime,
}

impl LeaseTime {
    pub(crate) fn now() -> Self {
        Self { monotonic: Instant::now(), wall: SystemTime::now() }
    }

    /// Whether a lease that was renewed at this instant is still valid for all other processes.
    pub(crate) fn is_fresh(&self) -> bool {
        let valid = LEASE - MARGIN;
        // A wall clock that was set back gives no information.
        let was_late = self.wall.elapsed().is_ok_and(|since| since >= valid);
        self.monotonic.elapsed() < valid && !was_late
    }
}

impl Repository {
    /// Takes a shared lease, as a backup needs. It is renewed in the background until dropped.
    ///
    /// # Errors
    /// [`RepositoryError::Busy`] while a prune runs.
    pub async fn lease(&self, holder: &str) -> Result<Lease, RepositoryError> {
        self.take_lease(LeaseKind::Shared, holder).await
    }

    /// Like [`Repository::lease`], but waits up to `deadline` for an exclusive lease to be released or to expire.
    /// `tell` receives the holder that is being waited for, and finally `None`.
    ///
    /// # Errors
    /// [`RepositoryError::Busy`] if the wait times out, and all errors of the repository.
    pub async fn lease_once_free(
        &self,
        holder: &str,
        deadline: Duration,
        tell: impl Fn(Option<String>) + Send + Sync,
    ) -> Result<Lease, RepositoryError> {
        let end = tokio::time::Instant::now() + WAIT_TIMEOUT.min(deadline);
        loop {
            match self.lease(holder).await {
                Err(RepositoryError::Busy { holder, .. })
                    if tokio::time::Instant::now() + RETRY_INTERVAL < end =>
                {
                    tell(Some(holder));
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
                taken => {
                    tell(None);
                    return taken;
                }
            }
        }
    }

    /// Tries to lock out pruning during a read. Failure is tolerated: a restore must work from a full or read-only
    /// store, and despite the lock of a prune that died.
    pub(crate) async fn keep(&self, holder: &str) -> Option<Lease> {
        let lease = tokio::time::timeout(READ_LOCK_TIMEOUT, self.lease(holder)).await;
        let error = match lease {
            Ok(Ok(lease)) => return Some(lease),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("it took longer than {READ_LOCK_TIMEOUT:?}"),
        };
        tracing::warn!(
            error,
            "pruning cannot be locked out: make sure that no prune runs until this operation has finished"
        );
        None
    }

    pub(crate) async fn take_lease(&self, kind: LeaseKind, holder: &str) -> Result<Lease, RepositoryError> {
        let object = self.lock_name(kind);
        let lock = Lock { holder: holder.chars().take(MAX_HOLDER).collect() };
        let content = serde_json::to_vec(&lock).expect("a lock is plain JSON").into();
        let renewed = Mutex::new(LeaseTime::now());
        let held =
            Arc::new(Held { repository: self.clone(), object, content, renewed, is_released: false.into() });
        held.renew().await?;
        if let Err(error) = self.check_conflicts(kind, &held.object).await {
            // If this fails, the lock expires.
            let _ = held.release().await;
            return Err(error);
        }
        let renewal = tokio::spawn(renew_regularly(Arc::clone(&held)));
        Ok(Lease { held, renewal })
    }

    fn lock_name(&self, kind: LeaseKind) -> String {
        let mut reusable = REUSABLE.lock();
        match reusable.iter().position(|(id, name)| id == self.id() && name.starts_with(kind.prefix())) {
            Some(found) => reusable.remove(found).1,
            None => format!("{}{:032x}", kind.prefix(), rand::random::<u128>()),
        }
    }

    async fn check_conflicts(&self, kind: LeaseKind, own: &str) -> Result<(), RepositoryError> {
        let objects = &self.0.objects;
        let mut locks = objects.list_live("locks/").await?;
        let written = locks.iter().position(|lock| lock.name == own).map(|own| locks.remove(own).modified);
        // A running prune may have deleted a reused lock, which it had listed as a tombstone. That is a conflict too.
        let now =
            written.or(locks.iter().map(|lock| lock.modified).max()).ok_or(RepositoryError::LeaseLost)?;
        let (expired, held): (Vec<_>, Vec<_>) = locks.into_iter().partition(|lock| lock.age(now) >= LEASE);
        let is_exclusive = |name: &str| name.starts_with(LeaseKind::Exclusive.prefix());
        if let Some(lock) = held.iter().find(|lock| kind == LeaseKind::Exclusive || is_exclusive(&lock.name))
        {
            let content = objects.get(&lock.name).await.unwrap_or_default();
            let holder =
                serde_json::from_slice(&content).map_or_else(|_| lock.name.clone(), |lock: Lock| lock.holder);
            let holder = holder.chars().take(MAX_HOLDER).collect();
            return Err(RepositoryError::Busy { holder, seconds: (LEASE - lock.age(now)).as_secs() });
        }
        for lock in expired.iter().take(MAX_EXPIRED) {
            if let Err(error) = objects.discard(&lock.name).await {
                tracing::debug!(%error, "failed to remove an expired lock");
                break;
            }
        }
        written.map(drop).ok_or(RepositoryError::LeaseLost)
    }
}

impl LeaseKind {
    fn prefix(self) -> &'static str {
        match self {
            Self::Shared => "locks/shared-",
            Self::Exclusive => "locks/exclusive-",
        }
    }
}

impl Held {
    async fn renew(&self) -> Result<(), RepositoryError> {
        let asked = LeaseTime::now();
        if !self.is_valid() {
            return Err(RepositoryError::LeaseLost);
        }
        self.repository.0.objects.put(&self.object, self.content.clone()).await?;
        let mut renewed = self.renewed.lock();
        // The writing itself may have taken too long.
        if !renewed.is_fresh() {
            return Err(RepositoryError::LeaseLost);
        }
        *renewed = asked;
        Ok(())
    }

    fn is_valid(&self) -> bool {
        self.renewed.lock().is_fresh()
    }

    async fn release(&self) -> Result<(), RepositoryError> {
        let has_tombstone = self.repository.0.objects.discard(&self.object).await?;
        self.is_released.store(true, Ordering::Relaxed);
        // Another process may be discarding an expired lock, so its name is not reused.
        if has_tombstone && self.is_valid() {
            let mut reusable = REUSABLE.lock();
            if reusable.len() == MAX_REUSABLE {
                reusable.remove(0);
            }
            reusable.push((self.repository.id().to_owned(), self.object.clone()));
        }
        Ok(())
    }
}

async fn renew_regularly(held: Arc<Held>) {
    loop {
        tokio::time::sleep(RENEWAL_INTERVAL).await;
        if let Err(error) = held.renew().await {
            tracing::warn!(%error, "the lease on the backup repository could not be renewed");
            if matches!(error, RepositoryError::LeaseLost) {
                return;
            }
        }
    }
}

impl Lease {
    /// Whether all other processes still respect this lease.
    pub fn is_valid(&self) -> bool {
        self.held.is_valid()
    }

    pub(crate) async fn renew(&self) -> Result<(), RepositoryError> {
        self.held.renew().await
    }

    /// Releases the lease after work whose outcome does not depend on the release.
    pub(crate) async fn release_or_warn(self) {
        if let Err(error) = self.release().await {
            tracing::warn!(%error, "a repository lock was left behind; it expires in 15 minutes");
        }
    }

    pub(crate) fn object(&self) -> &str {
        &self.held.object
    }

    /// Simulates a renewal that is so late that others may have started.
    #[cfg(test)]
    fn lapse(&self) {
        self.held.renewed.lock().wall -= LEASE;
    }

    /// Stops the renewal and releases the lock.
    pub async fn release(self) -> Result<(), RepositoryError> {
        self.renewal.abort();
        self.held.release().await
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.renewal.abort();
        let held = Arc::clone(&self.held);
        // Without a runtime, or if the release fails, the lock expires.
        if !held.is_released.load(Ordering::Relaxed) && tokio::runtime::Handle::try_current().is_ok() {
            RELEASES.spawn(async move { held.release().await });
        }
    }
}

/// The pending releases of dropped leases.
static RELEASES: LazyLock<TaskTracker> = LazyLock::new(TaskTracker::new);

/// Waits up to `within` for dropped leases to be released. A program that exits earlier leaves locks behind, which
/// block others for 15 minutes.
pub async fn settle(within: Duration) {
    RELEASES.close();
    if tokio::time::timeout(within, RELEASES.wait()).await.is_err() {
        tracing::warn!("a lock was left in the backup repository; it expires in 15 minutes");
    }
    RELEASES.reopen();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BackupKey, Cluster, Limits, Location, ManifestDraft, RepositoryConfig, Trigger};

    async fn repository(dir: &std::path::Path) -> Repository {
        let key = BackupKey::parse(b"correct horse battery staple").unwrap();
        let config = RepositoryConfig {
            location: Location::Directory(dir.to_owned()),
            key,
            limits: Limits::default(),
        };
        Repository::create_or_open(config).await.unwrap()
    }

    #[tokio::test]
    async fn a_lease_that_was_lost_does_not_come_back_and_nothing_is_written_under_it() {
        let dir = tempfile::tempdir().unwrap();
        let repository = repository(dir.path()).await;
        let lease = repository.lease("a test").await.unwrap();
        lease.renew().await.unwrap();
        assert!(lease.is_valid());
        lease.lapse();
        assert!(!lease.is_valid());
        assert!(matches!(lease.renew().await, Err(RepositoryError::LeaseLost)));
        assert!(!lease.is_valid());
        let draft = ManifestDraft {
            cluster: Cluster { name: String::new(), namespace: String::new(), uid: "c".to_owned() },
            started: crate::format::now(),
            parent: None,
            trigger: Trigger::Manual(String::new()),
            groups: Vec::new(),
            resources: None,
            version: "0".to_owned(),
        };
        assert!(matches!(repository.finish(draft, &lease).await, Err(RepositoryError::LeaseLost)));
        assert!(repository.list().await.unwrap().backups.is_empty());
    }
}
