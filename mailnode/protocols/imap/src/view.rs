//! A session's view of its selected folder: which message has which number, and what the client has not been told yet.
//! RFC 9051 2.3.1.2 and 7.5.1: numbers change only when an EXPUNGE is sent, and that may not happen at all times.
//!
//! It holds UIDs only, so that its size hardly depends on the folder's; flags and the rest are asked for when a command
//! needs them.

use std::{collections::BTreeSet, ops::Range};

use crate::{
    Changes, Folder, Message, Selection, Since,
    command::FetchItem,
    fetch::{self, Force},
    parse::SYSTEM_FLAGS,
    response::{Out, put},
    sequence::{Runs, SequenceSet},
    uid_set::UidSet,
};

/// EXPUNGEs that are written in one go.
const EXPUNGES_AT_ONCE: u32 = 1000;

/// Ranges of UIDs in one VANISHED response: under the 8,192 octets of a line that RFC 7162 4 expects a peer to take.
pub(crate) const RANGES_PER_LINE: usize = 350;
/// Keywords that a session lists in FLAGS; others can be used all the same.
const MAX_KEYWORDS: usize = 4096;

/// The selected folder.
#[derive(Debug)]
pub(crate) struct View {
    /// Its counters are those of the last page of changes; its MODSEQ is that up to which all changes are known.
    pub(crate) folder: Folder,
    pub(crate) read_only: bool,
    /// Whether expunges are reported as VANISHED. RFC 7162 3.2.10.
    pub(crate) qresync: bool,
    /// The number of a message is its place in here, from 1.
    uids: UidSet,
    /// How many the client knows of.
    announced: u32,
    /// Expunged, but the client has not been told.
    gone: UidSet,
    /// Messages whose new flags the client has not been told.
    news: Vec<Message>,
    /// Messages from this UID on are new to the client: it asks for their flags itself.
    new_from: u32,
    /// MODSEQs that changes of this session's own gave: the client was told in the answers to its commands.
    own: BTreeSet<u64>,
    keywords: BTreeSet<String>,
    keywords_changed: bool,
    restored: bool,
    /// The UIDs that `$` stands for. RFC 5182.
    pub(crate) saved: UidSet,
    /// The client has been told of all changes and expunges up to this MODSEQ.
    reported_mod_seq: u64,
    /// UIDs that are recent in this session, ascending.
    recent: Vec<Range<u32>>,
    /// The first UID of which it is not decided whether it is recent; `None` if no message is.
    recent_undecided_from: Option<u32>,
}

impl View {
    pub(crate) fn new(selection: Selection, read_only: bool) -> Self {
        let Selection { folder, uids, keywords } = selection;
        Self {
            read_only,
            announced: uids.len(),
            uids,
            gone: UidSet::default(),
            news: Vec::new(),
            new_from: folder.uid_next,
            own: BTreeSet::new(),
            keywords,
            keywords_changed: false,
            restored: false,
            saved: UidSet::default(),
            qresync: false,
            reported_mod_seq: folder.highest_mod_seq,
            recent: Vec::new(),
            recent_undecided_from: None,
            folder,
        }
    }

    /// What the first page of changes is asked with.
    pub(crate) fn since(&self) -> Since {
        let mod_seq = self.folder.highest_mod_seq;
        Since { mod_seq, after: (mod_seq, u32::MAX), uid_next: self.folder.uid_next }
    }

