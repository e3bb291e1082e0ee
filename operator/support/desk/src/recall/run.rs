//! Carries out a recall, or its undoing.
//!
//! Both are passes over all mailboxes, repeated until one finds nothing to move. The position is committed after each
//! step, so any process can continue, and two can work at once. While the block lasts, the desk searches again at
//! growing intervals: for deliveries that were under way, and for copies that a user or a restore has brought back.
//!
//! An undo leaves the copies that another recall matches, and is repeated when that one is undone too.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use quorumail_proto::{
    admin::{BlockMailRequest, MailSelection, SweepMailRequest, SweepMailResponse},
    message,
};
use serde::{Deserialize, Serialize};

use super::{
    FoundMessage, Investigator, Progress, Selection, Tally, load, new_id, newest, search::add_bounded,
};
use crate::{
    Desk, DeskError,
    audit::{self, Entry},
    records::{self, Batch, Scan, Versioned},
};

const KIND: &str = "recall";
/// The ids of the recalls that have a next check.
const OPEN: &str = "recall-open/";
/// How long further copies are blocked.
const BLOCK_PERIOD: SignedDuration = SignedDuration::from_hours(30 * 24);
/// The least pause before the desk continues or repeats the work.
const MIN_CHECK_INTERVAL: SignedDuration = SignedDuration::from_secs(20);
/// The longest pause while a recall is incomplete.
const MAX_RETRY_INTERVAL: SignedDuration = SignedDuration::from_mins(10);
/// Passes after which a recall is incomplete if copies keep appearing.
const MAX_PASSES: u32 = 5;

/// A recall and its state.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[non_exhaustive]
pub struct Recall {
    /// Ids sort by time.
    pub id: String,
    /// The messages.
    pub selection: Selection,
    /// Who started it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// When it was started.
    pub started: Timestamp,
    /// When its undoing was started.
    pub undone: Option<Timestamp>,
    /// When its block was lifted without an undo.
    pub unblocked: Option<Timestamp>,
    /// When the block of further copies ends.
    pub blocks_until: Timestamp,
    /// Whether the last pass reached all mailboxes and found nothing to move.
    pub complete: bool,
    /// When that pass ended.
    pub checked: Option<Timestamp>,
    /// What it found.
    #[serde(flatten)]
    pub tally: Tally,
    /// `opened` or `answered`, by the address of each mailbox that has had such a copy.
    pub readers: BTreeMap<String, String>,
    /// Whether there are more of them, which a search lists.
    pub more_readers: bool,
    /// The most copies that it has held in the quarantine.
    pub held: u64,
    /// How many fewer there were when it was undone, because they had expired or were deleted or released.
    pub missing: u64,
    /// The events of recalled invitations that it has removed from calendars.
    pub events_removed: u64,
    /// The invitations whose event stays, because they are not proven to be its organizer's, or cover only a part.
    pub events_left: u64,
    /// When the desk continues or searches again.
    pub next_check: Option<Timestamp>,
    /// The pass in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pass: Option<Pass>,
}

/// The position and the findings of a pass.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Pass {
    number: u32,
    cursor: Vec<u8>,
    has_moved: bool,
    /// Whether it only counts the copies, before an undo.
    is_count: bool,
    readers: BTreeMap<String, String>,
    held: u64,
    tally: Tally,
}

