//! Flags by UID ranges.

use quorumail_access::mailbox::FolderKey;
use quorumail_imap::{Failure, FlagChange, FlagRanges, FlagRun, FlagTable, Flags, StoredRanges};
use quorumail_opaque::async_impl;
use quorumail_store::{ModSeq, Uid, UidRange};

use super::{OpenMailbox, failure, flags_in, flags_out, mode_in, uids_out};

#[async_impl]
impl FlagRanges for OpenMailbox {
    async fn flags(&self, folder: u64, ranges: &[(u32, u32)]) -> Result<FlagTable, Failure> {
        self.0.flags_in(FolderKey(folder), ranges_in(ranges)).await.map(table_out).map_err(failure)
    }

    async fn store_ranges(
        &self,
        folder: u64,
        ranges: &[(u32, u32)],
        change: FlagChange,
        flags: Flags,
        unchanged_since: Option<u64>,
    ) -> Result<Option<StoredRanges>, Failure> {
        let (ranges, unchanged_since) = (ranges_in(ranges), unchanged_since.map(ModSeq));
        let stored =
            self.0.store_ranges(FolderKey(folder), ranges, mode_in(change), flags_in(flags), unchanged_since);
        Ok(stored.await.map_err(failure)?.map(|stored| StoredRanges {
            previous_mod_seq: stored.previous_mod_seq.0,
            mod_seq: stored.mod_seq.map(|mod_seq| mod_seq.0),
            table: table_out(stored.table),
            modified: uids_out(stored.modified),
        }))
    }
}

fn ranges_in(ranges: &[(u32, u32)]) -> Vec<UidRange> {
    ranges.iter().map(|&(first, last)| UidRange { first: Uid(first), last: Uid(last) }).collect()
}

fn table_out(table: quorumail_store::FlagTable) -> FlagTable {
    let run_out = |run: quorumail_store::FlagRun| FlagRun {
        uids: (run.uids.first.0, run.uids.last.0),
        mod_seq: run.mod_seq.0,
        set: run.set as usize,
    };
    FlagTable {
        sets: table.sets.into_iter().map(flags_out).collect(),
        runs: table.runs.into_iter().map(run_out).collect(),
        next: table.next.map(|uid| uid.0),
    }
}
