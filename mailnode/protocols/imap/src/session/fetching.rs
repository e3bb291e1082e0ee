//! Reads messages from the backend in batches, within the memory budget. A batch holds about a megabyte, and less when
//! memory is scarce. A message that does not fit is left in the store, to be [streamed](super::streaming).

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;
use quorumail_memory::{ALLOWANCE, Reservation, SMALL_MESSAGE};

use super::{
    Shared, ask,
    streaming::{Held, StoredBody, Streamed},
};
use crate::{
    Digest, Failure, Found, Mailbox, Millis, Octets,
    command::FetchItem,
    fetch::{Need, SHORT_MESSAGE},
    layout::Layout,
    mime,
    sequence::Runs,
    view::View,
};

/// Memory for a message in a batch besides its octets and digests: about its record and a few flags.
const MESSAGE_OVERHEAD: usize = 512;
/// Messages that are asked for at once when their octets are wanted.
const BATCH_READ: usize = 128;
/// Messages that are asked for at once when the folder's list is enough.
const BATCH_LISTED: usize = 1000;
/// Messages of one command that cannot be read: with one more it is refused, as each may have been waited for.
const MAX_UNREADABLE: u32 = 100;
/// Octets of a message that mostly hold its header.
const HEADER_PREFIX: u32 = 16 * 1024;

/// A message to be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) number: u32,
    pub(super) uid: u32,
}

/// Messages to be read, in batches.
pub(super) struct Reading {
    shared: Arc<Shared>,
    mailbox: Arc<dyn Mailbox>,
    folder: u64,
    need: Need,
    digests: Vec<Digest>,
    /// Numbers that were not looked up yet.
    numbers: VecDeque<(u32, u32)>,
    /// The next ones, looked up.
    waiting: VecDeque<Wanted>,
    /// How many are asked for at once: fewer after one among them could not be read, until it is known which.
    at_once: usize,
    unreadable: u32,
}

/// What came of reading a message.
pub(super) enum Read {
    /// With all octets that are needed.
    Found(Found),
    /// Without its octets, which are too many to hold.
    InStore(Found),
    /// Without its octets, but with the positions of the sections to fetch.
    Streamed(Found, Box<Streamed>),
    Gone,
    /// Its octets cannot be had just now.
    Unreadable,
}

impl Read {
    pub(super) fn found(&self) -> Option<&Found> {
        match self {
            Read::Found(found) | Read::InStore(found) | Read::Streamed(found, _) => Some(found),
            Read::Gone | Read::Unreadable => None,
        }
    }

    pub(super) fn found_mut(&mut self) -> Option<&mut Found> {
        match self {
            Read::Found(found) | Read::InStore(found) | Read::Streamed(found, _) => Some(found),
            Read::Gone | Read::Unreadable => None,
        }
    }

    /// The bytes of memory that it takes.
    fn weight(&self) -> usize {
        let content =
            |found: &Found| found.octets.len() + found.digests.iter().map(Bytes::len).sum::<usize>();
        MESSAGE_OVERHEAD + self.found().map_or(0, content)
    }

    fn drop_octets(self) -> Self {
        match self {
            Read::Found(found) if !found.octets.is_empty() => {
                Read::InStore(Found { octets: Bytes::new(), ..found })
            }
            other => other,
        }
    }
}

/// A batch that has been read; empty at the end.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) messages: Vec<(Wanted, Read)>,
    /// Of the messages, in their order, if SAVEDATE is fetched.
    pub(super) save_dates: Vec<Option<Millis>>,
    _memory: Reservation,
    held: Held,
}

impl Reading {
    /// Messages by number.
    pub(super) fn new(
        shared: Arc<Shared>,
        mailbox: Arc<dyn Mailbox>,
        folder: u64,
        need: Need,
        numbers: Runs,
    ) -> Self {
        let (numbers, waiting) = (numbers.0.into(), VecDeque::new());
        let (digests, at_once, unreadable) = (Vec::new(), usize::MAX, 0);
        Self { shared, mailbox, folder, need, digests, numbers, waiting, at_once, unreadable }
    }

    /// With digests.
    pub(super) fn with(self, digests: Vec<Digest>) -> Self {
        Self { digests, ..self }
    }

    /// Looks up what the next batch is about; to be called before [`Reading::next`].
    pub(super) fn refill(&mut self, view: &View) {
        let most =
            if self.need == Need::Nothing || self.uses_cached_header() { BATCH_LISTED } else { BATCH_READ };
        while self.waiting.len() < most {
            let Some((first, last)) = self.numbers.pop_front() else { return };
            self.waiting.push_back(Wanted { number: first, uid: view.uid_of(first) });
            if first < last {
                self.numbers.push_front((first + 1, last));
            }
        }
    }

    /// The next batch; empty at the end.
    pub(super) async fn next(&mut self) -> Result<Batch, Failure> {
        while !self.waiting.is_empty() {
            let count = self.waiting.len().min(self.at_once);
            match self.read(count).await {
                Ok(mut read) => {
                    let memory = self.hold(&mut read)?;
                    self.at_once = self.at_once.saturating_mul(2);
                    let messages = self.waiting.drain(..read.len()).zip(read).collect();
                    return Ok(Batch { messages, _memory: memory, ..Batch::default() });
                }
                Err(Failure::Unreadable) if count > 1 => self.at_once = count / 2,
                Err(Failure::Unreadable) if self.unreadable < MAX_UNREADABLE => {
                    self.unreadable += 1;
                    let messages = self.waiting.drain(..1).map(|wanted| (wanted, Read::Unreadable)).collect();
                    return Ok(Batch { messages, ..Batch::default() });
                }
                Err(failure) => return Err(failure),
            }
        }
        Ok(Batch::default())
    }

