//! A bounded map whose entries expire.

use std::{collections::HashMap, hash::Hash};

use tokio::time::Instant;

/// When it is full, the entries that expire first are evicted.
#[derive(Debug)]
pub(crate) struct Expiring<K, V> {
    entries: HashMap<K, Entry<V>>,
    /// The sum of the entries' weights, and its bound.
    weight: usize,
    capacity: usize,
}

#[derive(Debug)]
struct Entry<V> {
    value: V,
    weight: usize,
    expires: Instant,
}

impl<K: Hash + Eq + Clone, V> Expiring<K, V> {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { entries: HashMap::new(), weight: 0, capacity }
    }

    pub(crate) fn get(&self, key: &K) -> Option<&V> {
        self.entries.get(key).filter(|entry| entry.expires > Instant::now()).map(|entry| &entry.value)
    }

    /// The entries that have not expired.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let now = Instant::now();
        self.entries
            .iter()
            .filter(move |(_, entry)| entry.expires > now)
            .map(|(key, entry)| (key, &entry.value))
    }

    pub(crate) fn insert(&mut self, key: K, value: V, weight: usize, expires: Instant) {
        self.remove(&key);
        if self.weight + weight > self.capacity {
            // An eighth at once, so that the sort is rare.
            self.shrink_to((self.capacity - self.capacity / 8).saturating_sub(weight));
        }
        self.weight += weight;
        self.entries.insert(key, Entry { value, weight, expires });
    }

    fn remove(&mut self, key: &K) {
        self.weight -= self.entries.remove(key).map_or(0, |entry| entry.weight);
    }

    fn shrink_to(&mut self, weight: usize) {
        let mut keys: Vec<_> = self.entries.iter().map(|(key, entry)| (entry.expires, key.clone())).collect();
        keys.sort_unstable_by_key(|(expires, _)| *expires);
        for (_, key) in keys {
            if self.weight <= weight {
                break;
            }
            self.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_full_map_evicts_the_entries_that_expire_first() {
        let (mut map, now) = (Expiring::new(100), Instant::now());
        map.insert(0, (), 10, now + Duration::from_secs(9999));
        for n in 1..1000 {
            map.insert(n, (), 10, now + Duration::from_secs(60 + n));
            assert!(map.entries.len() <= 10);
        }
        assert!(map.get(&0).is_some() && map.get(&999).is_some() && map.get(&1).is_none());
        map.insert(0, (), 10, now);
        assert!(map.get(&0).is_none(), "it has expired");
    }
}
