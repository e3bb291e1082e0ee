//! Salvages the messages of mailboxes: those in folders, in the quarantine, and those that were deleted again.

use std::{
    collections::{BTreeMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use quorumail_client::admin::{AdminError, ImportFailure, source_of};
use quorumail_proto::{
    admin::{
        FindContentsRequest, ImportItem, ImportResult, ImportStart, MailMessage, MessageContent, Presence,
        import_folder::Uids, import_item, import_result,
    },
    message,
};
use quorumail_store::{
    BodyId, Divergence, Export, ExportedBody, FolderInfo, MailboxId, MoveRecord, PartitionId, Provenance,
    Store, StoreError, Timestamp, Uid, hash_body,
};
use tokio::sync::mpsc;

use super::{
    Label, Run, SOUGHT_AT_ONCE,
    accounts::{self, Match},
    read,
};
use crate::restore::{
    RestoreError, RestoreRequest,
    cluster::{PIECE, import_folder, import_message},
    cut::{CLOCK_MARGIN_MILLIS, Cut},
    deleted, missing, quarantine,
    retry::{RetryBudget, with_retries},
    scope::Part,
};

/// The most messages and bytes in one import, unless a single message is larger.
const BATCH: usize = 256;
const BATCH_BYTES: u64 = 16 << 20;

#[derive(Clone)]
enum Place {
    Folder(Arc<FolderInfo>, Uid),
    Quarantine,
    Deleted,
}

/// A message that may be missing from the cluster.
#[derive(Clone)]
struct Candidate {
    place: Place,
    body: BodyId,
    provenance: Provenance,
    /// Without a hash if the body cannot be read.
    content: MessageContent,
    unreadable: Option<String>,
}

impl Candidate {
    fn of(place: Place, date: Timestamp, body: ExportedBody<'_>, provenance: Provenance) -> Option<Self> {
        (provenance != Provenance::Common).then(|| {
            let hash = body.read().map(|bytes| hash_body(&bytes).0.to_vec());
            let unreadable = hash.as_ref().err().map(ToString::to_string);
            let content =
                message!(MessageContent { date: date.0, size: body.len(), hash: hash.unwrap_or_default() });
            Self { place, body: body.id(), provenance, content, unreadable }
        })
    }

    fn label<'a>(&'a self, owner: &'a str) -> Label<'a> {
        match &self.place {
            Place::Folder(folder, _) => Label { owner, kind: "messages", example: &folder.name },
            Place::Quarantine => Label { owner, kind: "quarantined messages", example: "" },
            Place::Deleted => Label { owner, kind: "recoverable deleted messages", example: "" },
        }
    }
}

/// Tells which of a mailbox's messages the cluster has had.
struct Selector {
    divergence: Arc<Divergence>,
    /// The move that brought the mailbox here, and when the partition that it left had its last common command.
    arrival: Option<(MoveRecord, Option<Timestamp>)>,
}

impl Selector {
    /// A move gives all bodies new ids, so for those that it brought, the time of their last change must decide.
    fn provenance(&self, body: BodyId, changed: Option<Timestamp>) -> Provenance {
        let of_body = self.divergence.provenance(body);
        let Some((record, cut)) = self.arrival.as_ref().filter(|_| of_body != Provenance::Common) else {
            return of_body;
        };
        match cut {
            _ if record.phase.is_finished() && changed > Some(record.changed) => of_body,
            Some(cut) if changed > Some(*cut) => of_body,
            Some(cut) if changed < Some(cut.plus_millis(-CLOCK_MARGIN_MILLIS)) => Provenance::Common,
            _ => Provenance::Uncertain,
        }
    }

    /// Adds the candidates in folders and among the deleted messages to the `quarantined` ones.
    fn select(
        &self,
        export: &Export<'_>,
        mailbox: MailboxId,
        quarantined: Vec<Candidate>,
    ) -> Result<Vec<Candidate>, StoreError> {
        let mut found = quarantined;
        for folder in export.folders(mailbox)?.into_iter().map(Arc::new) {
            export.messages(mailbox, folder.id, Uid(1), &mut |message| {
                let (uid, date) = (message.meta.uid, message.meta.internal_date);
                let saved =
                    self.arrival.as_ref().map_or(Ok(None), |_| export.save_date(mailbox, folder.id, uid))?;
                let provenance = self.provenance(message.body.id(), saved);
                found.extend(Candidate::of(
                    Place::Folder(Arc::clone(&folder), uid),
                    date,
                    message.body,
                    provenance,
                ));
                Ok(ControlFlow::Continue(()))
            })?;
        }
        // A client that moves a message by copying it leaves a deleted one.
        let living: HashSet<BodyId> = found.iter().map(|candidate| candidate.body).collect();
        export.deleted(mailbox, 0, &mut |(message, body)| {
            if !living.contains(&body.id()) {
                let provenance = self.provenance(body.id(), Some(message.deleted_at));
                found.extend(Candidate::of(Place::Deleted, message.internal_date, body, provenance));
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(found)
    }
}

impl Run<'_, '_> {
    pub(super) async fn mailboxes(&self, group: u32) -> Result<(), RestoreError> {
        let (store, divergences) = (&self.volume.store, &self.volume.divergences);
        let (directory, divergence) = (store.directory(), Arc::new(divergences[&group].clone()));
        let ids =
            read(store, move |store| store.export(group)?.map_or(Ok(Vec::new()), |all| all.mailboxes()));
        let selector = |mailbox| {
            let arrival = directory.mailbox_move(mailbox).filter(|record| record.to.0 == group);
            let cut = |record: &MoveRecord| divergences.get(&record.from.0).and_then(|source| source.at);
            let arrival = arrival.map(|record| (record.clone(), cut(&record)));
            (mailbox, Selector { divergence: Arc::clone(&divergence), arrival })
        };
        let selectors: Arc<BTreeMap<_, _>> = Arc::new(ids.await?.into_iter().map(selector).collect());
        let all = Arc::clone(&selectors);
        let mut quarantined = read(store, move |store| quarantined(store, group, &all)).await?;
        self.tally.progress.lock().mailboxes += selectors.len() as u64;
        for &mailbox in selectors.keys() {
            let (all, held) = (Arc::clone(&selectors), quarantined.remove(&mailbox).unwrap_or_default());
            let select = move |store: &Store| {
                store
                    .export(group)?
                    .map_or(Ok(Vec::new()), |export| all[&mailbox].select(&export, mailbox, held))
            };
            let candidates = read(store, select).await?;
            if !candidates.is_empty() {
                self.mailbox(group, mailbox, candidates).await?;
            }
            self.tally.mailbox_done();
        }
        Ok(())
    }

    async fn mailbox(
        &self,
        group: u32,
        mailbox: MailboxId,
        mut all: Vec<Candidate>,
    ) -> Result<(), RestoreError> {
        let account = match self.account(mailbox.0).await? {
            Match::Found(account) => account,
            other => {
                let owner = accounts::name(&self.volume.store.directory(), mailbox.0);
                all.iter().for_each(|candidate| self.pass_over(&candidate.label(&owner), &other));
                return Ok(());
            }
        };
        let owner = &account.address;
        for candidate in all.extract_if(.., |candidate| candidate.unreadable.is_some()) {
            let (label, reason) =
                (candidate.label(owner), candidate.unreadable.as_deref().unwrap_or_default());
            self.tally.problem(format!("{owner}: one of the {} {}: {reason}", label.kind, label.example));
        }
        // With the id, so that nothing is written if the address changes hands meanwhile.
        let to = if account.is_list { owner.clone() } else { format!("{owner}#{}", account.id) };
        let part = Part { record: None, mailbox, partition: PartitionId(group), to, renamed: Arc::default() };
        // All are looked for before any is added, or a copy in another folder would count as there.
        let mut presences = self.find(&part, &all).await?.into_iter();
        all.retain(|one| {
            presences.next().is_some_and(|found| self.is_wanted(&one.label(owner), one.provenance, found))
        });
        if !all.is_empty() {
            self.add(part.clone(), &all).await?;
            for (candidate, presence) in all.iter().zip(self.find(&part, &all).await?) {
                self.confirm(&candidate.label(owner), presence);
            }
        }
        Ok(())
    }

    /// Returns nothing if the mailbox cannot be searched, which is a problem.
    async fn find(&self, part: &Part, candidates: &[Candidate]) -> Result<Vec<Presence>, RestoreError> {
        let mut presences = Vec::new();
        for some in candidates.chunks(SOUGHT_AT_ONCE) {
            let contents = some.iter().map(|candidate| candidate.content.clone()).collect();
            let request =
                message!(FindContentsRequest { address: part.to.clone(), contents, remember: self.adds });
            match with_retries(&part.to, || self.admin.find_contents(&request)).await {
                Ok(found) => presences.extend(found),
                Err(AdminError::Refused { message, .. }) => {
                    self.tally.problem(format!("{}: {} messages: {message}", part.to, candidates.len()));
                    return Ok(Vec::new());
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(presences)
    }

    async fn add(&self, mut part: Part, candidates: &[Candidate]) -> Result<(), RestoreError> {
        let (admin, store, group) = (self.admin, &self.volume.store, part.partition.0);
        part.renamed = Arc::new(missing::renamed(admin, store, &part, &RestoreRequest::everything()).await?);
        let (mut batch, mut bytes, mut held, mut expunged) = (Vec::new(), 0, Vec::new(), Vec::new());
        for candidate in candidates {
            match &candidate.place {
                Place::Folder(folder, uid) => {
                    batch.push((Arc::clone(folder), *uid, candidate.content.clone()));
                    bytes += u64::from(candidate.content.size);
                }
                Place::Quarantine => held.push(candidate.body),
                Place::Deleted => expunged.push(candidate.body),
            }
            if batch.len() >= BATCH || bytes >= BATCH_BYTES {
                self.import(&part, std::mem::take(&mut batch)).await?;
                bytes = 0;
            }
        }
        if !batch.is_empty() {
            self.import(&part, batch).await?;
        }
        if !held.is_empty() {
            quarantine::restore(admin, store, &[part.clone()], &Cut::only(group, held), &self.tally).await?;
        }
        if !expunged.is_empty() {
            let (directory, cut) = (store.directory(), Cut::only(group, expunged));
            // The same for all volumes of one abandoned history.
            let founding = directory.founding().map_or(0, |founding| founding.0);
            let source = format!("volume {founding} {}", self.volume.divergences[&group].common);
            deleted::restore_messages(admin, (&directory, store), &source, &part, &cut, &self.tally).await?;
        }
        Ok(())
    }

    /// Adds messages to their folders under new UIDs. A folder takes each content once, also from two commands at once.
    async fn import(
        &self,
        part: &Part,
        batch: Vec<(Arc<FolderInfo>, Uid, MessageContent)>,
    ) -> Result<(), RestoreError> {
        let from = part.clone();
        let items = read(&self.volume.store, move |store| import_items(store, &from, &batch)).await?;
        let mut retries = RetryBudget::new();
        loop {
            let (send, receive) = mpsc::channel(items.len());
            for item in &items {
                send.try_send(ImportItem { item: Some(item.clone()) }).expect("the channel has room for all");
            }
            drop(send);
            let mut refusals = HashSet::new();
            let take = |result: ImportResult| {
                if let Some(import_result::Result::Message(message)) = result.result {
                    refusals.extend(Some(message.reason).filter(|reason| !reason.is_empty()));
                }
                Ok(())
            };
            match self.admin.import_mailbox(retries.turn(), receive, || true, take).await {
                Err(ImportFailure::Again(reason)) => {
                    retries.again(&part.to, &reason).await?;
                    continue;
                }
                Err(ImportFailure::Refused(reason)) => drop(refusals.insert(reason)),
                Ok(()) => {}
            }
            refusals.iter().for_each(|reason| self.tally.problem(format!("{}: {reason}", part.to)));
            return Ok(());
        }
    }
}

fn quarantined(
    store: &Store,
    group: u32,
    selectors: &BTreeMap<MailboxId, Selector>,
) -> Result<BTreeMap<MailboxId, Vec<Candidate>>, StoreError> {
    let mut found = BTreeMap::<_, Vec<_>>::new();
    let Some(export) = store.export(group)? else { return Ok(found) };
    export.quarantined(&mut |(message, body)| {
        let selector =
            selectors.get(&message.mailbox).ok_or(StoreError::Damaged("a quarantine has no mailbox"))?;
        let provenance = selector.provenance(body.id(), Some(message.received));
        let candidate = Candidate::of(Place::Quarantine, message.received, body, provenance);
        found.entry(message.mailbox).or_default().extend(candidate);
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(found)
}

fn import_items(
    store: &Store,
    part: &Part,
    batch: &[(Arc<FolderInfo>, Uid, MessageContent)],
) -> Result<Vec<import_item::Item>, StoreError> {
    let mut items = vec![import_item::Item::Start(ImportStart { address: part.to.clone() })];
    let Some(export) = store.export(part.partition.0)? else { return Ok(items) };
    let mut open = None;
    for (folder, uid, content) in batch {
        if open.replace(folder.id) != Some(folder.id) {
            let name = part.target_name(None, &folder.name);
            items.push(import_item::Item::Folder(import_folder(folder, &name, true, Uids::New)));
        }
        export.messages(part.mailbox, folder.id, *uid, &mut |message| {
            let source = source_of("salvage", &[&content.hash, &content.date.to_be_bytes()]).to_vec();
            items.push(import_item::Item::Message(MailMessage { source, ..import_message(&message.meta) }));
            items.extend(
                message.body.read()?.chunks(PIECE).map(|piece| import_item::Item::Body(piece.to_vec())),
            );
            Ok(ControlFlow::Break(()))
        })?;
    }
    Ok(items)
}

#[cfg(test)]
mod tests {
    use quorumail_store::{MoveId, MovePhase};

    use super::*;

    #[test]
    fn mail_that_a_move_has_brought_is_new_only_if_its_time_proves_that() {
        let (cut, moved, partition) = (Timestamp(1_000_000), Timestamp(2_000_000), PartitionId(1));
        let record = MoveRecord {
            mailbox: MailboxId(1),
            id: MoveId(1),
            from: partition,
            to: PartitionId(2),
            phase: MovePhase::Done,
            attempt: 0,
            requested: moved,
            changed: moved,
            reason: String::new(),
            home: partition,
        };
        for (cut, saved, expected) in [
            (Some(cut), 1, Provenance::Common),
            (Some(cut), 999_999, Provenance::Uncertain),
            (Some(cut), 1_000_001, Provenance::Divergent),
            (None, 1_000_001, Provenance::Uncertain),
            (None, 2_000_001, Provenance::Divergent),
        ] {
            let selector = Selector { divergence: Arc::default(), arrival: Some((record.clone(), cut)) };
            assert_eq!(selector.provenance(BodyId(9), Some(Timestamp(saved))), expected, "{cut:?} {saved}");
        }
    }
}
