//! Finds the bodies that cold storage may drop, and drops those of which the base has an identical copy. ADR 46.

use std::{
    collections::BTreeSet,
    ops::{ControlFlow, RangeInclusive},
};

use bytes::Bytes;

use crate::{
    Base, BodyId, Store, StoreError,
    body_store::{
        body_table::{self, BodyEntry},
        references,
    },
    database::txn::View,
    keys,
};

/// Entries of the body table that one page examines.
const PAGE_ENTRIES: usize = 4096;
/// A page ends at this many bodies or bytes. The group's commands wait while their entries are rewritten.
const PAGE_BODIES: usize = 512;
const PAGE_BYTES: u64 = 4 << 20;

/// A page of the bodies in a replica's journal.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct LocalPage {
    /// Oldest first. May be empty before the last page.
    pub bodies: Vec<BodyId>,
    /// The id at which the next page starts, if there is one.
    pub next: Option<u64>,
}

/// The result of [`Store::drop_verified`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct DroppedBodies {
    /// The length of the dropped bodies, before any compression.
    pub bytes: u64,
    /// The bodies that failed verification and stay, each with the reason.
    pub failures: Vec<(BodyId, String)>,
}

impl Store {
    /// The first local bodies with ids in a range.
    pub fn local_bodies(&self, group: u32, ids: RangeInclusive<u64>) -> Result<LocalPage, StoreError> {
        let (mut page, mut examined, mut bytes) = (LocalPage::default(), 0, 0);
        let Some(view) = self.view(group)? else { return Ok(page) };
        view.scan(&[keys::BODY], &keys::body(BodyId(*ids.start())), &mut |key, value| {
            let id = keys::body_of(key).ok_or(StoreError::Damaged("a body key is invalid"))?;
            if id.0 > *ids.end() {
                return Ok(ControlFlow::Break(()));
            }
            if examined >= PAGE_ENTRIES || page.bodies.len() >= PAGE_BODIES || bytes >= PAGE_BYTES {
                page.next = Some(id.0);
                return Ok(ControlFlow::Break(()));
            }
            examined += 1;
            if let Some(place) = BodyEntry::decode(value)?.place {
                page.bodies.push(id);
                bytes += u64::from(place.len);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(page)
    }

    /// The bodies of queue entries and list posts, and their parts. Delivery must not depend on the repository.
    pub fn undelivered_bodies(&self, group: u32) -> Result<BTreeSet<BodyId>, StoreError> {
        let mut found = BTreeSet::new();
        let Some(view) = self.view(group)? else { return Ok(found) };
        for tag in references::of_undelivered_mail() {
            view.scan(&[tag], &[tag], &mut |key, value| {
                if let Some(body) = references::reference(key, value)?
                    && found.insert(body)
                {
                    found.extend(body_table::named(&view, body)?.state.parts);
                }
                Ok(ControlFlow::Continue(()))
            })?;
        }
        Ok(found)
    }

    /// Makes the bodies remote whose `copies`, just read from `base`, equal the local bytes.
    pub fn drop_verified(
        &self,
        group: u32,
        base: &Base,
        copies: Vec<(BodyId, Result<Bytes, String>)>,
    ) -> Result<DroppedBodies, StoreError> {
        let (mut verified, mut failures) = (Vec::new(), Vec::new());
        for (id, copy) in copies {
            match (self.body(group, id), copy) {
                (Ok(None), _) => {}
                (Ok(Some(local)), Ok(copy)) if local == copy => verified.push(id),
                (Ok(Some(_)), Ok(_)) => failures.push((id, "the backup has other bytes".to_owned())),
                (Ok(Some(_)), Err(reason)) => failures.push((id, reason)),
                (Err(error), _) => failures.push((id, format!("the local copy cannot be read: {error}"))),
            }
        }
        Ok(DroppedBodies { bytes: self.forget_places(group, base, &verified)?, failures })
    }
}
