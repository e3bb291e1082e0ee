//! Brings the mail of a refused or retired volume into the running cluster: `quorumail node salvage`. ADR 73.
//!
//! [`reader`] opens the volume's last state. Mail that arrived there after the last entry that the cluster has too is
//! looked for in the cluster, added if the cluster has never had it, and looked for again: [`mailboxes`] and
//! [`queued`]. [`accounts`] decides whose mail it is, and [`changes`] lists what else has happened on the volume.

mod accounts;
mod changes;
mod mailboxes;
mod queued;
mod reader;

use std::{collections::BTreeMap, path::PathBuf};

use parking_lot::Mutex;
use quorumail_client::admin::AdminClient;
use quorumail_proto::{
    admin::{GetLogDigestRequest, Presence},
    message,
};
use quorumail_store::{Divergence, LogDigest, Provenance, Store};
use tonic::transport::Channel;

use self::reader::Reader;
use super::left_behind::{LeftBehind, Remainder};
use crate::restore::{
    MAX_PROBLEMS, RestoreError, RestoreProgress, Tally, lost_bodies::Repairs, retry::with_retries,
    scratch_directory, walk::read,
};

/// Items that are looked for in one call.
pub(super) const SOUGHT_AT_ONCE: usize = 20_000;
const UNCERTAIN: &str = "mail that may have been deleted since (--include-uncertain adds it)";

/// What the administrator has decided.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct VolumeChoices {
    /// Adds mail even if nothing can tell any more whether the cluster has had it and deleted it.
    pub include_uncertain: bool,
    /// For accounts that cannot be matched: the address in the cluster by that on the volume, both in lower case.
    pub accounts: BTreeMap<String, String>,
    /// Where the copy of the index is kept; by default the system's temporary directory.
    pub scratch: Option<PathBuf>,
}

/// The plan or the result of a salvage. Each list has up to 1,000 entries.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct VolumeReport {
    /// Whether a comparison has shown that no mail is left which only the volume has.
    pub complete: bool,
    /// In a plan, the mail to add. In a result, the mail that was added and then found in the cluster.
    pub mail: Vec<LeftBehind>,
    /// The number of those messages.
    pub mail_count: u64,
    /// Mail from after the last common entry that the cluster has already.
    pub already_there: u64,
    /// Such mail that has been deleted or sent since, or whose account has been purged.
    pub deleted_since: Vec<LeftBehind>,
    /// The number of those messages.
    pub deleted_since_count: u64,
    /// Mail that is not added, with the reason as its kind.
    pub left_behind: Vec<LeftBehind>,
    /// The number of those messages.
    pub left_behind_count: u64,
    /// Changes other than new mail, which are never brought over.
    pub other_changes: Vec<LeftBehind>,
    /// The number of those changes.
    pub other_changes_count: u64,
    /// What could not be read or added.
    pub problems: Vec<String>,
    /// Their number, including those that are not listed.
    pub problem_count: u64,
}

/// The last state of a volume, and where its history leaves the cluster's.
pub struct OldVolume {
    store: Store,
    divergences: BTreeMap<u32, Divergence>,
    other_changes: Remainder,
    unreadable: Vec<String>,
    choices: VolumeChoices,
    _dir: tempfile::TempDir,
}