    /// The next batch of a FETCH, in which the messages that were left in the store are ready to be streamed.
    pub(super) async fn next_to_fetch(&mut self, items: &[FetchItem]) -> Result<Batch, Failure> {
        let mut batch = self.next().await?;
        if items.contains(&FetchItem::SaveDate) && !batch.messages.is_empty() {
            let uids: Vec<u32> = batch.messages.iter().map(|(wanted, _)| wanted.uid).collect();
            batch.save_dates = ask(&self.shared, self.mailbox.save_dates(self.folder, &uids)).await?;
        }
        for (_, read) in &mut batch.messages {
            let Read::InStore(found) = read else { continue };
            let prepared = self.prepare(found, items, &mut batch.held).await;
            *read = match prepared {
                Ok(Some(streamed)) => Read::Streamed(found.clone(), Box::new(streamed)),
                Ok(None) => Read::Gone,
                Err(Failure::Unreadable) if self.unreadable < MAX_UNREADABLE => {
                    self.unreadable += 1;
                    Read::Unreadable
                }
                Err(failure) => return Err(failure),
            };
        }
        Ok(batch)
    }

    /// Finds and verifies the sections of a message that was left in the store; `None` if it is gone.
    async fn prepare(
        &self,
        found: &Found,
        items: &[FetchItem],
        held: &mut Held,
    ) -> Result<Option<Streamed>, Failure> {
        let Some(body) = self.open(found).await? else { return Ok(None) };
        let mut layout = None;
        if self.mailbox.caches_layout() && Streamed::needs_layout(items) {
            let _memory = self.shared.backend.memory().read().await?;
            let read = self.ask(&[found.message.uid], Octets::Nothing, &[Digest::Parts]).await?;
            layout = read.first().and_then(|found| Layout::decode(&found.as_ref()?.digests[0]));
        }
        body.prepare(items, layout, held).await.map(Some)
    }

    fn uses_cached_header(&self) -> bool {
        self.need == Need::Header && self.mailbox.caches_layout()
    }

    /// Opens a message that was left in the store; `None` if it is gone.
    pub(super) async fn open(&self, found: &Found) -> Result<Option<StoredBody>, Failure> {
        let body = ask(&self.shared, self.mailbox.body(self.folder, found.message.uid)).await?;
        Ok(body.map(|body| StoredBody {
            shared: self.shared.clone(),
            body,
            size: found.message.size as usize,
        }))
    }

    /// Reserves the memory to hold what was read until the client has taken it. Without that memory, keeps only what
    /// fits the allowance of a connection, and asks for less from now on.
    fn hold(&mut self, read: &mut Vec<Read>) -> Result<Reservation, Failure> {
        let budget = self.shared.backend.memory();
        let reserve = |read: &[Read]| budget.try_send(read.iter().map(Read::weight).sum());
        if let Ok(memory) = reserve(read) {
            return Ok(memory);
        }
        let mut sum = 0;
        let fits = |one: &&Read| {
            sum += one.weight();
            sum <= ALLOWANCE
        };
        match read.iter().take_while(fits).count() {
            0 => *read = vec![read.swap_remove(0).drop_octets()],
            count => read.truncate(count),
        }
        read.shrink_to_fit();
        self.at_once = read.len();
        Ok(reserve(read)?)
    }

    /// Reads the first of those that wait, at most `count`.
    async fn read(&self, count: usize) -> Result<Vec<Read>, Failure> {
        const MOST: u32 = SMALL_MESSAGE as u32;
        let uids: Vec<u32> = self.waiting.iter().take(count).map(|wanted| wanted.uid).collect();
        let cached_header = self.uses_cached_header();
        let octets = match self.need {
            Need::Nothing => Octets::Nothing,
            Need::Prefix(octets) => Octets::Prefix(octets.clamp(1, MOST)),
            Need::Header if cached_header => Octets::Nothing,
            Need::Header => Octets::Prefix(HEADER_PREFIX),
            Need::Parts if self.mailbox.caches_layout() => Octets::Prefix(SHORT_MESSAGE),
            Need::Parts | Need::Whole => Octets::Prefix(MOST),
        };
        let digests: Vec<Digest> =
            self.digests.iter().copied().chain(cached_header.then_some(Digest::Header)).collect();
        let _memory = match octets == Octets::Nothing && digests.is_empty() {
            true => Reservation::default(),
            false => self.shared.backend.memory().read().await?,
        };
        let classify = |found: Option<Found>| {
            let Some(mut found) = found else { return Read::Gone };
            if cached_header {
                found.octets = found.digests.pop().unwrap_or_default();
            }
            match self.is_enough(&found) {
                true => Read::Found(found),
                false => Read::InStore(Found { octets: Bytes::new(), ..found }),
            }
        };
        Ok(self.ask(&uids, octets, &digests).await?.into_iter().map(classify).collect())
    }

    /// Whether the octets that were read include all that are needed.
    fn is_enough(&self, found: &Found) -> bool {
        found.octets.len() >= found.message.size as usize
            || match self.need {
                Need::Nothing => true,
                Need::Prefix(octets) => found.octets.len() >= octets as usize,
                Need::Header => mime::header_end(&found.octets).is_some(),
                Need::Parts | Need::Whole => false,
            }
    }

    async fn ask(
        &self,
        uids: &[u32],
        octets: Octets,
        digests: &[Digest],
    ) -> Result<Vec<Option<Found>>, Failure> {
        let found = ask(&self.shared, self.mailbox.messages(self.folder, uids, octets, digests)).await?;
        let digested = |found: &Found| found.digests.len() == digests.len();
        if found.is_empty() || found.len() > uids.len() || !found.iter().flatten().all(digested) {
            // Against its contract; asking again would not end.
            return Err(Failure::Unavailable);
        }
        Ok(found)
    }
}
