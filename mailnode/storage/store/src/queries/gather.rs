//! The answer to [`Query::Messages`](crate::Query::Messages): records, octets and digests, up to a bound in bytes.

use std::ops::ControlFlow;

use bytes::Bytes;

use crate::{
    FolderId, FoundMessage, MailboxId, Octets, StoreError, Uid,
    body_store::{body_table, repair::Reads},
    database::{records::Message, txn::View},
    derived::digests::{Answering, Fresh},
    mailboxes::message_reader::MessageReader,
};

/// Messages whose cached digests are in memory at a time.
const WINDOW: usize = 128;

/// Collects the messages of one reply.
pub(crate) struct Gather<'a> {
    bodies: Reads<'a>,
    digests: Answering<'a>,
    octets: Octets,
    /// Bytes that still fit.
    left: u64,
    /// Whether the answer has a message.
    any: bool,
    found: Vec<Option<FoundMessage>>,
}

impl<'a> Gather<'a> {
    pub(crate) fn new(bodies: Reads<'a>, digests: Answering<'a>, octets: Octets, max_bytes: u32) -> Self {
        Self { bodies, digests, octets, left: max_bytes.into(), any: false, found: Vec::new() }
    }

    /// The first of the messages, and the digests that were computed for them.
    pub(crate) fn all<V: View>(
        mut self,
        view: &V,
        (mailbox, folder): (MailboxId, FolderId),
        uids: &[Uid],
    ) -> Result<(Vec<Option<FoundMessage>>, Vec<Fresh>), StoreError> {
        self.found.reserve(uids.len());
        let mut reader = MessageReader::new(view, mailbox, folder);
        for window in uids.chunks(if self.digests.any() { WINDOW } else { usize::MAX }) {
            self.digests.load(view, (mailbox, folder), window)?;
            let before = self.found.len();
            reader.each(window, |uid, message| {
                let found = match message {
                    Some(message) if self.is_full(&message) => return Ok(ControlFlow::Break(())),
                    Some(message) => {
                        match self.take(view, (mailbox, folder), uid, self.found.len() - before, &message) {
                            // The caller asks for the rest.
                            Err(error) if error.is_remote_miss() && self.any => {
                                return Ok(ControlFlow::Break(()));
                            }
                            Err(error) if error.is_remote_miss() => {
                                self.read_ahead(view, (mailbox, folder), &uids[self.found.len()..])?;
                                return Err(error);
                            }
                            taken => Some(taken?),
                        }
                    }
                    None => None,
                };
                self.found.push(found);
                Ok(ControlFlow::Continue(()))
            })?;
            if self.found.len() - before < window.len() {
                break;
            }
        }
        Ok((self.found, self.digests.fresh))
    }

    fn read_ahead<V: View>(
        &self,
        view: &V,
        (mailbox, folder): (MailboxId, FolderId),
        uids: &[Uid],
    ) -> Result<(), StoreError> {
        let prefix = match self.octets {
            Octets::Prefix(most) if !self.digests.any() => most,
            _ => u32::MAX,
        };
        let mut reader = MessageReader::new(view, mailbox, folder);
        let next = uids.iter().filter_map(|uid| Some(reader.get(*uid).ok()??.body.id));
        self.bodies.read_ahead(view, next, prefix, crate::cold_storage::remote::AHEAD_BYTES)
    }

    fn wanted(&self, message: &Message) -> u32 {
        match self.octets {
            Octets::Nothing => 0,
            Octets::Prefix(most) => message.body.len.min(most),
            Octets::Whole => message.body.len,
        }
    }

    fn is_full(&self, next: &Message) -> bool {
        let no_digest_fits = self.digests.any() && (self.left == 0 || self.digests.left == 0);
        self.any && (u64::from(self.wanted(next)) > self.left || no_digest_fits)
    }

    /// `position`: of the message in its window.
    fn take<V: View>(
        &mut self,
        view: &V,
        (mailbox, folder): (MailboxId, FolderId),
        uid: Uid,
        position: usize,
        message: &Message,
    ) -> Result<FoundMessage, StoreError> {
        let bodies = self.bodies;
        let mut read =
            |prefix| body_table::read(view, &bodies, message.body.id, prefix)?.map_err(StoreError::Bodies);
        let octets = match self.octets {
            Octets::Nothing => Bytes::new(),
            Octets::Prefix(_) => read(Some(self.wanted(message)))?,
            Octets::Whole => read(None)?,
        };
        self.digests.choose_versions(position, || body_table::has_remote_part(view, message.body.id))?;
        let mut digests = self.digests.of(uid, position, message.body.len, &octets, &mut read)?;
        for (digest, is_thread_id) in digests.iter_mut().zip(self.digests.thread_ids()) {
            if is_thread_id {
                crate::mailboxes::threads::resolve(view, mailbox, digest, &mut |prefix| {
                    self.digests.cached_header(view, (mailbox, folder), uid)?.map_or_else(|| read(prefix), Ok)
                })?;
            }
        }
        let answered = octets.len() + digests.iter().map(Bytes::len).sum::<usize>();
        self.left = self.left.saturating_sub(answered as u64);
        self.any = true;
        Ok(FoundMessage { meta: message.meta(uid), octets, digests })
    }
}
