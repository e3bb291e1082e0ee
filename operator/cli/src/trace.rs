//! `quorumail trace`.

use std::collections::{HashMap, HashSet};

use clap::{Args, builder::NonEmptyStringValueParser};
use jiff::Timestamp;
use quorumail_client::{
    admin::AdminError,
    trace::{Event, Message, Trace},
};
use quorumail_proto::trace::{self as proto, SearchRequest, SearchResponse};
use tonic::Code;

use crate::{
    Failure,
    connect::Target,
    deleted::When,
    output::{self, Format},
};

/// List copies without a problem that the timeline of one message shows.
const SHOWN_COPIES: usize = 10;

#[derive(Debug, Args)]
pub(super) struct TraceArgs {
    /// Sender or recipient: an address or a whole domain.
    #[arg(conflicts_with_all = ["from", "to", "id"], value_parser = NonEmptyStringValueParser::new())]
    address: Option<String>,
    /// Envelope sender or logged-in account: an address, a whole domain, or <> for bounces.
    #[arg(long, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    from: Option<String>,
    /// Envelope recipient or mailbox: an address or a whole domain.
    #[arg(long, value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    to: Option<String>,
    /// Message-ID, with or without angle brackets.
    #[arg(long, value_name = "ID", allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
    message_id: Option<String>,
    /// Queue ID, as in the 250 reply, the Received field and `queue list`.
    #[arg(long, conflicts_with_all = ["from", "to", "message_id"], value_parser = NonEmptyStringValueParser::new())]
    id: Option<String>,
    /// Only messages from this time on: a timestamp such as 2026-11-25T17:48:00Z, or an age such as 2h.
    #[arg(long, value_name = "WHEN")]
    since: Option<When>,
    /// Only messages up to this time.
    #[arg(long, value_name = "WHEN")]
    until: Option<When>,
    /// Only messages that were deferred, have failed, were returned later, or were reported as spam.
    #[arg(long)]
    failed: bool,
    /// Maximum number of messages; the newest are shown.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
}

/// Newsletters and ticket systems have an envelope sender that their readers never see.
const ENVELOPE_HINT: &str = "senders are matched by their envelope address, which may differ from From; try the recipient's address\n";

pub(super) async fn run(target: &Target, format: Format, args: &TraceArgs) -> Result<(), Failure> {
    let now = Timestamp::now();
    // Zero means no bound.
    let micros =
        |when: &Option<When>| when.as_ref().map_or(0, |when| when.millis(now).saturating_mul(1000).max(1));
    let request = SearchRequest {
        from: args.from.clone().unwrap_or_default(),
        to: args.to.clone().unwrap_or_default(),
        message_id: args.message_id.clone().unwrap_or_default(),
        id: args.id.clone().unwrap_or_default(),
        since: micros(&args.since),
        until: micros(&args.until),
        limit: args.limit,
    };
    let admin = target.connect().await?;
    let search = async |request: SearchRequest| {
        let found =
            if args.failed { admin.trace_failures(request).await } else { admin.trace_events(request).await };
        found.map_err(|error| match error {
            AdminError::Refused { code: Code::InvalidArgument, message, .. } => Failure::Usage(message),
            error => error.into(),
        })
    };
    let found = match &args.address {
        Some(address) => {
            let sent = search(SearchRequest { from: address.clone(), ..request.clone() }).await?;
            let received = search(SearchRequest { to: address.clone(), ..request }).await?;
            merge(sent, received, args.limit as usize)
        }
        None => search(request).await?,
    };
    let is_by_sender = args.address.is_some() || args.from.is_some();
    output::print(format, &Trace::from(found), |trace| {
        let is_hinted = is_by_sender && trace.messages.is_empty();
        text(trace) + if is_hinted { ENVELOPE_HINT } else { "" }
    })
}

/// The newest `limit` messages of two searches, each once.
fn merge(mut found: SearchResponse, other: SearchResponse, limit: usize) -> SearchResponse {
    for message in other.messages {
        // A message that was refused early has no id.
        let is_same = |known: &proto::Message| {
            if message.id.is_empty() { *known == message } else { known.id == message.id }
        };
        if !found.messages.iter().any(is_same) {
            found.messages.push(message);
        }
    }
    found.messages.sort_by_key(|message| message.events.first().map(|event| event.at));
    let older = found.messages.len().saturating_sub(limit);
    found.messages.drain(..older);
    found.more |= other.more || older > 0;
    for gap in other.gaps {
        if !found.gaps.iter().any(|known| (known.node, known.reason) == (gap.node, gap.reason)) {
            found.gaps.push(gap);
        }
    }
    found
}

fn text(trace: &Trace) -> String {
    let mut text: String = trace.messages.iter().map(|message| timeline(message) + "\n").collect();
    if trace.messages.is_empty() {
        let since = trace.history_since.map(|since| format!("; the trace goes back to {since:.0}"));
        text += &format!("no messages found{}\n", since.unwrap_or_default());
    }
    if trace.more {
        text += "older messages may match too; use --limit or --until\n";
    }
    text.extend(trace.gaps.iter().map(|gap| format!("incomplete: {}\n", gap.description)));
    text
}

