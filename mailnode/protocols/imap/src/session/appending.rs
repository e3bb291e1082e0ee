//! Stores the messages of APPEND and REPLACE. RFC 9051 6.3.12, RFC 3502, RFC 8508, RFC 4315 3 (APPENDUID).

use std::{sync::Arc, time::Instant};

use bytes::Bytes;
use quorumail_listener::pipelining;
use quorumail_memory::Reservation;

use super::{
    Done, Reply, Session, Stop, or_try_create,
    upload::{Batch, Upload},
};
use crate::{
    Appending, Closed, Mailbox, NewMessage, codec,
    parse::{self, append::Replaced},
    response::put,
};

fn backend(mailbox: &Arc<dyn Mailbox>) -> Result<&dyn Appending, Reply> {
    mailbox.appending().ok_or_else(|| Reply::bad("unknown command"))
}

impl Session {
    /// Serves an APPEND or REPLACE, given its first line.
    pub(super) async fn append(&mut self, mailbox: Arc<dyn Mailbox>, line: Bytes) -> Result<(), Closed> {
        let tag = parse::tag_of(&line).unwrap_or_else(|| "*".to_owned());
        let name = if codec::is_command(&line, "APPEND") { "APPEND" } else { "REPLACE" };
        let received = self.receive(&mailbox, line).await;
        let (began, scope) = (Instant::now(), self.read_scope());
        let done = match received {
            Ok(upload) => pipelining::run(scope, Box::pin(self.store_upload(&mailbox, upload))).await,
            Err(stop) => Err(stop),
        };
        self.complete(&tag, name, began, done).map(drop)
    }

    async fn store_upload(&mut self, mailbox: &Arc<dyn Mailbox>, mut upload: Upload) -> Done {
        self.normalize_name(mailbox, &mut upload.folder).await;
        let Upload { folder, replaced, batches, messages, .. } = upload;
        match replaced {
            Some(old) => self.replace(mailbox, &old, &folder, batches).await,
            None => self.add(mailbox, &folder, batches, messages).await,
        }
    }

    async fn add(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        folder: &str,
        batches: Vec<Batch>,
        count: usize,
    ) -> Done {
        let code = if count == 1 {
            let (NewMessage { flags, date, body }, _memory) = self.only_message(batches).await?;
            let appended = self.ask(mailbox.append(folder, flags, date, body)).await;
            let (validity, uid) = appended.map_err(or_try_create)?;
            format!("[APPENDUID {validity} {uid}]")
        } else {
            let mut transaction = self.ask(backend(mailbox)?.begin(folder)).await.map_err(or_try_create)?;
            for batch in batches {
                let (messages, _memory) = batch.load(self.shared.config.max_message_size).await?;
                self.ask(transaction.stage(messages)).await?;
            }
            let (validity, first) = self.ask(transaction.commit()).await.map_err(or_try_create)?;
            format!("[APPENDUID {validity} {first}:{}]", first as usize + count - 1)
        };
        // The memory has been released: what follows waits for the client.
        self.sync_after(mailbox).await?;
        Ok(Reply { code, ..Reply::ok("appended") })
    }

    /// Refuses a REPLACE that cannot succeed, before the client sends the message.
    pub(super) fn check_replaceable(&mut self, mailbox: &Arc<dyn Mailbox>) -> Result<(), Stop> {
        backend(mailbox)?;
        if self.view.is_none() {
            return Err(Reply::bad("REPLACE needs a selected folder").into());
        }
        self.writable()
    }

    async fn replace(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        old: &Replaced,
        to: &str,
        batches: Vec<Batch>,
    ) -> Done {
        let numbers = self.begin(mailbox, &old.set, old.uid).await?;
        let view = self.selected();
        let uid = numbers.iter().next().map(|number| view.uid_of(number)).filter(|uid| !view.is_gone(*uid));
        let uid = uid.ok_or_else(|| Reply::no("[EXPUNGEISSUED]", "the message to replace does not exist"))?;
        let folder = view.folder.id;
        let (message, memory) = self.only_message(batches).await?;
        let replaced = self.ask(backend(mailbox)?.replace(folder, uid, to, message)).await;
        drop(memory);
        let (validity, new) = replaced.map_err(or_try_create)?;
        // RFC 8508 4.3: APPENDUID and EXISTS come before the EXPUNGE.
        put!(&mut self.connection.out, "* OK [APPENDUID {validity} {new}] replacement stored\r\n");
        if let Err(Stop::Closed(closed)) = self.sync(mailbox, false).await {
            return Err(closed.into());
        }
        self.sync_after(mailbox).await?;
        Ok(Reply::ok("replaced"))
    }

    async fn only_message(&self, mut batches: Vec<Batch>) -> Result<(NewMessage, Reservation), Stop> {
        let batch = batches.pop().expect("the parser requires a message");
        let (mut messages, memory) = batch.load(self.shared.config.max_message_size).await?;
        Ok((messages.pop().expect("a batch has a message"), memory))
    }
}
