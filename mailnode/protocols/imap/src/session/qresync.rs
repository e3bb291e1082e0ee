//! QRESYNC: what changed while a client was away. RFC 7162 3.2.
//!
//! The work depends on the number of changes, not on the size of the folder, unless the client was away for longer than
//! expunges are remembered.

use std::sync::Arc;

use super::{Done, Reply, Session, Stop};
use crate::{
    Changes, Closed, Mailbox, Since, Status,
    command::{Fetch, Qresync},
    response::put,
    sequence::Runs,
    view::{RANGES_PER_LINE, View},
};

/// A MODSEQ that nothing comes after.
const END_OF_HISTORY: u64 = u64::MAX >> 1;
const ALL_UIDS: [(u32, u32); 1] = [(1, u32::MAX)];

impl Session {
    /// SELECT or EXAMINE with the QRESYNC parameter. RFC 7162 3.2.5.
    pub(super) async fn select_qresync(
        &mut self,
        mailbox: Arc<dyn Mailbox>,
        folder: &str,
        read_only: bool,
        known: Qresync,
    ) -> Done {
        self.require_qresync()?;
        let reply = self.select(mailbox.clone(), folder, read_only, true).await?;
        let folder = &self.selected().folder;
        if folder.uid_validity == known.uid_validity && folder.highest_mod_seq > known.mod_seq {
            let reported = self.report_changes(&mailbox, &known).await;
            // RFC 9051 6.3.2: after a failed SELECT no folder is selected.
            reported.inspect_err(|_| self.view = None)?;
        }
        Ok(reply)
    }

    async fn report_changes(&mut self, mailbox: &Arc<dyn Mailbox>, known: &Qresync) -> Result<(), Stop> {
        let wanted = known.known_uids.as_deref().unwrap_or(&ALL_UIDS);
        let folder = &self.selected().folder;
        let (id, uid_next, highest) = (folder.id, folder.uid_next, folder.highest_mod_seq);
        let since = Since { mod_seq: known.mod_seq, after: (known.mod_seq, u32::MAX), uid_next };
        let mut page = self.ask(mailbox.changes(id, since)).await?;
        let view = self.selected();
        let unchanged = if page.vanished.is_none() { last_matching_uid(view, known) } else { 0 };
        let vanished = vanished(view, &page, unchanged);
        self.write_vanished_earlier(&intersection(&vanished.0, wanted)).await?;
        loop {
            // Later changes are reported as in any session, together with the expunges that preceded them.
            page.changed.retain(|message| message.mod_seq <= highest && contains(wanted, message.uid));
            let view = self.view.as_mut().expect("the folder was just selected");
            view.write_changed(&mut self.connection.out, page.changed, true);
            self.connection.flush_when_full().await?;
            let Some(after) = page.more.filter(|(mod_seq, _)| *mod_seq <= highest) else { return Ok(()) };
            page = self.ask(mailbox.changes(id, Since { mod_seq: END_OF_HISTORY, after, uid_next })).await?;
        }
    }

    /// UID FETCH with the VANISHED modifier. RFC 7162 3.2.6.
    pub(super) async fn fetch_vanished(&mut self, mailbox: Arc<dyn Mailbox>, fetch: Fetch) -> Done {
        self.require_qresync()?;
        let folder = &self.selected().folder;
        let (id, uid_next) = (folder.id, folder.uid_next);
        let mod_seq = fetch.changed_since.unwrap_or(END_OF_HISTORY);
        let since = Since { mod_seq, after: (END_OF_HISTORY, u32::MAX), uid_next };
        let page = self.ask(mailbox.changes(id, since)).await?;
        // Here `*` reaches beyond the last message, to UIDs that were expunged after it.
        let wanted = fetch.set.ranges(u32::MAX);
        let vanished = vanished(self.selected(), &page, 0);
        self.write_vanished_earlier(&intersection(&vanished.0, &wanted)).await?;
        self.fetch(mailbox, fetch).await
    }

    fn require_qresync(&self) -> Result<(), Reply> {
        if self.enabled.qresync { Ok(()) } else { Err(Reply::bad("send ENABLE QRESYNC first")) }
    }

    async fn write_vanished_earlier(&mut self, uids: &[(u32, u32)]) -> Result<(), Closed> {
        for line in uids.chunks(RANGES_PER_LINE) {
            put!(&mut self.connection.out, "* VANISHED (EARLIER) {}\r\n", Runs(line.to_vec()));
            self.connection.flush_when_full().await?;
        }
        Ok(())
    }

    /// Ends a command with the MODSEQ from which the client can resynchronize without missing anything.
    ///
    /// Otherwise a client takes the highest MODSEQ that it has seen (RFC 7162 6), and that may lie after an expunge
    /// which could not be reported yet. RFC 7162 3.2.7 also requires the code after an expunge.
    pub(super) async fn add_highest_mod_seq(&mut self, command: &str, done: &mut Done) {
        let (Some(mailbox), Some(view)) = (self.mailbox.clone(), &self.view) else { return };
        let applies = matches!(command, "FETCH" | "STORE" | "EXPUNGE" | "MOVE") || view.withholds_expunges();
        if !self.enabled.qresync || !applies {
            return;
        }
        let reply = match done {
            Ok(reply) | Err(Stop::Refused(reply)) if reply.status != Status::Bad => reply,
            _ => return,
        };
        // A change of this session may have overtaken changes of others.
        if view.is_behind_own_changes()
            && let Err(Stop::Closed(closed)) = self.sync(&mailbox, false).await
        {
            *done = Err(closed.into());
            return;
        }
        let code = format!("[HIGHESTMODSEQ {}]", self.selected().reported_mod_seq());
        if reply.status == Status::Ok && reply.code.is_empty() {
            reply.code = code;
        } else {
            put!(&mut self.connection.out, "* OK {code} highest\r\n");
        }
    }
}

