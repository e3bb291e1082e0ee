//! The first page of the account: the state of each setting, with a link to it.

use askama::Template;
use quorumail_access::{auto_reply, groups, mail_settings, support};
use quorumail_store::Timestamp;

use super::{filters, forwarding, storage::Gauge};
use crate::portal::{Layout, PageResult, Visit, format, render};

pub(super) const PATH: &str = "/account/";
/// The state of a setting that could not be read.
const UNKNOWN: &str = "Not available right now";

#[derive(Template)]
#[template(path = "self_service/overview.html")]
struct Page {
    layout: Layout,
    name: String,
    aliases: String,
    gauges: Vec<Gauge>,
    cards: Vec<Card>,
}

struct Card {
    path: &'static str,
    title: &'static str,
    text: String,
}

pub(super) async fn show(visit: Visit) -> PageResult {
    let (portal, account) = (&visit.portal, &visit.user.account);
    let (mailbox, data) = (visit.mailbox().await?, visit.data());
    let (root, reply, settings, filters, held, desk, posts) = tokio::join!(
        mailbox.quota_root(""),
        auto_reply::get(&data, account),
        mail_settings::get(&portal.groups, account.id),
        filters::summary(&visit),
        portal.quarantine.count(account),
        support::desk(&portal.groups, account),
        super::lists::held_counts(&visit),
    );
    let settings = settings.ok();
    let senders =
        settings.as_ref().map(|own| format!("{} allowed, {} denied", own.allow.len(), own.deny.len()));
    let held = held.ok().map(|held| match held {
        0 => "Empty".to_owned(),
        held => format!("{} held back", format::count(held, "message")),
    });
    let security = portal.groups.directory().security(account.id);
    let has_second_factor = security.is_some_and(|security| security.totp.is_some());
    let second_factor = format!("Two-step verification is {}", if has_second_factor { "on" } else { "off" });
    let fixed = |text: &str| Some(text.to_owned());
    let lists = match posts.values().sum::<usize>() {
        0 => fixed("Your memberships, and the lists that you run"),
        posts => Some(format!("Held posts: {posts}")),
    };
    let mut cards = vec![
        ("/account/security", "Security", Some(second_factor)),
        ("/account/password", "Password", fixed("Choose a new one")),
        ("/account/devices", "Devices", fixed("Set up a phone or a mail program")),
        (super::out_of_office::PATH, "Out of office", reply.ok().map(|reply| absence(&reply, groups::now()))),
        (forwarding::PATH, "Forwarding", settings.map(|_| forwarding::summary(&visit))),
        (filters::PATH, "Filters", filters.ok()),
        (super::senders::PATH, "Allow and deny lists", senders),
        (super::quarantine::PATH, "Quarantine", held),
        (super::lists::PATH, "Lists and groups", lists),
        (super::deleted::PATH, "Deleted mail", fixed("Bring back what you deleted")),
        (super::sharing::PATH, "Sharing", fixed("Share folders with colleagues")),
    ];
    if let Ok(Some(desk)) = desk {
        cards.push((super::tickets::PATH, "Tickets", Some(format!("Ask {} for help", desk.name))));
        cards.push((super::activity::PATH, "Staff activity", fixed("What staff did to this account")));
    }
    let card = |(path, title, text): (&'static str, &'static str, Option<String>)| Card {
        path,
        title,
        text: text.unwrap_or_else(|| UNKNOWN.to_owned()),
    };
    Ok(render(&Page {
        layout: visit.layout("Your account", PATH),
        name: account.display_name.clone(),
        aliases: forwarding::joined(&account.aliases),
        gauges: root.map(|root| Gauge::all(&root)).unwrap_or_default(),
        cards: cards.into_iter().map(card).collect(),
    }))
}

/// The state of an out-of-office reply.
pub(super) fn absence(reply: &auto_reply::OutOfOffice, now: Timestamp) -> String {
    match (reply.start, reply.end) {
        (_, Some(end)) if reply.applies_at(now) => format!("On until {}", format::time(end)),
        _ if reply.applies_at(now) => "On".to_owned(),
        (Some(start), _) if reply.enabled && now < start => format!("Starts on {}", format::time(start)),
        _ => "Off".to_owned(),
    }
}
