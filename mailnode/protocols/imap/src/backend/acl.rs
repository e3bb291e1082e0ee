//! The backend calls of ACL (RFC 4314).

use async_trait::async_trait;

use crate::{Failure, FlagChange, Folder};

/// Prefix of the names of other users' folders (RFC 2342 2).
pub const USERS_NAMESPACE: &str = "#users/";
/// The letters of all rights (RFC 4314 2.1).
pub const ALL_RIGHTS: &str = "lrswipkxtea";

/// Rights on folders, as letters of [`ALL_RIGHTS`]. The backend enforces them in every call of [`crate::Mailbox`]; the
/// session only reports them.
#[async_trait]
pub trait Acl: Send + Sync {
    /// The user's rights on a folder that was just listed or selected.
    fn rights_on(&self, folder: &Folder) -> String;
    /// The user's rights on a folder by name.
    async fn my_rights(&self, folder: &str) -> Result<String, Failure>;
    /// Pairs of identifier and rights.
    async fn entries(&self, folder: &str) -> Result<Vec<(String, String)>, Failure>;
    /// The rights that cannot be taken from an identifier.
    async fn fixed_rights(&self, folder: &str, identifier: &str) -> Result<String, Failure>;
    /// Replaces, extends or reduces the rights of an identifier.
    async fn set(
        &self,
        folder: &str,
        identifier: &str,
        change: FlagChange,
        rights: &str,
    ) -> Result<(), Failure>;
}
