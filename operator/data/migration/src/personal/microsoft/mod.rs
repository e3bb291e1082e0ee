//! A user of Microsoft 365, through Microsoft Graph v1.0.

mod calendar;
mod contacts;
mod folders;
mod recurrence;
mod rules;

use quorumail_ical::time;
use quorumail_inventory::Kind;
use quorumail_onboarding::migration::JobConfig;
use quorumail_types::LastingLoss;
use serde_json::Value;

use super::{
    Listed, Listing, Pass, Total,
    api::{Api, Service},
    content::{NamedZone, plain_text},
    json::Json as _,
    label,
    settings::{Reply, Section},
};

const GRAPH: Service = Service {
    origin: "https://graph.microsoft.com",
    root: "/v1.0/users/{user}",
    scopes: &["https://graph.microsoft.com/.default"],
};
/// Up to so many items are fetched one by one. For more, their whole folder is listed.
const FETCHED_SINGLY: usize = 20;

/// `docs/how-to/move-from-microsoft.md` has a step for each.
const NOT_READ: [(Kind, &str, &str); 8] = [
    (Kind::Setting, "signatures", "Graph does not show them; the user enters them again"),
    (Kind::Setting, "the forwarding of the mailbox", "Graph does not show it; list it with Get-Mailbox"),
    (
        Kind::Setting,
        "safe and blocked senders",
        "Graph does not show them; list them with Get-MailboxJunkEmailConfiguration",
    ),
    (
        Kind::Right,
        "Full Access and rights on folders",
        "Graph does not show them; list them with Get-MailboxPermission",
    ),
    (
        Kind::Right,
        "Send As and Send on Behalf",
        "Graph does not show them; list them with Get-RecipientPermission",
    ),
    (
        Kind::Folder,
        "the online archive",
        "neither IMAP nor Graph shows it; move its mail into the mailbox first",
    ),
    (Kind::Calendar, "tasks and notes", "they are not read; the user can export them from Outlook"),
    (Kind::Contact, "contact lists and photos", "they are not read; the user can export them from Outlook"),
];

pub(super) async fn copy(pass: &mut Pass<'_>) -> Result<(), String> {
    let api = Api::new(pass.config, pass.user, &GRAPH)?;
    calendar::copy(pass, &api).await;
    contacts::copy(pass, &api).await;
    let reply =
        api.get("/mailboxSettings/automaticRepliesSetting").await.and_then(|setting| out_of_office(&setting));
    pass.copy_settings(Kind::Setting, Section::OUT_OF_OFFICE, reply).await;
    pass.copy_settings(Kind::Script, "the rules", rules::read(&api).await).await;
    pass.exclude_all(&NOT_READ);
    Ok(())
}

pub(super) async fn message_total(config: &JobConfig, user: &str) -> Result<Total, String> {
    let api = Api::new(config, user, &GRAPH)?;
    let Some(inbox) = api.find("/mailFolders/inbox", &[403]).await? else {
        return Ok(Total::Disabled { remedy: "grant the application Graph's permission Mail.ReadBasic.All" });
    };
    folders::totals(&api, inbox.text("id")).await
}

fn id_of(item: &Value) -> String {
    item.text("id").to_owned()
}

/// The events or contacts at `path`. `fields` are those that `title` needs.
async fn list(api: &Api, path: &str, fields: &str, title: fn(&Value) -> String) -> Result<Listing, String> {
    let mut pages = api.pages(&format!("{path}?$select=id,changeKey,{fields}&$top=500&$count=true"), "value");
    let mut listing = Listing::default();
    while let Some(page) = pages.next().await? {
        for item in &page {
            let (id, etag) = (id_of(item), item.text("changeKey").to_owned());
            listing.add(Listed { label: label(&title(item), &id), etag, id })?;
        }
    }
    // Pages are offsets, so a deletion during the listing makes it skip an item. The count reveals that.
    listing.total = pages.total;
    Ok(listing)
}

/// The Unix seconds of a `dateTimeTimeZone`.
fn instant(value: &Value) -> Result<i64, String> {
    match (time::parse(value.text("dateTime")), NamedZone::find(value.text("timeZone"))) {
        (Some((local, _)), Some(named)) => Ok(named.zone.to_utc(local)),
        _ => Err(LastingLoss::NoValidTime.text().to_owned()),
    }
}

/// There is one reply here, so it is that for external senders.
fn out_of_office(setting: &Value) -> Result<Section, String> {
    let (start, end) = match setting.text("status").to_lowercase().as_str() {
        "disabled" => return Ok(Section::out_of_office(None)),
        "alwaysenabled" => (None, None),
        "scheduled" => (
            Some(instant(&setting["scheduledStartDateTime"])? * 1000),
            Some(instant(&setting["scheduledEndDateTime"])? * 1000),
        ),
        other => return Err(format!("its status {other:.40} is unknown")),
    };
    let html = setting.text("externalReplyMessage");
    let is_restricted =
        !setting.text("externalAudience").eq_ignore_ascii_case("all") || plain_text(html).is_empty();
    let mut section =
        Section::out_of_office(Some(Reply { start, end, subject: "", text: "", html, is_restricted }));
    let is_on = section.settings.iter().any(|one| !one.value.is_empty());
    if is_on && plain_text(setting.text("internalReplyMessage")) != plain_text(html) {
        let reason = LastingLoss::OneReplyText.text();
        section.reduced.push(("the out-of-office text for colleagues".to_owned(), reason.to_owned()));
    }
    Ok(section)
}
