//! What can go wrong with a repository, told so that whoever reads it knows what to do.

use quorumail_store::{StoreError, Timestamp};

use crate::{BackupId, format::instant, repository::HEAD};

/// Starts the `reason` of an [`RepositoryError::AccessDenied`] that concerns only a deletion.
const NOT_DELETED: &str = "did not delete";

/// Why something with a repository failed.
#[derive(Debug, thiserror::Error)]
pub enum RepositoryError {
    /// The configuration cannot be used.
    #[error("{0}")]
    BadConfiguration(String),
    /// There is none at this place.
    #[error(
        "there is no backup repository at {location}; check the bucket and prefix, or create the first backup"
    )]
    NoRepository {
        /// Where it was looked for.
        location: String,
    },
    /// The bucket is not there, or is another one's.
    #[error("the bucket of {location} does not exist; create it, or correct its name, endpoint and region")]
    WrongBucket {
        /// Where.
        location: String,
    },
    /// The credentials are not accepted, or a deletion is not permitted.
    #[error("{location} {}", denial(.reason))]
    AccessDenied {
        /// Where.
        location: String,
        /// What it answered.
        reason: String,
    },
    /// Nothing more fits.
    #[error(
        "{location} is out of space ({reason}); add capacity or, if it still accepts small objects, delete backups \
         and keep fewer"
    )]
    Full {
        /// Where.
        location: String,
        /// What it answered.
        reason: String,
    },
    /// The bucket lies elsewhere.
    #[error(
        "the bucket of {location} is not in region {region}; set its region{}",
        .right.as_ref().map(|right| format!(", {right}")).unwrap_or_default()
    )]
    WrongRegion {
        /// Where.
        location: String,
        /// The region that was asked for.
        region: String,
        /// The one that the store names.
        right: Option<String>,
    },
    /// No connection, or no answer in time; TLS as well.
    #[error(
        "{location} cannot be reached ({reason}); check the endpoint, network and certificate (a private CA must be \
         configured)"
    )]
    Unreachable {
        /// Where.
        location: String,
        /// What was seen.
        reason: String,
    },
    /// The key opens no slot of the repository.
    #[error(
        "the encryption key does not open the repository at {location}, which is encrypted with {known}; provide \
         one of these keys, or use another prefix for a new repository"
    )]
    WrongKey {
        /// Where.
        location: String,
        /// The ids of the keys that open it.
        known: String,
    },
    /// A later version wrote it.
    #[error(
        "{object} has format {found}, and this version reads formats up to {known}; use the version that wrote it"
    )]
    NewerFormat {
        /// Which object.
        object: String,
        /// What it says.
        found: u32,
        /// What this version knows.
        known: u32,
    },
    /// An object is not what was written.
    #[error("{object} is damaged: {what}; {}", repair(.object))]
    Damaged {
        /// Which object.
        object: String,
        /// What is wrong with it.
        what: String,
    },
    /// An object that others refer to is gone.
    #[error("{object} is missing from the repository; run a verification to see what is affected")]
    Missing {
        /// Which object.
        object: String,
    },
    /// There is no such backup.
    #[error("there is no backup {0}; list the backups to see which exist")]
    NoBackup(BackupId),
    /// A continuous archive leads on from what is to be removed.
    #[error(
        "a continuous archive depends on the backups to be deleted: some points in time from {} to {} would no \
         longer be restorable",
        instant(*.from),
        instant(*.to)
    )]
    NeededByArchive {
        /// The first instant of a stretch of time of which any can be restored now.
        from: Timestamp,
        /// The last one.
        to: Timestamp,
    },
    /// Somebody else holds the repository.
    #[error(
        "the repository is in use by {holder}; try again when it has finished, or after {seconds} s without a lock renewal"
    )]
    Busy {
        /// Who, as told by themselves.
        holder: String,
        /// Seconds until it is taken to be dead.
        seconds: u64,
    },
    /// The lease ran out before the work was done, so others may have removed what it relied upon.
    #[error("the lease on the repository was lost before the backup completed; run another backup")]
    LeaseLost,
    /// The time given for the whole was used up.
    #[error("not finished within the deadline of {seconds} s; raise the deadline or the rate limit")]
    DeadlineExceeded {
        /// The deadline.
        seconds: u64,
    },
    /// Whoever asked for it gave up.
    #[error("cancelled")]
    Cancelled,
    /// The object store failed in another way, also when tried again.
    #[error("{action} {object} failed: {reason}")]
    StorageFailed {
        /// What was attempted.
        action: &'static str,
        /// On which object.
        object: String,
        /// What was answered.
        reason: String,
    },
    /// A later version made the backup, and this one would lose a part of it.
    #[error("the backup cannot be loaded: {0}")]
    NewerRecords(#[source] StoreError),
    /// The node's own store failed.
    #[error("the mail store failed: {0}")]
    StoreFailed(#[source] StoreError),
    /// A point in time that the archive does not reach.
    #[error(
        "{} cannot be restored: {}",
        instant(*.asked),
        match .backup {
            _ if !.windows.is_empty() => format!("points in time can be restored in {}", .windows.iter()
                .map(|(from, to)| format!("[{}, {}]", instant(*from), instant(*to))).collect::<Vec<_>>().join(", ")),
            Some(id) => format!(
                "without a continuous archive only the backups themselves can be restored, and the newest one \
                 before that time is {id}"
            ),
            None => "there is no complete backup before that time".to_owned(),
        }
    )]
    OutsideWindow {
        /// Which instant.
        asked: Timestamp,
        /// What can be restored: first and last instant of each.
        windows: Vec<(Timestamp, Timestamp)>,
        /// The newest backup from before it.
        backup: Option<BackupId>,
    },
}

