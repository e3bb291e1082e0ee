//! Rights on other users' folders (RFC 4314): the shares that a resource declares, and the ACL entries that users set.

use serde::{Deserialize, Serialize};

use crate::{Address, FolderId, MailboxId, Rights};

/// Most [`AclEntry`]s of one folder.
pub const MAX_FOLDER_ACL_ENTRIES: usize = 200;
/// Most [`AclEntry`]s of one mailbox.
pub const MAX_ACL_ENTRIES: usize = 10_000;

/// What a Mailbox resource grants to one other mailbox.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Share {
    /// The other mailbox's own address.
    pub grantee: Address,
    /// The folder that it covers, with all below it. Empty: the whole mailbox.
    pub folder: String,
    /// The rights on those folders.
    pub rights: Rights,
    /// Whether the grantee may send as the mailbox's addresses.
    pub send_as: bool,
    /// Whether a label selector chose the grantee. Otherwise the resource names the address, and the share stays with
    /// the first mailbox that has it.
    pub selected: bool,
}

impl Share {
    /// Whether it covers the folder with this stored name. The empty name stands for the top level.
    pub fn covers(&self, name: &str) -> bool {
        self.folder.is_empty()
            || name.strip_prefix(&self.folder).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }
}

/// The rights that a user gave another on one folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclEntry {
    /// A folder of the mailbox that has the entry.
    pub folder: FolderId,
    /// Who has the rights.
    pub grantee: MailboxId,
    /// Empty once they are revoked. The entry stays, so that a restore does not grant them again.
    pub rights: Rights,
}

/// A change of a mailbox's [`AclEntry`]s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclChange {
    /// Changes one entry.
    Set {
        /// Target folder.
        folder: FolderId,
        /// Who has the rights.
        grantee: MailboxId,
        /// Rights to revoke.
        remove: Rights,
        /// Rights to grant after that.
        add: Rights,
    },
    /// Gives new folders the entries of their parent.
    Inherit {
        /// The parent.
        from: FolderId,
        /// The new folders.
        to: Vec<FolderId>,
    },
    /// Drops the entries of deleted folders.
    Forget(Vec<FolderId>),
    /// Adds entries from a backup, except where the grantee has or had one on the folder.
    Restore(Vec<AclEntry>),
}

/// The index value that holds a mailbox's entries, sorted by folder and grantee.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StoredAcl {
    /// The entries.
    pub entries: Vec<AclEntry>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_covers_its_folder_and_those_below() {
        let share = Share {
            grantee: "bob@example.org".parse().unwrap(),
            folder: "Work".to_owned(),
            rights: Rights::LOOKUP,
            send_as: false,
            selected: false,
        };
        assert!(share.covers("Work") && share.covers("Work/2024"));
        assert!(!share.covers("Workshop") && !share.covers("work") && !share.covers(""));
    }
}