fn timeline(message: &Message) -> String {
    let mut text = message.id.as_ref().map_or("Refused".to_owned(), |id| format!("Message {id}"));
    if let Some(from) = &message.from {
        text += &format!(" from {}", if from.is_empty() { "<>" } else { from });
    }
    text.extend(message.message_id.iter().map(|id| format!(", Message-ID {id}")));
    text.push('\n');
    if message.start_missing {
        text += "  (the start of this message is missing from the trace)\n";
    }
    let folded = folded_copies(&message.events);
    let stored: HashSet<_> =
        message.events.iter().filter(|e| e.kind == "stored").map(|e| (&e.id, &e.to)).collect();
    // Copies are numbered, because the events of several interleave.
    let mut numbers = HashMap::new();
    for event in message.events.iter().filter(|event| !folded.contains(event.id.as_str())) {
        // The event with the folder says the same, and more.
        if event.result == "delivered" && stored.contains(&(&event.id, &event.to)) {
            continue;
        }
        let mut description = event.description.clone();
        if message.id.as_ref().is_some_and(|id| *id != event.id) {
            let next = numbers.len() + 1;
            description = format!("[{}] {description}", numbers.entry(&event.id).or_insert(next));
            if event.kind == "generated" {
                let parent = numbers.get(&event.parent).map(|number| format!(", from [{number}]"));
                description += &format!(" (id {}{})", event.id, parent.unwrap_or_default());
            }
        }
        text += &format!("  {:.3}  node {}  {description}\n", event.at, event.node);
    }
    if !folded.is_empty() {
        text += &format!("  ({} more list copies were delivered; use --to or -o json)\n", folded.len());
    }
    if message.truncated {
        text += "  (too many events to show; use --to, or a lower --limit)\n";
    }
    text
}

/// The ids of list copies that were delivered at once, apart from the first few.
fn folded_copies(events: &[Event]) -> HashSet<&str> {
    let (mut delivered, mut notable) = (HashSet::new(), HashSet::new());
    for event in events {
        match event.kind.as_str() {
            "generated" => notable.insert(&event.parent),
            "delivery" if event.result == "delivered" => delivered.insert(&event.id),
            "stored" if event.place == "INBOX" => false,
            _ => notable.insert(&event.id),
        };
    }
    let copies = events.iter().filter(|event| event.cause == "list").map(|event| &event.id);
    let plain = copies.filter(|id| delivered.contains(id) && !notable.contains(id));
    plain.skip(SHOWN_COPIES).map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(kind: &str, id: &str, to: &str) -> proto::Event {
        proto::Event { kind: kind.into(), id: id.into(), to: vec![to.into()], ..Default::default() }
    }

    fn trace(events: Vec<proto::Event>) -> Trace {
        let message = proto::Message { id: "post".into(), events, truncated: false };
        proto::SearchResponse { messages: vec![message], ..Default::default() }.into()
    }

    #[test]
    fn an_address_shows_its_newest_mail_of_both_directions_once() {
        let found = |messages: &[(&str, i64)]| {
            let message = |&(id, at): &(&str, i64)| {
                let events = vec![proto::Event { at, ..event("accepted", id, "a@x.test") }];
                proto::Message { id: id.into(), events, truncated: false }
            };
            SearchResponse { messages: messages.iter().map(message).collect(), ..Default::default() }
        };
        let merged = |limit| {
            let (sent, received) = ([("out", 1), ("", 2), ("self", 5)], [("", 3), ("in", 4), ("self", 5)]);
            let all = merge(found(&sent), found(&received), limit);
            (all.messages.iter().map(|message| message.events[0].at).collect::<Vec<_>>(), all.more)
        };
        assert_eq!(merged(5), (vec![1, 2, 3, 4, 5], false));
        assert_eq!(merged(2), (vec![4, 5], true));
    }

    #[test]
    fn a_large_list_shows_its_problems_and_counts_the_rest() {
        let mut events = vec![event("accepted", "post", "team@x.test")];
        for n in 0..100 {
            let (id, to) = (format!("copy{n}"), format!("member{n}@y.test"));
            events.push(proto::Event {
                parent: "post".into(),
                cause: "list".into(),
                ..event("generated", &id, &to)
            });
            let result = if n == 77 { "deferred" } else { "delivered" };
            events.push(proto::Event { result: result.into(), ..event("delivery", &id, &to) });
        }
        let text = text(&trace(events));
        assert!(text.contains("[11] deferred for member77@y.test"), "{text}");
        assert!(text.contains("89 more list copies") && !text.contains("member50"), "{text}");
    }

    #[test]
    fn a_late_bounce_and_a_complaint_name_their_reporter() {
        let report = |kind, detail: &str| proto::Event {
            via: "relay.test".into(),
            detail: detail.into(),
            ..event(kind, "post", "a@y.test")
        };
        let text = text(&trace(vec![report("returned", "550 5.1.1 unknown"), report("complaint", "abuse")]));
        assert!(
            text.contains("returned for a@y.test in a later DSN from relay.test: 550 5.1.1 unknown"),
            "{text}"
        );
        assert!(text.contains("reported as spam for a@y.test by relay.test: abuse"), "{text}");
    }

    #[test]
    fn a_sender_cannot_write_to_the_terminal() {
        let nasty = || "a\x1b[2J\u{9b}1m\u{202e}\r\nb".to_owned();
        let accepted = event("accepted", "post", &nasty());
        let trace =
            trace(vec![proto::Event { from: Some(nasty()), helo: nasty(), message_id: nasty(), ..accepted }]);
        for output in [text(&trace), serde_json::to_string(&trace).unwrap()] {
            assert!(
                output.is_ascii() && !output.contains(['\x1b', '\r']) && !output.contains("\nb"),
                "{output}"
            );
        }
        assert!(text(&trace).contains(r"Message-ID a\u{1b}[2J\u{9b}1m\u{202e}\r\nb"));
    }
}
