//! The results of a search, a window of them, and how they changed. RFC 8620 5.5, 5.6, RFC 8621 4.4, 4.5.
//!
//! A whole folder, newest first, is read from its list, at a cost that hardly depends on its size. Any other search
//! reads the emails that a folder or a text narrows it to, or else all of them, and sorts the matches.

use std::{
    collections::{BTreeSet, HashSet},
    ops::ControlFlow,
};

use super::{
    Abort, Counts, Failure, Filter, LOCK_TIMEOUT, ObjectId, Page, QueryChanges, Search, TextMatches, Window,
    filter::Matcher,
    layout::{Email, Table, id_of, load},
    list,
    reader::Reader,
};
use crate::{
    FolderId, StoreError, Uid,
    database::{columns, records, txn::View},
    keys::in_space,
};

/// Reading an email by its id costs about as much as scanning this many.
const LOOKUP_COST: u64 = 4;
/// In a mailbox with this many messages, a scan reads columns.
const COLUMNS_FROM: u64 = 1024;
/// Searches that read more emails than this take turns.
const LARGE_SEARCH: u64 = 50_000;

enum Results {
    /// The prefix and the length of a list.
    Listed(Vec<u8>, u64),
    Sorted(Vec<ObjectId>),
}

/// A superset of the matching emails.
enum Candidates<'s> {
    Folder(FolderId),
    Text(&'s TextMatches),
}

impl Results {
    fn total(&self) -> u64 {
        match self {
            Self::Listed(_, total) => *total,
            Self::Sorted(ids) => ids.len() as u64,
        }
    }

    /// Visits the positions and ids from position `from` on, while `visit` returns true.
    fn visit(
        &self,
        index: &dyn View,
        from: u64,
        visit: &mut dyn FnMut(u64, ObjectId) -> bool,
    ) -> Result<(), StoreError> {
        match self {
            _ if from >= self.total() => {}
            Self::Listed(prefix, _) => list::visit(index, prefix, from, visit)?,
            Self::Sorted(ids) => {
                for (position, id) in (from..).zip(&ids[from as usize..]) {
                    if !visit(position, *id) {
                        break;
                    }
                }
            }
        }
        Ok(())
    }
}

impl Search {
    /// The folder, if the search is for all of it, newest first.
    pub(super) fn listed_folder(&self) -> Option<FolderId> {
        let mut conditions = Vec::new();
        self.filter.conjuncts(&mut conditions);
        let [Filter::InFolder(folder)] = conditions.as_slice() else { return None };
        self.is_newest_first().then_some(*folder)
    }
}