    /// Takes in a page of what changed, and answers what the next one is asked with. What the client has to be told waits
    /// for [`View::flush`].
    pub(crate) fn merge(&mut self, changes: Changes) -> Option<Since> {
        let Changes { folder, uids, vanished, changed, more } = changes;
        self.restored |= folder.uid_validity != self.folder.uid_validity;
        match vanished {
            Some(gone) => {
                for uid in gone.into_iter().filter(|uid| self.uids.contains(*uid)) {
                    self.gone.insert(uid);
                }
            }
            None => {
                let mut lost = self.uids.clone();
                lost.remove_all(&UidSet::from_ranges(uids.iter().copied()));
                for uid in lost.iter() {
                    self.gone.insert(uid);
                }
            }
        }
        let known_next = self.folder.uid_next;
        for (first, last) in uids.into_iter().filter(|(_, last)| *last >= known_next) {
            self.uids.push(first.max(known_next), last);
        }
        for message in changed {
            self.note_keywords(&message);
            self.restored |= message.uid < known_next && !self.uids.contains(message.uid);
            let old = message.uid < self.new_from && self.uids.contains(message.uid);
            if old && !self.gone.contains(message.uid) && !self.own.contains(&message.mod_seq) {
                self.news.push(message);
            }
        }
        let (known, now) = (self.folder.highest_mod_seq, folder.highest_mod_seq);
        self.folder = Folder { highest_mod_seq: known, ..folder };
        if let Some(after) = more {
            return Some(Since { mod_seq: now, after, uid_next: self.folder.uid_next });
        }
        self.folder.highest_mod_seq = now;
        self.new_from = self.folder.uid_next;
        self.own.clear();
        None
    }

    /// Whether a restore has put messages below those that were there, or given the folder another UIDVALIDITY. A session
    /// cannot be told of either (RFC 9051 2.3.1.1): it has to select the folder again.
    pub(crate) fn was_restored(&self) -> bool {
        self.restored
    }

    /// Notes the MODSEQ of a change that this session made.
    pub(crate) fn changed_by_us(&mut self, mod_seq: Option<u64>) {
        self.own.extend(mod_seq);
    }

    /// Like [`View::changed_by_us`], for a change that found the folder at `previous`. If that is what the session knows,
    /// nothing else has happened, and the changed messages need not be read again.
    pub(crate) fn changed_by_us_after(&mut self, previous: u64, mod_seq: u64) {
        if previous != self.folder.highest_mod_seq {
            return self.changed_by_us(Some(mod_seq));
        }
        self.folder.highest_mod_seq = mod_seq;
        if self.reported_mod_seq == previous {
            self.reported_mod_seq = mod_seq;
        }
    }

    /// Whether this session has made changes since it last asked for those of others.
    pub(crate) fn is_behind_own_changes(&self) -> bool {
        !self.own.is_empty()
    }

    /// Whether messages are gone whose numbers the client still uses.
    pub(crate) fn withholds_expunges(&self) -> bool {
        !self.gone.is_empty()
    }

    /// The MODSEQ from which the client could resynchronize without missing anything.
    pub(crate) fn reported_mod_seq(&self) -> u64 {
        self.reported_mod_seq
    }

    /// Starts to track `\Recent` at the first unclaimed UID, or stops with `None`.
    pub(crate) fn track_recent(&mut self, from: Option<u32>) {
        self.recent.clear();
        self.recent_undecided_from = from;
    }

    pub(crate) fn recent_undecided_from(&self) -> Option<u32> {
        self.recent_undecided_from
    }

    /// Decides on all undecided UIDs: those from `first` on are recent.
    pub(crate) fn add_recent(&mut self, first: u32) {
        let Some(undecided) = self.recent_undecided_from else { return };
        let new = first.max(undecided)..self.folder.uid_next;
        self.recent_undecided_from = Some(undecided.max(new.end));
        match self.recent.last_mut() {
            _ if new.is_empty() => {}
            Some(last) if last.end == new.start => last.end = new.end,
            _ => self.recent.push(new),
        }
    }

    /// Whether a message has `\Recent` in this session.
    pub(crate) fn is_recent(&self, uid: u32) -> bool {
        let at = self.recent.partition_point(|range| range.end <= uid);
        self.recent.get(at).is_some_and(|range| range.contains(&uid))
    }

