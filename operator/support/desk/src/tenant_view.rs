//! Reduces queue entries and traces to what a tenant may see: mail from its domains, and its own share of other mail.
//!
//! Each function takes `covers`, which is [`Desk::covers`](crate::Desk::covers).

use std::collections::{HashMap, HashSet};

use quorumail_proto::{
    admin::QueueEntry,
    trace::{Event, Message},
};

/// Whether the whole entry is the tenant's, so that an action on it affects no other tenant's mail.
pub fn owns(entry: &QueueEntry, covers: impl Fn(&str) -> bool) -> bool {
    covers(&entry.reverse_path) || entry.recipients.iter().all(|recipient| covers(&recipient.address))
}

/// The entry without other tenants' recipients; `None` if it does not concern the tenant.
pub fn queue_entry(mut entry: QueueEntry, covers: impl Fn(&str) -> bool) -> Option<QueueEntry> {
    if !covers(&entry.reverse_path) {
        entry.recipients.retain(|recipient| covers(&recipient.address));
    }
    (!entry.recipients.is_empty()).then_some(entry)
}

/// The events that concern the tenant; `None` if there are none. A sender follows a message as far as the recipients
/// that it named, and learns neither their folders, nor where they forward to, nor the members of their lists.
pub fn trace(mut message: Message, covers: impl Fn(&str) -> bool) -> Option<Message> {
    // By the ids that the tenant sent, or that its own forwarding and lists generated: their recipients.
    let mut sent = HashMap::<String, HashSet<String>>::new();
    // The ids of which every recipient is the tenant's, and those of which any is.
    let (mut wholly_own, mut received) = (HashSet::new(), HashSet::new());
    for event in message.events.iter().filter(|event| is_origin(event)) {
        let is_sent = match event.kind.as_str() {
            "generated" => wholly_own.contains(&event.parent),
            _ => covers(&event.user) || event.from.as_deref().is_some_and(&covers),
        };
        if is_sent {
            sent.insert(event.id.clone(), event.to.iter().cloned().collect());
        }
        let own = event.to.iter().filter(|address| covers(address)).count();
        if own > 0 {
            received.insert(event.id.clone());
            if own == event.to.len() && event.more_recipients == 0 {
                wholly_own.insert(event.id.clone());
            }
        }
    }
    message.events.retain_mut(|event| {
        let named = sent.get(&event.id);
        if event.to.is_empty() {
            return named.is_some() || received.contains(&event.id);
        }
        let is_in_mailbox = event.kind == "stored" || event.place == "quarantine";
        let named = named.filter(|_| !is_in_mailbox);
        let before = event.to.len();
        event.to.retain(|address| covers(address) || named.is_some_and(|named| named.contains(address)));
        if event.to.len() < before {
            event.more_recipients = 0;
            event.detail.clear();
        }
        if !event.user.is_empty() && !covers(&event.user) {
            event.client = "a local user".to_owned();
            event.user.clear();
            event.helo.clear();
        }
        !event.to.is_empty()
    });
    (!message.events.is_empty()).then_some(message)
}

fn is_origin(event: &Event) -> bool {
    matches!(event.kind.as_str(), "accepted" | "received" | "generated") || event.id.is_empty()
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::QueueRecipient;

    use super::*;

    fn covers(address: &str) -> bool {
        address.ends_with("@own")
    }

    fn event(kind: &str, id: &str, to: &[&str]) -> Event {
        let to = to.iter().map(|address| (*address).to_owned()).collect();
        let parent = if kind == "generated" { "1" } else { "" }.to_owned();
        Event { kind: kind.into(), id: id.into(), parent, to, ..Event::default() }
    }

    fn visible(from: &str, to: &[&str], later: &[Event]) -> Vec<String> {
        let accepted = Event { from: Some(from.into()), ..event("accepted", "1", to) };
        let message = Message { id: "1".into(), events: [&[accepted], later].concat(), truncated: false };
        let events = trace(message, covers).map(|message| message.events).unwrap_or_default();
        events.iter().map(|event| format!("{} {}", event.kind, event.to.join(","))).collect()
    }

    #[test]
    fn a_tenant_follows_mail_only_as_far_as_it_is_its_own() {
        let forwarded = [event("generated", "2", &["home@far"]), event("delivery", "2", &["home@far"])];
        assert_eq!(visible("x@far", &["b@other"], &forwarded), [""; 0]);
        assert_eq!(visible("a@own", &["b@other"], &forwarded), ["accepted b@other"]);
        assert_eq!(visible("x@far", &["a@own", "b@other"], &forwarded), ["accepted a@own"]);
        assert_eq!(
            visible("x@far", &["a@own"], &forwarded),
            ["accepted a@own", "generated home@far", "delivery home@far"]
        );
        let stored = [event("stored", "1", &["b@other"]), event("delivery", "1", &["b@other"])];
        assert_eq!(visible("a@own", &["b@other"], &stored), ["accepted b@other", "delivery b@other"]);
    }

    #[test]
    fn a_shared_queue_entry_is_seen_in_part_and_not_owned() {
        let entry = |from: &str, to: &[&str]| {
            let recipient =
                |address: &&str| QueueRecipient { address: (*address).into(), ..Default::default() };
            QueueEntry {
                reverse_path: from.into(),
                recipients: to.iter().map(recipient).collect(),
                ..Default::default()
            }
        };
        let shared = entry("x@far", &["a@own", "b@other"]);
        assert!(!owns(&shared, covers) && owns(&entry("a@own", &["x@far"]), covers));
        assert_eq!(queue_entry(shared, covers), Some(entry("x@far", &["a@own"])));
        assert_eq!(queue_entry(entry("", &["b@other"]), covers), None);
    }
}
