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
        folders::{Folder, Mailbox},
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

fn fits_block(flags: &FlagSet) -> bool {
    keyword_bytes(flags) <= MAX_PACKED_KEYWORD_BYTES
}

/// Builds a [`FlagTable`] from messages in ascending order.
#[derive(Default)]
struct TableBuilder {
    sets: Vec<FlagSet>,
    positions: HashMap<FlagSet, u32>,
    runs: Vec<FlagRun>,
}

impl TableBuilder {
    /// The position of the flags in `sets`, to which it adds them if they are new.
    fn position(&mut self, flags: &FlagSet) -> u32 {
        let repeated = self.runs.last().map(|run| run.set).filter(|set| self.sets[*set as usize] == *flags);
        repeated.or_else(|| self.positions.get(flags).copied()).unwrap_or_else(|| {
            let set = self.sets.len() as u32;
            self.sets.push(flags.clone());
            self.positions.insert(flags.clone(), set);
            set
        })
    }

    fn push(&mut self, uid: Uid, mod_seq: ModSeq, set: u32) {
        match self.runs.last_mut() {
            Some(run)
                if (run.set, run.mod_seq) == (set, mod_seq)
                    && run.uids.last.0.checked_add(1) == Some(uid.0) =>
            {
                run.uids.last = uid;
            }
            _ => self.runs.push(FlagRun { uids: UidRange { first: uid, last: uid }, mod_seq, set }),
        }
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
    let next = MessageReader::new(view, mailbox, folder).flags_in_ranges(ranges, |uid, mod_seq, flags| {
        if cost >= QUERY_COST {
            return false;
        }
        cost += MESSAGE_COST + keyword_bytes(flags);
        let set = table.position(flags);
        table.push(uid, mod_seq, set);
        true
    })?;
    Ok(table.finish(next))
}

/// What a command makes of one set of flags.
#[derive(Clone, Copy)]
struct Effect {
    /// The position of the new flags in the table.
    set: u32,
    is_change: bool,
    /// The change to the number of unseen messages.
    unseen: i32,
    /// Whether `\Deleted` is involved, or the flags do not fit into a block.
    needs_record: bool,
}

/// The changes of a command. Neighbouring messages mostly have the same flags, and then share one [`Effect`].
struct Plan {
    mode: StoreFlags,
    wanted: FlagSet,
    /// The MODSEQ of the messages that change.
    mod_seq: ModSeq,
    previous: Option<(FlagSet, Effect)>,
    table: TableBuilder,
    /// The messages that change, each with the position of its new flags.
    changed: Vec<(Uid, u32)>,
    /// Those of them that need their records.
    with_records: Vec<(Uid, u32)>,
    /// What the others add to the number of unseen messages.
    unseen: i32,
}

impl Plan {
    fn effect(&mut self, old: &FlagSet) -> Result<Effect, Refusal> {
        if let Some((_, effect)) = self.previous.as_ref().filter(|(flags, _)| flags == old) {
            return Ok(*effect);
        }
        let new = old.stored(self.mode, &self.wanted)?;
        let effect = Effect {
            set: self.table.position(&new),
            is_change: new != *old,
            unseen: i32::from(old.seen()) - i32::from(new.seen()),
            needs_record: old.deleted() || new.deleted() || !fits_block(&new),
        };
        self.previous = Some((old.clone(), effect));
        Ok(effect)
    }

    fn add(&mut self, uid: Uid, mod_seq: ModSeq, flags: &FlagSet) -> Result<(), Refusal> {
        let Effect { set, is_change, unseen, needs_record } = self.effect(flags)?;
        self.table.push(uid, if is_change { self.mod_seq } else { mod_seq }, set);
        if is_change {
            self.changed.push((uid, set));
            if needs_record {
                self.with_records.push((uid, set));
            } else {
                self.unseen += unseen;
            }
        }
        Ok(())
    }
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
        let mut plan = Plan {
            mode,
            wanted,
            mod_seq: ModSeq(self.head.mod_seq + 1),
            previous: None,
            table: TableBuilder::default(),
            changed: Vec::new(),
            with_records: Vec::new(),
            unseen: 0,
        };
        let (mut cost, mut modified, mut added) = (0, Vec::new(), Ok(()));
        let mut reader = MessageReader::new(&*self.txn, self.id, folder.id);
        let next = reader.flags_in_ranges(ranges, |uid, mod_seq, flags| {
            if cost >= COMMAND_COST || added.is_err() {
                return false;
            }
            let mark = if plan.wanted.deleted() || flags.deleted() { MARK_COST } else { 0 };
            cost += MESSAGE_COST + mark + keyword_bytes(&plan.wanted) + keyword_bytes(flags);
            if unchanged_since.is_some_and(|since| mod_seq > since) {
                modified.push(uid);
            } else if let Err(refusal) = plan.add(uid, mod_seq, flags) {
                added = Err(refusal);
            }
            true
        })?;
        added?;

        let previous_mod_seq = folder.state.highest_mod_seq;
        let mod_seq = (!plan.changed.is_empty()).then_some(plan.mod_seq);
        if mod_seq.is_some() {
            self.carry_out(&mut folder, &mut plan)?;
        }
        let table = plan.table.finish(next);
        Ok(Applied::StoredRanges(StoredRanges { previous_mod_seq, mod_seq, table, modified }))
    }

    fn carry_out(&mut self, folder: &mut Folder, plan: &mut Plan) -> Result<(), Stop> {
        let (mod_seq, sets) = (self.next_mod_seq(), &plan.table.sets);
        assert_eq!(mod_seq, plan.mod_seq, "the plan has the next MODSEQ");
        let unseen = folder.state.unseen.checked_add_signed(plan.unseen);
        folder.state.unseen = unseen.expect("a folder's counters are the sums over its messages");
        let messages = self.existing(folder.id, plan.with_records.iter().map(|(uid, _)| *uid).collect())?;
        let mut rewritten = Vec::new();
        for ((uid, message), (_, set)) in messages.into_iter().zip(&plan.with_records) {
            let flags = &sets[*set as usize];
            self.recount_flags(folder, uid, &message, flags)?;
            if !fits_block(flags) {
                rewritten.push((uid, message.mod_seq, Message { mod_seq, flags: flags.clone(), ..message }));
            }
        }
        if !rewritten.is_empty() {
            self.rewrite(folder.id, &rewritten)?;
            plan.changed.retain(|(_, set)| fits_block(&sets[*set as usize]));
        }
        self.pack(folder.id, mod_seq, &plan.changed, sets)?;
        sets.iter().try_for_each(|flags| self.list_keywords(folder.id, flags))?;
        folder.state.highest_mod_seq = mod_seq;
        self.save_folder(folder);
        self.folder_changed(folder.id);
        Ok(())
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
            for alike in in_block.chunk_by(|a, b| a.1 == b.1) {
                let set = alike[0].1;
                let state = *states
                    .entry(set)
                    .or_insert_with(|| block.add_state(mod_seq, sets[set as usize].clone()));
                alike.iter().for_each(|(uid, _)| block.set(*uid, state));
            }
            block.save(self.txn, self.id, folder, number);
        }
        Ok(())
    }
}
