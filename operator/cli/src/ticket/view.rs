//! Tickets as tables and as JSON. The desk has removed control characters from their text.

use jiff::Timestamp;
use quorumail_desk::{
    Desk,
    tickets::{Attachment, Channel, Event, EventKind, Priority, State, Ticket},
};
use serde::Serialize;

use crate::output;

/// Characters of a subject in the list.
const SUBJECT_CHARS: usize = 60;

/// A ticket without the desk's bookkeeping.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Summary<'a> {
    number: u64,
    subject: &'a str,
    requester: &'a str,
    name: &'a str,
    channel: Channel,
    state: State,
    dismissed: bool,
    owner: &'a str,
    category: &'a str,
    priority: Priority,
    tier: &'a str,
    received_at: Timestamp,
    updated_at: Timestamp,
    due: Option<Timestamp>,
    response_due: Timestamp,
    resolution_due: Timestamp,
    responded_at: Option<Timestamp>,
    closed_at: Option<Timestamp>,
    minutes_spent: u64,
    rating: Option<u8>,
    awaits_acceptance: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct Details<'a> {
    #[serde(flatten)]
    summary: Summary<'a>,
    history: Vec<Entry<'a>>,
}

#[derive(Debug, Serialize)]
struct Entry<'a> {
    id: u32,
    at: Timestamp,
    kind: EventKind,
    actor: &'a str,
    detail: &'a str,
    text: &'a str,
    minutes: u32,
    attachments: &'a [Attachment],
}

impl<'a> Summary<'a> {
    pub(super) fn of(ticket: &'a Ticket) -> Self {
        Self {
            number: ticket.number,
            subject: &ticket.subject,
            requester: &ticket.requester,
            name: &ticket.name,
            channel: ticket.channel,
            state: ticket.state,
            dismissed: ticket.dismissed,
            owner: &ticket.owner,
            category: &ticket.category,
            priority: ticket.priority,
            tier: &ticket.tier,
            received_at: ticket.received_at,
            updated_at: ticket.updated_at,
            due: ticket.due(),
            response_due: ticket.response_due,
            resolution_due: ticket.resolution_due,
            responded_at: ticket.responded_at,
            closed_at: ticket.closed_at,
            minutes_spent: ticket.minutes_spent,
            rating: ticket.rating.map(|rating| rating.score),
            awaits_acceptance: ticket.pending_offer.is_some(),
        }
    }
}

impl<'a> Details<'a> {
    pub(super) fn of(ticket: &'a Ticket, history: &'a [Event]) -> Self {
        let entry = |Event { id, at, kind, actor, detail, text, minutes, attachments, .. }: &'a Event| {
            Entry { id: *id, at: *at, kind: *kind, actor, detail, text, minutes: *minutes, attachments }
        };
        Self { summary: Summary::of(ticket), history: history.iter().map(entry).collect() }
    }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

fn due(ticket: &Ticket) -> String {
    match ticket.due().map(|due| due.duration_since(Timestamp::now()).as_secs()) {
        None => "-".to_owned(),
        Some(seconds @ 0..) => format!("in {}", output::span(seconds)),
        Some(seconds) => format!("{} overdue", output::span(seconds)),
    }
}

pub(super) fn list_table(tickets: &[Ticket]) -> String {
    if tickets.is_empty() {
        return "no tickets".to_owned();
    }
    let rows = tickets.iter().map(|ticket| {
        [
            ticket.number.to_string(),
            due(ticket),
            ticket.state.as_str().to_owned(),
            ticket.priority.as_str().to_owned(),
            or_dash(&ticket.owner),
            or_dash(&ticket.requester),
            ticket.subject.chars().take(SUBJECT_CHARS).collect(),
        ]
    });
    output::table(["NUMBER", "DUE", "STATE", "PRIORITY", "OWNER", "REQUESTER", "SUBJECT"], rows)
}

pub(super) fn show_text(ticket: &Ticket, history: &[Event], desk: &Desk) -> String {
    let time = |at: Timestamp| at.to_zoned(desk.time_zone()).strftime("%F %H:%M %Z").to_string();
    let promise = |due, kept: Option<Timestamp>| match kept {
        Some(at) => format!("{} (due {})", time(at), time(due)),
        None => format!("due {}", time(due)),
    };
    let facts = [
        ("Requester", format!("{} {}", ticket.name, ticket.requester).trim().to_owned()),
        ("Received", format!("{} ({})", time(ticket.received_at), ticket.channel.as_str())),
        ("State", ticket.state.as_str().to_owned()),
        ("Due", due(ticket)),
        ("Owner", ticket.owner.clone()),
        ("Category", ticket.category.clone()),
        ("Priority", ticket.priority.as_str().to_owned()),
        ("Tier", ticket.tier.clone()),
        ("First response", promise(ticket.response_due, ticket.responded_at)),
        ("Resolution", promise(ticket.resolution_due, ticket.closed_at.and(ticket.resolved_at))),
        ("Time spent", format!("{} min", ticket.minutes_spent)),
        ("Rating", ticket.rating.map(|rating| format!("{} of 5", rating.score)).unwrap_or_default()),
    ];
    let mut lines = vec![format!("#{} {}", ticket.number, ticket.subject)];
    lines.extend(facts.iter().map(|(name, value)| format!("{name:<16}{}", or_dash(value))));
    for event in history {
        let heading = format!("\n[{}] {}, {}, {}", event.id, event.kind.label(), event.actor, time(event.at));
        lines.push(if event.detail.is_empty() { heading } else { format!("{heading}: {}", event.detail) });
        // Indented, so that a message cannot imitate an entry.
        lines.extend(event.text.lines().map(|line| format!("    {line}").trim_end().to_owned()));
        for (file, position) in event.attachments.iter().zip(1..) {
            lines.push(format!("  attachment {position}: {} ({})", file.name, output::bytes(file.size)));
        }
    }
    lines.join("\n")
}