fn denial(reason: &str) -> String {
    if reason.starts_with(NOT_DELETED) {
        return format!(
            "{reason}; use credentials that may delete, or wait until the bucket's retention period has ended"
        );
    }
    format!(
        "rejected the credentials ({reason}); check the access key, secret key, region and bucket policy, and that a \
         session token is set and current if the keys are temporary"
    )
}

fn repair(object: &str) -> &'static str {
    // A verification cannot open a repository without its header.
    if object == HEAD {
        "restore repository.json and keys/ from the bucket's earlier versions or a replica, and check its lifecycle \
         rules; or use another prefix for a new repository"
    } else {
        "run a verification to see what is affected"
    }
}

impl From<StoreError> for RepositoryError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::UnknownKind(_) => Self::NewerRecords(error),
            error => Self::StoreFailed(error),
        }
    }
}

impl RepositoryError {
    /// The reason in one word, for conditions and metrics.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::BadConfiguration(_) => "BadConfiguration",
            Self::NoRepository { .. } => "NoRepository",
            Self::WrongBucket { .. } => "WrongBucket",
            Self::AccessDenied { .. } | Self::WrongRegion { .. } => "AccessDenied",
            Self::Full { .. } => "StorageFull",
            Self::Unreachable { .. } => "Unreachable",
            Self::WrongKey { .. } => "WrongKey",
            Self::NewerFormat { .. } | Self::NewerRecords(_) => "NewerFormat",
            Self::Damaged { .. } => "Damaged",
            Self::Missing { .. } => "Missing",
            Self::NoBackup(_) => "NoBackup",
            Self::NeededByArchive { .. } => "NeededByArchive",
            Self::Busy { .. } => "Busy",
            Self::LeaseLost => "LeaseLost",
            Self::DeadlineExceeded { .. } => "DeadlineExceeded",
            Self::Cancelled => "Cancelled",
            Self::StorageFailed { .. } => "StorageFailed",
            Self::StoreFailed(_) => "StoreFailed",
            Self::OutsideWindow { .. } => "OutsideWindow",
        }
    }

    /// Whether the error concerns one object, so that the others can still be read.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. } | Self::Missing { .. } | Self::NewerFormat { .. })
    }

    pub(crate) fn deletion_refused(location: &str, object: &str, reply: &str) -> Self {
        Self::AccessDenied {
            location: location.to_owned(),
            reason: format!("{NOT_DELETED} {object} ({reply})"),
        }
    }

    pub(crate) fn damaged(object: impl Into<String>, what: impl Into<String>) -> Self {
        Self::Damaged { object: object.into(), what: what.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_a_later_version_are_no_failure_of_the_store() {
        let error = RepositoryError::from(StoreError::UnknownKind(99));
        assert_eq!(error.reason(), "NewerFormat");
        assert!(error.to_string().contains("kind 99") && !error.is_damage(), "{error}");
    }
}
