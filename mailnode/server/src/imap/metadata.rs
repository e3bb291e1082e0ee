//! METADATA over the mailbox API.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorumail_imap::{Failure, Metadata};
use quorumail_opaque::async_impl;

use super::{OpenMailbox, failure};

#[async_impl]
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
