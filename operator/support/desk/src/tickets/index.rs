//! The list of tickets. Each filter value and each searchable word has an index in the list's order, so a page reads
//! a bounded number of records however many tickets there are.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use jiff::Timestamp;

use super::{Priority, State, Ticket, keys};
use crate::{Desk, DeskError, records::Scan};

/// Searchable words of one ticket.
const MAX_WORDS: usize = 40;
/// Index keys of one ticket: its words, five fields, a warning and its requester.
pub(super) const MAX_KEYS: usize = MAX_WORDS + 7;
/// Words of a search that are used.
pub(super) const MAX_SEARCH_WORDS: usize = 6;
/// Entries of each index that one page of a combined filter reads.
pub(super) const SCAN_BUDGET: usize = 250;
/// Within an index, active tickets come first.
const ACTIVE: &str = "a/";
const CLOSED: &str = "c/";

/// Which states a list shows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum States {
    /// All but closed.
    #[default]
    Active,
    /// One state.
    Only(State),
    /// Every state.
    All,
}

impl std::str::FromStr for States {
    type Err = DeskError;

    fn from_str(text: &str) -> Result<Self, DeskError> {
        match text {
            "active" => Ok(Self::Active),
            "all" => Ok(Self::All),
            _ => text.parse().map(Self::Only).map_err(|_| {
                DeskError::Invalid(
                    "The state must be one of: active, new, open, waiting, closed, all.".to_owned(),
                )
            }),
        }
    }
}

/// Conditions that a listed ticket meets.
#[derive(Debug, Clone, Default)]
pub struct Filter {
    /// Its state.
    pub states: States,
    /// Its owner; empty for unassigned tickets.
    pub owner: Option<String>,
    /// Its category.
    pub category: Option<String>,
    /// Its priority.
    pub priority: Option<Priority>,
    /// Whole words that all occur in its number, its subject, or its requester's name or address.
    pub search: String,
}

/// A page of the list.
#[derive(Debug, Default)]
pub struct Listing {
    /// Active tickets by due time, then closed ones, most recently closed first.
    pub tickets: Vec<Ticket>,
    /// Where the next page starts. A page of a combined filter can be short or empty and still have one.
    pub next: Option<String>,
}

pub(super) fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_lowercase)
}

/// The prefixes of the indexes that a ticket is in.
fn indexes(ticket: &Ticket) -> BTreeSet<String> {
    let text = format!("{} {} {} {}", ticket.number, ticket.requester, ticket.name, ticket.subject);
    let mut indexes: BTreeSet<_> =
        words(&text).take(MAX_WORDS).map(|word| keys::index("word", &word)).collect();
    indexes.extend([
        keys::index("all", ""),
        keys::index("owner", &ticket.owner),
        keys::index("priority", ticket.priority.as_str()),
    ]);
    indexes.extend(ticket.is_active().then(|| keys::index("state", ticket.state.as_str())));
    indexes.extend((!ticket.category.is_empty()).then(|| keys::index("category", &ticket.category)));
    indexes
}

/// The part of an index key that orders the list.
fn position(ticket: &Ticket) -> String {
    match ticket.due() {
        Some(due) => format!("{ACTIVE}{}/{:010}", keys::time(due), ticket.number),
        None => {
            let age = Timestamp::MAX.as_second() - ticket.closed_at.unwrap_or_default().as_second();
            format!("{CLOSED}{age:012}/{:010}", ticket.number)
        }
    }
}

/// The key that schedules a warning, unless staff were warned of this deadline already.
pub(super) fn warning_key(ticket: &Ticket) -> Option<String> {
    let at = ticket.due_soon_at().filter(|_| ticket.warned_of != ticket.due())?;
    Some(format!("{}{}/{:010}", keys::WARNINGS, keys::time(at), ticket.number))
}

/// All index keys of a ticket. Their value is its number.
pub(super) fn keys_of(ticket: &Ticket) -> BTreeSet<String> {
    let position = position(ticket);
    let others = warning_key(ticket).into_iter().chain(keys::requested(&ticket.requester, ticket.number));
    indexes(ticket).into_iter().map(|index| index + &position).chain(others).collect()
}

impl Filter {
    /// The indexes that a matching ticket is in; never empty.
    fn indexes(&self) -> BTreeSet<String> {
        let words = words(&self.search).take(MAX_SEARCH_WORDS);
        let mut indexes: BTreeSet<_> = words.map(|word| keys::index("word", &word)).collect();
        indexes.extend(self.owner.as_ref().map(|owner| keys::index("owner", &owner.to_lowercase())));
        indexes.extend(self.category.as_ref().map(|category| keys::index("category", category)));
        indexes.extend(self.priority.map(|priority| keys::index("priority", priority.as_str())));
        if let States::Only(state @ (State::New | State::Open | State::Waiting)) = self.states {
            indexes.insert(keys::index("state", state.as_str()));
        }
        if indexes.is_empty() {
            indexes.insert(keys::index("all", ""));
        }
        indexes
    }
}