impl OldVolume {
    /// Reads the volume behind `channel`, and reports the bytes of its index that have been copied.
    ///
    /// # Errors
    /// If the volume cannot be read, or is not of the cluster of `admin`.
    pub async fn open(
        admin: &AdminClient,
        channel: Channel,
        choices: VolumeChoices,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<Self, RestoreError> {
        let (reader, dir) = (Reader::new(channel), scratch_directory(choices.scratch.as_deref())?);
        let (store, groups, mut unreadable) = reader.open_index(dir.path(), progress).await?;
        let (mut divergences, other_changes) = (BTreeMap::new(), Remainder::default());
        for group in groups {
            unreadable.extend(reader.replay(&store, group).await?);
            let history = read(&store, move |store| store.history(group)).await?.encode();
            let request = message!(GetLogDigestRequest { group, history });
            let theirs = LogDigest::decode(&with_retries("the log", || admin.log_digest(&request)).await?)?;
            let compare = move |store: &Store| {
                Ok(Divergence::between(&store.log_digest(group, theirs.history())?, &theirs))
            };
            divergences.insert(group, read(&store, compare).await?);
            if divergences.get(&0).is_none_or(|directory| !directory.is_related) {
                break;
            }
            changes::list(&reader, &store.directory(), (group, &divergences[&group]), &other_changes).await?;
        }
        if divergences.get(&0).is_none_or(|directory| !directory.is_related) {
            return Err(RestoreError::Target(
                "the volume shares no history with this cluster: it is empty, of another cluster, or from before \
                 format level 5"
                    .to_owned(),
            ));
        }
        Ok(Self { store, divergences, other_changes, unreadable, choices, _dir: dir })
    }

    /// Compares the volume with the cluster. With `adds`, it also adds what the cluster lacks.
    ///
    /// # Errors
    /// If the cluster or the volume stops answering. What was added stays, and the next run resumes.
    pub async fn salvage(
        &self,
        admin: &AdminClient,
        adds: bool,
        report: &(dyn Fn(RestoreProgress) + Send + Sync),
    ) -> Result<VolumeReport, RestoreError> {
        let tally =
            Tally { report, progress: Mutex::default(), restored: Mutex::default(), verified: 0.into() };
        self.unreadable.iter().for_each(|problem| tally.problem(problem.clone()));
        let [mail, gone, left] = [(); 3].map(|()| Remainder::default());
        let repairs = Box::pin(Repairs::find(admin, &self.store, &tally)).await?;
        let repaired = if adds { repairs.apply(&tally).await } else { repairs.count() };
        mail.add("cluster", "messages that are listed but unreadable", repaired, "");
        let run = Run { volume: self, admin, adds, accounts: Mutex::default(), mail, gone, left, tally };
        for (&group, _) in self.divergences.range(1..) {
            Box::pin(run.mailboxes(group)).await?;
            Box::pin(run.queue(group)).await?;
            Box::pin(run.posts(group)).await?;
        }
        let (restored, (mail, mail_count)) = (run.tally.restored.into_inner(), run.mail.finish(MAX_PROBLEMS));
        let (left_behind, left_behind_count) = run.left.finish(MAX_PROBLEMS);
        let (deleted_since, deleted_since_count) = run.gone.finish(MAX_PROBLEMS);
        let (other_changes, other_changes_count) = self.other_changes.finish(MAX_PROBLEMS);
        Ok(VolumeReport {
            complete: restored.problem_count + left_behind_count == 0 && (adds || mail_count == 0),
            mail,
            mail_count,
            already_there: restored.already_there,
            deleted_since,
            deleted_since_count,
            left_behind,
            left_behind_count,
            other_changes,
            other_changes_count,
            problems: restored.problems,
            problem_count: restored.problem_count,
        })
    }
}

/// One pass over the volume.
struct Run<'a, 'p> {
    volume: &'a OldVolume,
    admin: &'a AdminClient,
    adds: bool,
    /// By their ids on the volume.
    accounts: Mutex<BTreeMap<u64, accounts::Match>>,
    mail: Remainder,
    gone: Remainder,
    left: Remainder,
    tally: Tally<'p>,
}

/// How an item of mail appears in the report.
struct Label<'a> {
    owner: &'a str,
    kind: &'static str,
    example: &'a str,
}

impl Label<'_> {
    fn count_in(&self, list: &Remainder) {
        list.add(self.owner, self.kind, 1, self.example);
    }
}

impl Run<'_, '_> {
    /// Returns whether an item is to be added now, and otherwise counts it.
    fn is_wanted(&self, label: &Label<'_>, provenance: Provenance, presence: Presence) -> bool {
        match presence {
            Presence::Lacking
                if provenance == Provenance::Uncertain && !self.volume.choices.include_uncertain =>
            {
                Label { kind: UNCERTAIN, ..*label }.count_in(&self.left);
            }
            Presence::Lacking if self.adds => return true,
            Presence::Lacking => label.count_in(&self.mail),
            Presence::There => self.tally.add(|restored| restored.already_there += 1),
            _ => label.count_in(&self.gone),
        }
        false
    }

    /// Counts an item that was to be added by what the cluster has afterwards.
    fn confirm(&self, label: &Label<'_>, presence: Presence) {
        match presence {
            Presence::Lacking => {
                Label { kind: "mail that the cluster did not take", ..*label }.count_in(&self.left)
            }
            _ => label.count_in(&self.mail),
        }
    }
}