    /// Counts the recent messages, and forgets the ranges that have none left.
    pub(crate) fn count_recent(&mut self) -> u32 {
        let uids = &self.uids;
        let count = |range: &Range<u32>| uids.below(range.end) - uids.below(range.start);
        self.recent.retain(|range| count(range) > 0);
        self.recent.iter().map(count).sum()
    }

    pub(crate) fn note_keywords(&mut self, message: &Message) {
        for keyword in message.flags.iter().filter(|flag| !flag.starts_with('\\')) {
            // RFC 9051 2.3.2: keywords are compared without case.
            if !self.keywords.contains(keyword)
                && self.keywords.len() < MAX_KEYWORDS
                && !self.keywords.iter().any(|listed| listed.eq_ignore_ascii_case(keyword))
            {
                self.keywords_changed |= self.keywords.insert(keyword.clone());
            }
        }
    }

    /// Writes what the client has not been told; answers whether there is more. `expunges`: whether numbers may change
    /// now (RFC 9051 7.5.1: not while FETCH, STORE or SEARCH by number runs).
    pub(crate) fn flush(&mut self, out: &mut Out, expunges: bool, condstore: bool) -> bool {
        if expunges && !self.gone.is_empty() {
            self.flush_expunges(out);
            if !self.gone.is_empty() {
                return true;
            }
        }
        if self.uids.len() > self.announced {
            put!(out, "* {} EXISTS\r\n", self.uids.len());
            self.announced = self.uids.len();
        }
        let news = std::mem::take(&mut self.news);
        self.write_changed(out, news, condstore);
        if self.gone.is_empty() {
            self.reported_mod_seq = self.folder.highest_mod_seq;
        }
        false
    }

    /// Writes the flags of those of the messages that the client knows.
    pub(crate) fn write_changed(&mut self, out: &mut Out, messages: Vec<Message>, condstore: bool) {
        messages.iter().for_each(|message| self.note_keywords(message));
        self.write_new_keywords(out);
        let items = [FetchItem::Uid, FetchItem::Flags];
        let force = Force { flags: true, mod_seq: condstore };
        for mut message in messages {
            if let Some(number) = self.number_of(message.uid) {
                if self.is_recent(message.uid) {
                    message.flags.insert("\\Recent".to_owned());
                }
                fetch::write(out, number, &message, &items, force);
            }
        }
    }

    fn flush_expunges(&mut self, out: &mut Out) {
        let lowest = self.gone.take_lowest(EXPUNGES_AT_ONCE);
        let (mut told, mut vanished) = (0, Runs::default());
        for uid in lowest.iter() {
            // A message that came and went unannounced is not reported.
            let Some(number) = self.number_of(uid) else { continue };
            if self.qresync {
                vanished.push(uid, uid);
            } else {
                put!(out, "* {} EXPUNGE\r\n", number - told);
            }
            told += 1;
        }
        for line in vanished.0.chunks(RANGES_PER_LINE) {
            put!(out, "* VANISHED {}\r\n", Runs(line.to_vec()));
        }
        self.announced -= told;
        self.uids.remove_all(&lowest);
    }

    /// Writes `* FLAGS` when there are keywords that the client has not been told.
    pub(crate) fn write_new_keywords(&mut self, out: &mut Out) {
        if self.keywords_changed {
            self.write_flags(out);
        }
    }

    /// Writes `* FLAGS`.
    pub(crate) fn write_flags(&mut self, out: &mut Out) {
        self.keywords_changed = false;
        out.put(b"* FLAGS (");
        out.text(&SYSTEM_FLAGS.join(" "));
        for keyword in &self.keywords {
            put!(out, " {keyword}");
        }
        out.put(b")\r\n");
    }

    /// Keywords in use.
    pub(crate) fn keywords(&self) -> &BTreeSet<String> {
        &self.keywords
    }

    /// All UIDs, including those that the client does not know yet or that are gone.
    pub(crate) fn uids(&self) -> &UidSet {
        &self.uids
    }

