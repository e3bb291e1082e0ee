//! METADATA over the mailbox API.

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;
use quorumail_imap::{Failure, Metadata};

use super::{OpenMailbox, failure};

#[async_trait]
impl Metadata for OpenMailbox {
    async fn entries(&self, folder: Option<&str>) -> Result<BTreeMap<String, Bytes>, Failure> {
        self.0.metadata(folder).await.map_err(failure)
    }

    async fn set_entries(
        &self,
        folder: Option<&str>,
        entries: Vec<(String, Option<Bytes>)>,
    ) -> Result<bool, Failure> {
        self.0.set_metadata(folder, entries).await.map_err(failure)
    }
}
