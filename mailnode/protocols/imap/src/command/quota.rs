//! The commands of QUOTA. RFC 9208 4.1.

/// GETQUOTA, GETQUOTAROOT or SETQUOTA.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum QuotaCommand {
    /// With the name of a quota root.
    Get(String),
    /// With the name of a folder.
    GetRoot(String),
    /// Always refused, so its arguments are not kept.
    Set,
}

impl QuotaCommand {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Get(_) => "GETQUOTA",
            Self::GetRoot(_) => "GETQUOTAROOT",
            Self::Set => "SETQUOTA",
        }
    }
}
