//! Lends the memory of a read that waits for a remote service to other reads.

use std::sync::Arc;

use tokio::{
    runtime::Handle,
    sync::{OwnedSemaphorePermit, Semaphore},
};

/// Enlarges a pool until it is dropped.
#[derive(Debug)]
#[must_use = "a loan ends when it is dropped"]
pub struct Loan {
    pool: Arc<Semaphore>,
    bytes: u32,
    /// Its part of the limit on all loans.
    credit: Option<OwnedSemaphorePermit>,
    runtime: Handle,
}

impl Loan {
    /// `None` if `limit` is used up.
    pub(crate) fn new(pool: &Arc<Semaphore>, limit: &Arc<Semaphore>, bytes: u32) -> Option<Self> {
        let runtime = Handle::try_current().ok()?;
        let credit = Arc::clone(limit).try_acquire_many_owned(bytes).ok()?;
        pool.add_permits(bytes as usize);
        Some(Self { pool: Arc::clone(pool), bytes, credit: Some(credit), runtime })
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        let (repayment, credit) = (Arc::clone(&self.pool).acquire_many_owned(self.bytes), self.credit.take());
        self.runtime.spawn(async move {
            if let Ok(permit) = repayment.await {
                permit.forget();
            }
            drop(credit);
        });
    }
}

#[cfg(test)]
mod tests {
    use std::{
        pin::pin,
        task::{Context, Poll, Waker},
    };

    use crate::{Budget, Plan};

    #[tokio::test]
    async fn reads_that_wait_for_a_bucket_do_not_hold_up_others() {
        let budget = Budget::build(Plan::new(256 << 20), None);
        let read_now = || match pin!(budget.read()).poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(reserved) => reserved.ok(),
            Poll::Pending => None,
        };
        let fill = || std::iter::from_fn(read_now).collect::<Vec<_>>();
        let waiting = fill();
        let slots = waiting.len();
        let loans: Vec<_> = waiting.iter().map(|_| budget.lend_read().unwrap()).collect();
        assert_eq!(fill().len(), slots);

        drop((loans, waiting));
        tokio::task::yield_now().await;
        assert_eq!(fill().len(), slots);
    }
}
