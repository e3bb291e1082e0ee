//! MULTIAPPEND and REPLACE over the mailbox API.

use quorumail_access::mailbox::{self, FolderKey};
use quorumail_imap::{AppendTransaction, Appending, Failure, NewMessage};
use quorumail_opaque::async_impl;
use quorumail_store::{Timestamp, Uid};

use super::{OpenMailbox, failure, flags_in};

struct Transaction<'a>(mailbox::AppendTransaction<'a>);

fn message_in(NewMessage { flags, date, body }: NewMessage) -> mailbox::NewMessage {
    mailbox::NewMessage { flags: flags_in(flags), date: date.map(Timestamp), body }
}

#[async_impl]
impl Appending for OpenMailbox {
    async fn begin<'a>(&'a self, folder: &str) -> Result<Box<dyn AppendTransaction + 'a>, Failure> {
        Ok(Box::new(Transaction(self.0.begin_append(folder).await.map_err(failure)?)))
    }

    async fn replace(
        &self,
        folder: u64,
        uid: u32,
        to: &str,
        message: NewMessage,
    ) -> Result<(u32, u32), Failure> {
        let replaced = self.0.replace(FolderKey(folder), Uid(uid), to, message_in(message)).await;
        replaced.map(|(uid_validity, uid)| (uid_validity.0, uid.0)).map_err(failure)
    }
}

#[async_impl]
impl AppendTransaction for Transaction<'_> {
    async fn stage(&mut self, messages: Vec<NewMessage>) -> Result<(), Failure> {
        let messages = messages.into_iter().map(message_in).collect();
        self.0.stage(messages).await.map_err(failure)
    }

    async fn commit(&mut self) -> Result<(u32, u32), Failure> {
        self.0.commit().await.map(|(uid_validity, uid)| (uid_validity.0, uid.0)).map_err(failure)
    }
}
