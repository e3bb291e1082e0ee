//! Finds the messages of the selected folder that match a search key, learning no more about each than it takes.

use std::{collections::HashMap, sync::Arc};

use quorumail_memory::Reservation;
use quorumail_text::{Searchable, TextHits};
use roaring::RoaringBitmap;

use super::{
    Session, Shared, Stop, ask,
    fetching::{Read, Reading, Wanted},
    rows::{self, Row},
};
use crate::{
    Digest, Failure, Found, Mailbox, Millis,
    command::SearchKey,
    digest::MAX_HEADER,
    fetch::Need,
    mime,
    search::{self, Context, Plan, Subject},
    sequence::Runs,
    view::View,
};

/// Messages times indexed keys that are searched in one go. Bounds the memory for the index's results.
const WINDOW_CELLS: usize = 1 << 20;
/// Most messages that are searched in one go.
const MAX_WINDOW: usize = 1 << 15;
/// Work after which a search lets other tasks run, in tests evaluated; [`OCTETS_PER_TEST`] octets count as one.
const YIELD_AFTER: usize = 20_000;
const OCTETS_PER_TEST: usize = 16;
/// Work on a single message from which it is done off the async threads.
const OFFLOAD_FROM: usize = 50_000;
/// Most tests that are evaluated on a batch of stored headers, during which the search cannot yield.
const MAX_ROW_TESTS: usize = 16;
/// Save dates that are asked for at once.
const DATES_AT_ONCE: usize = 1000;
/// Copies of a message that a search holds: as stored, without its transfer encoding, in UTF-8, and folded.
const SEARCH_COPIES: usize = 4;

impl Session {
    /// The sequence numbers of the messages that match, ascending, and their highest MODSEQ if the key has a MODSEQ.
    pub(super) async fn matching(
        &mut self,
        mailbox: &Arc<dyn Mailbox>,
        key: &SearchKey,
    ) -> Result<(Vec<u32>, Option<u64>), Stop> {
        let shared = self.shared.clone();
        let view = &*self.selected();
        let now = jiff::Timestamp::now().as_millisecond();
        let context = Context { last_number: view.len(), last_uid: view.last_uid(), saved: &view.saved, now };
        let plan = Arc::new(Plan::new(key, &context));
        let window = (WINDOW_CELLS / plan.indexed.len().max(1)).clamp(1, MAX_WINDOW);
        let mut matcher = Matcher {
            shared,
            mailbox,
            view,
            plan,
            needs_mod_seq: search::asks_mod_seq(key),
            known: Arc::default(),
            found: Vec::new(),
            highest: None,
            work: 0,
        };
        for first in (1..=view.len()).step_by(window) {
            let numbers = (first..=view.len()).take(window);
            let all = numbers.map(|number| Wanted { number, uid: view.uid_of(number) });
            let present: Vec<Wanted> = all.filter(|wanted| !view.is_gone(wanted.uid)).collect();
            matcher.search(present).await?;
        }
        let Matcher { mut found, highest, needs_mod_seq, .. } = matcher;
        found.sort_unstable();
        Ok((found, highest.filter(|_| needs_mod_seq)))
    }
}

/// What the backend has said about the messages of a window.
#[derive(Default)]
struct Known {
    hits: Option<TextHits>,
    save_dates: Arc<HashMap<u32, Millis>>,
}

impl Known {
    fn subject(&self, Wanted { number, uid }: Wanted, recent: bool) -> Subject<'_> {
        let hits = self.hits.as_ref().filter(|hits| !hits.undecided.contains(uid));
        let (hits, save_date) =
            (hits.map(|hits| hits.matching.as_slice()), self.save_dates.get(&uid).copied());
        Subject { number, uid, recent, hits, save_date, ..Subject::default() }
    }
}

/// What is read of the messages that are still undecided.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    List,
    Header,
    Whole,
}

struct Matcher<'a> {
    shared: Arc<Shared>,
    mailbox: &'a Arc<dyn Mailbox>,
    view: &'a View,
    plan: Arc<Plan>,
    needs_mod_seq: bool,
    known: Arc<Known>,
    found: Vec<u32>,
    highest: Option<u64>,
    /// Since other tasks last ran.
    work: usize,
}

