//! A pass: carries over what has changed on an IMAP server since the last one (docs/adr/0051-onboarding.md).
//!
//! It compares the source with a ledger, not with the mailbox, so it never undoes what the user has done here. It first
//! lists all changed folders, then places new UIDs, and last deletes the copies of messages that it found nowhere.

mod arrivals;
mod identity;
mod ledger;
mod settings;
mod target;

use std::collections::{BTreeMap, BTreeSet};

use quorumail_client::admin::AdminClient;
use quorumail_proto::admin::{MigrationTarget, ReadLedgerRequest, change_target_messages_request::Action};
use serde::Serialize;

use self::{
    ledger::{Entry, Ledger, hash},
    target::{Changes, Target, without},
};
use super::{ImportError, ImportProgress, ImportRequest, plan_with_problems, server::Server, stream::Sender};
use crate::migration::{Planned, printable};

/// Problems that are named, and the bytes of each.
const MAX_PROBLEMS: usize = 10_000;
const MAX_PROBLEM_BYTES: usize = 600;

/// Above this, a pass deletes at most half of the mail: the old account may have been emptied before its cut-over.
const MAX_UNQUESTIONED_DELETIONS: u64 = 100;

/// What a pass does.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Mode {
    /// Copy new mail, and change nothing else.
    pub only_adds: bool,
    /// List unchanged folders too, and count on both sides.
    pub compares: bool,
}

/// The result of a pass.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Outcome {
    /// Messages that were copied.
    pub copied: u64,
    /// Messages whose flags changed.
    pub flagged: u64,
    /// Messages that were moved.
    pub moved: u64,
    /// Messages that were deleted.
    pub deleted: u64,
    /// Messages of the source that this pass or an earlier one has copied.
    pub present: u64,
    /// Messages of the source that could not be copied.
    pub missing: u64,
    /// Whether a folder could not be read.
    pub is_partial: bool,
    /// What was not copied, and why.
    pub problems: Vec<String>,
    /// With [`Mode::compares`]: each folder's name, with the messages that the source has, that are in the same folder
    /// here, and that the user has moved or deleted here.
    #[serde(skip)]
    pub folders: Vec<(String, [u64; 3])>,
}

impl Outcome {
    fn problem(&mut self, text: String) {
        let mut text = printable(text);
        text.truncate(text.floor_char_boundary(MAX_PROBLEM_BYTES));
        match self.problems.len() {
            ..MAX_PROBLEMS => self.problems.push(text),
            MAX_PROBLEMS => self.problems.push("further problems are not listed".to_owned()),
            _ => {}
        }
    }

    /// Turns the failure of one folder into a problem.
    fn tolerate<T>(
        &mut self,
        folder: &Planned,
        result: Result<T, ImportError>,
    ) -> Result<Option<T>, ImportError> {
        let Err(ImportError::Folder(reason)) = result else { return result.map(Some) };
        self.is_partial = true;
        self.problem(format!("folder {}: {reason}", folder.from));
        Ok(None)
    }
}

/// A folder of the source in this pass.
struct Current {
    planned: Planned,
    /// In the ledger.
    id: u64,
    uid_validity: u32,
    state: Option<[u64; 3]>,
    /// The UIDs that the ledger lacks; `None` unless the folder was listed.
    new: Option<Vec<u32>>,
    messages: u64,
}

struct Pass<'a> {
    source: &'a mut Server,
    target: Target<'a>,
    sender: Sender<'a>,
    ledger: Ledger<'a>,
    mode: Mode,
    /// The entries that the source no longer lists: fingerprint, folder and UID.
    vanished: BTreeSet<(u64, u64, u32)>,
    /// Whether a new message could not be identified, which may be one of `vanished`.
    has_unidentified: bool,
    /// Former folders whose successors have not been placed yet. Their entries are reserved for those.
    renumbered: BTreeMap<u64, u64>,
    outcome: Outcome,
}

/// Whether a pass has ever run on this mailbox.
pub async fn has_ledger(admin: &AdminClient, mailbox: &MigrationTarget) -> Result<bool, ImportError> {
    let request = ReadLedgerRequest {
        mailbox: mailbox.mailbox.clone(),
        prefix: ledger::FOLDERS.to_owned(),
        after: None,
    };
    Ok(!admin.read_ledger(request).await?.records.is_empty())
}

