//! Recently fetched remote bodies, in bounded memory. Ids are never reused, so entries need no invalidation.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;

use crate::BodyId;

/// Bytes that an entry takes besides its body.
const ENTRY_OVERHEAD: usize = 128;

/// A group and a body in it.
pub(crate) type Key = (u32, BodyId);

/// Evicts in order of insertion: old mail is read a few times in a row, and then not for a long time.
#[derive(Default)]
pub(crate) struct RemoteCache {
    bodies: HashMap<Key, Bytes>,
    order: VecDeque<Key>,
    bytes: usize,
    pub(crate) capacity: usize,
}

impl RemoteCache {
    pub(crate) fn get(&self, key: Key) -> Option<Bytes> {
        self.bodies.get(&key).cloned()
    }

    pub(crate) fn insert(&mut self, key: Key, body: &Bytes) {
        if self.bodies.insert(key, body.clone()).is_none() {
            self.order.push_back(key);
            self.bytes += body.len() + ENTRY_OVERHEAD;
        }
        while self.bytes > self.capacity
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.bodies.remove(&oldest).map_or(0, |body| body.len() + ENTRY_OVERHEAD);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_body_makes_room() {
        let mut cache = RemoteCache { capacity: 2 * (4 + ENTRY_OVERHEAD), ..RemoteCache::default() };
        for id in [1, 2, 2, 3] {
            cache.insert((1, BodyId(id)), &Bytes::from_static(b"body"));
        }
        assert_eq!([1, 2, 3].map(|id| cache.get((1, BodyId(id))).is_some()), [false, true, true]);
    }
}
