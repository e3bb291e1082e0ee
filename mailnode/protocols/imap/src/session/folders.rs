//! CREATE, DELETE, RENAME, SUBSCRIBE and STATUS. RFC 9051 6.3.4 to 6.3.8 and 6.3.11; RFC 6154 (CREATE with USE).

use std::sync::Arc;

use super::{Done, Reply, Session, Stop, names::new_name};
use crate::{
    Folder, FolderCounts, Mailbox, Octets, SpecialUse,
    command::StatusItem,
    response::{self, Out, put},
};

/// Messages whose flags are read at once to count those with `\Deleted`.
const COUNTED_AT_ONCE: usize = 1000;

impl Session {
    pub(super) async fn create(
        &mut self,
        mailbox: Arc<dyn Mailbox>,
        folder: &str,
        special_use: &[SpecialUse],
    ) -> Done {
        let folder = new_name(folder)?;
        if special_use.len() > 1 {
            return Err(Reply::no("[USEATTR]", "a folder can have only one special-use attribute").into());
        }
        self.ask(mailbox.create(folder, special_use.first().copied())).await?;
        // RFC 8474 4.1. The folder exists now, even if it cannot be read, or not by this user.
        let id = self.ask(mailbox.folder(folder)).await.and_then(|folder| mailbox.object_id(&folder));
        Ok(Reply {
            code: id.map(|id| format!("[MAILBOXID ({id})]")).unwrap_or_default(),
            ..Reply::ok("created")
        })
    }

    pub(super) async fn delete(&mut self, mailbox: Arc<dyn Mailbox>, folder: &str) -> Done {
        if folder == "INBOX" {
            return Err(Reply::no("[CANNOT]", "INBOX cannot be deleted").into());
        }
        let selected = self.view.as_ref().map(|view| view.folder.id);
        let found = match self.ask(mailbox.folder(folder)).await {
            // RFC 4314 4: deleting a folder does not take the right to read it.
            Err(crate::Failure::ReadOnly) => None,
            found => Some(found?.id),
        };
        self.ask(mailbox.delete(folder)).await?;
        if selected == found {
            self.view = None;
        }
        Ok(Reply::ok("deleted"))
    }

    pub(super) async fn rename(&mut self, mailbox: Arc<dyn Mailbox>, from: &str, to: &str) -> Done {
        let to = new_name(to)?;
        self.ask(mailbox.rename(from, to)).await?;
        // INBOX keeps its name, and the new name of the selected folder is reported with its other changes.
        if from != "INBOX" && self.view.as_ref().is_none_or(|view| view.folder.name != from) {
            self.write_old_name(to, from);
        }
        self.sync_after(&mailbox).await?;
        Ok(Reply::ok("renamed"))
    }

    pub(super) async fn subscribe(
        &mut self,
        mailbox: Arc<dyn Mailbox>,
        folder: &str,
        subscribed: bool,
    ) -> Done {
        let folder = if subscribed { new_name(folder)? } else { folder };
        self.ask(mailbox.subscribe(folder, subscribed)).await?;
        Ok(Reply::ok(if subscribed { "subscribed" } else { "unsubscribed" }))
    }

    pub(super) async fn status(
        &mut self,
        mailbox: Arc<dyn Mailbox>,
        folder: &str,
        items: &[StatusItem],
    ) -> Done {
        let folder = self.ask(mailbox.folder(folder)).await?;
        if items.contains(&StatusItem::HighestModSeq) {
            self.use_condstore();
        }
        self.report_status(&mailbox, &folder, items).await?;
        Ok(Reply::ok("done"))
    }

    /// Writes `* STATUS`, after reading the counts that `folder` lacks if they are asked for.
    pub(super) async fn report_status(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        folder: &Folder,
        items: &[StatusItem],
    ) -> Result<(), Stop> {
        let deleted = items.contains(&StatusItem::Deleted);
        let mut counts = FolderCounts::default();
        if folder.messages > 0 && (deleted || items.contains(&StatusItem::Recent)) {
            let stored = match mailbox.folder_state() {
                Some(state) => self.ask(state.counts(folder.id)).await?,
                None => None,
            };
            match stored {
                Some(stored) => counts = stored,
                None if deleted => counts.deleted = self.count_deleted(mailbox, folder).await?,
                None => {}
            }
        }
        if let Some(view) = self.view.as_mut().filter(|view| view.folder.id == folder.id && !view.read_only) {
            // What this session has claimed is still recent in it.
            counts.recent = (counts.recent + view.count_recent()).min(folder.messages);
        }
        let mut deleted_bytes = 0;
        if items.contains(&StatusItem::DeletedStorage) {
            let quotas = mailbox.quotas().ok_or_else(|| Reply::bad("unknown STATUS item"))?;
            if folder.messages > 0 {
                deleted_bytes = self.ask(quotas.deleted_bytes(folder.id)).await?;
            }
        }
        let object_id =
            if items.contains(&StatusItem::MailboxId) { mailbox.object_id(folder)? } else { String::new() };
        write_status(
            &mut self.connection.out,
            folder,
            counts,
            deleted_bytes,
            &object_id,
            items,
            self.shared.config.max_message_size,
        );
        Ok(())
    }

    /// For a backend that has no such count.
    async fn count_deleted(&self, mailbox: &Arc<dyn Mailbox>, folder: &Folder) -> Result<u32, Stop> {
        let uids: Vec<u32> = self.ask(mailbox.select(&folder.name)).await?.uids.iter().collect();
        let (mut left, mut count) = (&uids[..], 0);
        while !left.is_empty() {
            let step = &left[..left.len().min(COUNTED_AT_ONCE)];
            let found = self.ask(mailbox.messages(folder.id, step, Octets::Nothing, &[])).await?;
            left = &left[found.len().clamp(1, step.len())..];
            for found in found.into_iter().flatten() {
                count += u32::from(found.message.flags.contains("\\Deleted"));
            }
        }
        Ok(count)
    }
}

fn write_status(
    out: &mut Out,
    folder: &Folder,
    counts: FolderCounts,
    deleted_bytes: u64,
    object_id: &str,
    items: &[StatusItem],
    append_limit: usize,
) {
    out.put(b"* STATUS ");
    response::folder(out, &folder.name);
    out.put(b" (");
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            out.put(b" ");
        }
        match item {
            StatusItem::Messages => put!(out, "MESSAGES {}", folder.messages),
            StatusItem::Recent => put!(out, "RECENT {}", counts.recent),
            StatusItem::Deleted => put!(out, "DELETED {}", counts.deleted),
            StatusItem::DeletedStorage => put!(out, "DELETED-STORAGE {deleted_bytes}"),
            StatusItem::UidNext => put!(out, "UIDNEXT {}", folder.uid_next),
            StatusItem::UidValidity => put!(out, "UIDVALIDITY {}", folder.uid_validity),
            StatusItem::Unseen => put!(out, "UNSEEN {}", folder.unseen),
            StatusItem::Size => put!(out, "SIZE {}", folder.bytes),
            StatusItem::HighestModSeq => put!(out, "HIGHESTMODSEQ {}", folder.highest_mod_seq),
            StatusItem::MailboxId => put!(out, "MAILBOXID ({object_id})"),
            StatusItem::AppendLimit => put!(out, "APPENDLIMIT {append_limit}"),
        }
    }
    out.put(b")\r\n");
}
