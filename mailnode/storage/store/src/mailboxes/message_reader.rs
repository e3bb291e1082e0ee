//! Reads the records of messages with their current flags (`flag_blocks.rs`), scanning where UIDs lie close together.

use std::ops::ControlFlow;

pub(crate) use crate::database::columns::uid_of;
use crate::{
    FolderId, MailboxId, ModSeq, StoreError, Uid, UidRange,
    database::{
        records::{self, Message},
        txn::View,
    },
    keys,
    mailboxes::{flag_blocks::Overlay, flags::FlagSet},
};

/// From this many UIDs on, a scan is cheaper than point reads.
const SCANNED_RUN: usize = 4;
/// Largest difference between neighbouring UIDs of one scan.
const SCANNED_GAP: u32 = 16;

/// Whether a visitor wants more.
pub(crate) type Flow = Result<ControlFlow<()>, StoreError>;

/// Visits the values of the keys that consist of `prefix` and a UID, in the order of `uids`.
pub(crate) fn lookup(
    view: &(impl View + ?Sized),
    prefix: &[u8],
    uids: &[Uid],
    mut visit: impl FnMut(Uid, Option<&[u8]>) -> Flow,
) -> Result<(), StoreError> {
    let key_of = |uid: Uid| [prefix, &uid.0.to_be_bytes()].concat();
    let mut flow = ControlFlow::Continue(());
    for mut run in uids.chunk_by(|a, b| a < b && b.0 - a.0 <= SCANNED_GAP) {
        let scanned = run.len() >= SCANNED_RUN;
        if scanned {
            view.scan_uids(prefix, run[0].0..=run[run.len() - 1].0, &mut |found, value| {
                while let Some((&uid, rest)) = run.split_first()
                    && uid <= found
                    && flow.is_continue()
                {
                    run = rest;
                    flow = visit(uid, (uid == found).then_some(value))?;
                }
                Ok(if run.is_empty() { ControlFlow::Break(()) } else { flow })
            })?;
        }
        for &uid in run {
            if flow.is_continue() {
                let value = if scanned { None } else { view.get(&key_of(uid))? };
                flow = visit(uid, value.as_deref())?;
            }
        }
        if flow.is_break() {
            break;
        }
    }
    Ok(())
}

/// Reads the messages of one folder.
pub(crate) struct MessageReader<'v, V> {
    view: &'v V,
    place: (MailboxId, FolderId),
    prefix: Vec<u8>,
    overlay: Overlay,
}

impl<'v, V: View> MessageReader<'v, V> {
    pub(crate) fn new(view: &'v V, mailbox: MailboxId, folder: FolderId) -> Self {
        let prefix = keys::folder(keys::MESSAGE, mailbox, folder);
        Self { view, place: (mailbox, folder), prefix, overlay: Overlay::default() }
    }

    pub(crate) fn get(&mut self, uid: Uid) -> Result<Option<Message>, StoreError> {
        let value = self.view.get(&keys::message(self.place.0, self.place.1, uid))?;
        value.map(|value| decode(self.view, &mut self.overlay, self.place, uid, &value)).transpose()
    }

    /// Visits the messages from a UID on, ascending.
    pub(crate) fn scan(
        &mut self,
        from: Uid,
        mut visit: impl FnMut(Uid, Message) -> Flow,
    ) -> Result<(), StoreError> {
        let (view, place, overlay) = (self.view, self.place, &mut self.overlay);
        view.scan(&self.prefix, &keys::message(place.0, place.1, from), &mut |key, value| {
            let uid = uid_of(key)?;
            visit(uid, decode(view, overlay, place, uid, value)?)
        })
    }

    /// Visits each of `uids` in order, with `None` for a message that is gone.
    pub(crate) fn each(
        &mut self,
        uids: &[Uid],
        mut visit: impl FnMut(Uid, Option<Message>) -> Flow,
    ) -> Result<(), StoreError> {
        let (view, place, overlay) = (self.view, self.place, &mut self.overlay);
        lookup(view, &self.prefix, uids, |uid, value| {
            visit(uid, value.map(|value| decode(view, overlay, place, uid, value)).transpose()?)
        })
    }

    /// Those of `uids` that exist, in order.
    pub(crate) fn existing(&mut self, uids: &[Uid]) -> Result<Vec<(Uid, Message)>, StoreError> {
        let mut found = Vec::with_capacity(uids.len());
        self.each(uids, |uid, message| {
            found.extend(message.map(|message| (uid, message)));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    /// Offers the messages in `ranges` to `take` until it returns false. Returns the UID of the message that it
    /// declined.
    pub(crate) fn in_ranges(
        &mut self,
        ranges: &[UidRange],
        mut take: impl FnMut(Uid, Message) -> bool,
    ) -> Result<Option<Uid>, StoreError> {
        let (view, place, overlay) = (self.view, self.place, &mut self.overlay);
        records_in(view, &self.prefix, ranges, |uid, value| {
            Ok(take(uid, decode(view, overlay, place, uid, value)?))
        })
    }

    /// Like [`MessageReader::in_ranges`], for the MODSEQ and flags only. Records that a block overrides are not
    /// decoded.
    pub(crate) fn flags_in_ranges(
        &mut self,
        ranges: &[UidRange],
        mut take: impl FnMut(Uid, ModSeq, &FlagSet) -> bool,
    ) -> Result<Option<Uid>, StoreError> {
        let (view, place, overlay) = (self.view, self.place, &mut self.overlay);
        records_in(view, &self.prefix, ranges, |uid, value| match overlay.get(view, place, uid)? {
            Some((mod_seq, flags)) => Ok(take(uid, *mod_seq, flags)),
            None => records::decode(value).map(|message: Message| take(uid, message.mod_seq, &message.flags)),
        })
    }
}

/// Offers the records in `ranges` to `take` until it returns false. Returns the UID that it declined.
fn records_in(
    view: &impl View,
    prefix: &[u8],
    ranges: &[UidRange],
    mut take: impl FnMut(Uid, &[u8]) -> Result<bool, StoreError>,
) -> Result<Option<Uid>, StoreError> {
    for &UidRange { first, last } in ranges {
        let mut declined = None;
        let mut visit = |uid: Uid, value: &[u8]| -> Flow {
            if uid <= last && !take(uid, value)? {
                declined = Some(uid);
            }
            Ok(if uid >= last || declined.is_some() {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        };
        if first != last {
            view.scan_uids(prefix, first.0..=last.0, &mut visit)?;
        } else if let Some(value) = view.get(&[prefix, &first.0.to_be_bytes()].concat())? {
            let _ = visit(first, &value)?;
        }
        if declined.is_some() {
            return Ok(declined);
        }
    }
    Ok(None)
}

fn decode(
    view: &impl View,
    overlay: &mut Overlay,
    place: (MailboxId, FolderId),
    uid: Uid,
    value: &[u8],
) -> Result<Message, StoreError> {
    let mut message = records::decode(value)?;
    overlay.apply(view, place, uid, &mut message)?;
    Ok(message)
}
