//! Which keys of a partition belong to a mailbox, and which of their values name a body.

use std::ops::ControlFlow;

use crate::{
    BodyId, CommandId, MailboxId, StoreError,
    body_store::body_table::Body,
    database::{
        records::{self, Message},
        txn::{View, Visit},
    },
    keys, mailbox_data,
    mailboxes::{desk, email_history::Event, quarantine::Quarantined, vault::Kept},
};

/// The replicated tags whose keys start with a mailbox's id and move with it. Its record space moves as well.
const MOVED_TAGS: [u8; 26] = [
    keys::HEAD,
    keys::FOLDER,
    keys::FOLDER_NAME,
    keys::MESSAGE,
    keys::CHANGED,
    keys::VANISHED,
    keys::HOLES,
    keys::MARKED,
    keys::KEYWORDS,
    keys::RESTORE,
    keys::RESERVED,
    keys::IMPORTED,
    keys::VAULT,
    keys::KEPT,
    keys::QUARANTINE,
    keys::QUARANTINED,
    keys::QUARANTINED_IDENTITY,
    keys::SENT,
    keys::FLAG_BLOCK,
    keys::EMAIL_HISTORY,
    keys::EMAIL_EVENT,
    keys::MOVED_OUTCOME,
    keys::REDIRECTED,
    keys::LEGAL_HOLD,
    keys::KEEP_PERIOD,
    keys::KEPT_COPIES,
];

/// The mailbox whose id follows one of the [`MOVED_TAGS`].
pub(crate) fn keyed_mailbox(key: &[u8]) -> Option<MailboxId> {
    let (_, rest) = key.split_first().filter(|(tag, _)| MOVED_TAGS.contains(tag))?;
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
    MOVED_TAGS.into_iter().map(|tag| keys::mailbox(tag, mailbox)).chain(data).collect()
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
        Ok(match key.first() {
            Some(&keys::MESSAGE) => Some(Self::Message(records::decode(value)?)),
            Some(&keys::KEPT) => Some(Self::Kept(records::decode(value)?)),
            Some(&keys::QUARANTINED) => Some(Self::Quarantined(records::decode(value)?)),
            Some(&keys::EMAIL_EVENT) => Some(Self::Event(records::decode(value)?)),
            _ => None,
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

/// The body to which a moved key, or an entry of [`keys::MOVED_BODY`], holds a reference.
pub(crate) fn reference(key: &[u8], value: &[u8]) -> Result<Option<BodyId>, StoreError> {
    if key.first() == Some(&keys::MOVED_BODY) {
        return Ok(Some(records::decode::<Body>(value)?.id));
    }
    Ok(BodyUser::decode(key, value)?.filter(BodyUser::holds_reference).map(|user| user.body().id))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A new tag must be added to `MOVED_TAGS`, or here if its keys stay behind when a mailbox moves.
    #[test]
    fn every_tag_either_moves_or_stays() {
        use keys::*;
        let stays = |tag: u8| {
            is_local(&[tag])
                || matches!(
                    tag,
                    RECENT..=REMEMBERED
                        | COUNTERS..=TAGGED
                        | VAULT_TOTAL
                        | QUEUE..=BROUGHT_BACK
                        | QUEUE_PARAMETERS
                        | BODY..=CHUNKS
                        | LIST_HEAD..=LIST_OPENED | LIST_DIGEST
                        | GREYLIST | RECALL_BLOCKS
                        | REPORT | POST_HOLD
                        | BASE
                        | SUCCESSION..=DEMOTION
                        | RESERVED_ID..=FORK
                        | RESTORED_MAILBOX..=LAST_HOLD_CHANGE
                        | PREVIOUS_ADDRESSES..=PREVIOUS_DOMAINS
                        | PASSWORD..=SIGN_IN_RULES
                        | SHARED_BODY
                        | ACL..=SHARE_BINDING | EPOCHS..=STAFF
                        | SECURITY..=SESSIONS | PASSKEYS
                        | SEALED_TOTP | SIGN_ON
                        | MAIL_SETTINGS
                        | MOVE..=MOVE_CLEANUP
                )
        };
        for tag in (0..=u8::MAX).filter(|tag| is_known(*tag)) {
            let moves = MOVED_TAGS.contains(&tag) || matches!(tag, DESK_RECORD | DESK_SPACE);
            assert_ne!(moves, stays(tag), "{tag}");
        }
    }

    #[test]
    fn the_data_of_a_mailbox_with_a_longer_id_stays() {
        let space = mailbox_data::space(MailboxId(12));
        for key in [desk::record_key(&space, "a"), keys::text(keys::DESK_SPACE, &space)] {
            assert!(belongs(&key, MailboxId(12)) && !belongs(&key, MailboxId(1)));
        }
    }
}