impl Recall {
    /// Its state in words.
    pub fn state(&self) -> &'static str {
        match (self.undone.is_some(), self.complete, self.checked.is_some()) {
            (false, true, _) => "done",
            (false, false, true) => "incomplete",
            (false, false, false) => "running",
            (true, true, _) => "undone",
            (true, false, true) => "partly undone",
            (true, false, false) => "being undone",
        }
    }

    /// The result of the last pass, in words.
    pub fn summary(&self) -> String {
        let count = |words: &str, number: u64| {
            if number > 0 { format!(" {words}: {number}.") } else { String::new() }
        };
        match self.undone {
            Some(_) if self.complete => {
                let quarantined = self.tally.copies.get("recalled").copied().unwrap_or(0);
                let retained =
                    count("Copies that stay, because another recall matches them", self.tally.total());
                format!(
                    "Copies returned: {}.{retained}",
                    self.held.saturating_sub(self.missing + quarantined)
                )
            }
            Some(_) => self.tally.summary(),
            None => {
                let removed = count("Events removed from calendars", self.events_removed);
                let left = count("Invitations whose event stays", self.events_left);
                format!("{}{removed}{left}", self.tally.summary())
            }
        }
    }

    /// Whether further copies go to the quarantine.
    pub fn is_blocking(&self) -> bool {
        self.undone.is_none() && self.blocks_until > Timestamp::now()
    }

    /// Ends the block, and with it the period, so that no later search takes the mail that arrives from now on.
    fn lift_block(&mut self, now: Timestamp) {
        if self.undone.is_none() && self.blocks_until > now {
            (self.blocks_until, self.selection.until, self.unblocked) = (now, Some(now), Some(now));
        }
        self.restart();
    }

    fn restart(&mut self) {
        (self.pass, self.complete, self.checked) = (Some(Pass::default()), false, None);
        (self.tally, self.next_check) = (Tally::default(), Some(Timestamp::now() + MIN_CHECK_INTERVAL));
    }

    /// Takes in a step of the pass in progress.
    fn absorb(&mut self, step: SweepMailResponse, now: Timestamp) {
        let mut pass = self.pass.take().unwrap_or_default();
        pass.tally.add(&step);
        pass.held += u64::from(step.held);
        if self.undone.is_none() {
            self.events_removed += u64::from(step.events_removed);
            self.events_left += u64::from(step.events_left);
        }
        (pass.cursor, pass.has_moved) = (step.cursor, pass.has_moved || step.moves > 0);
        let used = step.copies.into_iter().filter(|copy| copy.opened || copy.answered).map(FoundMessage::new);
        self.more_readers |=
            add_bounded(&mut pass.readers, used.map(|copy| (copy.mailbox.clone(), copy.usage().to_owned())))
                > 0;
        self.next_check = Some(now + MIN_CHECK_INTERVAL);
        if pass.cursor.is_empty() {
            // While no copy has expired, the new list is whole, and has the current addresses of renamed mailboxes.
            if pass.held >= self.held && pass.readers.len() >= self.readers.len() {
                self.readers.clear();
            }
            if self.undone.is_none() || self.readers.is_empty() {
                self.more_readers |= add_bounded(&mut self.readers, std::mem::take(&mut pass.readers)) > 0;
            }
        }
        self.complete &= !pass.has_moved;
        self.held = self.held.max(pass.held);
        let is_reached = pass.tally.unreached.is_empty();
        if !pass.cursor.is_empty() {
            self.pass = Some(pass);
        } else if pass.is_count {
            self.missing = if is_reached { self.held.saturating_sub(pass.held) } else { 0 };
            self.pass = Some(Pass::default());
        } else if pass.has_moved && pass.number + 1 < MAX_PASSES && (is_reached || pass.number == 0) {
            self.pass = Some(Pass { number: pass.number + 1, ..Pass::default() });
        } else {
            (self.complete, self.checked, self.tally) =
                (is_reached && !pass.has_moved, Some(now), pass.tally);
            let age = now.duration_since(self.undone.unwrap_or(self.started));
            let pause = if self.complete { age * 3 } else { age.min(MAX_RETRY_INTERVAL) };
            let next = now + pause.max(MIN_CHECK_INTERVAL);
            // A step that was under way may have set the block again.
            let end = self.undone.or(self.unblocked).map_or(self.blocks_until, |at| at + MAX_RETRY_INTERVAL);
            self.next_check = if self.complete { (now < end).then_some(next.min(end)) } else { Some(next) };
        }
    }

    /// Sets or lifts the block. Returns whether that changed it.
    async fn block(&self, desk: &Desk) -> Result<bool, DeskError> {
        let selection = Some(self.selection.within(desk).await?);
        let expires = if self.is_blocking() { self.blocks_until.as_millisecond() } else { 0 };
        Ok(desk
            .admin
            .block_mail(&message!(BlockMailRequest { selection, recall: self.id.clone(), expires }))
            .await?)
    }

    async fn save(&self, desk: &Desk, version: Option<u64>, entry: Option<Entry>) -> Result<(), DeskError> {
        let (mut batch, key, open) =
            (Batch::new(), format!("{KIND}/{}", self.id), format!("{OPEN}{}", self.id));
        batch.expect(&key, version).put(&key, self);
        match self.next_check {
            Some(_) => batch.put(open, &self.id),
            None => batch.delete(open),
        };
        if let Some(entry) = entry {
            audit::record(&mut batch, entry);
        }
        desk.records().commit(batch).await
    }
}

/// Records a recall and returns its id. [`advance`] carries it out, or else the desk does.
///
/// If a recall with the same criteria is in force, that one is extended, so that one undo returns all copies.
pub async fn start(who: &Investigator, selection: Selection, reason: &str) -> Result<String, DeskError> {
    let (selection, id, started) = (selection.checked_for_recall()?, new_id(), Timestamp::now());
    let entry = who.entry("recall.start", &id, &selection, reason)?;
    let blocks_until = selection.until.unwrap_or(Timestamp::MAX).min(started + BLOCK_PERIOD);
    for other in list(who).await? {
        if other.is_blocking()
            && other.selection == (Selection { since: other.selection.since, ..selection.clone() })
        {
            modify(&who.desk, &other.id, |recall| {
                recall.selection.since = recall.selection.since.min(selection.since);
                (recall.blocks_until, recall.undone) = (blocks_until, None);
                recall.restart();
                who.entry("recall.resume", &recall.id, &recall.selection, reason).map(Some)
            })
            .await?;
            return Ok(other.id);
        }
    }
    let (actor, reason) = (who.actor.clone(), reason.to_owned());
    let mut recall = Recall { id, selection, actor, reason, started, blocks_until, ..Recall::default() };
    recall.restart();
    // Changes nothing, but fails before anything is recorded if the cluster cannot recall yet.
    Recall { undone: Some(started), ..recall.clone() }.block(&who.desk).await?;
    recall.save(&who.desk, None, Some(entry)).await?;
    Ok(recall.id)
}