impl Reader<'_> {
    pub(super) fn page(&self, search: &Search, window: Window) -> Result<Page, Abort> {
        let results = self.results(search)?;
        let total = results.total();
        let origin = match window.anchor {
            None if window.position < 0 => total,
            None => 0,
            Some(anchor) => {
                let mut found = None;
                results.visit(self.index, 0, &mut |position, id| {
                    found = (id == anchor).then_some(position);
                    found.is_none()
                })?;
                found.ok_or(Failure::AnchorNotFound)?
            }
        };
        let (position, mut ids) = (origin.saturating_add_signed(window.position), Vec::new());
        if window.limit > 0 {
            results.visit(self.index, position, &mut |_, id| {
                ids.push(id);
                ids.len() < window.limit as usize
            })?;
        }
        Ok(Page { position, ids, total })
    }

    /// Removes every email whose position may have changed, and adds those of them that are among the results.
    pub(super) fn query_changes(
        &self,
        search: &Search,
        since: &str,
        max: usize,
    ) -> Result<QueryChanges, Abort> {
        let since = self.signer.verify(since).filter(|state| state.ahead.is_none());
        let since = since.ok_or(Failure::CannotCalculateChanges)?.point;
        let difference = self.difference(&since, &self.now, search.depends_on_flags())?;
        let (mut removed, mut affected, mut threads) = (BTreeSet::new(), HashSet::new(), BTreeSet::new());
        for &id in &difference.touched {
            let Some((thread, visibility)) = self.email_change(&difference, id)? else { continue };
            if visibility.before {
                removed.insert(id);
            }
            if removed.len() > max {
                return Err(Failure::TooManyChanges.into());
            }
            affected.insert(id);
            threads.insert(thread);
        }
        if search.collapse_threads || !search.thread_keywords().is_empty() {
            for thread in threads {
                removed.extend(self.members(thread)?.into_iter().filter(|id| affected.insert(*id)));
                if removed.len() > max {
                    return Err(Failure::TooManyChanges.into());
                }
            }
        }
        let (results, mut added) = (self.results(search)?, Vec::new());
        if !affected.is_empty() {
            results.visit(self.index, 0, &mut |position, id| {
                if affected.contains(&id) {
                    added.push((position, id));
                }
                added.len() < affected.len() && added.len() <= max
            })?;
        }
        if removed.len() + added.len() > max {
            return Err(Failure::TooManyChanges.into());
        }
        Ok(QueryChanges { removed: removed.into_iter().collect(), added, total: results.total() })
    }

    fn results(&self, search: &Search) -> Result<Results, Abort> {
        if let Some(folder) = search.listed_folder() {
            let counts = self.visible_counts(folder)?;
            let (table, total) = if search.collapse_threads {
                (Table::Newest, counts.threads)
            } else {
                (Table::Emails, counts.emails)
            };
            return Ok(Results::Listed(self.keys.folder(table, folder), total.into()));
        }
        let mut conditions = Vec::new();
        search.filter.conjuncts(&mut conditions);
        let mut matcher = Matcher::new(search);
        let candidates = self.narrowest(search, &conditions)?;
        let reads = match &candidates {
            Some((_, count)) if !matcher.needs_threads() => *count,
            _ => self.messages,
        };
        let turn = (reads > LARGE_SEARCH).then(|| self.store.0.emails.sorting.try_lock_for(LOCK_TIMEOUT));
        if matches!(turn, Some(None)) {
            return Err(Failure::Busy.into());
        }
        if matcher.needs_threads() {
            self.each_email(None, &mut |_, email| matcher.observe(email))?;
        }
        let (mut matches, mut keys, needs_key) = (Vec::new(), Vec::new(), !search.is_newest_first());
        self.each_email(candidates.map(|(candidates, _)| candidates), &mut |id, email| {
            if matcher.matches(email) {
                let start = keys.len();
                if needs_key {
                    matcher.sort_key(email, &mut keys);
                }
                keys.extend(email.order());
                // Most comparisons end within the first 16 bytes.
                let head = keys[start..].first_chunk().copied().map_or(0, u128::from_be_bytes);
                matches.push((head, start + 16..keys.len(), id, email.thread));
            }
        })?;
        matches.sort_unstable_by(|a, b| {
            a.0.cmp(&b.0).then_with(|| (&keys[a.1.clone()], a.2).cmp(&(&keys[b.1.clone()], b.2)))
        });
        if search.collapse_threads {
            let mut seen = HashSet::with_capacity(matches.len());
            matches.retain(|(_, _, _, thread)| seen.insert(*thread));
        }
        Ok(Results::Sorted(matches.into_iter().map(|(_, _, id, _)| id).collect()))
    }

    fn visible_counts(&self, folder: FolderId) -> Result<Counts, StoreError> {
        let counts: Option<Counts> = load(self.index, &self.keys.folder(Table::Counts, folder))?;
        Ok(counts.filter(|_| self.now.sees(folder)).unwrap_or_default())
    }

    /// The smallest set that one of the conditions gives, and its size, if reading it is cheaper than a scan.
    fn narrowest<'s>(
        &self,
        search: &'s Search,
        conditions: &[&Filter],
    ) -> Result<Option<(Candidates<'s>, u64)>, StoreError> {
        let mut found = Vec::new();
        for condition in conditions {
            match condition {
                Filter::InFolder(folder) => {
                    found
                        .push((Candidates::Folder(*folder), u64::from(self.visible_counts(*folder)?.emails)));
                }
                Filter::Text(position) => {
                    if let Some(matches) = search.texts.get(*position) {
                        found.push((
                            Candidates::Text(matches),
                            matches.values().map(|uids| uids.0.len()).sum(),
                        ));
                    }
                }
                _ => {}
            }
        }
        Ok(found
            .into_iter()
            .min_by_key(|(_, count)| *count)
            .filter(|(_, count)| count * LOOKUP_COST <= self.messages))
    }

    /// Visits the visible ones of the candidates, or of all emails.
    fn each_email(
        &self,
        candidates: Option<Candidates<'_>>,
        visit: &mut dyn FnMut(ObjectId, &Email),
    ) -> Result<(), StoreError> {
        let mut ids = BTreeSet::new();
        match candidates {
            None => return self.scan_emails(visit),
            Some(Candidates::Folder(folder)) if self.now.sees(folder) => self.emails_in(folder, &mut ids)?,
            Some(Candidates::Folder(_)) => {}
            Some(Candidates::Text(matches)) => {
                for (folder, uids) in matches {
                    self.emails_at(*folder, &uids.0.iter().map(Uid).collect::<Vec<_>>(), &mut ids)?;
                }
            }
        }
        for id in ids {
            if let Some(email) = self.stored_email(id)?.and_then(|email| self.visible(email)) {
                visit(id, &email);
            }
        }
        Ok(())
    }

    fn scan_emails(&self, visit: &mut dyn FnMut(ObjectId, &Email)) -> Result<(), StoreError> {
        let (prefix, mut buffer) = (self.keys.table(Table::Email), None::<Email>);
        let mut decode = |id: ObjectId, value: &[u8]| -> Result<(), StoreError> {
            let email = match &mut buffer {
                Some(email) => email.decode_from(value).map(|()| email)?,
                None => buffer.insert(records::decode(value)?),
            };
            email.places.retain(|place| self.now.sees(place.folder));
            if !email.places.is_empty() {
                visit(id, email);
            }
            Ok(())
        };
        if self.messages >= COLUMNS_FROM
            && let Some((snapshot, space)) = self.index.snapshot_for(&prefix)
        {
            let prefix = in_space(space, &prefix);
            return columns::scan_emails(&snapshot, &prefix, |id, value| decode(ObjectId(id), value));
        }
        self.index
            .scan(&prefix, &prefix, &mut |key, value| decode(id_of(key)?, value).map(ControlFlow::Continue))
    }

    /// Adds all emails of a folder.
    pub(super) fn emails_in(
        &self,
        folder: FolderId,
        found: &mut BTreeSet<ObjectId>,
    ) -> Result<(), StoreError> {
        list::visit(self.index, &self.keys.folder(Table::Emails, folder), 0, &mut |_, id| {
            found.insert(id);
            true
        })
    }
}
