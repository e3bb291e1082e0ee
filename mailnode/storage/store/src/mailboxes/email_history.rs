//! The replicated history behind JMAP's `/changes`: when each message entered and left a folder.
//!
//! MODSEQs show that a message changed, but not whether it is new, nor which message an expunged UID was. This log
//! does, so that every replica can answer for a state that another issued. A mailbox has one only after
//! [`Op::TrackEmails`](crate::Op::TrackEmails). A message with `\Deleted` counts as absent (RFC 8621 4.1.1).

use std::ops::ControlFlow;

use serde::{Deserialize, Serialize};

use crate::{
    Applied, FolderId, MailboxId, ModSeq, StoreError, Timestamp, Uid,
    body_store::body_table::Body,
    database::{
        records::{self, Message},
        txn::{Txn, View},
    },
    error::Stop,
    keys,
    mailboxes::folders::Mailbox,
};

// Both numbers decide the replicated state, so they must not change within a format level.

/// Events that a mailbox keeps. A move is two.
pub const MAX_EMAIL_EVENTS: u32 = 40_000;
/// The oldest events are dropped this many at a time.
const DROP_AT_ONCE: u32 = 1000;

/// Exists while a mailbox is tracked.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HistoryHead {
    /// Authenticates state strings, and distinguishes this history from that of a lost cluster.
    pub(crate) secret: u128,
    /// The history is complete after this MODSEQ.
    pub(crate) floor: ModSeq,
    /// No event is older than this.
    oldest: ModSeq,
    events: u32,
}

/// A message entered or left a folder.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) entered: bool,
    /// Holds no reference: the body may be gone.
    pub(crate) body: Body,
    pub(crate) received: Timestamp,
}

/// The end of an event's key, which orders the events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct EventKey {
    pub(crate) mod_seq: ModSeq,
    pub(crate) folder: FolderId,
    pub(crate) uid: Uid,
}

impl EventKey {
    /// Sorts before all events of a MODSEQ.
    pub(crate) fn first_of(mod_seq: u64) -> Self {
        Self { mod_seq: ModSeq(mod_seq), folder: FolderId(0), uid: Uid(0) }
    }

    pub(crate) fn under(self, prefix: &[u8]) -> Vec<u8> {
        [prefix, &self.mod_seq.0.to_be_bytes(), &self.folder.0.to_be_bytes(), &self.uid.0.to_be_bytes()]
            .concat()
    }

    pub(crate) fn of(key: &[u8]) -> Result<Self, StoreError> {
        let split = || {
            let (rest, uid) = key.split_last_chunk::<4>()?;
            let (rest, folder) = rest.split_last_chunk::<8>()?;
            Some(Self {
                mod_seq: ModSeq(u64::from_be_bytes(*rest.last_chunk::<8>()?)),
                folder: FolderId(u64::from_be_bytes(*folder)),
                uid: Uid(u32::from_be_bytes(*uid)),
            })
        };
        split().ok_or(StoreError::Damaged("the key of an email event is too short"))
    }
}

/// `None` if the mailbox is not tracked.
pub(crate) fn head(view: &impl View, mailbox: MailboxId) -> Result<Option<HistoryHead>, StoreError> {
    view.get(&keys::mailbox(keys::EMAIL_HISTORY, mailbox))?.map(|value| records::decode(&value)).transpose()
}

/// The history that a replica's email index follows: none while the mailbox is arriving or has left.
pub(crate) fn served_head(view: &impl View, mailbox: MailboxId) -> Result<Option<HistoryHead>, StoreError> {
    if crate::moves::serves(view, mailbox)? { head(view, mailbox) } else { Ok(None) }
}

fn save(txn: &mut Txn<'_>, mailbox: MailboxId, head: &HistoryHead) {
    txn.put(keys::mailbox(keys::EMAIL_HISTORY, mailbox), records::encode(head));
}

