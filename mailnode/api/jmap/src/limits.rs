//! The limits that the session object states (RFC 8620 2, RFC 8621 1.3), and the count of each user's open requests.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use quorumail_store::MailboxId;

/// Bytes of an API request, unless the node's memory is too small for it.
pub(crate) const MAX_SIZE_REQUEST: usize = 10_000_000;
/// Bytes of the results of an API request, unless the node's memory is too small for it.
pub(crate) const MAX_SIZE_RESPONSE: usize = 32 << 20;
pub(crate) const MAX_CALLS_IN_REQUEST: usize = 32;
pub(crate) const MAX_OBJECTS_IN_GET: usize = 500;
pub(crate) const MAX_OBJECTS_IN_SET: usize = 500;
/// For each user and node, like the following limits.
pub(crate) const MAX_CONCURRENT_REQUESTS: usize = 16;
pub(crate) const MAX_CONCURRENT_UPLOADS: usize = 8;
pub(crate) const MAX_CONCURRENT_DOWNLOADS: usize = 64;
pub(crate) const MAX_PUSH_STREAMS: usize = 32;
/// Shared accounts in the session object, oldest first.
pub(crate) const MAX_SHARED_ACCOUNTS: usize = 1000;
/// Ids in the result of one `/query` or `/changes`.
pub(crate) const MAX_RESULTS: usize = 5000;
/// Nesting of a filter's operators.
pub(crate) const MAX_FILTER_DEPTH: usize = 16;
/// Operators and conditions of a filter.
pub(crate) const MAX_FILTER_TERMS: usize = 256;
/// Comparators of a sort.
pub(crate) const MAX_COMPARATORS: usize = 16;

/// Counts each user's open requests on this node.
#[derive(Debug)]
pub struct OpenRequests {
    pub(crate) api: Arc<Slots>,
    pub(crate) uploads: Arc<Slots>,
    pub(crate) downloads: Arc<Slots>,
    pub(crate) push: Arc<Slots>,
}

impl Default for OpenRequests {
    fn default() -> Self {
        Self {
            api: Slots::new(MAX_CONCURRENT_REQUESTS),
            uploads: Slots::new(MAX_CONCURRENT_UPLOADS),
            downloads: Slots::new(MAX_CONCURRENT_DOWNLOADS),
            push: Slots::new(MAX_PUSH_STREAMS),
        }
    }
}

/// Counts each user's open requests of one kind.
#[derive(Debug)]
pub(crate) struct Slots {
    maximum: usize,
    used: Mutex<HashMap<MailboxId, usize>>,
}

/// Counts as one request until it is dropped.
#[derive(Debug)]
pub(crate) struct Slot {
    slots: Arc<Slots>,
    user: MailboxId,
}

impl Slots {
    pub(crate) fn new(maximum: usize) -> Arc<Self> {
        Arc::new(Self { maximum, used: Mutex::default() })
    }

    /// `None` if the user is at the limit.
    pub(crate) fn take(self: &Arc<Self>, user: MailboxId) -> Option<Slot> {
        let mut used = self.used.lock();
        let count = used.entry(user).or_default();
        if *count >= self.maximum {
            return None;
        }
        *count += 1;
        Some(Slot { slots: Arc::clone(self), user })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut used = self.slots.used.lock();
        if let Some(count) = used.remove(&self.user).filter(|count| *count > 1) {
            used.insert(self.user, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_user_at_the_limit_does_not_affect_another() {
        let slots = Slots::new(2);
        let (first, second) = (slots.take(MailboxId(1)).unwrap(), slots.take(MailboxId(1)).unwrap());
        assert!(slots.take(MailboxId(1)).is_none());
        assert!(slots.take(MailboxId(2)).is_some());
        drop(first);
        assert!(slots.take(MailboxId(1)).is_some());
        drop(second);
        assert!(slots.used.lock().is_empty());
    }
}
