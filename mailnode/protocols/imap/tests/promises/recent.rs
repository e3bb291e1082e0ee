//! `\Recent` when the backend cannot write.

use std::sync::atomic::Ordering;

use async_trait::async_trait;
use quorumail_imap::{Failure, FolderCounts, FolderMarks, FolderState, Mailbox, Selection};

use crate::testkit::{Server, Store};

/// No message has been claimed, and no claim ever ends.
#[async_trait]
impl FolderState for Store {
    async fn select_marked(&self, name: &str) -> Result<(Selection, Option<FolderMarks>), Failure> {
        Ok((self.select(name).await?, Some(FolderMarks { recent_from: 1, first_unseen: None })))
    }

    async fn counts(&self, _: u64) -> Result<Option<FolderCounts>, Failure> {
        Ok(None)
    }

    async fn claim_recent(&self, _: u64, _: u32, _: u32) -> Result<u32, Failure> {
        std::future::pending().await
    }

    async fn subscriptions(&self) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }
}

#[tokio::test]
async fn select_succeeds_while_the_claim_cannot_be_written() {
    let server = Server::start().await;
    server.memory.claims_hang.store(true, Ordering::Relaxed);
    let mut client = server.login().await;
    client.append("INBOX", "\\Deleted", "Subject: a\r\n\r\n").await;
    assert!(client.ok("SELECT INBOX").await.contains(&"* 1 RECENT".to_owned()));
    assert_eq!(client.ok("SEARCH RECENT").await, ["* SEARCH 1"]);
    assert_eq!(client.ok("STATUS INBOX (RECENT DELETED)").await, ["* STATUS INBOX (RECENT 1 DELETED 1)"]);
}