fn drop_oldest(txn: &mut Txn<'_>, mailbox: MailboxId, head: &mut HistoryHead) -> Result<(), StoreError> {
    let prefix = keys::mailbox(keys::EMAIL_EVENT, mailbox);
    let mut oldest = Vec::new();
    txn.scan(&prefix, &EventKey::first_of(head.oldest.0).under(&prefix), &mut |key, _| {
        oldest.push(key.to_vec());
        Ok(if oldest.len() < DROP_AT_ONCE as usize {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        })
    })?;
    if let Some(last) = oldest.last() {
        head.oldest = EventKey::of(last)?.mod_seq;
        head.floor = head.floor.max(head.oldest);
    }
    head.events = head.events.saturating_sub(DROP_AT_ONCE);
    oldest.into_iter().for_each(|key| txn.remove(key));
    Ok(())
}

/// Drops the history of a mailbox that is being purged. [`Applied::More`] if some is left.
pub(crate) fn purge(txn: &mut Txn<'_>, mailbox: MailboxId) -> Result<Applied, StoreError> {
    let Some(mut head) = head(&*txn, mailbox)? else { return Ok(Applied::Done) };
    drop_oldest(txn, mailbox, &mut head)?;
    if head.events > 0 {
        save(txn, mailbox, &head);
        return Ok(Applied::More);
    }
    txn.remove(keys::mailbox(keys::EMAIL_HISTORY, mailbox));
    Ok(Applied::Done)
}

impl Mailbox<'_, '_> {
    /// Applies [`Op::TrackEmails`](crate::Op::TrackEmails).
    pub(crate) fn track_emails(&mut self, secret: u128) -> Result<Applied, Stop> {
        if head(&*self.txn, self.id)?.is_none() {
            save(self.txn, self.id, &HistoryHead { secret, floor: ModSeq(0), oldest: ModSeq(0), events: 0 });
            // Every replica starts to build its index.
            self.list_changed();
        }
        Ok(Applied::Done)
    }

    /// Records that messages entered or left a folder. `mod_seq` is the folder's highest MODSEQ after that.
    pub(crate) fn record_emails<'m>(
        &mut self,
        folder: FolderId,
        mod_seq: ModSeq,
        entered: bool,
        messages: impl IntoIterator<Item = (Uid, &'m Message)>,
    ) -> Result<(), StoreError> {
        let Some(mut head) = head(&*self.txn, self.id)? else { return Ok(()) };
        let prefix = keys::mailbox(keys::EMAIL_EVENT, self.id);
        for (uid, message) in messages {
            let event = Event { entered, body: message.body, received: message.internal_date };
            self.txn.put(EventKey { mod_seq, folder, uid }.under(&prefix), records::encode(&event));
            head.events += 1;
        }
        while head.events >= MAX_EMAIL_EVENTS + DROP_AT_ONCE {
            drop_oldest(self.txn, self.id, &mut head)?;
        }
        save(self.txn, self.id, &head);
        Ok(())
    }

    /// Records that messages were taken out of a folder. Those with `\Deleted` left it when they got the flag.
    pub(crate) fn record_removal(
        &mut self,
        folder: FolderId,
        messages: &[(Uid, Message)],
    ) -> Result<(), StoreError> {
        let visible = messages.iter().filter(|(_, message)| !message.flags.deleted());
        let mod_seq = ModSeq(self.head.mod_seq);
        self.record_emails(folder, mod_seq, false, visible.map(|(uid, message)| (*uid, message)))
    }

    /// Records that a folder is deleted with these last messages, which otherwise takes no MODSEQ.
    pub(crate) fn record_folder_removal(
        &mut self,
        folder: FolderId,
        messages: &[(Uid, Message)],
    ) -> Result<(), StoreError> {
        if head(&*self.txn, self.id)?.is_none() {
            return Ok(());
        }
        self.next_mod_seq();
        self.record_removal(folder, messages)
    }

    /// Invalidates all earlier states, after a change that events cannot describe.
    pub(crate) fn forget_email_history(&mut self) -> Result<(), StoreError> {
        if let Some(head) = head(&*self.txn, self.id)? {
            save(self.txn, self.id, &HistoryHead { floor: ModSeq(self.head.mod_seq), ..head });
        }
        Ok(())
    }
}
