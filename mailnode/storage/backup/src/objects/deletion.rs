//! Deletes objects, on stores that may refuse to, ignore the request, or keep the objects as noncurrent versions.
//!
//! Locks, pins and markers must end even if the credentials cannot delete. They are then overwritten with a tombstone,
//! which readers treat as an absent object and a prune deletes.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, stream};
use object_store::{GetOptions, ObjectStore, ObjectStoreExt, path::Path};
use quorumail_opaque::boxed;

use super::{Listed, Objects, Place, in_full};
use crate::{
    RepositoryError,
    bucket::{Request, is_unsupported},
};

/// No valid object has this length. It is not empty, because markers are, and so is a file that a crash truncated.
pub(crate) const TOMBSTONE: &[u8] = b"deleted\n";
/// The action in the errors of a deletion.
pub(super) const DELETING: &str = "deleting";
/// Exists only during [`Objects::keeps_deleted`].
const VERSION_PROBE: &str = "version-probe";

impl Listed {
    pub(crate) fn is_tombstone(&self) -> bool {
        self.bytes == TOMBSTONE.len() as u64
    }
}

/// Whether the reply to a deletion says that a policy or a retention period forbids it.
pub(super) fn is_refusal(reply: &str) -> bool {
    const REFUSALS: [&str; 9] = [
        "AccessDenied",
        "403 Forbidden",
        "MethodNotAllowed",
        "405 Method Not Allowed",
        "451 Unavailable For Legal Reasons",
        "WORM protected",
        "ObjectLocked",
        // For a part of a batch, Azure reports only the status; 409 if the blob is immutable.
        "(code: 403)",
        "(code: 409)",
    ];
    const BAD_CREDENTIALS: [&str; 3] =
        ["InvalidAccessKeyId", "SignatureDoesNotMatch", "AuthenticationFailed"];
    let has = |code: &&str| reply.contains(code);
    REFUSALS.iter().any(has) && !BAD_CREDENTIALS.iter().any(has)
}

impl Objects {
    /// Deletes an object, if it exists.
    pub(crate) async fn delete(&self, name: &str) -> Result<(), RepositoryError> {
        self.delete_all(&[name.to_owned()]).await
    }

    /// Deletes up to 1,000 objects, some of which may not exist. That takes one request for S3, one per 256 objects for
    /// Azure, and one per object for Google.
    #[boxed]
    pub(crate) async fn delete_all(&self, names: &[String]) -> Result<(), RepositoryError> {
        let paths: Vec<Path> = names.iter().map(|name| self.path(name)).collect();
        let first = names.first().map(String::as_str).unwrap_or_default();
        let delete = |store: Arc<dyn ObjectStore>| {
            let mut removed = store.delete_stream(stream::iter(paths.clone()).map(Ok).boxed());
            async move {
                while let Some(result) = removed.next().await {
                    match result {
                        Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                        // Garage reports each absent key of a bulk deletion as an error.
                        Err(error) if in_full(&error).contains("(code: NoSuchKey)") => {}
                        Err(error) => return Err(error),
                    }
                }
                Ok(())
            }
        };
        self.retrying(DELETING, first, || self.send(Request::Delete, delete)).await
    }

    /// Fails if one of `names` still exists. Lists those that start with `prefix` and sort after `after`.
    pub(crate) async fn confirm_deleted(
        &self,
        prefix: &str,
        mut after: Option<String>,
        names: &[String],
    ) -> Result<(), RepositoryError> {
        let names: BTreeSet<&str> =
            names.iter().map(String::as_str).filter(|name| name.starts_with(prefix)).collect();
        while names.last().is_some_and(|last| after.as_deref() < Some(*last)) {
            let page = self.page(prefix, after.as_deref()).await?;
            for Listed { name, .. } in &page.objects {
                // A listing may lag behind a deletion.
                if names.contains(name.as_str()) && self.has(name).await? {
                    let reply = "the store reported success, but the object still exists";
                    return Err(RepositoryError::deletion_refused(&self.location, name, reply));
                }
            }
            let Some(last) = page.last else { break };
            after = Some(last);
        }
        Ok(())
    }

    /// Deletes an object, or else overwrites it with a tombstone. Returns whether a tombstone remains.
    #[boxed]
    pub(crate) async fn discard(&self, name: &str) -> Result<bool, RepositoryError> {
        match self.delete(name).await {
            Err(error @ RepositoryError::Unreachable { .. }) => return Err(error),
            Err(error) => tracing::debug!(name, %error, "failed to delete an object; writing a tombstone"),
            Ok(()) => {}
        }
        let Some(bytes) = self.size(name).await? else { return Ok(false) };
        if bytes != TOMBSTONE.len() as u64 {
            self.put(name, Bytes::from_static(TOMBSTONE)).await?;
        }
        Ok(true)
    }

    /// Whether an object exists and is not a tombstone.
    pub(crate) async fn is_live(&self, name: &str) -> Result<bool, RepositoryError> {
        Ok(self.size(name).await?.is_some_and(|bytes| bytes != TOMBSTONE.len() as u64))
    }

    /// Lists the objects below `prefix` that are not tombstones.
    pub(crate) async fn list_live(&self, prefix: &str) -> Result<Vec<Listed>, RepositoryError> {
        let mut found = self.list(prefix).await?;
        found.retain(|listed| !listed.is_tombstone());
        Ok(found)
    }

    /// Whether a deleted object remains as a version. Tries it, which needs no right to read the bucket's settings.
    #[boxed]
    pub(crate) async fn keeps_deleted(&self) -> Result<bool, RepositoryError> {
        if matches!(self.place, Place::Directory(_)) {
            return Ok(false);
        }
        self.put(VERSION_PROBE, Bytes::from_static(TOMBSTONE)).await?;
        let path = self.path(VERSION_PROBE);
        let version = self.retrying("reading", VERSION_PROBE, || self.store.head(&path)).await?.version;
        self.discard(VERSION_PROBE).await?;
        // "null" is the id of an object that was written while versioning was off.
        let Some(version) = version.filter(|version| version != "null") else { return Ok(false) };
        let options = GetOptions { version: Some(version), ..GetOptions::default() };
        Ok(match self.store.get_opts(&path, options).await {
            Err(object_store::Error::NotFound { .. }) => false,
            Err(error) if is_unsupported(&error) => false,
            // Without the right to read versions, the version id is the only evidence.
            _ => true,
        })
    }
}