/// The expunged UIDs of a page that are not in the view: those in it get a plain VANISHED later (RFC 7162 3.2.10).
/// If the history is too short, these are all unused UIDs above `unchanged` (RFC 7162 5.3).
fn vanished(view: &View, page: &Changes, unchanged: u32) -> Runs {
    if let Some(uids) = &page.vanished {
        let mut uids: Vec<u32> = uids.iter().copied().filter(|uid| !view.uids().contains(*uid)).collect();
        uids.sort_unstable();
        uids.dedup();
        return uids.into_iter().collect();
    }
    let end = page.folder.uid_next;
    let in_view = view.uids().iter().map(|uid| (uid, uid));
    let arrived = page.uids.iter().map(|&(first, last)| (first.max(view.folder.uid_next), last));
    let (mut gaps, mut next) = (Runs::default(), unchanged.saturating_add(1));
    for (first, last) in in_view.chain(arrived.filter(|(first, last)| first <= last)).chain([(end, end)]) {
        if first > next {
            gaps.push(next, first - 1);
        }
        next = next.max(last.saturating_add(1));
    }
    gaps
}

/// The highest UID that still has the number which the client remembers: nothing that the client knows was expunged
/// below it. 0 if there is none. RFC 7162 3.2.5.2.
fn last_matching_uid(view: &View, known: &Qresync) -> u32 {
    let numbers = known.sample_numbers.iter().flat_map(|&(first, last)| first..=last);
    let uids = known.sample_uids.iter().flat_map(|&(first, last)| first..=last);
    let matching = numbers.zip(uids).take_while(|&(number, uid)| view.number_of(uid) == Some(number));
    matching.last().map_or(0, |(_, uid)| uid)
}

fn contains(ranges: &[(u32, u32)], uid: u32) -> bool {
    ranges.get(ranges.partition_point(|(_, last)| *last < uid)).is_some_and(|(first, _)| *first <= uid)
}

/// Of two lists of ascending, disjoint ranges.
fn intersection(mut left: &[(u32, u32)], mut right: &[(u32, u32)]) -> Vec<(u32, u32)> {
    let mut common = Vec::new();
    while let (Some(&a), Some(&b)) = (left.first(), right.first()) {
        let (first, last) = (a.0.max(b.0), a.1.min(b.1));
        if first <= last {
            common.push((first, last));
        }
        if a.1 < b.1 {
            left = &left[1..];
        } else {
            right = &right[1..];
        }
    }
    common
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Folder, Selection, UidSet};

    fn folder(uid_next: u32) -> Folder {
        Folder {
            id: 1,
            name: "INBOX".to_owned(),
            special_use: None,
            read_only: false,
            subscribed: true,
            uid_validity: 7,
            uid_next,
            highest_mod_seq: 100,
            messages: 0,
            unseen: 0,
            bytes: 0,
        }
    }

    /// UIDs 3, 4, 5 and 8, with UIDNEXT 10.
    fn view() -> View {
        let uids = UidSet::from_ranges([(3, 5), (8, 8)]);
        View::new(Selection { folder: folder(10), uids, keywords: BTreeSet::new() }, false)
    }

    /// Since the view was taken, 10 to 12 arrived, and 4, 10 and 12 were expunged.
    fn page(vanished: Option<Vec<u32>>) -> Changes {
        let uids = vec![(3, 3), (5, 5), (8, 8), (11, 11)];
        Changes { folder: folder(13), uids, vanished, changed: Vec::new(), more: None }
    }

    #[test]
    fn a_message_that_still_has_a_number_has_not_vanished_earlier() {
        assert_eq!(vanished(&view(), &page(Some(vec![4, 6, 7, 10, 12])), 0).to_string(), "6:7,10,12");
    }

    #[test]
    fn without_history_all_unused_uids_have_vanished() {
        assert_eq!(vanished(&view(), &page(None), 0).to_string(), "1:2,6:7,9:10,12");
        assert_eq!(vanished(&view(), &page(None), 5).to_string(), "6:7,9:10,12");
    }

    #[test]
    fn sequence_match_data_is_followed_to_the_first_difference() {
        let matching = |sample_numbers, sample_uids| {
            let known =
                Qresync { uid_validity: 7, mod_seq: 1, known_uids: None, sample_numbers, sample_uids };
            last_matching_uid(&view(), &known)
        };
        assert_eq!(matching(vec![(1, 1), (3, 3), (6, 6)], vec![(3, 3), (5, 5), (8, 8)]), 5);
        assert_eq!(matching(vec![(1, u32::MAX)], vec![(1, u32::MAX)]), 0);
    }

    #[test]
    fn ranges_are_intersected_without_being_expanded() {
        assert_eq!(intersection(&[(1, 4), (7, u32::MAX)], &[(2, 8), (20, 30)]), [(2, 4), (7, 8), (20, 30)]);
        assert!(contains(&[(2, 4), (9, 9)], 9) && !contains(&[(2, 4), (9, 9)], 5));
    }
}
