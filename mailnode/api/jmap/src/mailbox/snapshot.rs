//! The state of an account's Mailboxes.
//!
//! The store keeps no history of folders, so the state string describes them itself, in about ten characters each. Any
//! node can then compute the changes since any state. An account with very many folders gets a hash instead.

use std::collections::BTreeMap;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};

/// The most folders that a state describes.
const MAX_DESCRIBED: usize = 300;
/// The longest state that is decoded: more than [`MAX_DESCRIBED`] entries of the greatest size.
const MAX_STATE_BYTES: usize = MAX_DESCRIBED * 32;
const DESCRIBED: &str = "d";
const HASHED: &str = "h";

/// What is known of one Mailbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    /// A hash of its properties other than the counts.
    pub(crate) properties: u32,
    /// Changes when its counts do.
    pub(crate) mod_seq: u64,
}

/// The Mailboxes by their keys (see `Node::key`).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Snapshot(pub(crate) BTreeMap<u64, Version>);

/// How a Mailbox differs between two snapshots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    Created,
    Updated,
    Recounted,
    Destroyed,
}

impl Snapshot {
    pub(crate) fn encode(&self) -> String {
        let (mut bytes, mut previous) = (Vec::new(), 0);
        for (key, version) in &self.0 {
            put_number(&mut bytes, key - previous);
            bytes.extend(version.properties.to_be_bytes());
            put_number(&mut bytes, version.mod_seq);
            previous = *key;
        }
        if self.0.len() > MAX_DESCRIBED {
            return format!("{HASHED}{}", &blake3::hash(&bytes).to_hex()[..16]);
        }
        format!("{DESCRIBED}{}", URL_SAFE_NO_PAD.encode(bytes))
    }

    /// The snapshot that `state` stands for, if it describes one or is the state of `self`.
    pub(crate) fn earlier(&self, state: &str) -> Option<Self> {
        if state.starts_with(HASHED) {
            return (state == self.encode()).then(|| self.clone());
        }
        let text = state.strip_prefix(DESCRIBED).filter(|text| text.len() <= MAX_STATE_BYTES)?;
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (mut rest, mut key, mut versions) = (&bytes[..], 0u64, BTreeMap::new());
        while !rest.is_empty() {
            key = key.checked_add(take_number(&mut rest)?)?;
            let (properties, after) = rest.split_first_chunk::<4>()?;
            rest = after;
            let version =
                Version { properties: u32::from_be_bytes(*properties), mod_seq: take_number(&mut rest)? };
            versions.insert(key, version);
        }
        Some(Self(versions))
    }

    /// The same without what changes with the messages.
    pub(crate) fn without_counts(mut self) -> Self {
        self.0.values_mut().for_each(|version| version.mod_seq = 0);
        self
    }

    /// What leads from `self` to `now`.
    pub(crate) fn changes(&self, now: &Self) -> Vec<(u64, Change)> {
        let destroyed =
            self.0.keys().filter(|key| !now.0.contains_key(key)).map(|key| (*key, Change::Destroyed));
        let others = now.0.iter().filter_map(|(key, version)| match self.0.get(key) {
            None => Some((*key, Change::Created)),
            Some(old) if old.properties != version.properties => Some((*key, Change::Updated)),
            Some(old) => (old != version).then_some((*key, Change::Recounted)),
        });
        destroyed.chain(others).collect()
    }

    /// Takes over one Mailbox from `now`.
    pub(crate) fn advance(&mut self, key: u64, now: &Self) {
        match now.0.get(&key) {
            Some(version) => self.0.insert(key, *version),
            None => self.0.remove(&key),
        };
    }
}

/// LEB128.
fn put_number(bytes: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(entries: impl IntoIterator<Item = (u64, u32, u64)>) -> Snapshot {
        let entry = |(key, properties, mod_seq)| (key, Version { properties, mod_seq });
        Snapshot(entries.into_iter().map(entry).collect())
    }

    #[test]
    fn changes_follow_from_the_state_alone() {
        let old = snapshot([(1, 1, 1), (2, 1, 1), (300, 1, 1), (u64::MAX, u32::MAX, u64::MAX)]);
        let now = snapshot([(2, 2, 1), (300, 1, 2), (400, 1, 1), (u64::MAX, u32::MAX, u64::MAX)]);
        let mut decoded = now.earlier(&old.encode()).unwrap();
        let changes = decoded.changes(&now);
        let expected =
            [(1, Change::Destroyed), (2, Change::Updated), (300, Change::Recounted), (400, Change::Created)];
        assert_eq!(changes, expected);
        changes.iter().for_each(|(key, _)| decoded.advance(*key, &now));
        assert_eq!(decoded, now);
    }

    #[test]
    fn a_hashed_state_is_known_only_while_it_is_current() {
        let many = |mod_seq| snapshot((0..=MAX_DESCRIBED as u64).map(|key| (key, 1, mod_seq)));
        let state = many(1).encode();
        assert!(state.len() < 20);
        assert_eq!((many(1).earlier(&state), many(2).earlier(&state)), (Some(many(1)), None));
    }

    #[test]
    fn malformed_states_are_unknown() {
        for state in ["", "7", "dAQ", "d!", "d________________"] {
            assert_eq!(Snapshot::default().earlier(state), None, "{state}");
        }
    }
}
