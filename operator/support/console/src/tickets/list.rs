//! The list of tickets, and of the mail that opened none.

use askama::Template;
use jiff::Timestamp;
use quorumail_desk::tickets::{
    self, Counts, Filter, MAX_OVERDUE, Priority, Ticket,
    intake::{self, IgnoredEntry},
};

use super::{Tones, form::Fields};
use crate::{Page, PageResult, Pager, Staff, render};

const PER_PAGE: usize = 30;
/// The value of the parameter `owner` for unassigned tickets.
const NO_OWNER: &str = "none";

#[derive(Template)]
#[template(path = "tickets/list.html")]
struct ListPage<'a> {
    page: Page,
    staff: &'a Staff,
    query: Fields,
    is_filtered: bool,
    /// The value of `state`, the label and the number of tickets.
    tabs: [(&'static str, &'static str, u64); 6],
    counts: Counts,
    rows: Vec<(Tones, Ticket)>,
    has_more: bool,
    pager: Pager,
}

pub(super) async fn tickets(staff: Staff) -> PageResult {
    let [state, owner, category, priority, search] =
        ["state", "owner", "category", "priority", "q"].map(|name| staff.page.query(name));
    let query = [
        ("state", &state),
        ("owner", &owner),
        ("category", &category),
        ("priority", &priority),
        ("q", &search),
    ];
    let is_filtered = query[1..].iter().any(|(_, value)| value.is_some());
    let query = Fields::with(&query.map(|(name, value)| (name, value.as_deref().unwrap_or_default())));
    let filter = Filter {
        states: state.map(|state| state.parse()).transpose()?.unwrap_or_default(),
        owner: owner.map(|owner| if owner == NO_OWNER { String::new() } else { owner }),
        category,
        priority: priority.map(|priority| priority.parse()).transpose()?,
        search: search.unwrap_or_default(),
    };
    let after = staff.page.query("after");
    let listing = async {
        match staff.page.is_agent() && staff.page.query("text").is_some() {
            true => tickets::search_text(&staff.desk, &filter, after.as_deref(), PER_PAGE).await,
            false => tickets::list(&staff.desk, &filter, after.as_deref(), PER_PAGE).await,
        }
    };
    let (listing, counts) = futures::try_join!(listing, tickets::counts(&staff.desk, Timestamp::now()))?;
    render(ListPage {
        page: staff.page.titled("Tickets"),
        staff: &staff,
        query,
        is_filtered,
        tabs: [
            ("", "Active", counts.active()),
            ("new", "New", counts.new),
            ("open", "Open", counts.open),
            ("waiting", "Waiting", counts.waiting),
            ("closed", "Closed", counts.closed),
            ("all", "All", counts.active() + counts.closed),
        ],
        counts,
        rows: listing.tickets.into_iter().map(|ticket| (Tones::of(&ticket), ticket)).collect(),
        has_more: listing.next.is_some(),
        pager: Pager::cursor(&staff.page, listing.next),
    })
}

#[derive(Template)]
#[template(path = "tickets/ignored.html")]
struct IgnoredPage<'a> {
    page: Page,
    address: &'a str,
    messages: Vec<IgnoredEntry>,
}

pub(super) async fn ignored(staff: Staff) -> PageResult {
    let messages = intake::ignored_entries(&staff.desk).await?;
    render(IgnoredPage { page: staff.page.titled("Ignored mail"), address: staff.desk.address(), messages })
}

pub(super) async fn open_ignored(staff: Staff, form: Fields) -> PageResult {
    let ticket = intake::open_ignored(&staff.desk, &staff.address, form.get("id")).await?;
    Ok(staff.page.redirect(format!("/desk/{}", ticket.number), "This is the ticket of that message."))
}
