//! The commands of ACL. RFC 4314 3.

use crate::FlagChange;

/// RFC 4314 2.1.1: each right of RFC 2086 that was split, with the rights that it stands for.
pub(crate) const VIRTUAL_RIGHTS: [(char, &str); 2] = [('c', "kx"), ('d', "te")];

/// A command on the rights of one folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AclCommand {
    /// SETACL.
    Set {
        /// Whose rights.
        identifier: String,
        /// Whether the rights replace the present ones, or are added or removed.
        change: FlagChange,
        /// Letters of [`ALL_RIGHTS`](crate::ALL_RIGHTS).
        rights: String,
    },
    /// DELETEACL, with its identifier.
    Delete(String),
    /// GETACL.
    Get,
    /// LISTRIGHTS, with its identifier.
    ListRights(String),
    /// MYRIGHTS.
    MyRights,
}

impl AclCommand {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Set { .. } => "SETACL",
            Self::Delete(_) => "DELETEACL",
            Self::Get => "GETACL",
            Self::ListRights(_) => "LISTRIGHTS",
            Self::MyRights => "MYRIGHTS",
        }
    }
}
