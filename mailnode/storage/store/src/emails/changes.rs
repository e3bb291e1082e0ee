//! The changes of emails and threads between two states. RFC 8620 5.2.
//!
//! An object was visible at a point if it had a message in a folder that the user could read. That number of messages
//! is the current one with the later events undone. Changes are reported in the order of their ids, so an intermediate
//! state is the two points and the last id reported.

use std::{
    collections::{BTreeSet, HashMap},
    ops::{Bound, ControlFlow},
};

use super::{
    Abort, Changes, Failure, Kind, ObjectId,
    layout::{ResolvedEvent, Table},
    reader::Reader,
    state::{Point, State},
};
use crate::{
    BodyId, FolderId, StoreError, Uid,
    database::records,
    mailboxes::{email_history::EventKey, folders},
    queries::answers,
};

/// Changed messages that are read at a time.
const PAGE: usize = 4096;

/// Whether an object is visible at the earlier and at the later point.
#[derive(Clone, Copy)]
pub(super) struct Visibility {
    pub(super) before: bool,
    after: bool,
}

/// An object's visible messages at the earlier and at the later point, less those that it has now in the same folders.
#[derive(Clone, Copy, Default)]
struct Undone {
    before: i64,
    after: i64,
}

impl Undone {
    fn add(&mut self, other: Self) {
        self.before += other.before;
        self.after += other.after;
    }
}

/// What happened between two points.
pub(super) struct Difference<'p> {
    from: &'p Point,
    to: &'p Point,
    /// The emails that may differ.
    pub(super) touched: BTreeSet<ObjectId>,
    /// With the email's thread.
    emails: HashMap<ObjectId, (ObjectId, Undone)>,
    threads: HashMap<ObjectId, Undone>,
}

impl Difference<'_> {
    /// `now`: the object's current number of messages in each folder. `None` if it is visible at neither point.
    fn visibility(
        &self,
        mut undone: Undone,
        now: impl Iterator<Item = (FolderId, u32)>,
    ) -> Option<Visibility> {
        for (folder, messages) in now {
            let at = |point: &Point| if point.sees(folder) { i64::from(messages) } else { 0 };
            undone.add(Undone { before: at(self.from), after: at(self.to) });
        }
        let (before, after) = (undone.before > 0, undone.after > 0);
        (before || after).then_some(Visibility { before, after })
    }
}

