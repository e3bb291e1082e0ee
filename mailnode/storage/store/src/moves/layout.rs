//! Which keys of a partition belong to a mailbox, and which of their values name a body.

use std::ops::ControlFlow;

use crate::{
    BodyId, CommandId, MailboxId, StoreError,
    body_store::body_table::Body,
    database::{
        records::{self, Message},
        txn::{View, Visit},
    },
    keys::{self, BodyHolder, Owner},
    mailbox_data,
    mailboxes::{desk, email_history::Event, quarantine::Quarantined, vault::Kept},
};

/// The mailbox whose id follows the tag, if the key moves with it.
pub(crate) fn keyed_mailbox(key: &[u8]) -> Option<MailboxId> {
    let (_, rest) = key.split_first().filter(|(tag, _)| keys::owner_of(**tag) == Some(Owner::Mailbox))?;
    rest.first_chunk::<8>().map(|id| MailboxId(u64::from_be_bytes(*id)))
}

/// Whether a key moves with the mailbox.
pub(crate) fn belongs(key: &[u8], mailbox: MailboxId) -> bool {
    match key.first() {
        Some(&keys::DESK_RECORD) => key.starts_with(&desk::record_key(&mailbox_data::space(mailbox), "")),
        Some(&keys::DESK_SPACE) => key[1..] == *mailbox_data::space(mailbox).as_bytes(),
        _ => keyed_mailbox(key) == Some(mailbox),
    }
}

/// The prefixes of all keys that move with the mailbox, for [`walk`].
pub(crate) fn prefixes(mailbox: MailboxId) -> Vec<Vec<u8>> {
    let space = mailbox_data::space(mailbox);
    let data = [desk::record_key(&space, ""), keys::text(keys::DESK_SPACE, &space)];
    keys::of_mailbox().map(|tag| keys::mailbox(tag, mailbox)).chain(data).collect()
}

/// Visits the keys above `after` that have one of the prefixes, ascending. Returns whether it reached the end.
pub(crate) fn walk(
    view: &impl View,
    mut prefixes: Vec<Vec<u8>>,
    after: &[u8],
    visit: &mut Visit<'_>,
) -> Result<bool, StoreError> {
    prefixes.sort_unstable();
    for prefix in prefixes {
        let from = if after.starts_with(&prefix) {
            [after, &[0]].concat()
        } else if after < prefix.as_slice() {
            prefix.clone()
        } else {
            continue;
        };
        let mut is_stopped = false;
        view.scan(&prefix, &from, &mut |key, value| {
            // A whole key, with which those of mailboxes with longer ids begin.
            if prefix[0] == keys::DESK_SPACE && key != prefix.as_slice() {
                return Ok(ControlFlow::Break(()));
            }
            let flow = visit(key, value)?;
            is_stopped = flow.is_break();
            Ok(flow)
        })?;
        if is_stopped {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The key of the source's `number`th change, counted from 1.
pub(super) fn log_key(mailbox: MailboxId, number: u64) -> Vec<u8> {
    [&keys::mailbox(keys::MOVE_LOG, mailbox)[..], &number.to_be_bytes()].concat()
}

/// The key under which the target finds its copy of a body of the source.
pub(super) fn body_key(mailbox: MailboxId, source: BodyId) -> Vec<u8> {
    [&keys::mailbox(keys::MOVED_BODY, mailbox)[..], &source.0.to_be_bytes()].concat()
}

pub(super) fn outcome_key(mailbox: MailboxId, id: CommandId) -> Vec<u8> {
    [&keys::mailbox(keys::MOVED_OUTCOME, mailbox)[..], &id.0.to_be_bytes()].concat()
}

/// A moved value that names a body.
pub(super) enum BodyUser {
    Message(Message),
    Kept(Kept),
    Quarantined(Quarantined),
    /// Holds no reference: its body may be gone.
    Event(Event),
}

impl BodyUser {
    /// `None` for a key of another kind.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Option<Self>, StoreError> {
        use BodyHolder::{Chunk, DigestPost, MovedBody, Posted, Queued};
        Ok(match key.first().and_then(|tag| keys::body_holder(*tag)) {
            Some(BodyHolder::Message) => Some(Self::Message(records::decode(value)?)),
            Some(BodyHolder::Kept) => Some(Self::Kept(records::decode(value)?)),
            Some(BodyHolder::Quarantined) => Some(Self::Quarantined(records::decode(value)?)),
            Some(BodyHolder::Event) => Some(Self::Event(records::decode(value)?)),
            Some(Queued | Posted | DigestPost | Chunk | MovedBody) | None => None,
        })
    }

    pub(super) fn body(&self) -> Body {
        match self {
            Self::Message(Message { body, .. })
            | Self::Kept(Kept { body, .. })
            | Self::Event(Event { body, .. }) => *body,
            Self::Quarantined(held) => Body { id: held.body, len: held.message.size },
        }
    }

    pub(super) fn holds_reference(&self) -> bool {
        !matches!(self, Self::Event(_))
    }

    /// The value with another body id.
    pub(super) fn encode_with(self, id: BodyId) -> Vec<u8> {
        let body = Body { id, ..self.body() };
        match self {
            Self::Message(message) => records::encode(&Message { body, ..message }),
            Self::Kept(kept) => records::encode(&Kept { body, ..kept }),
            Self::Quarantined(held) => records::encode(&Quarantined { body: id, ..held }),
            Self::Event(event) => records::encode(&Event { body, ..event }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_data_of_a_mailbox_with_a_longer_id_stays() {
        let space = mailbox_data::space(MailboxId(12));
        for key in [desk::record_key(&space, "a"), keys::text(keys::DESK_SPACE, &space)] {
            assert!(belongs(&key, MailboxId(12)) && !belongs(&key, MailboxId(1)));
        }
    }
}
