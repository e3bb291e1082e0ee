//! A map of bounded size that keeps the keys that were used last.

use std::{collections::HashMap, hash::Hash};

/// Holds at most `capacity` keys, in two generations. When the newer one is full, the older one is dropped, so a key
/// stays as long as it is used once per `capacity / 2` other keys.
#[derive(Debug)]
pub struct RecentMap<K, V> {
    newer: HashMap<K, V>,
    older: HashMap<K, V>,
    generation: usize,
}

impl<K: Hash + Eq, V> RecentMap<K, V> {
    /// An empty map. It allocates as it fills.
    pub fn new(capacity: usize) -> Self {
        Self { newer: HashMap::new(), older: HashMap::new(), generation: (capacity / 2).max(1) }
    }

    /// The value of a key, without marking it as used.
    pub fn get(&self, key: &K) -> Option<&V> {
        self.newer.get(key).or_else(|| self.older.get(key))
    }

    /// The value of a key, which is created if it is missing.
    pub fn get_or_insert_with(&mut self, key: K, create: impl FnOnce() -> V) -> &mut V {
        let previous = self.older.remove(&key);
        if self.newer.len() >= self.generation && !self.newer.contains_key(&key) {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.entry(key).or_insert_with(|| previous.unwrap_or_else(create))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_keys_stays_within_the_capacity_and_spares_a_key_in_use() {
        let mut map = RecentMap::new(100);
        for key in 1..=10_000 {
            map.get_or_insert_with(key, || 0);
            *map.get_or_insert_with(0, || 0) += 1;
            assert!(map.newer.len() + map.older.len() <= 100);
        }
        assert_eq!((map.get(&0), map.get(&1), map.get(&10_000)), (Some(&10_000), None, Some(&0)));
    }
}