/// Records that a recall is to be undone; see [`start`].
pub async fn undo(who: &Investigator, id: &str, reason: &str) -> Result<(), DeskError> {
    modify(&who.desk, id, |recall| {
        recall.restart();
        if recall.undone.is_none() {
            (recall.undone, recall.pass) =
                (Some(Timestamp::now()), Some(Pass { is_count: true, ..Pass::default() }));
        }
        who.entry("recall.undo", id, &recall.selection, reason).map(Some)
    })
    .await
}

/// Records that a recall's block is to be lifted, while its copies stay recalled; see [`start`].
pub async fn unblock(who: &Investigator, id: &str, reason: &str) -> Result<(), DeskError> {
    modify(&who.desk, id, |recall| {
        recall.lift_block(Timestamp::now());
        who.entry("recall.unblock", id, &recall.selection, reason).map(Some)
    })
    .await
}

/// Records that a recall or its undoing is to search all mailboxes again; see [`start`].
pub async fn resume(who: &Investigator, id: &str) -> Result<(), DeskError> {
    modify(&who.desk, id, |recall| {
        recall.restart();
        who.entry("recall.resume", id, &recall.selection, &recall.reason).map(Some)
    })
    .await
}

async fn modify(
    desk: &Desk,
    id: &str,
    change: impl Fn(&mut Recall) -> Result<Option<Entry>, DeskError>,
) -> Result<(), DeskError> {
    records::retry(|| async {
        let Versioned { value: mut recall, version } = load::<Recall>(desk, KIND, id).await?;
        let entry = change(&mut recall)?;
        recall.save(desk, Some(version), entry).await
    })
    .await
}

/// Works on a recall until no pass is in progress, and returns it.
pub async fn advance(desk: &Desk, id: &str, progress: Progress<'_>) -> Result<Recall, DeskError> {
    let recall = Box::pin(run_passes(desk, id, progress)).await?;
    if recall.undone.is_none() {
        return Ok(recall);
    }
    // An earlier undo may have left copies for the sake of this recall.
    for other in newest::<Recall>(desk, KIND).await? {
        if other.id != id && other.undone.is_some() && other.tally.total() > 0 {
            modify(desk, &other.id, |earlier| {
                (earlier.pass, earlier.next_check) = (Some(Pass::default()), Some(Timestamp::now()));
                Ok(None)
            })
            .await?;
            Box::pin(run_passes(desk, &other.id, progress)).await?;
        }
    }
    Ok(recall)
}

/// The messages of the recalls that are not undone, by their ids.
async fn in_force(desk: &Desk) -> Result<BTreeMap<String, MailSelection>, DeskError> {
    let mut selections = BTreeMap::new();
    for recall in newest::<Recall>(desk, KIND).await? {
        if recall.undone.is_none() {
            let selection = Selection { until: Some(recall.blocks_until), ..recall.selection };
            selections.insert(recall.id, selection.within(desk).await?);
        }
    }
    Ok(selections)
}

async fn run_passes(desk: &Desk, id: &str, progress: Progress<'_>) -> Result<Recall, DeskError> {
    loop {
        let Versioned { value: mut recall, version } = load::<Recall>(desk, KIND, id).await?;
        let Some(Pass { cursor, is_count: dry_run, .. }) = recall.pass.clone() else { return Ok(recall) };
        // Without room for the block, the copies are still moved.
        let unblocked = match recall.block(desk).await {
            Err(DeskError::Invalid(reason)) => Some(("further copies".to_owned(), reason)),
            other => other.map(|_| None)?,
        };
        let (selection, undo) = (Some(recall.selection.within(desk).await?), recall.undone.is_some());
        let others = if undo { in_force(desk).await? } else { BTreeMap::new() };
        let request =
            message!(SweepMailRequest { selection, recall: id.to_owned(), undo, cursor, dry_run, others });
        let mut step = desk.admin.sweep_mail(&request).await?;
        step.unreached.extend(unblocked);
        progress(step.finished, step.mailboxes);
        if undo && step.moves > 0 {
            recheck_others(desk, id).await?;
        }
        let (before, has_taken) = (recall.state(), !undo && step.moves > 0);
        recall.absorb(step, Timestamp::now());
        let entry = (recall.pass.is_none() && recall.state() != before).then(|| {
            let detail = format!(
                "State: {}. {} {}",
                recall.state(),
                recall.summary(),
                recall.tally.failures().join("; ")
            );
            Entry::new("system", "recall.result", id).detail(detail)
        });
        match recall.save(desk, Some(version), entry).await {
            // An undo may have overtaken this step, and then has to return these copies too.
            Err(DeskError::Conflict(_)) if has_taken => {
                modify(desk, id, |recall| {
                    if recall.undone.is_some() {
                        recall.restart();
                    }
                    Ok(None)
                })
                .await?;
            }
            // Another process was faster; this one continues from there.
            Ok(()) | Err(DeskError::Conflict(_)) => {}
            Err(error) => return Err(error),
        }
    }
}

