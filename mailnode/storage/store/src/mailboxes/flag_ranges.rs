//! Reads and changes the flags of UID ranges, without allocations or index writes for each message.

use std::collections::{BTreeMap, HashMap};

use crate::{
    Applied, FlagRun, FlagTable, Flags, FolderId, MAX_UID_RANGES, MailboxId, ModSeq, Refusal, StoreError,
    StoreFlags, StoredRanges, Uid, UidRange,
    database::{records::Message, txn::View},
    error::Stop,
    mailboxes::{
        flag_blocks::{self, Block},
        flags::FlagSet,
        folders::Mailbox,
        message_reader::MessageReader,
    },
};

// The work of a command or query is counted in bytes of keywords. The numbers that commands use decide their outcome,
// so they must not change within a format level.

/// The cost of a message without keywords.
const MESSAGE_COST: usize = 32;
/// The additional cost of a message that has or gets `\Deleted`, which takes an index write.
const MARK_COST: usize = 64;
/// A command ends here: after 16,384 messages without keywords.
const COMMAND_COST: usize = 16_384 * MESSAGE_COST;
/// A query ends here, so that its answer is sent while the next one is read.
const QUERY_COST: usize = 2048 * MESSAGE_COST;
/// Flags with more bytes of keywords go into the message's record, which bounds the size of a block.
const MAX_PACKED_KEYWORD_BYTES: usize = 256;

fn keyword_bytes(flags: &FlagSet) -> usize {
    flags.keywords().iter().map(|keyword| keyword.len() + 1).sum()
}

/// Builds a [`FlagTable`] from messages in ascending order.
#[derive(Default)]
struct TableBuilder {
    sets: Vec<FlagSet>,
    positions: HashMap<FlagSet, u32>,
    runs: Vec<FlagRun>,
}

impl TableBuilder {
    /// Returns the position of the flags in `sets`.
    fn push(&mut self, uid: Uid, mod_seq: ModSeq, flags: FlagSet) -> u32 {
        let repeated = self.runs.last().map(|run| run.set).filter(|set| self.sets[*set as usize] == flags);
        let set = repeated.unwrap_or_else(|| {
            *self.positions.entry(flags).or_insert_with_key(|flags| {
                self.sets.push(flags.clone());
                self.sets.len() as u32 - 1
            })
        });
        match self.runs.last_mut() {
            Some(run)
                if (run.set, run.mod_seq) == (set, mod_seq)
                    && run.uids.last.0.checked_add(1) == Some(uid.0) =>
            {
                run.uids.last = uid;
            }
            _ => self.runs.push(FlagRun { uids: UidRange { first: uid, last: uid }, mod_seq, set }),
        }
        set
    }

    fn finish(self, next: Option<Uid>) -> FlagTable {
        FlagTable { sets: self.sets.iter().map(FlagSet::to_flags).collect(), runs: self.runs, next }
    }
}

/// The answer to [`Query::Flags`](crate::Query::Flags).
pub(crate) fn answer(
    view: &impl View,
    mailbox: MailboxId,
    folder: FolderId,
    ranges: &[UidRange],
) -> Result<FlagTable, StoreError> {
    let (mut table, mut cost) = (TableBuilder::default(), 0);
    let next = MessageReader::new(view, mailbox, folder).in_ranges(ranges, |uid, message| {
        if cost >= QUERY_COST {
            return false;
        }
        cost += MESSAGE_COST + keyword_bytes(&message.flags);
        table.push(uid, message.mod_seq, message.flags);
        true
    })?;
    Ok(table.finish(next))
}

impl Mailbox<'_, '_> {
    /// Applies [`Op::StoreFlagRanges`](crate::Op::StoreFlagRanges).
    pub(crate) fn store_flag_ranges(
        &mut self,
        folder: FolderId,
        ranges: &[UidRange],
        mode: StoreFlags,
        flags: &Flags,
        unchanged_since: Option<ModSeq>,
    ) -> Result<Applied, Stop> {
        let ascending = ranges.iter().all(|range| range.first <= range.last)
            && ranges.windows(2).all(|pair| pair[0].last < pair[1].first);
        if !ascending || ranges.len() > MAX_UID_RANGES {
            return Err(Refusal::Invalid(format!(
                "at most {MAX_UID_RANGES} ascending UID ranges are allowed"
            ))
            .into());
        }
        let wanted = FlagSet::new(flags)?;
        let mut folder = self.folder(folder)?;
        let span: usize = ranges.iter().map(|range| (range.last.0 - range.first.0) as usize + 1).sum();
        let expected = span.min(folder.state.messages as usize).min(COMMAND_COST / MESSAGE_COST);
        let (mut messages, mut cost) = (Vec::with_capacity(expected), 0);
        let next = MessageReader::new(&*self.txn, self.id, folder.id).in_ranges(ranges, |uid, message| {
            if cost >= COMMAND_COST {
                return false;
            }
            let mark = if wanted.deleted() || message.flags.deleted() { MARK_COST } else { 0 };
            cost += MESSAGE_COST + mark + keyword_bytes(&wanted) + keyword_bytes(&message.flags);
            messages.push((uid, message));
            true
        })?;

        let (mut table, mut modified, mut mod_seq) = (TableBuilder::default(), Vec::new(), None);
        let (mut packed, mut rewritten) = (Vec::new(), Vec::new());
        for (uid, message) in messages {
            if unchanged_since.is_some_and(|since| message.mod_seq > since) {
                modified.push(uid);
                continue;
            }
            let flags = message.flags.stored(mode, &wanted)?;
            if flags == message.flags {
                table.push(uid, message.mod_seq, flags);
                continue;
            }
            let mod_seq = *mod_seq.get_or_insert_with(|| self.next_mod_seq());
            self.recount_flags(&mut folder, uid, &message, &flags)?;
            if keyword_bytes(&flags) <= MAX_PACKED_KEYWORD_BYTES {
                packed.push((uid, table.push(uid, mod_seq, flags)));
            } else {
                table.push(uid, mod_seq, flags.clone());
                rewritten.push((uid, message.mod_seq, Message { mod_seq, flags, ..message }));
            }
        }

        let previous_mod_seq = folder.state.highest_mod_seq;
        if let Some(mod_seq) = mod_seq {
            self.rewrite(folder.id, &rewritten)?;
            self.pack(folder.id, mod_seq, &packed, &table.sets)?;
            table.sets.iter().try_for_each(|flags| self.list_keywords(folder.id, flags))?;
            folder.state.highest_mod_seq = mod_seq;
            self.save_folder(&folder);
            self.folder_changed(folder.id);
        }
        Ok(Applied::StoredRanges(StoredRanges {
            previous_mod_seq,
            mod_seq,
            table: table.finish(next),
            modified,
        }))
    }

    /// Writes entries for messages, each given by its UID and the position of its flags in `sets`.
    fn pack(
        &mut self,
        folder: FolderId,
        mod_seq: ModSeq,
        messages: &[(Uid, u32)],
        sets: &[FlagSet],
    ) -> Result<(), StoreError> {
        for in_block in messages.chunk_by(|a, b| flag_blocks::number(a.0) == flag_blocks::number(b.0)) {
            let number = flag_blocks::number(in_block[0].0);
            let mut block = Block::load(&*self.txn, self.id, folder, number)?;
            let mut states = BTreeMap::new();
            for &(uid, set) in in_block {
                let state = *states
                    .entry(set)
                    .or_insert_with(|| block.add_state(mod_seq, sets[set as usize].clone()));
                block.set(uid, state);
            }
            block.save(self.txn, self.id, folder, number);
        }
        Ok(())
    }
}
