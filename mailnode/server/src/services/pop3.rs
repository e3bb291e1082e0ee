//! The POP3 adapter: presents a user's INBOX as a maildrop.

use std::{net::IpAddr, ops::Range, sync::Arc};

use bytes::Bytes;
use quorumail_access::{
    auth::Reader,
    groups::INBOX,
    mailbox::{self, Folder, Mailbox, MailboxError},
    read_scope,
};
use quorumail_listener::{pipelining::ReadScope, session::LoginFailure};
use quorumail_memory::{Budget, Reservation};
use quorumail_opaque::async_impl;
use quorumail_pop3::{Body, Maildrop, Message, Server, Unavailable};
use quorumail_store::{Flag, Octets, StoreFlags, Uid};
use tokio_util::sync::CancellationToken;

use super::Services;

/// Messages whose sizes one query reads.
const LIST_BATCH: usize = 2000;
/// Memory that a session takes for each message: its entry, and the session's marks.
const BYTES_PER_MESSAGE: usize = size_of::<Message>() + 2;

pub(super) fn server(services: Arc<Services>) -> Server {
    Server::new(services.config.hostname.to_string(), services)
}

#[async_impl]
impl quorumail_pop3::Backend for Services {
    async fn login(
        &self,
        user: &str,
        password: &str,
        remote: IpAddr,
    ) -> Result<(Box<dyn Maildrop>, CancellationToken), LoginFailure> {
        let (account, revocation) = self.log_in(Reader::Pop3, user, password, remote).await?;
        let inbox = read_scope::run(async {
            let mailbox = self.mailboxes.open(&account).await?;
            Inbox::list(mailbox, self.mailboxes.groups.memory()).await
        })
        .await;
        Ok((Box::new(inbox.map_err(|_| LoginFailure::Unavailable)?), revocation))
    }

    fn memory(&self) -> Arc<Budget> {
        Arc::clone(self.mailboxes.groups.memory())
    }
}

struct Inbox {
    mailbox: Mailbox,
    folder: Folder,
    messages: Vec<Message>,
    _memory: Reservation,
}

impl Inbox {
    async fn list(mailbox: Mailbox, budget: &Budget) -> Result<Self, MailboxError> {
        let selection = mailbox.select(INBOX).await?;
        let (folder, count) =
            (selection.folder, selection.uids.iter().map(|(a, b)| (b.0 - a.0) as usize + 1).sum::<usize>());
        let memory = budget.try_send(count * BYTES_PER_MESSAGE).map_err(|_| MailboxError::Unavailable)?;
        let mut uids = each_uid(selection.uids);
        let (mut batch, mut messages) = (Vec::new(), Vec::with_capacity(count));
        loop {
            batch.extend(uids.by_ref().take(LIST_BATCH - batch.len()));
            if batch.is_empty() {
                return Ok(Self { mailbox, folder, messages, _memory: memory });
            }
            let found = mailbox.messages(folder.id, &batch, Octets::Nothing, Vec::new()).await?;
            batch.drain(..found.len().clamp(1, batch.len()));
            messages.extend(
                found
                    .into_iter()
                    .flatten()
                    .map(|found| Message { uid: found.meta.uid.0, size: found.meta.size }),
            );
        }
    }

    async fn add_flag(&self, uids: &[u32], flag: &str) -> Result<(), MailboxError> {
        // A restore may have given the UIDs to other messages since the login.
        if self.mailbox.folder(INBOX).await?.uid_validity != self.folder.uid_validity {
            return Err(MailboxError::NonExistent);
        }
        let uids: Vec<Uid> = uids.iter().copied().map(Uid).collect();
        self.mailbox
            .store(self.folder.id, &uids, StoreFlags::Add, [Flag(flag.to_owned())].into(), None)
            .await?;
        Ok(())
    }
}

fn each_uid(ranges: Vec<(Uid, Uid)>) -> impl Iterator<Item = Uid> + Send {
    ranges.into_iter().flat_map(|(first, last)| first.0..=last.0).map(Uid)
}

#[async_impl]
impl Maildrop for Inbox {
    fn uid_validity(&self) -> u32 {
        self.folder.uid_validity.0
    }

    fn messages(&self) -> &[Message] {
        &self.messages
    }

    fn read_scope(&self) -> Option<Arc<dyn ReadScope>> {
        Some(crate::read_scope::begin())
    }

    async fn body(&self, uid: u32) -> Result<Option<Box<dyn Body>>, Unavailable> {
        let body = self.mailbox.body(self.folder.id, Uid(uid)).await.map_err(|_| Unavailable)?;
        Ok(body.map(|body| Box::new(StoredBody(body)) as Box<dyn Body>))
    }

    async fn remove(&self, uids: &[u32]) -> Result<(), Unavailable> {
        let uids: Vec<Uid> = uids.iter().copied().map(Uid).collect();
        self.mailbox.remove(&self.folder, &uids).await.map(drop).map_err(|_| Unavailable)
    }

    async fn mark_seen(&self, uids: &[u32]) -> Result<(), Unavailable> {
        self.add_flag(uids, "\\Seen").await.map_err(|_| Unavailable)
    }
}

struct StoredBody(mailbox::Body);

#[async_impl]
impl Body for StoredBody {
    async fn read(&self, range: Range<u32>) -> Result<Bytes, Unavailable> {
        self.0.read(range).await.ok().flatten().ok_or(Unavailable)
    }
}