impl Reader<'_> {
    /// Up to `max` changes, and the state that they lead to.
    pub(super) fn changes(&self, kind: Kind, since: &str, max: usize) -> Result<(State, Changes), Abort> {
        let State { point: from, ahead } =
            self.signer.verify(since).ok_or(Failure::CannotCalculateChanges)?;
        let (start, to) = match ahead {
            None => (Bound::Unbounded, self.now.clone()),
            Some((of, last, to)) if of == kind => (Bound::Excluded(last), to),
            Some(_) => return Err(Failure::CannotCalculateChanges.into()),
        };
        let difference = self.difference(&from, &to, kind == Kind::Email)?;
        let threads = if kind == Kind::Thread { Some(self.changed_threads(&difference)?) } else { None };
        let (mut changes, mut count, mut last) = (Changes::default(), 0, None);
        let mut is_cut = false;
        for &id in threads.as_ref().unwrap_or(&difference.touched).range((start, Bound::Unbounded)) {
            let visibility = match kind {
                Kind::Email => self.email_change(&difference, id)?.map(|(_, visibility)| visibility),
                Kind::Thread => self.thread_change(&difference, id)?,
            };
            let Some(Visibility { before, after }) = visibility else { continue };
            if count == max {
                is_cut = true;
                break;
            }
            match (before, after) {
                (false, _) => changes.created.push(id),
                (true, true) => changes.updated.push(id),
                (true, false) => changes.destroyed.push(id),
            }
            (count, last) = (count + 1, Some(id));
        }
        changes.has_more = is_cut || to != self.now;
        let state = match last.filter(|_| is_cut) {
            Some(last) => State { point: from, ahead: Some((kind, last, to)) },
            None => State { point: to, ahead: None },
        };
        Ok((state, changes))
    }

    /// With `flags`, emails whose flags changed count as touched, even if that was after `to`.
    pub(super) fn difference<'p>(
        &self,
        from: &'p Point,
        to: &'p Point,
        flags: bool,
    ) -> Result<Difference<'p>, Abort> {
        let mut difference = Difference {
            from,
            to,
            touched: BTreeSet::new(),
            emails: HashMap::new(),
            threads: HashMap::new(),
        };
        if from == to {
            return Ok(difference);
        }
        if !self.knows_since(from)? || !self.knows_since(to)? || !self.undo_events(&mut difference)? {
            return Err(Failure::CannotCalculateChanges.into());
        }
        if from.folders != to.folders {
            for folder in
                self.all_counts()?.into_keys().filter(|folder| from.sees(*folder) != to.sees(*folder))
            {
                self.emails_in(folder, &mut difference.touched)?;
            }
        }
        if flags {
            self.touch_flagged(&mut difference)?;
        }
        Ok(difference)
    }

    /// Whether the history has all later events in the folders of a point. Those of a guest may have had none, while
    /// other folders filled the history.
    fn knows_since(&self, point: &Point) -> Result<bool, StoreError> {
        let Some(ranges) = point.folders.as_ref().filter(|_| point.mod_seq < self.floor) else {
            return Ok(point.mod_seq >= self.floor);
        };
        for id in ranges.iter().flat_map(|(first, last)| *first..=*last) {
            let folder = folders::folder_by_id(self.view, self.mailbox, FolderId(id))?;
            if folder.is_none_or(|folder| folder.state.highest_mod_seq > point.mod_seq) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// An email's thread and visibility; `None` if it is visible at neither point.
    pub(super) fn email_change(
        &self,
        difference: &Difference<'_>,
        id: ObjectId,
    ) -> Result<Option<(ObjectId, Visibility)>, StoreError> {
        let (email, events) = (self.stored_email(id)?, difference.emails.get(&id).copied());
        let thread = email.as_ref().map(|email| email.thread).or(events.map(|(thread, _)| thread));
        let now = email.iter().flat_map(|email| &email.places).map(|place| (place.folder, 1));
        Ok(thread.zip(difference.visibility(events.map(|(_, undone)| undone).unwrap_or_default(), now)))
    }

    fn thread_change(
        &self,
        difference: &Difference<'_>,
        id: ObjectId,
    ) -> Result<Option<Visibility>, StoreError> {
        let now = self.stored_thread(id)?.into_iter().map(|(folder, share)| (folder, share.messages));
        Ok(difference.visibility(difference.threads.get(&id).copied().unwrap_or_default(), now))
    }

    /// The threads that gained or lost an email.
    fn changed_threads(&self, difference: &Difference<'_>) -> Result<BTreeSet<ObjectId>, StoreError> {
        let mut threads = BTreeSet::new();
        for &id in &difference.touched {
            let change = self.email_change(difference, id)?;
            threads.extend(change.filter(|(_, seen)| seen.before != seen.after).map(|(thread, _)| thread));
        }
        Ok(threads)
    }

    /// Returns false if a message has changed whose ids this replica does not know.
    fn undo_events(&self, difference: &mut Difference<'_>) -> Result<bool, StoreError> {
        let (from, to) = (difference.from, difference.to);
        let mut unknown = HashMap::<BodyId, (Undone, bool)>::new();
        let prefix = self.keys.table(Table::Event);
        // A guest's MODSEQ falls when they lose a folder, but then their other folders have no events in between.
        self.index.scan(
            &prefix,
            &EventKey::first_of(from.mod_seq.0 + 1).under(&prefix),
            &mut |key, value| {
                let key = EventKey::of(key)?;
                let (saw, sees, is_later) =
                    (from.sees(key.folder), to.sees(key.folder), key.mod_seq > to.mod_seq);
                if !saw && !sees {
                    return Ok(ControlFlow::Continue(()));
                }
                let event: ResolvedEvent = records::decode(value)?;
                let undo = if event.entered { -1 } else { 1 };
                let undone =
                    Undone { before: i64::from(saw) * undo, after: i64::from(sees && is_later) * undo };
                let touches = saw != sees || !is_later;
                if let Some((email, thread)) = event.ids {
                    difference.emails.entry(email).or_insert((thread, Undone::default())).1.add(undone);
                    difference.threads.entry(thread).or_default().add(undone);
                    difference.touched.extend(touches.then_some(email));
                } else {
                    let (sum, touched) = unknown.entry(event.body).or_default();
                    sum.add(undone);
                    *touched |= touches;
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        Ok(!unknown.values().any(|(undone, touched)| *touched && (undone.before > 0 || undone.after > 0)))
    }

    fn touch_flagged(&self, difference: &mut Difference<'_>) -> Result<(), StoreError> {
        let (from, to) = (difference.from, difference.to);
        for folder in folders::folders(self.view, self.mailbox)? {
            let is_visible = from.sees(folder.id) && to.sees(folder.id) && self.now.sees(folder.id);
            let has_changed = folder.state.highest_mod_seq > from.mod_seq;
            let mut after = (is_visible && has_changed).then_some((from.mod_seq, Uid(u32::MAX)));
            while let Some(position) = after {
                let (changed, more) =
                    answers::changed_after(self.view, self.mailbox, folder.id, position, PAGE)?;
                let uids: Vec<Uid> = changed.iter().map(|message| message.uid).collect();
                self.emails_at(folder.id, &uids, &mut difference.touched)?;
                after = more;
            }
        }
        Ok(())
    }
}