    /// How many messages the client may name by number.
    pub(crate) fn len(&self) -> u32 {
        self.announced
    }

    /// The UID of a number that the client knows.
    pub(crate) fn uid_of(&self, number: u32) -> u32 {
        self.uids.uid_of(number).expect("numbers are asked for within what the client was told")
    }

    /// The number of a message that the client knows.
    pub(crate) fn number_of(&self, uid: u32) -> Option<u32> {
        self.uids.number_of(uid).filter(|number| *number <= self.announced)
    }

    /// Whether a message is known to be expunged.
    pub(crate) fn is_gone(&self, uid: u32) -> bool {
        self.gone.contains(uid)
    }

    /// The highest UID that the client knows; 0 for none.
    pub(crate) fn last_uid(&self) -> u32 {
        self.uids.uid_of(self.announced).unwrap_or(0)
    }

    /// Numbers that a set means. Err: it names a number that is not there, which is an error in the client (RFC 9051 9,
    /// seq-number); UIDs that are not there are passed over.
    pub(crate) fn resolve(&self, set: &SequenceSet, uid: bool) -> Result<Runs, &'static str> {
        if set.is_saved() {
            return Ok(self.saved.iter().filter_map(|uid| self.number_of(uid)).collect());
        }
        if !uid {
            let ranges = set.ranges(self.announced);
            if ranges.iter().any(|&(low, high)| low == 0 || high > self.announced) {
                return Err("invalid message sequence number");
            }
            return Ok(Runs(ranges));
        }
        let mut runs = Runs::default();
        for (low, high) in set.ranges(self.last_uid()) {
            let first = self.uids.below(low) + 1;
            let last = self.uids.below(high) + u32::from(self.uids.contains(high));
            if first <= last.min(self.announced) {
                runs.push(first, last.min(self.announced));
            }
        }
        Ok(runs)
    }

    /// Writes the count, for SELECT.
    pub(crate) fn write_exists(&mut self, out: &mut Out) {
        put!(out, "* {} EXISTS\r\n", self.announced);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Flags;

    fn folder(uid_next: u32, mod_seq: u64) -> Folder {
        Folder {
            id: 1,
            name: "INBOX".to_owned(),
            special_use: None,
            read_only: false,
            subscribed: true,
            uid_validity: 7,
            uid_next,
            highest_mod_seq: mod_seq,
            messages: 0,
            unseen: 0,
            bytes: 0,
        }
    }

    /// A session that knows UID 100 alone.
    fn view() -> View {
        let uids = UidSet::from_ranges([(100, 100)]);
        View::new(Selection { folder: folder(101, 10), uids, keywords: BTreeSet::new() }, false)
    }

    fn changes(folder: Folder, uids: &[(u32, u32)], changed: &[u32]) -> Changes {
        let mod_seq = folder.highest_mod_seq;
        let message =
            |uid: &u32| Message { uid: *uid, mod_seq, flags: Flags::default(), internal_date: 0, size: 1 };
        let changed = changed.iter().map(message).collect();
        Changes { folder, uids: uids.to_vec(), vanished: Some(Vec::new()), changed, more: None }
    }

    #[test]
    fn new_and_changed_messages_are_no_restore() {
        let mut view = view();
        let next = changes(folder(102, 11), &[(101, 101)], &[100, 101]);
        assert_eq!((view.merge(next), view.was_restored()), (None, false));
        let next = changes(folder(102, 12), &[], &[101]);
        assert_eq!((view.merge(next), view.was_restored()), (None, false));
    }

    #[test]
    fn a_message_below_those_that_were_there_is_a_restore() {
        let mut view = view();
        view.merge(changes(folder(101, 11), &[], &[5]));
        assert!(view.was_restored());
    }

    #[test]
    fn another_uidvalidity_is_a_restore() {
        let mut view = view();
        view.merge(changes(Folder { uid_validity: 6, ..folder(101, 11) }, &[], &[]));
        assert!(view.was_restored());
    }
}
