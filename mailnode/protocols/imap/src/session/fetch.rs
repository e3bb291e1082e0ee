//! FETCH. RFC 9051 6.4.5; RFC 3516 (BINARY), RFC 7162 (CONDSTORE), RFC 8474 (OBJECTID), RFC 8514 (SAVEDATE), RFC 8970
//! (PREVIEW).

use std::{collections::HashMap, sync::Arc};

use super::{
    Done, Reply, Session, Stop,
    fetching::{Batch, Read, Reading},
    flag_ranges,
    streaming::Streamed,
};
use crate::{
    Closed, FlagChange, Flags, Mailbox, Message, Since,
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
    unknown_encoding: bool,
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
        let mut lacking = Lacking::default();
        if fetch.items == [FetchItem::Uid] && self.selected().withholds_expunges() {
            self.fetch_uids(&numbers).await?;
        } else if let Some(backend) =
            mailbox.flag_ranges().filter(|_| flag_ranges::suffices_for(&fetch.items))
        {
            lacking.gone = self.fetch_flags(backend, &numbers, &fetch.items).await? < numbers.len();
        } else {
            self.fetch_messages(&mailbox, numbers, &fetch.items, &mut lacking).await?;
        }
        if lacking.unknown_encoding {
            return Err(Reply::no(
                "[UNKNOWN-CTE]",
                "a part has an unknown transfer encoding; fetch it with BODY",
            )
            .into());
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

    async fn fetch_messages(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        numbers: Runs,
        items: &[FetchItem],
        lacking: &mut Lacking,
    ) -> Result<(), Stop> {
        let (shared, digests) = (self.shared.clone(), fetch::digests(items, self.enabled.rev2));
        let view = self.selected();
        let seen = fetch::sets_seen(items) && !view.read_only;
        let mut reading =
            Reading::new(shared, mailbox.clone(), view.folder.id, fetch::need(items), numbers).with(digests);
        reading.refill(view);
        let mut batch = reading.next_to_fetch(items).await?;
        while !batch.messages.is_empty() {
            reading.refill(self.selected());
            // The next batch is read while this one goes out. The read comes first, because writing to a quick client
            // never waits. Its failure must not cut a response short.
            let (next, ()) = tokio::try_join!(
                async { Ok(reading.next_to_fetch(items).await) },
                self.write_batch(mailbox, items, seen, batch, lacking)
            )?;
            batch = next?;
        }
        Ok(())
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
        for (_, read) in &mut batch.messages {
            let is_refused = match read {
                Read::Found(found) => fetch::has_unknown_encoding(items, &found.octets),
                Read::Streamed(_, streamed) => streamed.has_unknown_encoding,
                _ => false,
            };
            if is_refused {
                // It gets no response, and stays unseen.
                (*read, lacking.unknown_encoding) = (Read::Gone, true);
            }
        }
        let newly_seen = if seen { self.mark_seen(mailbox, &mut batch).await } else { UidSet::default() };
        let mut changed_items = Vec::new();
        if !newly_seen.is_empty() {
            changed_items.extend(Force { flags: true, mod_seq: self.condstore }.with(items).cloned());
            if self.changes_carry_uid() && !items.contains(&FetchItem::Uid) {
                changed_items.push(FetchItem::Uid);
            }
        }
        let shows_flags = items.contains(&FetchItem::Flags);
        for (at, (wanted, read)) in batch.messages.drain(..).enumerate() {
            let (mut found, streamed) = match read {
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
            let changed = newly_seen.contains(wanted.uid);
            if (shows_flags || changed) && self.selected().is_recent(wanted.uid) {
                found.message.flags.insert("\\Recent".to_owned());
            }
            let source =
                Source::new(found.octets, found.digests, batch.save_dates.get(at).copied().flatten());
            let items = if changed { &changed_items[..] } else { items };
            self.write_message(wanted.number, &found.message, source, streamed, items).await?;
        }
        // A long answer must not keep the thread from others: writing to a quick client never waits.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// Writes `* n FETCH (...)`.
    async fn write_message(
        &mut self,
        number: u32,
        message: &Message,
        mut source: Source,
        mut streamed: Option<Box<Streamed>>,
        items: &[FetchItem],
    ) -> Result<(), Closed> {
        fetch::begin(&mut self.connection.out, number);
        for (at, item) in items.iter().enumerate() {
            let out = &mut self.connection.out;
            if at > 0 {
                out.put(b" ");
            }
            match (fetch::section_of(item), &mut streamed) {
                (Some(section), Some(streamed)) => {
                    put!(out, "{} ", section.label);
                    self.write_section(streamed).await?;
                }
                _ => fetch::write_item(out, message, item, Some(&mut source)),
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
