//! Reads a group's derived data, without that of folders and mailboxes that are gone.

use std::collections::VecDeque;

use super::{
    COMPLETE, DIGESTS, DerivedRecord, EMAIL_PAIR, EMAIL_START, MARK, SEGMENT_HEAD, SEGMENT_PAGE, folder_of,
    mailbox_of,
};
use crate::{
    FolderId, MailboxId, StoreError, UidValidity,
    database::{
        index::Iter,
        txn::{SnapshotView, View},
    },
    emails, keys,
    mailboxes::folders,
    moves,
    search::PortableSegment,
};

/// The records of one view of a group. At most one text segment is in memory.
pub(crate) struct DerivedExport {
    view: SnapshotView<'static>,
    ranges: VecDeque<Iter>,
    ready: VecDeque<DerivedRecord>,
    /// The latest folder, and its UIDVALIDITY if the group serves it.
    folder: Option<((MailboxId, FolderId), Option<UidValidity>)>,
    /// The latest mailbox, and whether its email index is exported.
    mailbox: Option<(MailboxId, bool)>,
}

impl DerivedExport {
    /// `None` unless the group has a base. That implies format level 4, so every receiver knows these records.
    pub(crate) fn open(view: SnapshotView<'_>, group: u32) -> Result<Option<Self>, StoreError> {
        if view.get(&[keys::BASE])?.is_none() {
            return Ok(None);
        }
        let in_space = |tag: u8| keys::in_space(view.space, &[tag]);
        let prefixes = [
            in_space(keys::EMAIL_INDEX),
            in_space(keys::DIGESTS),
            in_space(keys::DIGEST_FAMILY),
            [&keys::in_space(keys::ROOT, &[keys::ROOT_SEGMENT])[..], &group.to_be_bytes()].concat(),
            in_space(keys::DERIVED_LOADED),
        ];
        let ranges =
            prefixes.iter().map(|prefix| view.snapshot.range(prefix.clone()..keys::after(prefix))).collect();
        let view = SnapshotView { snapshot: view.snapshot.into_owned(), space: view.space };
        Ok(Some(Self { view, ranges, ready: VecDeque::new(), folder: None, mailbox: None }))
    }

    pub(crate) fn next_record(&mut self) -> Result<Option<DerivedRecord>, StoreError> {
        while self.ready.is_empty()
            && let Some(range) = self.ranges.front_mut()
        {
            let Some((key, value)) = range.next().transpose()? else {
                self.ranges.pop_front();
                continue;
            };
            match key[4] {
                keys::EMAIL_INDEX => self.add_email_pair(&key[4..], &value)?,
                keys::ROOT_SEGMENT => self.add_segment(&key, &value)?,
                keys::DERIVED_LOADED => self.push(COMPLETE, &[], Vec::new()),
                _ => self.add_digests(&key[4..], &value)?,
            }
        }
        Ok(self.ready.pop_front())
    }

    fn push(&mut self, kind: u8, key: &[u8], value: Vec<u8>) {
        self.ready.push_back(([&[MARK, kind][..], key].concat(), value));
    }

    fn add_digests(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        if let Some(uid_validity) = self.uid_validity(folder_of(key)?)? {
            self.push(DIGESTS, key, [&uid_validity.0.to_be_bytes()[..], value].concat());
        }
        Ok(())
    }

    fn add_email_pair(&mut self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let mailbox = mailbox_of(key)?;
        if self.mailbox.is_none_or(|(latest, _)| latest != mailbox) {
            let is_valid = emails::has_valid_index(&self.view, mailbox)?;
            self.mailbox = Some((mailbox, is_valid));
            if is_valid {
                let residence = self.view.get(&keys::mailbox(keys::RESIDENCE, mailbox))?;
                let residence = residence.map(|value| value.to_vec()).unwrap_or_default();
                self.push(EMAIL_START, &keys::mailbox(keys::EMAIL_INDEX, mailbox), residence);
            }
        }
        if self.mailbox == Some((mailbox, true)) {
            self.push(EMAIL_PAIR, key, value.to_vec());
        }
        Ok(())
    }

    fn add_segment(&mut self, head_key: &[u8], head: &[u8]) -> Result<(), StoreError> {
        // Without the space and the group.
        let key = [&[keys::ROOT_SEGMENT][..], &head_key[9..]].concat();
        let Some(uid_validity) = self.uid_validity(folder_of(&key)?)? else { return Ok(()) };
        let Some(segment) = PortableSegment::read(&self.view, head_key, head, uid_validity)? else {
            return Ok(());
        };
        for (page, value) in segment.pages {
            self.push(SEGMENT_PAGE, &[&key[..], &page[..]].concat(), value);
        }
        self.push(SEGMENT_HEAD, &key, segment.head);
        Ok(())
    }

    fn uid_validity(&mut self, folder: (MailboxId, FolderId)) -> Result<Option<UidValidity>, StoreError> {
        if self.folder.is_none_or(|(latest, _)| latest != folder) {
            self.folder = Some((folder, served_uid_validity(&self.view, folder)?));
        }
        Ok(self.folder.and_then(|(_, uid_validity)| uid_validity))
    }
}

/// `None` if the folder does not exist, or its mailbox is arriving or has left.
pub(super) fn served_uid_validity(
    view: &impl View,
    (mailbox, folder): (MailboxId, FolderId),
) -> Result<Option<UidValidity>, StoreError> {
    if !moves::serves(view, mailbox)? {
        return Ok(None);
    }
    Ok(folders::folder_by_id(view, mailbox, folder)?.map(|folder| folder.state.uid_validity))
}
