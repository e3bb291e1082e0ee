//! The backend of METADATA (RFC 5464).

use std::collections::BTreeMap;

use async_trait::async_trait;
use bytes::Bytes;

use super::Failure;

/// Stores annotations. Entry names are in lower case and start with `/private/` or `/shared/`. Without a folder, they
/// are the server's entries.
#[async_trait]
pub trait Metadata: Send + Sync {
    /// The shared entries, and the private entries of this user.
    async fn entries(&self, folder: Option<&str>) -> Result<BTreeMap<String, Bytes>, Failure>;

    /// Sets or removes all of these entries, or none. Returns false if there is no room for them.
    async fn set_entries(
        &self,
        folder: Option<&str>,
        entries: Vec<(String, Option<Bytes>)>,
    ) -> Result<bool, Failure>;
}