impl Matcher<'_> {
    async fn search(&mut self, messages: Vec<Wanted>) -> Result<(), Failure> {
        self.known = Arc::default();
        let mut open = self.decide(messages).await;
        if self.plan.needs_save_dates {
            self.known = Arc::new(Known { hits: None, save_dates: Arc::new(self.save_dates(&open).await?) });
            open = self.decide(open).await;
        }
        if let Some(hits) = self.ask_index(&open).await? {
            self.known = Arc::new(Known { hits: Some(hits), save_dates: self.known.save_dates.clone() });
            open = self.decide(open).await;
        }
        let mut open: Runs = open.iter().map(|wanted| wanted.number).collect();
        if self.plan.needs_list || self.plan.needs_hash || self.plan.needs_thread_id {
            open = self.read(Stage::List, open).await?;
        }
        if self.plan.needs_header && !self.plan.needs_list && self.plan.size <= MAX_ROW_TESTS {
            open = self.decide_by_stored_headers(open).await?;
        }
        if self.plan.needs_header {
            open = self.read(Stage::Header, open).await?;
        }
        // What is still undecided after this has been expunged.
        self.read(Stage::Whole, open).await.map(drop)
    }

    /// Decides what can be decided without reading, and returns the other messages.
    async fn decide(&mut self, messages: Vec<Wanted>) -> Vec<Wanted> {
        let mut open = Vec::new();
        for wanted in messages {
            match self.plan.matches(&self.known.subject(wanted, self.is_recent(wanted))) {
                Some(false) => {}
                Some(true) if !self.needs_mod_seq => self.found.push(wanted.number),
                _ => open.push(wanted),
            }
            if self.is_time_to_yield(self.plan.size) {
                tokio::task::yield_now().await;
            }
        }
        open
    }

    /// Returns the messages that are still undecided.
    async fn decide_by_stored_headers(&mut self, numbers: Runs) -> Result<Runs, Failure> {
        let (numbers, mut open) = (Vec::from_iter(numbers.iter()), Runs::default());
        let mut rest = numbers.as_slice();
        while !rest.is_empty() {
            let take = |Row { message, digest, .. }: Row<'_>| {
                // A very long header is stored only in part.
                let header = (digest.len() < MAX_HEADER).then_some(digest);
                let recent = self.plan.needs_recent && self.view.is_recent(message.uid);
                match self.plan.matches(&Subject { header, ..self.known.subject(message, recent) }) {
                    Some(false) => {}
                    Some(true) => self.found.push(message.number),
                    None => open.push(message.number, message.number),
                }
                Ok(())
            };
            let missing =
                rows::read(&self.shared, self.mailbox, self.view, &mut rest, Some(Digest::Header), take);
            missing.await?.iter().for_each(|&number| open.push(number, number));
        }
        Ok(open)
    }

    fn is_recent(&self, wanted: Wanted) -> bool {
        self.plan.needs_recent && self.view.is_recent(wanted.uid)
    }

    fn is_time_to_yield(&mut self, work: usize) -> bool {
        self.work += work;
        let is_time = self.work >= YIELD_AFTER;
        if is_time {
            self.work = 0;
        }
        is_time
    }

    async fn save_dates(&self, messages: &[Wanted]) -> Result<HashMap<u32, Millis>, Failure> {
        let mut dates = HashMap::new();
        for some in messages.chunks(DATES_AT_ONCE) {
            let uids: Vec<u32> = some.iter().map(|wanted| wanted.uid).collect();
            let found = ask(&self.shared, self.mailbox.save_dates(self.view.folder.id, &uids)).await?;
            dates.extend(uids.into_iter().zip(found).filter_map(|(uid, date)| Some((uid, date?))));
        }
        Ok(dates)
    }

    /// `None` if there is nothing to ask, or no index.
    async fn ask_index(&self, messages: &[Wanted]) -> Result<Option<TextHits>, Failure> {
        let keys = &self.plan.indexed;
        let index = self.mailbox.text_search().filter(|_| !keys.is_empty() && !messages.is_empty());
        let Some(index) = index else { return Ok(None) };
        let mut remaining = RoaringBitmap::new();
        for run in messages.chunk_by(|a, b| b.uid - a.uid == 1) {
            remaining.insert_range(run[0].uid..=run[run.len() - 1].uid);
        }
        let mut hits = TextHits { remaining, ..TextHits::default() };
        while !hits.remaining.is_empty() {
            let step =
                ask(&self.shared, index.search_text(self.view.folder.id, keys, &hits.remaining)).await?;
            if step.matching.len() != keys.len() || step.remaining.len() >= hits.remaining.len() {
                // Against its contract; asking again would not end.
                return Err(Failure::Unavailable);
            }
            hits.extend(step);
        }
        Ok(Some(hits))
    }

    /// Reads the messages as far as the stage says, and returns those that are still undecided.
    async fn read(&mut self, stage: Stage, numbers: Runs) -> Result<Runs, Failure> {
        let need = match stage {
            Stage::List => Need::Nothing,
            Stage::Header => Need::Header,
            Stage::Whole => Need::Whole,
        };
        let (shared, mailbox) = (self.shared.clone(), self.mailbox.clone());
        let hash = self.plan.needs_hash.then_some(Digest::ContentHash);
        let digests = hash.into_iter().chain(self.plan.needs_thread_id.then_some(Digest::ThreadId)).collect();
        let mut reading = Reading::new(shared, mailbox, self.view.folder.id, need, numbers).with(digests);
        let mut open = Runs::default();
        loop {
            reading.refill(self.view);
            let mut batch = reading.next().await?;
            if batch.messages.is_empty() {
                return Ok(open);
            }
            for (wanted, read) in batch.messages.drain(..) {
                let (found, memory) = match read {
                    Read::Found(found) => (found, Reservation::default()),
                    Read::InStore(found) | Read::Streamed(found, _) => {
                        let Some(body) = reading.open(&found).await? else { continue };
                        let (octets, memory) = body.load(SEARCH_COPIES).await?;
                        (Found { octets, ..found }, memory)
                    }
                    Read::Gone => continue,
                    // A response without this message would claim that it does not match.
                    Read::Unreadable => return Err(Failure::Unreadable),
                };
                let mod_seq = found.message.mod_seq;
                match self.evaluate(stage, wanted, found, memory).await? {
                    Some(false) => {}
                    Some(true) => {
                        self.found.push(wanted.number);
                        self.highest = self.highest.max(Some(mod_seq));
                    }
                    None => open.push(wanted.number, wanted.number),
                }
            }
        }
    }

    async fn evaluate(
        &mut self,
        stage: Stage,
        wanted: Wanted,
        found: Found,
        memory: Reservation,
    ) -> Result<Option<bool>, Failure> {
        let work = self.plan.size.saturating_mul(1 + found.octets.len() / OCTETS_PER_TEST);
        let recent = self.is_recent(wanted);
        if work >= OFFLOAD_FROM {
            let (plan, known) = (self.plan.clone(), self.known.clone());
            let offloaded = tokio::task::spawn_blocking(move || {
                let _memory = memory;
                evaluate(&plan, stage, known.subject(wanted, recent), &found)
            });
            return offloaded.await.map_err(|_| Failure::Unavailable);
        }
        let outcome = evaluate(&self.plan, stage, self.known.subject(wanted, recent), &found);
        if self.is_time_to_yield(work) {
            tokio::task::yield_now().await;
        }
        Ok(outcome)
    }
}

fn evaluate(plan: &Plan, stage: Stage, known: Subject<'_>, found: &Found) -> Option<bool> {
    let octets = &found.octets[..];
    let header = || &octets[..mime::header_end(octets).unwrap_or(octets.len())];
    let text = (stage == Stage::Whole && plan.needs_body).then(|| Searchable::of(octets));
    plan.matches(&Subject {
        message: Some(&found.message),
        header: (stage != Stage::List).then(header),
        content_hash: found.digests.first().and_then(|hash| hash.first_chunk().copied()),
        thread_id: found.digests.last().map(|id| &id[..]),
        text: text.as_ref(),
        ..known
    })
}
