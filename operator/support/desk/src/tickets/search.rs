//! The search in the text of tickets.
//!
//! Each word has one bitmap for each block of tickets in which it occurs, so a search reads a few small records. The
//! background work sets the bits, also for imported tickets and those of earlier versions. Repeating that does no harm.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use jiff::Timestamp;

use super::{
    Event, Filter, Listing, States, Ticket,
    index::{MAX_SEARCH_WORDS, SCAN_BUDGET, words},
    input::invalid,
    keys,
};
use crate::{
    Desk, DeskError,
    records::{Batch, Scan},
};

const EVENTS: &str = "ticket-event/";
/// The key of the history entry up to which all were indexed. Entries that are added before it are marked.
const POSITION: &str = "ticket-text-position";
/// Tickets in one bitmap.
const BLOCK: u64 = 2048;
/// History entries in one pass, passes in one tick, and bitmaps in one commit.
const PASS: usize = 100;
const MAX_PASSES: usize = 50;
const PER_COMMIT: usize = 500;
/// Distinct words of one entry that are indexed.
const MAX_WORDS: usize = 1000;

/// Groups of 64 bits, by the ticket's number divided by 64.
type Bitmap = BTreeMap<u64, u64>;

fn prefix(word: &str) -> String {
    format!("ticket-text/{}/", &keys::digest(&[word])[..16])
}

pub(crate) async fn tick(desk: &Desk, _: Timestamp) -> Result<(), DeskError> {
    let records = desk.records();
    for _ in 0..MAX_PASSES {
        let after = records.get::<String>(POSITION).await?.map(|stored| stored.value);
        let mut events = records.scan::<Event>(Scan { after, ..Scan::prefix(EVENTS).limit(PASS) }).await?;
        let (mut done, mut marked) = (Batch::new(), Vec::new());
        if let Some((last, _)) = events.last() {
            done.put(POSITION, last);
        }
        for (key, _) in records.scan::<bool>(Scan::prefix(keys::UNINDEXED).limit(PASS)).await? {
            marked.push(key[keys::UNINDEXED.len()..].to_owned());
            done.delete(key);
        }
        if done.is_empty() {
            break;
        }
        let found = records.get_many(&marked).await?;
        events.extend(marked.into_iter().zip(found).filter_map(|(key, event)| Some((key, event?))));
        let numbered = events
            .into_iter()
            .filter_map(|(key, event)| Some((key.split('/').nth(1)?.parse().ok()?, event.value)))
            .collect();
        add(desk, numbered).await?;
        records.commit(done).await?;
    }
    Ok(())
}

async fn add(desk: &Desk, events: Vec<(u64, Event)>) -> Result<(), DeskError> {
    let keys: Vec<_> = events.iter().map(|(number, _)| keys::ticket(*number)).collect();
    let mut added = BTreeMap::<String, BTreeSet<u64>>::new();
    for ((number, event), ticket) in events.iter().zip(desk.records().get_many::<Ticket>(&keys).await?) {
        let Ticket { requester, name, subject, .. } = ticket.map(|stored| stored.value).unwrap_or_default();
        let files: Vec<_> = event.attachments.iter().map(|file| file.name.as_str()).collect();
        let text = format!("{number} {requester} {name} {subject} {} {}", files.join(" "), event.text);
        let mut seen = BTreeSet::new();
        for word in words(&text).filter(|word| seen.insert(word.clone())).take(MAX_WORDS) {
            added.entry(format!("{}{:07}", prefix(&word), number / BLOCK)).or_default().insert(*number);
        }
    }
    let keys: Vec<_> = added.keys().cloned().collect();
    for keys in keys.chunks(PER_COMMIT) {
        let mut batch = Batch::new();
        for (key, stored) in keys.iter().zip(desk.records().get_many::<Bitmap>(keys).await?) {
            let (old, version) = stored.map(|stored| (stored.value, stored.version)).unzip();
            let mut bits = old.clone().unwrap_or_default();
            added[key].iter().for_each(|number| *bits.entry(number / 64).or_default() |= 1 << (number % 64));
            if old.as_ref() != Some(&bits) {
                batch.expect(key, version).put(key, &bits);
            }
        }
        desk.records().commit(batch).await?;
    }
    Ok(())
}

async fn bitmap(desk: &Desk, word: String) -> Result<Bitmap, DeskError> {
    let blocks = desk.records().scan::<Bitmap>(Scan::prefix(prefix(&word)).reverse()).await?;
    Ok(blocks.into_iter().flat_map(|(_, block)| block.value).collect())
}

fn meets(ticket: &Ticket, filter: &Filter) -> bool {
    let is_in_state = match filter.states {
        States::Active => ticket.is_active(),
        States::Only(state) => ticket.state == state,
        States::All => true,
    };
    is_in_state
        && filter.owner.as_ref().is_none_or(|owner| owner.eq_ignore_ascii_case(&ticket.owner))
        && filter.category.as_ref().is_none_or(|category| *category == ticket.category)
        && filter.priority.is_none_or(|priority| priority == ticket.priority)
}

/// As [`list`](super::list), but the words may also be in messages, notes and file names, and the newest ticket comes
/// first. It reveals what messages say, so it is not for Viewers.
pub async fn search_text(
    desk: &Desk,
    filter: &Filter,
    after: Option<&str>,
    limit: usize,
) -> Result<Listing, DeskError> {
    let reads: Vec<_> = words(&filter.search).take(MAX_SEARCH_WORDS).map(|word| bitmap(desk, word)).collect();
    let mut bitmaps = try_join_all(reads).await?;
    let Some(mut common) = bitmaps.pop() else { return super::list(desk, filter, after, limit).await };
    let Ok(before) = after.map_or(Ok(u64::MAX), str::parse) else {
        return invalid("This search has no such page.");
    };
    for other in bitmaps {
        common.iter_mut().for_each(|(group, bits)| *bits &= other.get(group).unwrap_or(&0));
    }
    let numbers: Vec<u64> = common
        .into_iter()
        .rev()
        .flat_map(|(group, bits)| {
            (0..64).rev().filter(move |bit| bits >> bit & 1 == 1).map(move |bit| group * 64 + bit)
        })
        .filter(|number| *number < before)
        .take(SCAN_BUDGET)
        .collect();
    let mut listing = Listing { tickets: Vec::new(), next: numbers.get(SCAN_BUDGET - 1).map(u64::to_string) };
    // The first read usually fills the page.
    for numbers in <[_; 2]>::from(numbers.split_at(numbers.len().min(limit + 1))) {
        let keys: Vec<_> = numbers.iter().copied().map(keys::ticket).collect();
        let found = desk.records().get_many::<Ticket>(&keys).await?;
        listing.tickets.extend(
            found.into_iter().flatten().map(|stored| stored.value).filter(|ticket| meets(ticket, filter)),
        );
        if listing.tickets.len() > limit {
            listing.tickets.truncate(limit);
            listing.next = listing.tickets.last().map(|ticket| ticket.number.to_string());
            break;
        }
    }
    Ok(listing)
}
