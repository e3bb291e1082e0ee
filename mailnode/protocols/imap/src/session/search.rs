//! SEARCH. RFC 9051 6.4.4; RFC 4731 (ESEARCH), RFC 5182 (SEARCHRES), RFC 7162 (CONDSTORE).

use std::sync::Arc;

use super::{Done, Reply, Session, Stop};
use crate::{
    Closed, Mailbox, Octets,
    command::{Search, SearchKey, SearchReturn},
    response::put,
    search,
    sequence::Runs,
    uid_set::UidSet,
};

/// Numbers of a SEARCH response that are written in one go.
const NUMBERS_AT_ONCE: usize = 1000;

/// The refusal of a search in an unsupported charset.
pub(super) fn bad_charset() -> Stop {
    Reply::no("[BADCHARSET (US-ASCII UTF-8)]", "unknown charset").into()
}

impl Session {
    pub(super) async fn search(&mut self, mailbox: Arc<dyn Mailbox>, tag: &str, search: Search) -> Done {
        let (numbers, highest) = self.run_search(&mailbox, &search).await?;
        self.write_result(&mailbox, tag, &search, &numbers, highest).await
    }

    /// SEARCH with the return option SAVE.
    pub(super) async fn save_search(&mut self, mailbox: Arc<dyn Mailbox>, tag: &str, search: Search) -> Done {
        let wanted = search.results.unwrap_or_default();
        let done = match self.run_search(&mailbox, &search).await {
            Ok((numbers, highest)) => {
                self.save_result(wanted, &numbers);
                if wanted == SearchReturn::default() {
                    return Ok(Reply::ok("saved"));
                }
                self.write_result(&mailbox, tag, &search, &numbers, highest).await
            }
            Err(stop) => Err(stop),
        };
        // RFC 5182 2.1: a search that ends in NO empties the saved result.
        if done.is_err() {
            self.save_result(wanted, &[]);
        }
        done
    }

    pub(super) async fn run_search(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        search: &Search,
    ) -> Result<(Vec<u32>, Option<u64>), Stop> {
        if !search.charset_known {
            return Err(bad_charset());
        }
        self.begin_search(mailbox, &search.key, search.uid).await?;
        self.matching(mailbox, &search.key).await
    }

    /// Brings the view up to date for a command with search keys.
    pub(super) async fn begin_search(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        key: &SearchKey,
        uid: bool,
    ) -> Result<(), Stop> {
        if search::asks_mod_seq(key) {
            self.use_condstore();
        }
        // RFC 9051 5.5: an EXPUNGE would change what the sequence numbers in the keys mean.
        self.sync(mailbox, uid && !search::uses_numbers(key)).await
    }

    /// Sets `$` from the sequence numbers of a result, given in the result's order. RFC 5182 2.4.
    pub(super) fn save_result(&mut self, wanted: SearchReturn, numbers: &[u32]) {
        let mut numbers = search::returned(wanted, numbers);
        numbers.sort_unstable();
        let view = self.selected();
        let uids: Runs = numbers.into_iter().map(|number| view.uid_of(number)).collect();
        view.saved = UidSet::from_ranges(uids.0);
    }

    async fn write_result(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        tag: &str,
        search: &Search,
        numbers: &[u32],
        highest: Option<u64>,
    ) -> Done {
        let view = self.selected();
        let found: Runs =
            numbers.iter().map(|&number| if search.uid { view.uid_of(number) } else { number }).collect();
        // RFC 9051 6.4.4: IMAP4rev2 has only the ESEARCH response.
        let default = self.enabled.rev2.then_some(SearchReturn { all: true, ..SearchReturn::default() });
        match search.results.or(default) {
            Some(wanted) => {
                let highest = self.returned_mod_seq(mailbox, wanted, numbers, highest).await?;
                search::write_extended(&mut self.connection.out, tag, search.uid, wanted, &found, highest);
            }
            None => self.write_found(&found, highest).await?,
        }
        Ok(Reply::ok("searched"))
    }

    /// RFC 4731 3.2: with only MIN, MAX or both, the MODSEQ is that of the returned messages, not the `highest` of all.
    pub(super) async fn returned_mod_seq(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        wanted: SearchReturn,
        numbers: &[u32],
        highest: Option<u64>,
    ) -> Result<Option<u64>, Stop> {
        if highest.is_none() {
            return Ok(None);
        }
        let returned = search::returned(wanted, numbers);
        if returned.len() == numbers.len() {
            return Ok(highest);
        }
        let mut of_returned = None;
        for number in returned {
            let (folder, uids) = (self.selected().folder.id, [self.selected().uid_of(number)]);
            let found = self.ask(mailbox.messages(folder, &uids, Octets::Nothing, &[])).await?;
            of_returned = of_returned.max(found.iter().flatten().map(|found| found.message.mod_seq).max());
        }
        Ok(of_returned.or(highest))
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
}
