//! Maildirs and mboxes that a mailbox is exported into.

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_model::{Flag, MessageMeta, ModSeq, Timestamp, Uid, UidValidity};
use quorumail_proto::admin::{MailFolder, MailMessage};
use quorumail_restore::{
    RestoreError,
    restore::{
        files::{Files, Writer},
        joined,
    },
};

use super::{Destination, ExportError};
use crate::migration::Moved;

/// Files that take one mailbox.
pub struct Written {
    /// Lent to the threads that may block.
    writer: Option<Box<dyn Writer>>,
}

impl Written {
    /// Nothing is written yet. Of an mbox with one folder alone, the path is that of its file.
    pub fn new(files: &Files, address: &str, one_folder: bool) -> Self {
        Self { writer: Some(files.writer(&address.to_lowercase(), one_folder)) }
    }

    async fn with_writer<T: Send + 'static>(
        &mut self,
        act: impl FnOnce(&mut dyn Writer) -> Result<T, RestoreError> + Send + 'static,
    ) -> Result<T, ExportError> {
        let mut writer = self.writer.take().expect("it is given back after each use");
        let (writer, done) = joined(
            tokio::task::spawn_blocking(move || {
                let done = act(writer.as_mut());
                Ok::<_, RestoreError>((writer, done))
            })
            .await,
        )?;
        self.writer = Some(writer);
        Ok(done?)
    }
}

#[async_trait]
impl Destination for Written {
    async fn folder(&mut self, folder: &MailFolder, _: &mut Moved) -> Result<(), ExportError> {
        let (uid_validity, name) = (UidValidity(folder.uid_validity), folder.name.clone());
        self.with_writer(move |writer| writer.folder(uid_validity, &name)).await
    }

    async fn message(
        &mut self,
        message: MailMessage,
        body: Bytes,
        exported: &mut Moved,
    ) -> Result<(), ExportError> {
        let meta = MessageMeta {
            uid: Uid(message.uid),
            mod_seq: ModSeq(message.mod_seq),
            flags: message.flags.into_iter().map(Flag).collect(),
            internal_date: Timestamp(message.internal_date),
            size: u32::try_from(message.size).unwrap_or(u32::MAX),
        };
        match self.with_writer(move |writer| writer.message(&meta, &body)).await? {
            true => {
                exported.messages += 1;
                exported.bytes += message.size;
            }
            false => exported.already_there += 1,
        }
        Ok(())
    }

    async fn end(&mut self, _: &mut Moved) -> Result<(), ExportError> {
        let Some(writer) = self.writer.take() else { return Ok(()) };
        Ok(joined(tokio::task::spawn_blocking(move || writer.end()).await)?)
    }
}
