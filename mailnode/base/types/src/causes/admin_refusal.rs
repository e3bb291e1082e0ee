//! The refusals of the admin API on which a client acts, and which have no code of their own.

/// Why a mailnode has refused a call, or one message of an import.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminRefusal {
    /// The cluster is below the format level of migrations.
    TooOldToMigrate,
    /// The message does not fit into the mailbox's quota.
    OverQuota,
}

impl AdminRefusal {
    /// The text that is sent.
    pub const fn text(self) -> &'static str {
        match self {
            Self::TooOldToMigrate => "a migration needs every mailnode to run this version",
            Self::OverQuota => "the mailbox is over its quota",
        }
    }

    /// The refusal in a text, to which a client may have added the addresses of the nodes.
    pub fn decode(text: &str) -> Option<Self> {
        [Self::TooOldToMigrate, Self::OverQuota].into_iter().find(|refusal| text.contains(refusal.text()))
    }
}

#[cfg(test)]
mod tests {
    use super::{AdminRefusal::*, *};

    #[test]
    fn every_refusal_has_its_released_text() {
        for (text, refusal) in [
            (
                "a:9443: a migration needs every mailnode to run this version; b:9443: timed out",
                Some(TooOldToMigrate),
            ),
            ("the mailbox is over its quota", Some(OverQuota)),
            ("the folder quota does not exist", None),
        ] {
            assert_eq!(AdminRefusal::decode(text), refusal);
        }
    }
}
