//! Computes the status of a MailBackup. Pure.

mod directories;
pub mod job;
pub(crate) mod resources;

use jiff::Timestamp;
use quorumail_crds::{
    MailBackup, MailBackupStatus,
    condition::{Observed, kind, reason},
    mailbackup::KeptResources,
};
use quorumail_runtime::run_state::{self, RunStatus as _, left_out, under_way};

/// The progress of a backup, or its final statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Figures {
    /// Groups that are done: the partitions and the directory.
    pub groups: u32,
    /// The number of messages.
    pub messages: u64,
    /// Sum of their sizes.
    pub bytes: u64,
    /// Bytes that were sent.
    pub uploaded_bytes: u64,
}

impl Figures {
    /// The groups without the directory.
    fn partitions(&self) -> u32 {
        self.groups.saturating_sub(1)
    }
}

/// The progress of a running backup.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackingUp {
    /// The work done so far.
    pub figures: Figures,
    /// The holder of an exclusive lease that the backup is waiting for.
    pub waits_for: Option<String>,
}

/// The status updates that are specific to backups.
#[derive(Debug, Clone, PartialEq)]
pub enum Own<'a> {
    /// It is running.
    Progress(BackingUp),
    /// Its manifest was read back from the bucket.
    Succeeded {
        /// Name in the bucket.
        id: &'a str,
        /// Its statistics.
        figures: Figures,
        /// The resources in it.
        resources: &'a KeptResources,
    },
    /// Retention has deleted its backup.
    Pruned,
}

/// An update of a MailBackup's status.
pub type StatusUpdate<'a> = run_state::StatusUpdate<'a, Own<'a>>;

/// Applies an update to a MailBackup's status.
pub fn status(backup: &MailBackup, told: &StatusUpdate<'_>, now: Timestamp) -> MailBackupStatus {
    run_state::status(backup.status.clone().unwrap_or_default(), backup.metadata.generation, told, now, tell)
}

fn tell(status: &mut MailBackupStatus, told: &Own<'_>, now: Timestamp) -> Observed {
    match told {
        Own::Progress(far) => {
            show(status, &far.figures);
            far.waits_for.as_ref().map_or_else(under_way, |holder| {
                let text = format!(
                    "waiting for the bucket lock of {holder}, which expires after 15 minutes without renewal"
                );
                Observed::no(kind::READY, reason::WAITING, text)
            })
        }
        Own::Succeeded { id, figures, resources } => {
            status.head().end(None, now);
            show(status, figures);
            status.id = Some((*id).to_owned());
            status.resources = Some((*resources).clone());
            let text = format!("the backup is in the bucket and was verified{}", left_out(status));
            Observed::yes(kind::READY, reason::SUCCEEDED, text)
        }
        Own::Pruned => Observed::no(
            kind::READY,
            reason::PRUNED,
            "retention deleted the backup; it can no longer be restored",
        ),
    }
}

fn show(status: &mut MailBackupStatus, figures: &Figures) {
    status.partitions = Some(figures.partitions());
    status.messages = Some(figures.messages);
    status.bytes = Some(figures.bytes);
    status.uploaded_bytes = Some(figures.uploaded_bytes);
}

#[cfg(test)]
mod tests {
    use quorumail_crds::{
        MailBackupSpec,
        backup::{Phase, PolicyRef},
        condition::find,
    };

    use super::*;
    use quorumail_runtime::run_state::Failure;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_millisecond(second * 1_000 + 250).unwrap()
    }

    fn told(backup: &mut MailBackup, told: &StatusUpdate<'_>, second: i64) -> (Phase, String, String) {
        let status = status(backup, told, at(second));
        let ready = find(&status.conditions, kind::READY).unwrap();
        let answer = (status.phase, ready.status.clone(), ready.reason.clone());
        backup.status = Some(status);
        answer
    }

    fn expect(phase: Phase, status: &str, reason: &str) -> (Phase, String, String) {
        (phase, status.to_owned(), reason.to_owned())
    }

    #[test]
    fn it_is_ready_only_once_it_was_read_back() {
        let mut backup = MailBackup::new("b", MailBackupSpec { policy_ref: PolicyRef { name: "p".into() } });
        let waits = Failure::new(reason::WAITING, "waits for MailBackup a");
        let found = told(&mut backup, &StatusUpdate::Waiting(&waits), 1);
        assert_eq!(found, expect(Phase::Pending, "False", reason::WAITING));
        let found = told(&mut backup, &StatusUpdate::Begun, 2);
        assert_eq!(found, expect(Phase::Running, "False", reason::RUNNING));
        let far = BackingUp { waits_for: Some("a prune".to_owned()), ..BackingUp::default() };
        let found = told(&mut backup, &StatusUpdate::Own(Own::Progress(far)), 3);
        assert_eq!(found, expect(Phase::Running, "False", reason::WAITING));
        let figures = Figures { groups: 4, messages: 10, bytes: 1_000, uploaded_bytes: 600 };
        let far = BackingUp { figures, waits_for: None };
        let found = told(&mut backup, &StatusUpdate::Own(Own::Progress(far)), 3);
        assert_eq!(found, expect(Phase::Running, "False", reason::RUNNING));
        // The operator was replaced.
        told(&mut backup, &StatusUpdate::Begun, 4);
        let figures = Figures { groups: 17, ..figures };
        let resources = KeptResources { objects: 5, secrets: 1, left_out: Some("Secret people".to_owned()) };
        let done = Own::Succeeded { id: "20261125T174800Z-abc123", figures, resources: &resources };
        let found = told(&mut backup, &StatusUpdate::Own(done), 9);
        assert_eq!(found, expect(Phase::Succeeded, "True", reason::SUCCEEDED));
        let status = backup.status.clone().unwrap();
        assert_eq!((status.attempts, status.partitions, status.messages), (2, Some(16), Some(10)));
        assert_eq!(status.started.unwrap().0, Timestamp::from_second(2).unwrap(), "when it was first begun");
        assert_eq!(status.finished.unwrap().0, Timestamp::from_second(9).unwrap());
        let ready = find(&status.conditions, kind::READY).unwrap();
        assert!(ready.message.ends_with("resources not included: Secret people"), "{}", ready.message);
        let found = told(&mut backup, &StatusUpdate::Own(Own::Pruned), 20);
        assert_eq!(found, expect(Phase::Succeeded, "False", reason::PRUNED));
    }

    #[test]
    fn what_failed_says_why() {
        let mut backup = MailBackup::new("b", MailBackupSpec { policy_ref: PolicyRef { name: "p".into() } });
        let failure = Failure::new("WrongKey", "the key opens nothing; correct Secret key");
        let found = told(&mut backup, &StatusUpdate::Failed(&failure), 5);
        assert_eq!(found, expect(Phase::Failed, "False", "WrongKey"));
        let status = backup.status.unwrap();
        assert_eq!((status.error.as_deref(), status.id), (Some(failure.message.as_str()), None));
    }
}