/// Up to `limit` tickets, starting after [`Listing::next`] of the previous page.
pub async fn list(
    desk: &Desk,
    filter: &Filter,
    after: Option<&str>,
    limit: usize,
) -> Result<Listing, DeskError> {
    let section = match filter.states {
        States::All => "",
        States::Only(State::Closed) => CLOSED,
        States::Active | States::Only(_) => ACTIVE,
    };
    let is_position = |text: &str| text.len() < 40 && text.starts_with(section) && text.is_ascii();
    if !after.is_none_or(is_position) {
        return Err(DeskError::Invalid("This list has no such page. Start again from the first.".to_owned()));
    }
    let wanted = filter.indexes();
    let budget = if wanted.len() == 1 { limit + 1 } else { SCAN_BUDGET.max(limit + 1) };
    let scans =
        try_join_all(wanted.iter().map(|index| positions(desk, index, section, after, budget))).await?;
    // The sparsest index covers the longest stretch of the list.
    let reach =
        |scan: &Vec<(String, u64)>| (budget - scan.len(), scan.last().map(|(position, _)| position.clone()));
    let candidates = scans.into_iter().max_by_key(reach).unwrap_or_default();

    let mut listing = Listing::default();
    for chunk in candidates.chunks(limit + 1) {
        let keys: Vec<String> = chunk.iter().map(|(_, number)| keys::ticket(*number)).collect();
        for ((at, _), found) in chunk.iter().zip(desk.records().get_many::<Ticket>(&keys).await?) {
            // An index key is outdated if the ticket changed after the scan, or was merged from a backup.
            let is_match = |ticket: &Ticket| {
                position(ticket) == *at && (wanted.len() == 1 || wanted.is_subset(&indexes(ticket)))
            };
            let Some(ticket) = found.map(|found| found.value).filter(is_match) else { continue };
            if listing.tickets.len() == limit {
                listing.next = listing.tickets.last().map(position);
                return Ok(listing);
            }
            listing.tickets.push(ticket);
        }
    }
    listing.next = candidates.get(budget - 1).map(|(position, _)| position.clone());
    Ok(listing)
}

/// The positions and numbers of the next tickets in an index.
async fn positions(
    desk: &Desk,
    index: &str,
    section: &str,
    after: Option<&str>,
    limit: usize,
) -> Result<Vec<(String, u64)>, DeskError> {
    let after = after.map(|position| format!("{index}{position}"));
    let scan = Scan { prefix: format!("{index}{section}"), after, limit, reverse: false };
    let entries = desk.records().scan::<u64>(scan).await?;
    Ok(entries.into_iter().map(|(key, number)| (key[index.len()..].to_owned(), number.value)).collect())
}

/// How many tickets are past their deadline, up to `limit`.
pub(super) async fn overdue(desk: &Desk, now: Timestamp, limit: usize) -> Result<u64, DeskError> {
    let first = positions(desk, &keys::index("all", ""), ACTIVE, None, limit).await?;
    let now = format!("{ACTIVE}{}", keys::time(now));
    Ok(first.iter().filter(|(position, _)| *position < now).count() as u64)
}

#[cfg(test)]
mod tests {
    use super::{
        super::model::tests::{hour, ticket},
        *,
    };

    #[test]
    fn active_tickets_sort_by_due_time_and_closed_ones_follow_newest_first() {
        let due = |number, at| Ticket { number, response_due: hour(at), ..ticket() };
        let closed =
            |number, at| Ticket { number, state: State::Closed, closed_at: Some(hour(at)), ..ticket() };
        let mut tickets = [closed(1, 101), due(2, 110), closed(3, 105), due(10, 101), due(9, 101)];
        tickets.sort_by_key(position);
        assert_eq!(tickets.map(|ticket| ticket.number), [9, 10, 2, 3, 1]);
    }

    #[test]
    fn a_search_needs_every_word() {
        let ticket = Ticket {
            number: 12,
            subject: "Drucker: GRÜN!".into(),
            requester: "bob@example.net".into(),
            ..ticket()
        };
        for (search, is_found) in
            [("grün drucker", true), ("Bob@Example.net", true), ("#12", true), ("bob rot", false)]
        {
            let filter = Filter { search: search.to_owned(), ..Filter::default() };
            assert_eq!(filter.indexes().is_subset(&indexes(&ticket)), is_found, "{search}");
        }
    }

    #[test]
    fn each_deadline_is_warned_of_once() {
        let mut ticket = ticket();
        ticket.warned_of = ticket.due();
        assert_eq!(warning_key(&ticket), None);
        ticket.respond(hour(101));
        assert!(warning_key(&ticket).is_some());
        ticket.close(hour(101));
        assert_eq!(warning_key(&ticket), None);
    }
}
