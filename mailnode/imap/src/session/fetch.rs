//! FETCH. RFC 9051 6.4.5; RFC 7162 (CONDSTORE).

use std::{collections::HashMap, sync::Arc};

use super::{
    Done, Reply, Session, Stop,
    fetching::{Batch, Read, Reading},
    streaming::Streamed,
};
use crate::{
    Closed, FlagChange, Flags, Found, Mailbox, Since,
    command::{Fetch, FetchItem},
    fetch::{self, Force, Source},
    response::put,
    sequence::Runs,
    uid_set::UidSet,
};

/// Messages that FETCH could not answer.
#[derive(Debug, Clone, Copy, Default)]
struct Lacking {
    gone: bool,
    unreadable: u32,
}

impl Session {
    pub(super) async fn fetch(&mut self, mailbox: Arc<dyn Mailbox>, fetch: Fetch) -> Done {
        if fetch.changed_since.is_some() || fetch.items.contains(&FetchItem::ModSeq) {
            self.use_condstore();
        }
        let mut numbers = self.begin(&mailbox, &fetch.set, fetch.uid).await?;
        if let Some(since) = fetch.changed_since {
            numbers = self.changed_since(&mailbox, numbers, since).await?;
        }
        let shared = self.shared.clone();
        let view = self.selected();
        let seen = fetch::sets_seen(&fetch.items) && !view.read_only;
        let need = fetch::need(&fetch.items);
        let digests = fetch::digests(&fetch.items);
        let mut reading = Reading::new(shared, mailbox.clone(), view.folder.id, need, numbers).with(digests);
        let mut lacking = Lacking::default();
        reading.refill(view);
        let mut batch = reading.next_to_fetch(&fetch.items).await?;
        while !batch.messages.is_empty() {
            reading.refill(self.selected());
            // The next batch is read while this one goes out. A failure to read it must not cut a response short.
            let ((), next) = tokio::try_join!(
                self.write_batch(&mailbox, &fetch.items, seen, batch, &mut lacking),
                async { Ok(reading.next_to_fetch(&fetch.items).await) }
            )?;
            batch = next?;
        }
        if lacking.unreadable > 0 {
            // RFC 5530 3: UNAVAILABLE is temporary, and it is tried to get them back.
            let few = lacking.unreadable;
            let text = format!(
                "{few} of the messages are temporarily unreadable, all others were returned; try again"
            );
            return Err(Reply::no("[UNAVAILABLE]", &text).into());
        }
        if lacking.gone && !fetch.uid {
            return Err(Reply::no("[EXPUNGEISSUED]", "some of the requested messages no longer exist").into());
        }
        Ok(Reply::ok("fetched"))
    }

    /// Those of the numbers whose messages changed after a MODSEQ: what changed is looked at, not the folder.
    async fn changed_since(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        numbers: Runs,
        since: u64,
    ) -> Result<Runs, Stop> {
        let (folder, uid_next) = (self.selected().folder.id, self.selected().folder.uid_next);
        let mut changed = UidSet::default();
        let mut after = Some((since, u32::MAX));
        while let Some(place) = after {
            // Expunges are of no interest here: those after the highest MODSEQ there is are none.
            let since = Since { mod_seq: u64::MAX >> 1, after: place, uid_next };
            let page = self.ask(mailbox.changes(folder, since)).await?;
            for message in page.changed {
                changed.insert(message.uid);
            }
            after = page.more;
        }
        let view = self.selected();
        let mut left = Runs::default();
        let mut wanted = numbers.0.iter().peekable();
        for number in changed.iter().filter_map(|uid| view.number_of(uid)) {
            while wanted.next_if(|(_, last)| *last < number).is_some() {}
            if wanted.peek().is_some_and(|(first, _)| *first <= number) {
                left.push(number, number);
            }
        }
        Ok(left)
    }

    async fn write_batch(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        items: &[FetchItem],
        seen: bool,
        mut batch: Batch,
        lacking: &mut Lacking,
    ) -> Result<(), Closed> {
        let newly_seen = if seen { self.mark_seen(mailbox, &mut batch).await } else { UidSet::default() };
        for (wanted, read) in batch.messages.drain(..) {
            let (found, streamed) = match read {
                Read::Found(found) => (found, None),
                Read::Streamed(found, streamed) => (found, Some(streamed)),
                Read::Gone => {
                    lacking.gone = true;
                    continue;
                }
                Read::InStore(_) | Read::Unreadable => {
                    lacking.unreadable += 1;
                    continue;
                }
            };
            let flags = newly_seen.contains(wanted.uid);
            let force = Force { flags, mod_seq: flags && self.condstore };
            self.write_message(wanted.number, found, streamed, items, force).await?;
        }
        // A long answer must not keep the thread from others: writing to a quick client never waits.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Writes `* n FETCH (...)`.
    async fn write_message(
        &mut self,
        number: u32,
        found: Found,
        mut streamed: Option<Box<Streamed>>,
        items: &[FetchItem],
        force: Force,
    ) -> Result<(), Closed> {
        let mut source = Source::new(found.octets, fetch::digests(items), found.digests);
        put!(&mut self.connection.out, "* {number} FETCH (");
        for (at, item) in force.with(items).enumerate() {
            let out = &mut self.connection.out;
            if at > 0 {
                out.put(b" ");
            }
            match (item, &mut streamed) {
                (FetchItem::Section(section), Some(streamed)) => {
                    put!(out, "{} ", section.label);
                    self.write_section(streamed).await?;
                }
                _ => fetch::write_item(out, &found.message, item, Some(&mut source)),
            }
            self.connection.flush_when_full().await?;
        }
        self.connection.out.put(b")\r\n");
        Ok(())
    }

    /// RFC 9051 6.4.5: reading a body sets `\Seen`, and the new flags are part of the answer. When it cannot be set now
    /// the message is shown all the same.
    async fn mark_seen(&mut self, mailbox: &Arc<dyn Mailbox>, batch: &mut Batch) -> UidSet {
        let folder = self.selected().folder.id;
        let there = batch.messages.iter().filter_map(|(_, read)| read.found());
        let unseen = there.filter(|found| !found.message.flags.contains("\\Seen"));
        let uids: Vec<u32> = unseen.map(|found| found.message.uid).collect();
        if uids.is_empty() {
            return UidSet::default();
        }
        let flags = Flags::from(["\\Seen".to_owned()]);
        let Ok(stored) = self.ask(mailbox.store(folder, &uids, FlagChange::Add, flags, None)).await else {
            return UidSet::default();
        };
        self.selected().changed_by_us(stored.mod_seq);
        let mut changed: HashMap<u32, (u64, Flags)> =
            stored.messages.into_iter().map(|(uid, mod_seq, flags)| (uid, (mod_seq, flags))).collect();
        let mut seen = UidSet::default();
        for found in batch.messages.iter_mut().filter_map(|(_, read)| read.found_mut()) {
            if let Some((mod_seq, flags)) = changed.remove(&found.message.uid) {
                found.message.mod_seq = mod_seq;
                found.message.flags = flags;
                seen.insert(found.message.uid);
            }
        }
        seen
    }
}
