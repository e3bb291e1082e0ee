//! SEARCH. RFC 9051 6.4.4; RFC 4731 (ESEARCH), RFC 7162 (CONDSTORE).

use std::sync::Arc;

use quorumail_memory::Reservation;

use super::{
    Done, Reply, Session, Stop,
    fetching::{Read, Reading, Wanted},
};
use crate::{
    Closed, Failure, Found, Mailbox,
    command::{Search, SearchKey},
    fetch::Need,
    response::put,
    search::{self, Subject, Text},
    sequence::Runs,
    uid_set::UidSet,
    view::View,
};

/// Messages after which a long computation lets others run.
const YIELD_AFTER: usize = 64;
/// Numbers of a SEARCH answer that are written in one go.
const NUMBERS_AT_ONCE: usize = 1000;
/// Copies of a message that a search holds: as stored, decoded, in lower case, and joined to one text.
const SEARCH_COPIES: usize = 4;

impl Session {
    pub(super) async fn search(&mut self, mailbox: Arc<dyn Mailbox>, tag: &str, search: Search) -> Done {
        if !search.charset_known {
            return Err(Reply::no("[BADCHARSET (US-ASCII UTF-8)]", "unknown charset").into());
        }
        let asks_mod_seq = search::asks_mod_seq(&search.key);
        if asks_mod_seq {
            self.use_condstore();
        }
        self.sync(&mailbox, search.uid).await?;
        let view = self.selected();
        let key = search::prepare(search.key, view.len(), view.last_uid());
        let (numbers, highest) = self.search_numbers(&mailbox, &key, asks_mod_seq).await?;
        let view = self.selected();
        let found =
            if search.uid { numbers.iter().map(|number| view.uid_of(number)).collect() } else { numbers };
        match search.results {
            Some(wanted) => {
                let out = &mut self.connection.out;
                search::write_extended(out, tag, search.uid, wanted, &found, highest);
            }
            None => self.write_found(&found, highest).await?,
        }
        Ok(Reply::ok("searched"))
    }

    async fn write_found(&mut self, found: &Runs, highest: Option<u64>) -> Result<(), Closed> {
        self.connection.out.put(b"* SEARCH");
        for (at, number) in found.iter().enumerate() {
            put!(&mut self.connection.out, " {number}");
            if at.is_multiple_of(NUMBERS_AT_ONCE) {
                self.connection.flush_when_full().await?;
            }
        }
        if let Some(highest) = highest {
            put!(&mut self.connection.out, " (MODSEQ {highest})");
        }
        self.connection.out.put(b"\r\n");
        Ok(())
    }

    /// The numbers of the messages that match and, when `all` of them are looked at for it, their highest MODSEQ.
    async fn search_numbers(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        key: &SearchKey,
        all: bool,
    ) -> Result<(Runs, Option<u64>), Stop> {
        let shared = self.shared.clone();
        let view = self.selected();
        let folder = view.folder.id;
        let (mut found, mut highest) = (Runs::default(), None);
        let mut open = Runs::default();
        for number in 1..=view.len() {
            if (number as usize).is_multiple_of(NUMBERS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
            let uid = view.uid_of(number);
            if view.is_gone(uid) {
                continue;
            }
            match search::matches(key, Subject { number, uid, message: None, text: None }) {
                Some(false) => {}
                Some(true) if !all => found.push(number, number),
                _ => open.push(number, number),
            }
        }
        if open.is_empty() {
            return Ok((found, None));
        }
        // Numbers found so far are told from those that follow by where they stand.
        let mut decided: UidSet = UidSet::from_ranges(found.0);
        let mut listing = Reading::new(shared.clone(), mailbox.clone(), folder, Need::Nothing, open);
        listing.refill(self.selected());
        let mut batch = listing.next().await?;
        while !batch.messages.is_empty() {
            listing.refill(self.selected());
            let mut unread = Runs::default();
            for (at, (wanted, listed)) in batch.messages.iter().enumerate() {
                let Some(listed) = listed.found() else { continue };
                let message = Some(&listed.message);
                let Wanted { number, uid } = *wanted;
                match search::matches(key, Subject { number, uid, message, text: None }) {
                    Some(false) => {}
                    Some(true) => {
                        decided.insert(number);
                        highest = highest.max(Some(listed.message.mod_seq));
                    }
                    None => unread.push(number, number),
                }
                if at.is_multiple_of(YIELD_AFTER) {
                    tokio::task::yield_now().await;
                }
            }
            let need = search::need(key).max(Need::Header);
            let mut reading = Reading::new(shared.clone(), mailbox.clone(), folder, need, unread);
            let (read, next) =
                tokio::join!(search_read(key, self.selected(), &mut reading, &mut decided), listing.next());
            highest = highest.max(read?);
            batch = next?;
        }
        Ok((decided.iter().collect(), highest.filter(|_| all)))
    }
}

/// Reads messages and looks which match; answers the highest MODSEQ of those.
async fn search_read(
    key: &SearchKey,
    view: &View,
    reading: &mut Reading,
    found: &mut UidSet,
) -> Result<Option<u64>, Stop> {
    let mut highest = None;
    loop {
        reading.refill(view);
        let mut batch = reading.next().await?;
        if batch.messages.is_empty() {
            return Ok(highest);
        }
        for (at, (wanted, read)) in batch.messages.drain(..).enumerate() {
            let (read, _memory) = match read {
                Read::Found(read) => (read, Reservation::default()),
                Read::InStore(read) | Read::Streamed(read, _) => {
                    let Some(body) = reading.open(&read).await? else { continue };
                    let (octets, memory) = body.load(SEARCH_COPIES).await?;
                    (Found { octets, ..read }, memory)
                }
                Read::Gone => continue,
                // Whether it matches cannot be told, and an answer without it would say that it does not.
                Read::Unreadable => return Err(Failure::Unreadable.into()),
            };
            let text = Text::new(read.octets);
            let Wanted { number, uid } = wanted;
            let subject = Subject { number, uid, message: Some(&read.message), text: Some(&text) };
            if search::matches(key, subject) == Some(true) {
                found.insert(number);
                highest = highest.max(Some(read.message.mod_seq));
            }
            if at.is_multiple_of(YIELD_AFTER) {
                tokio::task::yield_now().await;
            }
        }
    }
}
