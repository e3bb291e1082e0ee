//! Adapts IMAP's ACL calls to the mailbox API.

use quorumail_access::mailbox::{FolderKey, Rights};
use quorumail_imap::{Acl, Failure, FlagChange, Folder};
use quorumail_opaque::async_impl;
use quorumail_store::{StoreFlags, UnknownRight};

use super::{OpenMailbox, failure};

#[async_impl]
impl Acl for OpenMailbox {
    fn rights_on(&self, folder: &Folder) -> String {
        self.0.rights_on(FolderKey(folder.id), &folder.name).to_string()
    }

    async fn my_rights(&self, folder: &str) -> Result<String, Failure> {
        Ok(self.0.locate(folder, Rights::LOOKUP).await.map_err(failure)?.rights.to_string())
    }

    async fn entries(&self, folder: &str) -> Result<Vec<(String, String)>, Failure> {
        let entries = self.0.acl(folder).await.map_err(failure)?;
        Ok(entries.iter().map(|(address, rights)| (address.to_string(), rights.to_string())).collect())
    }

    async fn fixed_rights(&self, folder: &str, identifier: &str) -> Result<String, Failure> {
        Ok(self.0.fixed_rights(folder, identifier).await.map_err(failure)?.to_string())
    }

    async fn set(
        &self,
        folder: &str,
        identifier: &str,
        change: FlagChange,
        rights: &str,
    ) -> Result<(), Failure> {
        let mode = match change {
            FlagChange::Replace => StoreFlags::Replace,
            FlagChange::Add => StoreFlags::Add,
            FlagChange::Remove => StoreFlags::Remove,
        };
        let rights = rights.parse().map_err(|error: UnknownRight| Failure::Cannot(error.to_string()))?;
        self.0.set_acl(folder, identifier, mode, rights).await.map_err(failure)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn sessions_announce_the_namespace_and_the_rights_that_are_enforced() {
        assert_eq!(quorumail_imap::USERS_NAMESPACE, quorumail_access::mailbox::USERS_NAMESPACE);
        assert_eq!(quorumail_imap::ALL_RIGHTS, super::Rights::ALL.to_string());
    }
}