/// Runs one pass. In `progress`, the messages include those of earlier passes, and the bytes do not.
///
/// # Errors
/// When it cannot continue; the next pass resumes. The failure of a message or a folder is a problem in the result.
pub async fn pass(
    admin: &AdminClient,
    source: &mut Server,
    mailbox: &MigrationTarget,
    mode: Mode,
    progress: &(dyn Fn(&ImportProgress) + Send + Sync),
) -> Result<Outcome, ImportError> {
    let (planned, problems) = plan_with_problems(source, &ImportRequest::default()).await?;
    let status = ImportProgress {
        total_bytes: planned.iter().filter_map(|folder| folder.bytes).sum(),
        ..ImportProgress::default()
    };
    let mut pass = Pass {
        source,
        target: Target { admin, mailbox: mailbox.mailbox.clone(), folders: mailbox.folders.clone() },
        sender: Sender {
            admin,
            address: mailbox.mailbox.clone(),
            turn: rand::random::<u8>().into(),
            status,
            progress,
        },
        ledger: Ledger::open(admin, &mailbox.mailbox).await?,
        mode,
        vanished: BTreeSet::new(),
        has_unidentified: false,
        renumbered: BTreeMap::new(),
        outcome: Outcome { is_partial: !problems.is_empty(), ..Outcome::default() },
    };
    problems.into_iter().for_each(|problem| pass.outcome.problem(problem));
    Box::pin(pass.run(planned)).await?;
    Ok(pass.outcome)
}

