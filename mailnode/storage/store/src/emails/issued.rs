//! Compares a state that a user was given with the present, while a command is applied. It reads only replicated data,
//! never the email index.

use std::{collections::BTreeSet, ops::ControlFlow};

use super::{
    reader::guest_point,
    state::{Point, Signer, State},
};
use crate::{
    FolderId, MailboxId, MessageKey, StoreError,
    database::{
        records,
        txn::{Txn, View},
    },
    keys,
    mailboxes::{
        email_history::{self, Event, EventKey},
        folders,
        message_reader::MessageReader,
    },
};

/// A state since which the history is complete.
pub(crate) struct IssuedState {
    mailbox: MailboxId,
    point: Point,
    /// Whether nothing has changed in the folders that it covers.
    pub(crate) is_current: bool,
}

impl IssuedState {
    /// `None` for a state that is foreign, intermediate or older than the history.
    pub(crate) fn verify(
        txn: &Txn<'_>,
        mailbox: MailboxId,
        viewer: MailboxId,
        text: &str,
    ) -> Result<Option<Self>, StoreError> {
        let Some(history) = email_history::head(txn, mailbox)? else { return Ok(None) };
        let signer = Signer { secret: history.secret, viewer };
        let Some(State { point, ahead: None }) = signer.verify(text) else { return Ok(None) };
        let is_current = match &point.folders {
            None => folders::mailbox_head(txn, mailbox)?.unwrap_or_default().mod_seq == point.mod_seq.0,
            Some(ranges) => {
                let visible = ranges.iter().flat_map(|(first, last)| *first..=*last).map(FolderId).collect();
                guest_point(txn, mailbox, &visible, history.floor)? == point
            }
        };
        Ok((point.mod_seq >= history.floor).then_some(Self { mailbox, point, is_current }))
    }

    /// Whether [`Precondition::Messages`](crate::Precondition::Messages) holds.
    pub(crate) fn still_describes(
        &self,
        txn: &Txn<'_>,
        present: &[MessageKey],
        unchanged: &[MessageKey],
    ) -> Result<bool, StoreError> {
        if self.is_current {
            return Ok(true);
        }
        let mut bodies = BTreeSet::new();
        for (messages, may_change) in [(present, true), (unchanged, false)] {
            for key in messages {
                let message = MessageReader::new(txn, self.mailbox, key.folder).get(key.uid)?;
                let Some(message) =
                    message.filter(|message| may_change || message.mod_seq <= self.point.mod_seq)
                else {
                    return Ok(false);
                };
                bodies.insert(message.body.id.0);
            }
        }
        // Copies share their body. Setting or clearing `\Deleted` is an event too.
        let prefix = keys::mailbox(keys::EMAIL_EVENT, self.mailbox);
        let mut has_moved = false;
        txn.scan(
            &prefix,
            &EventKey::first_of(self.point.mod_seq.0 + 1).under(&prefix),
            &mut |key, value| {
                has_moved = self.point.sees(EventKey::of(key)?.folder)
                    && bodies.contains(&records::decode::<Event>(value)?.body.id.0);
                Ok(if has_moved { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            },
        )?;
        Ok(!has_moved)
    }
}
