//! Numbers packs, so that a reference to one takes four bytes instead of sixteen.

use std::collections::HashMap;

use crate::{
    PackId,
    format::{BlobRef, Place},
};

/// Packs and their numbers, from 0 on in order of first use.
#[derive(Debug, Default)]
pub(crate) struct PackNumbers {
    packs: Vec<PackId>,
    numbers: HashMap<PackId, u32>,
}

impl PackNumbers {
    /// Returns the pack's number, and assigns one if necessary.
    pub(crate) fn number(&mut self, pack: PackId) -> u32 {
        let next = u32::try_from(self.packs.len()).expect("there are fewer than 2^32 packs");
        let number = *self.numbers.entry(pack).or_insert(next);
        if number == next {
            self.packs.push(pack);
        }
        number
    }

    pub(crate) fn len(&self) -> u64 {
        self.packs.len() as u64
    }

    pub(crate) fn pack(&self, number: u32) -> Option<PackId> {
        self.packs.get(number as usize).copied()
    }

    /// Returns the pack's number, without assigning one.
    pub(crate) fn known(&self, pack: PackId) -> Option<u32> {
        self.numbers.get(&pack).copied()
    }
}

/// The packs that a root or a run refers to.
#[derive(Debug, Default)]
pub(crate) struct PackTable {
    packs: PackNumbers,
    /// Bytes that are referred to, by number.
    live_bytes: Vec<u64>,
}

impl PackTable {
    /// Counts `live_bytes` more of a pack as referenced, and returns its number.
    pub(crate) fn add(&mut self, pack: PackId, live_bytes: u64) -> u32 {
        let number = self.packs.number(pack);
        if number as usize == self.live_bytes.len() {
            self.live_bytes.push(0);
        }
        self.live_bytes[number as usize] += live_bytes;
        number
    }

    pub(crate) fn place(&mut self, blob: &BlobRef) -> Place {
        Place { pack: self.add(blob.pack, blob.len.into()), offset: blob.offset, len: blob.len }
    }

    /// Like [`PackTable::place`], for a blob that has a copy.
    pub(crate) fn place_twice(&mut self, blob: &BlobRef) -> Place {
        self.add(blob.pack, blob.len.into());
        self.place(blob)
    }

    /// Packs by number, with the bytes that are referred to.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (PackId, u64)> {
        self.packs.packs.iter().copied().zip(self.live_bytes.iter().copied())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pack_keeps_its_number_and_gathers_what_is_referred_to() {
        let (one, other) = (PackId([1; 16]), PackId([2; 16]));
        let mut table = PackTable::default();
        assert_eq!([table.add(one, 5), table.add(other, 7), table.add(one, 2)], [0, 1, 0]);
        assert_eq!(table.iter().collect::<Vec<_>>(), [(one, 7), (other, 7)]);
        assert_eq!((table.packs.pack(1), table.packs.pack(2)), (Some(other), None));
        assert_eq!((table.packs.known(one), table.packs.known(PackId([3; 16]))), (Some(0), None));
    }
}
