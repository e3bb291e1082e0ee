//! QUOTA over the mailbox API.

use quorumail_access::mailbox::{self, FolderKey};
use quorumail_imap::{Failure, QuotaRoot, Quotas};
use quorumail_opaque::async_impl;

use super::{OpenMailbox, failure};

fn root_out(mailbox::QuotaRoot { name, usage, quota }: mailbox::QuotaRoot) -> QuotaRoot {
    let limit = |limit: u64| (limit != 0).then_some(limit);
    let (max_bytes, max_messages) = (limit(quota.bytes), limit(quota.messages));
    QuotaRoot { name, bytes: usage.bytes, messages: usage.messages, max_bytes, max_messages }
}

#[async_impl]
impl Quotas for OpenMailbox {
    async fn root(&self, name: &str) -> Result<QuotaRoot, Failure> {
        self.0.quota_root(name).await.map(root_out).map_err(failure)
    }

    async fn root_of(&self, folder: &str) -> Result<Option<QuotaRoot>, Failure> {
        Ok(self.0.quota_root_of(folder).await.map_err(failure)?.map(root_out))
    }

    async fn deleted_bytes(&self, folder: u64) -> Result<u64, Failure> {
        self.0.deleted_bytes(FolderKey(folder)).await.map_err(failure)
    }
}
