//! Recent messages, the first unseen one, and subscriptions by name.

use quorumail_access::mailbox::FolderKey;
use quorumail_imap::{Failure, FolderCounts, FolderMarks, FolderState, Selection};
use quorumail_opaque::async_impl;
use quorumail_store::Uid;

use super::{OpenMailbox, failure, selection_out};

#[async_impl]
impl FolderState for OpenMailbox {
    async fn select_marked(&self, name: &str) -> Result<(Selection, Option<FolderMarks>), Failure> {
        let (selection, marks) = self.0.select_marked(name).await.map_err(failure)?;
        let marks = marks.map(|marks| FolderMarks {
            recent_from: marks.recent_from.0,
            first_unseen: marks.first_unseen.map(|uid| uid.0),
        });
        Ok((selection_out(selection), marks))
    }

    async fn counts(&self, folder: u64) -> Result<Option<FolderCounts>, Failure> {
        let counts = self.0.counts(FolderKey(folder)).await.map_err(failure)?;
        Ok(counts.map(|counts| FolderCounts {
            recent_from: counts.recent_from.0,
            recent: counts.recent,
            deleted: counts.deleted,
        }))
    }

    async fn claim_recent(&self, folder: u64, expected: u32, uid_next: u32) -> Result<u32, Failure> {
        let first = self.0.claim_recent(FolderKey(folder), Uid(expected), Uid(uid_next)).await;
        first.map(|uid| uid.0).map_err(failure)
    }

    async fn subscriptions(&self) -> Result<Vec<String>, Failure> {
        self.0.subscriptions().await.map_err(failure)
    }
}
