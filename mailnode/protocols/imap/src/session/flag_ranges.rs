//! FETCH and STORE of nothing but flags, by UID ranges: no allocation and no formatting of flags for each message.

use std::collections::VecDeque;

use super::{Session, Stop, ask};
use crate::{
    Closed, FlagRanges, FlagTable, Flags, MAX_UID_RANGES, Message,
    command::{FetchItem, Store},
    response::{self, Out},
    sequence::Runs,
    view::View,
};

/// Responses after which other tasks get their turn.
const YIELD_AFTER: u32 = 4096;

/// The UID ranges of a command that have not been processed yet.
struct Remaining(VecDeque<(u32, u32)>);

impl Remaining {
    fn new(view: &View, numbers: &Runs) -> Self {
        Self(numbers.0.iter().map(|&(first, last)| (view.uid_of(first), view.uid_of(last))).collect())
    }

    /// The ranges for the next call; empty at the end.
    fn step(&self) -> Vec<(u32, u32)> {
        self.0.iter().take(MAX_UID_RANGES).copied().collect()
    }

    /// Drops what the call has processed; `next` is from its result.
    fn advance(&mut self, next: Option<u32>) {
        let step = self.0.len().min(MAX_UID_RANGES);
        let done = next.map_or(step, |next| self.0.partition_point(|(_, last)| *last < next));
        self.0.drain(..done);
        if let (Some(next), Some((first, _))) = (next, self.0.front_mut()) {
            *first = next.max(*first);
        }
    }
}

/// Whether a [`FlagTable`] has all that the items need.
pub(super) fn suffices_for(items: &[FetchItem]) -> bool {
    items.iter().all(|item| matches!(item, FetchItem::Uid | FetchItem::Flags | FetchItem::ModSeq))
}

/// The FLAGS item, without and with `\Recent`.
fn rendered(flags: &Flags) -> [Vec<u8>; 2] {
    let mut recent = flags.clone();
    recent.insert("\\Recent".to_owned());
    [flags, &recent].map(|flags| {
        let mut out = Out::default();
        out.put(b"FLAGS ");
        response::flags(&mut out, flags);
        out.into_bytes()
    })
}

fn messages_in(table: &FlagTable) -> u32 {
    table.runs.iter().map(|run| run.uids.1 - run.uids.0 + 1).sum()
}

impl Session {
    /// Answers a FETCH. Returns how many of the messages still exist.
    pub(super) async fn fetch_flags(
        &mut self,
        backend: &dyn FlagRanges,
        numbers: &Runs,
        items: &[FetchItem],
    ) -> Result<u32, Stop> {
        let (shared, folder) = (self.shared.clone(), self.selected().folder.id);
        let mut remaining = Remaining::new(self.selected(), numbers);
        let (mut table, mut found) = (FlagTable::default(), 0);
        while !remaining.0.is_empty() {
            let ranges = remaining.step();
            // The next table is read while this one goes out.
            let (next, ()) = tokio::try_join!(
                async { Ok(ask(&shared, backend.flags(folder, &ranges)).await) },
                self.write_flag_table(&table, items)
            )?;
            table = next?;
            remaining.advance(table.next);
            found += messages_in(&table);
        }
        self.write_flag_table(&table, items).await?;
        Ok(found)
    }

    /// Applies a STORE, and adds the UIDs that UNCHANGEDSINCE has skipped to `modified`. Returns how many of the messages
    /// still exist, or `None` if the backend cannot change this folder by ranges.
    pub(super) async fn store_ranges(
        &mut self,
        backend: &dyn FlagRanges,
        numbers: &Runs,
        store: &Store,
        modified: &mut Runs,
    ) -> Result<Option<u32>, Stop> {
        let (folder, items) = (self.selected().folder.id, self.items_after(store));
        let mut remaining = Remaining::new(self.selected(), numbers);
        let mut found = 0;
        while !remaining.0.is_empty() {
            let ranges = remaining.step();
            let change = backend.store_ranges(
                folder,
                &ranges,
                store.change,
                store.flags.clone(),
                store.unchanged_since,
            );
            let Some(stored) = self.ask(change).await? else { return Ok(None) };
            remaining.advance(stored.table.next);
            found += messages_in(&stored.table) + stored.modified.len() as u32;
            stored.modified.iter().for_each(|&uid| modified.push(uid, uid));
            if let Some(mod_seq) = stored.mod_seq {
                self.selected().changed_by_us_after(stored.previous_mod_seq, mod_seq);
            }
            self.write_flag_table(&stored.table, &items).await?;
        }
        Ok(Some(found))
    }

    /// Announces new keywords, then writes `* n FETCH (...)` for each message unless there are no items.
    pub(super) async fn write_flag_table(
        &mut self,
        table: &FlagTable,
        items: &[FetchItem],
    ) -> Result<(), Closed> {
        let view = self.view.as_mut().expect("flags are only written with a folder selected");
        for flags in &table.sets {
            view.note_keywords(&Message {
                uid: 0,
                mod_seq: 0,
                flags: flags.clone(),
                internal_date: 0,
                size: 0,
            });
        }
        view.write_new_keywords(&mut self.connection.out);
        if items.is_empty() {
            return Ok(());
        }
        let sets: Vec<[Vec<u8>; 2]> = table.sets.iter().map(rendered).collect();
        for run in &table.runs {
            for uid in run.uids.0..=run.uids.1 {
                let Some(number) = view.number_of(uid) else { continue };
                let flags = &sets[run.set][usize::from(view.is_recent(uid))];
                write_response(&mut self.connection.out, number, items, uid, run.mod_seq, flags);
                self.connection.flush_when_full().await?;
                if number.is_multiple_of(YIELD_AFTER) {
                    tokio::task::yield_now().await;
                }
            }
        }
        Ok(())
    }

    /// Answers a FETCH of nothing but UIDs from the view. By number, that includes messages whose expunge the client has
    /// not been told yet (RFC 2180 4.1.1).
    pub(super) async fn fetch_uids(&mut self, numbers: &Runs) -> Result<(), Closed> {
        for number in numbers.iter() {
            let uid = self.selected().uid_of(number);
            write_response(&mut self.connection.out, number, &[FetchItem::Uid], uid, 0, &[]);
            self.connection.flush_when_full().await?;
            if number.is_multiple_of(YIELD_AFTER) {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

fn write_response(out: &mut Out, number: u32, items: &[FetchItem], uid: u32, mod_seq: u64, flags: &[u8]) {
    out.put(b"* ");
    response::number(out, number.into());
    for (at, item) in items.iter().enumerate() {
        out.text(if at == 0 { " FETCH (" } else { " " });
        match item {
            FetchItem::Uid => {
                out.put(b"UID ");
                response::number(out, uid.into());
            }
            FetchItem::ModSeq => {
                out.put(b"MODSEQ (");
                response::number(out, mod_seq);
                out.put(b")");
            }
            _ => out.put(flags),
        }
    }
    out.put(b")\r\n");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_continue_where_the_backend_stopped() {
        let mut remaining = Remaining((0..1500).map(|at| (at * 10 + 1, at * 10 + 5)).collect());
        remaining.advance(Some(23));
        assert_eq!(remaining.step()[..2], [(23, 25), (31, 35)]);
        remaining.advance(None);
        assert_eq!((remaining.step().len(), remaining.step()[0]), (498, (10_021, 10_025)));
        remaining.advance(None);
        assert!(remaining.step().is_empty());
    }
}
