//! The pools of memory that all sessions of a node share.

use std::{path::Path, sync::Arc};

use tokio::sync::Semaphore;

use crate::{
    ALLOWANCE, DEFAULT_LIMIT, Exhausted, Loan, Plan, Reservation, SMALL_MESSAGE, pool::Pool, spool::Spool,
};

/// One read from the store: the journal record, the reply, and its decoded copy.
const READ_COST: usize = 3 * SMALL_MESSAGE;
/// Loans may add this many times its size to the pool for reads.
const LOAN_FACTOR: usize = 3;
/// Bytes of one message that are being replicated at a time: four chunks.
const REPLICATED_AT_ONCE: usize = 4 * SMALL_MESSAGE;
/// Copies of those bytes: the command, the frames to the leader and to two followers, the journal's buffer, and what
/// this node holds as a follower when the other nodes are as busy.
const REPLICATION_COPIES: usize = 6;

/// Memory and spool space for messages, shared by all listeners of a node.
///
/// Callers must not wait for a client, or for a second reservation, while they hold a reservation that they waited for.
#[derive(Debug)]
pub struct Budget {
    plan: Plan,
    pub(crate) receive: Pool,
    send: Pool,
    reads: Pool,
    loans: Arc<Semaphore>,
    small: Pool,
    large: Pool,
    passwords: Pool,
    pub(crate) spool: Option<Arc<Spool>>,
}

/// The state of one pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// The pool's name.
    pub pool: &'static str,
    /// Its size in bytes.
    pub capacity: u64,
    /// Bytes that are reserved.
    pub used: u64,
    /// Requests that are waiting.
    pub waiting: u64,
    /// Requests that could not be served, since the start.
    pub exhausted: u64,
}

impl Default for Budget {
    /// The budget of a node without a limit and without a spool.
    fn default() -> Self {
        let mut plan = Plan::new(DEFAULT_LIMIT);
        // Without a spool, whole messages are received into memory.
        plan.receive = 512 * SMALL_MESSAGE;
        Self::build(plan, None)
    }
}

impl Budget {
    /// A budget without a spool, in which messages being received may take `limit` bytes together.
    pub fn new(limit: u64) -> Arc<Self> {
        let mut plan = Plan::new(DEFAULT_LIMIT);
        plan.receive = usize::try_from(limit).unwrap_or(usize::MAX);
        Arc::new(Self::build(plan, None))
    }

    /// A budget that spools to unlinked files in `dir`. The spool is empty until [`Budget::set_free_disk`] is called.
    pub fn with_spool(plan: Plan, dir: &Path) -> Arc<Self> {
        Arc::new(Self::build(plan, Some(Spool::new(dir))))
    }

    pub(crate) fn build(plan: Plan, spool: Option<Spool>) -> Self {
        Self {
            plan,
            receive: Pool::new(plan.receive),
            send: Pool::new(plan.send),
            reads: Pool::new(plan.reads),
            loans: Arc::new(Semaphore::new(LOAN_FACTOR * plan.reads)),
            small: Pool::new(plan.small),
            large: Pool::new(plan.large),
            passwords: Pool::new(plan.passwords),
            spool: spool.map(Arc::new),
        }
    }

    /// The sizes that this budget was created with.
    pub fn plan(&self) -> Plan {
        self.plan
    }

    /// Sizes the spool. `bytes` is what may still be written to its file system before new mail is refused.
    pub fn set_free_disk(&self, bytes: u64) {
        if let Some(spool) = &self.spool {
            spool.set_free_disk(bytes);
        }
    }

    /// Reserves memory for a response that stays buffered until the client has read it. Does not wait; up to
    /// [`ALLOWANCE`] always succeeds.
    pub fn try_send(&self, bytes: usize) -> Result<Reservation, Exhausted> {
        self.send.try_reserve(bytes)
    }

    /// Waits for the memory to read up to [`SMALL_MESSAGE`] bytes from the store.
    pub async fn read(&self) -> Result<Reservation, Exhausted> {
        self.reads.reserve(READ_COST).await
    }

    /// Admits one more [read](Budget::read), while another waits for the backup repository and so does not use its
    /// reservation. `None` if too many wait.
    pub fn lend_read(&self) -> Option<Loan> {
        Loan::new(&self.reads.free, &self.loans, READ_COST as u32)
    }

    /// Waits for the memory to read a message of `size` bytes from the store and hold `copies` of it.
    pub async fn load(&self, size: usize, copies: usize) -> Result<Reservation, Exhausted> {
        self.message(size, size * copies + READ_COST.min(3 * size)).await
    }

    /// Waits for the memory to hold `copies` of a message of `size` bytes and replicate it.
    pub async fn replicate(&self, size: usize, copies: usize) -> Result<Reservation, Exhausted> {
        self.message(size, size * copies + REPLICATION_COPIES * size.min(REPLICATED_AT_ONCE)).await
    }

    /// Waits for the `bytes` that the verification of a password hash takes.
    pub async fn verify_password(&self, bytes: usize) -> Result<Reservation, Exhausted> {
        self.passwords.reserve(bytes).await
    }

    async fn message(&self, size: usize, cost: usize) -> Result<Reservation, Exhausted> {
        if size <= ALLOWANCE {
            return Ok(Reservation::default());
        }
        if size <= SMALL_MESSAGE { &self.small } else { &self.large }.reserve(cost).await
    }

    /// Bytes of memory that are reserved.
    pub fn used(&self) -> u64 {
        self.memory_usage().iter().map(|usage| usage.used).sum()
    }

    /// The state of each pool of memory, and of the spool.
    pub fn usage(&self) -> Vec<Usage> {
        self.memory_usage().into_iter().chain(self.spool.as_ref().map(|spool| spool.usage())).collect()
    }

    fn memory_usage(&self) -> [Usage; 6] {
        [
            self.receive.usage("receive"),
            self.send.usage("send"),
            self.reads.usage("reads"),
            self.small.usage("small"),
            self.large.usage("large"),
            self.passwords.usage("passwords"),
        ]
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn small_messages_pass_while_large_ones_wait() {
        let budget = Budget::build(Plan::new(256 << 20), None);
        // Larger than the pool, so it runs alone.
        let first = budget.replicate(64 << 20, 1).await.unwrap();
        let mut second = std::pin::pin!(budget.replicate(2 << 20, 1));
        assert!(timeout(Duration::from_millis(20), &mut second).await.is_err());
        assert_eq!(budget.large.usage("large").waiting, 1);

        drop(budget.replicate(SMALL_MESSAGE, 3).await.unwrap());
        drop(budget.read().await.unwrap());

        drop(first);
        drop(second.await.unwrap());
        assert_eq!((budget.used(), budget.large.usage("large").waiting), (0, 0));
    }

    #[test]
    fn a_full_send_pool_still_grants_the_allowance() {
        let budget = Budget::default();
        let all = budget.try_send(budget.plan().send).unwrap();
        assert!(budget.try_send(ALLOWANCE + 1).is_err());
        assert!(budget.try_send(ALLOWANCE).is_ok());
        drop(all);
        assert!(budget.try_send(ALLOWANCE + 1).is_ok());
    }
}