/// A returned copy may match another recall that has just begun, or that an older mailnode has ignored.
async fn recheck_others(desk: &Desk, undone: &str) -> Result<(), DeskError> {
    for (_, id) in desk.records().scan::<String>(Scan::prefix(OPEN)).await? {
        if id.value != undone {
            modify(desk, &id.value, |other| {
                if other.is_blocking() {
                    (other.pass, other.next_check) = (Some(Pass::default()), Some(Timestamp::now()));
                }
                Ok(None)
            })
            .await?;
        }
    }
    Ok(())
}

/// One recall.
pub async fn get(who: &Investigator, id: &str) -> Result<Recall, DeskError> {
    Ok(load::<Recall>(&who.desk, KIND, id).await?.value)
}

/// The latest recalls, newest first.
pub async fn list(who: &Investigator) -> Result<Vec<Recall>, DeskError> {
    newest(&who.desk, KIND).await
}

/// Continues the recalls that are due, and those whose block a restored cluster lacks.
pub async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let mut result = Ok(());
    for (_, id) in desk.records().scan::<String>(Scan::prefix(OPEN).reverse()).await? {
        result = result.and(check(desk, &id.value, now).await);
    }
    result
}

async fn check(desk: &Desk, id: &str, now: Timestamp) -> Result<(), DeskError> {
    let recall = load::<Recall>(desk, KIND, id).await?.value;
    if recall.next_check.is_none_or(|next| next <= now)
        || (recall.is_blocking() && recall.block(desk).await?)
    {
        modify(desk, id, |recall| {
            recall.pass.get_or_insert_default();
            Ok(None)
        })
        .await?;
        advance(desk, id, &|_, _| {}).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifted_block_ends_the_period_and_later_the_searches_but_not_the_recall() {
        let now = Timestamp::now();
        let mut recall = Recall { started: now, blocks_until: now + BLOCK_PERIOD, ..Recall::default() };
        recall.lift_block(now);
        recall.lift_block(now + MIN_CHECK_INTERVAL);
        assert_eq!((recall.blocks_until, recall.selection.until), (now, Some(now)));
        recall.absorb(SweepMailResponse::default(), now + MAX_RETRY_INTERVAL);
        assert_eq!((recall.state(), recall.is_blocking(), recall.next_check), ("done", false, None));
    }

    #[test]
    fn an_undo_does_not_count_a_retained_copy_as_returned() {
        let mut recall =
            Recall { undone: Some(Timestamp::UNIX_EPOCH), complete: true, held: 3, ..Recall::default() };
        assert_eq!(recall.summary(), "Copies returned: 3.");
        recall.tally.copies = [("recalled".to_owned(), 1), ("queue".to_owned(), 1)].into();
        assert_eq!(
            recall.summary(),
            "Copies returned: 2. Copies that stay, because another recall matches them: 2."
        );
    }

    #[test]
    fn only_a_pass_that_reaches_every_mailbox_and_finds_nothing_completes_a_recall() {
        let (clean, moved) = (SweepMailResponse::default(), message!(SweepMailResponse { moves: 1 }));
        let failed = message!(SweepMailResponse {
            unreached: [("a@x.org".to_owned(), "down".to_owned())].into(),
            cursor: vec![1]
        });
        for (steps, state) in [
            (vec![&moved], "running"),
            (vec![&moved, &clean], "done"),
            (vec![&failed, &clean], "incomplete"),
            (vec![&failed, &moved, &clean], "done"),
            (vec![&moved; MAX_PASSES as usize], "incomplete"),
        ] {
            let mut recall = Recall::default();
            recall.restart();
            steps.into_iter().for_each(|step| recall.absorb(step.clone(), Timestamp::UNIX_EPOCH));
            let stored: Recall = serde_json::from_slice(&serde_json::to_vec(&recall).unwrap()).unwrap();
            assert_eq!((stored.state(), stored.next_check.is_some()), (state, state != "done"));
        }
    }
}