impl Pass<'_> {
    async fn run(&mut self, planned: Vec<Planned>) -> Result<(), ImportError> {
        if planned.iter().all(|folder| folder.from != "INBOX") {
            return Err(ImportError::Source("the server lists no INBOX".to_owned()));
        }
        let (mut folders, mut unreadable) = (Vec::new(), BTreeSet::new());
        for planned in planned {
            let listed = self.list(&planned).await;
            match self.outcome.tolerate(&planned, listed)? {
                Some(folder) => folders.push(folder),
                None => drop(unreadable.insert(planned.from)),
            }
        }
        let former = self.former_folders(&folders, &unreadable).await?;
        self.ledger.save().await?;
        let known = |folder: &Current| folder.messages - folder.new.as_ref().map_or(0, Vec::len) as u64;
        self.outcome.present = folders.iter().map(known).sum();
        for folder in &folders {
            let placed = self.place_new(folder).await;
            self.outcome.tolerate(&folder.planned, placed)?;
            self.renumbered.retain(|_, successor| *successor != folder.id);
        }
        self.outcome.missing =
            folders.iter().map(|folder| folder.messages).sum::<u64>() - self.outcome.present;
        if !self.mode.only_adds && !self.outcome.is_partial && !self.has_unidentified {
            self.delete_vanished(&folders, former).await?;
        }
        self.finish(&folders).await?;
        if !self.mode.only_adds {
            self.merge_settings(&folders).await?;
        }
        Ok(())
    }

    /// Finds a folder's new and vanished UIDs, and applies its changed flags.
    async fn list(&mut self, planned: &Planned) -> Result<Current, ImportError> {
        let ((uid_validity, state), account) =
            (self.source.state(planned.number).await?, self.source.account_name());
        let id = hash(&[
            account.as_bytes(),
            self.source.wire(planned.number).0.as_bytes(),
            &uid_validity.to_be_bytes(),
        ]);
        let known = self.ledger.folder(id);
        (known.account, known.name, known.is_kept) = (account, planned.from.clone(), false);
        let mut folder = Current {
            planned: planned.clone(),
            id,
            uid_validity,
            state,
            new: None,
            messages: known.entries as u64,
        };
        if state.is_some() && state == known.state && !self.mode.compares {
            return Ok(folder);
        }
        known.state = None;
        self.ledger.load(id).await?;
        let mut listed =
            self.source.flags(planned.number, uid_validity, |flags| self.ledger.flag_sets.of(flags)).await?;
        folder.messages = listed.len() as u64;
        let (mut changes, mut flagged) = (Changes::default(), Vec::new());
        for (uid, Entry(print, place, old)) in self.ledger.entries(id) {
            match listed.remove(uid) {
                None => drop(self.vanished.insert((*print, id, *uid))),
                Some(new) if new == *old || self.mode.only_adds => {}
                Some(new) => {
                    changes.flags(*place, old, &new);
                    flagged.push((*uid, Entry(*print, *place, new)));
                }
            }
        }
        if !flagged.is_empty() {
            self.target.apply(changes, 0).await?;
            self.outcome.flagged += flagged.len() as u64;
            flagged.into_iter().for_each(|(uid, entry)| self.ledger.set(id, uid, Some(entry)));
            self.ledger.save().await?;
        }
        folder.new = Some(listed.into_keys().collect());
        Ok(folder)
    }

    /// Counts the entries of folders that the source no longer has as vanished. Returns those that its user removed.
    async fn former_folders(
        &mut self,
        folders: &[Current],
        unreadable: &BTreeSet<String>,
    ) -> Result<Vec<u64>, ImportError> {
        let (account, mut former) = (self.source.account_name(), self.ledger.folders.clone());
        folders.iter().for_each(|folder| drop(former.remove(&folder.id)));
        former.retain(|_, old| !unreadable.contains(&old.name) && (old.entries > 0 || old.here != 0));
        // The whole mailbox was rebuilt, or its storage is missing.
        let is_rebuilt = former.values().any(|old| old.name == "INBOX" && !old.is_kept);
        let has_new = folders.iter().any(|folder| folder.new.as_ref().is_some_and(|new| !new.is_empty()));
        let mut removed = Vec::new();
        for (id, old) in former {
            let successor = folders.iter().find(|folder| folder.planned.from == old.name);
            if let Some(successor) = successor.filter(|folder| self.ledger.folders[&folder.id].here == 0) {
                self.ledger.folder(successor.id).here = old.here;
            }
            self.renumbered
                .extend(successor.filter(|folder| folder.new.is_some()).map(|folder| (id, folder.id)));
            let is_kept = old.is_kept || is_rebuilt || successor.is_some() || old.account != account;
            let folder = self.ledger.folder(id);
            (folder.is_kept, folder.state) = (is_kept, None);
            removed.extend((!is_kept).then_some(id));
            if has_new || !is_kept {
                self.ledger.load(id).await?;
                self.vanished
                    .extend(self.ledger.entries(id).iter().map(|(uid, Entry(print, ..))| (*print, id, *uid)));
            }
        }
        Ok(removed)
    }

    async fn delete_vanished(
        &mut self,
        folders: &[Current],
        mut removed: Vec<u64>,
    ) -> Result<(), ImportError> {
        let count = self.vanished.iter().filter(|(_, id, _)| !self.ledger.folders[id].is_kept).count() as u64;
        if count > self.outcome.present.max(MAX_UNQUESTIONED_DELETIONS) {
            self.outcome.problem(format!(
                "most of the mail ({count} messages) is gone at the source; the copies stay"
            ));
            return Ok(());
        }
        let mut changes = Changes::default();
        for (_, id, uid) in std::mem::take(&mut self.vanished) {
            if !self.ledger.folders[&id].is_kept {
                let Entry(_, place, flags) = &self.ledger.entries(id)[&uid];
                changes.add(Action::Delete, *place, without(flags, ""));
                self.ledger.set(id, uid, None);
            }
        }
        self.outcome.deleted = self.target.apply(changes, 0).await?.1;
        // Children first.
        removed.sort_by_key(|id| std::cmp::Reverse(self.ledger.folders[id].name.len()));
        for id in removed {
            let here = std::mem::take(&mut self.ledger.folder(id).here);
            if folders.iter().all(|folder| self.ledger.folders[&folder.id].here != here) {
                self.target.admin.delete_target_folder(self.target.messages(here, &[])).await?;
            }
        }
        Ok(())
    }

    /// Lets the next pass skip the folders that are complete, and compares both sides if asked to.
    async fn finish(&mut self, folders: &[Current]) -> Result<(), ImportError> {
        for folder in folders.iter().filter(|folder| folder.new.is_some()) {
            let (entries, here) = (self.ledger.entries(folder.id), self.ledger.folders[&folder.id].here);
            let listed = entries
                .iter()
                .filter(|(uid, Entry(print, ..))| !self.vanished.contains(&(*print, folder.id, **uid)));
            let places: Vec<_> = listed.map(|(_, Entry(_, place, _))| *place).collect();
            if here != 0 && places.len() == entries.len() && places.len() as u64 == folder.messages {
                self.ledger.folder(folder.id).state = folder.state;
            }
            if self.mode.compares {
                let uids = self.target.uids(here).await?;
                let same = places.iter().filter(|(folder, uid)| *folder == here && uids.contains(uid)).count()
                    as u64;
                self.outcome.folders.push((
                    printable(folder.planned.from.clone()),
                    [folder.messages, same, places.len() as u64 - same],
                ));
            }
        }
        self.ledger.save().await
    }
}
