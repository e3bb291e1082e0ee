//! Google's calendars with their shares. The API lists a series and each of its exceptions as separate events.

use std::collections::BTreeMap;

use quorumail_ical::{
    Component, Property, fingerprint,
    time::{self, Form},
};
use quorumail_inventory::{Item, Kind};
use quorumail_message::percent;
use quorumail_opaque::async_impl;
use quorumail_types::LastingLoss;
use serde_json::Value;

use crate::personal::{
    Content, Contents, Items, Listed, Listing, Pass, SHARED_RULE, Source,
    api::{Api, Service, parsed},
    content::{self, NamedZone, When},
    json::Json as _,
    label,
    settings::Section,
};

const FULL_SCOPE: &str = "https://www.googleapis.com/auth/calendar";
const CALENDARS: Service = Service {
    origin: "https://www.googleapis.com",
    root: "/calendar/v3",
    scopes: &["https://www.googleapis.com/auth/calendar.readonly", FULL_SCOPE],
};
const ACLS: Service =
    Service { scopes: &["https://www.googleapis.com/auth/calendar.acls.readonly", FULL_SCOPE], ..CALENDARS };
/// Ends the id of a secondary calendar, which Google names as the organizer of its meetings.
const SECONDARY: &str = "@group.calendar.google.com";
const MAX_EVENTS: usize = 200_000;
const LISTED_FIELDS: &str = "nextPageToken,items(id,etag,status,recurringEventId,summary,start,eventType)";

pub(super) async fn copy(pass: &mut Pass<'_>) -> Result<(), String> {
    let (api, acls) =
        (Api::new(pass.config, pass.user, &CALENDARS)?, Api::new(pass.config, pass.user, &ACLS)?);
    let (calendars, owner) = match list(&api).await {
        Ok(found) => found,
        Err(reason) => {
            pass.fail(Item::new(Kind::Calendar, "", "the calendars"), &reason);
            return Ok(());
        }
    };
    let user = User { address: &owner, calendars: &calendars };
    for calendar in &calendars {
        let id = calendar.text("id");
        let source = Source {
            id: format!("google/{id}"),
            is_address_book: false,
            is_default: calendar.is("primary"),
            name: calendar["summaryOverride"].as_str().unwrap_or(calendar.text("summary")).to_owned(),
            color: calendar.text("backgroundColor").to_owned(),
        };
        if let Some(rule) = exclusion(calendar, &owner) {
            pass.exclude_collection(&source, rule);
            continue;
        }
        let path = format!("/calendars/{}", percent::encode(id));
        let events = Events { api: &api, path: &path, reminders: calendar.list("defaultReminders"), user };
        if let Some(here) = pass.copy_collection(&source, &events).await {
            let acl = acls.all(&format!("{path}/acl?maxResults=250"), "items").await;
            let section = acl.map(|acl| shares(&acl, &here, [owner.as_str(), id]));
            pass.copy_shares(&source, section).await;
        }
    }
    Ok(())
}

/// The user's calendars, and the user's address, which is the id of the primary one.
async fn list(api: &Api) -> Result<(Vec<Value>, String), String> {
    let calendars = api.all("/users/me/calendarList?showHidden=true&maxResults=250", "items").await?;
    let primary = calendars.iter().find(|calendar| calendar.is("primary"));
    let owner = primary.ok_or("the API lists no primary calendar")?.text("id").to_owned();
    Ok((calendars, owner))
}

/// The role `owner` does not suffice: an administrator has it on every calendar.
fn exclusion(calendar: &Value, owner: &str) -> Option<&'static str> {
    let (id, data_owner) = (calendar.text("id"), calendar.text("dataOwner"));
    let is_own = calendar.text("accessRole") == "owner"
        && (data_owner.is_empty() || data_owner.eq_ignore_ascii_case(owner));
    match id.rsplit_once('@').map_or("", |(_, domain)| domain) {
        _ if calendar.is("primary") => None,
        "group.calendar.google.com" if is_own => None,
        "group.v.calendar.google.com" | "import.calendar.google.com" => {
            Some("Google fills it with holidays or birthdays, or from a subscription")
        }
        "resource.calendar.google.com" => {
            Some("it belongs to a room; export it, and import it into the room's Mailbox")
        }
        _ => Some(SHARED_RULE),
    }
}

/// `owners` are the entries that every ACL has.
fn shares(acl: &[Value], calendar: &str, owners: [&str; 2]) -> Section {
    let mut section = Section::default();
    for entry in acl {
        let (kind, address) = (entry["scope"].text("type"), entry["scope"].text("value"));
        let name = if kind == "default" { "the public" } else { address };
        let grantee = match kind {
            "user" | "group" => address.to_owned(),
            "domain" => format!("*@{address}"),
            _ => String::new(),
        };
        let who = (name, grantee.as_str());
        match entry.text("role") {
            _ if owners.iter().any(|owner| owner.eq_ignore_ascii_case(address)) => {}
            "none" => {}
            "freeBusyReader" => section.share_free_times(name),
            "reader" => section.share(calendar, who, "Reader"),
            "writer" | "writerWithoutPrivateAccess" => section.share(calendar, who, "Editor"),
            "owner" => section.share(calendar, who, "Manager"),
            _ => section.share(calendar, who, ""),
        }
    }
    section
}

/// The user whose calendars are copied.
#[derive(Clone, Copy, Default)]
struct User<'a> {
    address: &'a str,
    calendars: &'a [Value],
}

impl<'a> User<'a> {
    /// The colleague who organizes a meeting here in place of a secondary calendar, which has no mailbox. The guests'
    /// copies must name the same one, or they would refuse the updates. A guest who lacks the calendar assumes the
    /// meeting's creator.
    fn organizer(self, event: &'a Value) -> Option<&'a str> {
        let id = Some(event["organizer"].text("email")).filter(|id| id.ends_with(SECONDARY))?;
        let calendar = self.calendars.iter().find(|calendar| calendar.text("id") == id);
        if calendar.is_some_and(|calendar| exclusion(calendar, self.address).is_none()) {
            return Some(self.address);
        }
        let owner = calendar.and_then(|calendar| calendar["dataOwner"].as_str());
        let owner = owner.unwrap_or(event["creator"].text("email"));
        // Another organization's calendar stays at Google, and still sends updates in its own name.
        owner.rsplit_once('@')?.1.eq_ignore_ascii_case(self.address.rsplit_once('@')?.1).then_some(owner)
    }
}

struct Events<'a> {
    api: &'a Api,
    user: User<'a>,
    path: &'a str,
    /// For the events that have none of their own.
    reminders: &'a [Value],
}

fn series_id(event: &Value) -> String {
    event["recurringEventId"].as_str().unwrap_or(event.text("id")).to_owned()
}

fn is_cancelled(event: &Value) -> bool {
    event.text("status") == "cancelled"
}

/// What a listing has shown of one series.
#[derive(Default)]
struct ListedSeries {
    etags: Vec<String>,
    /// `None` while it has only cancelled events.
    title: Option<String>,
    is_generated: bool,
}

#[async_impl]
impl Items for Events<'_> {
    async fn list(&self) -> Result<Listing, String> {
        let path = format!("{}/events?maxResults=2500&fields={LISTED_FIELDS}", self.path);
        let (mut pages, mut all) = (self.api.pages(&path, "items"), BTreeMap::<String, ListedSeries>::new());
        let mut events = 0;
        while let Some(page) = pages.next().await? {
            events += page.len();
            if events > MAX_EVENTS {
                return Err(format!("it has more than {MAX_EVENTS} events and exceptions"));
            }
            for event in &page {
                let series = all.entry(series_id(event)).or_default();
                series.etags.push(fingerprint(&format!("{} {}", event.text("id"), event.text("etag"))));
                series.is_generated |= event.text("eventType") == "workingLocation";
                if !is_cancelled(event) && (series.title.is_none() || event["recurringEventId"].is_null()) {
                    let start = event["start"]["date"].as_str().unwrap_or(event["start"].text("dateTime"));
                    series.title = Some(format!("{start:.10} {:.80}", event.text("summary")));
                }
            }
        }
        let mut listing = Listing::default();
        (listing.excluded.1, listing.excluded.2) = ("working locations", "they are not appointments");
        for (id, ListedSeries { mut etags, title, is_generated }) in all {
            let Some(title) = title else { continue };
            etags.sort_unstable();
            if is_generated {
                listing.excluded.0 += 1;
            } else {
                listing.add(Listed { etag: fingerprint(&etags.concat()), label: label(&title, &id), id })?;
            }
        }
        Ok(listing)
    }

    async fn fetch(&self, items: &[Listed]) -> Result<Contents, String> {
        let path = format!("{}/events?maxResults=250", self.path);
        let picked = self.api.pick(&path, "items", series_id, items).await?;
        Ok(picked
            .into_iter()
            .map(|(id, events)| (id, series(&parsed(&events), self.reminders, self.user)))
            .collect())
    }
}

fn when(time: &Value) -> Result<When, String> {
    let text = time["date"].as_str().unwrap_or(time.text("dateTime"));
    if let Ok(instant) = text.parse::<jiff::Timestamp>() {
        return Ok(When::Instant(instant.as_second()));
    }
    match (time::parse(text), NamedZone::find(time.text("timeZone"))) {
        (Some((date, Form::Date)), _) => Ok(When::Date(date)),
        (Some((local, _)), Some(named)) => Ok(When::Instant(named.zone.to_utc(local))),
        _ => Err(LastingLoss::NoValidTime.text().to_owned()),
    }
}

/// One event, or a series with its exceptions. An attendee of single occurrences has only those.
fn series(events: &[Value], reminders: &[Value], user: User<'_>) -> Result<Content, String> {
    let master = events.iter().find(|event| event["recurringEventId"].is_null() && !is_cancelled(event));
    let first =
        master.or(events.iter().find(|event| !is_cancelled(event))).ok_or("it was deleted just now")?;
    let uid = first["iCalUID"].as_str().unwrap_or(first.text("id"));
    let name = first["start"].text("timeZone");
    let zone = match NamedZone::find(name) {
        Some(zone) => zone,
        None if name.is_empty() || first.list("recurrence").is_empty() => NamedZone::utc(),
        None => return Err(format!("its time zone {name:.60} is unknown")),
    };
    let (mut entries, mut cancelled, organizer) = (Vec::new(), Vec::new(), user.organizer(first));
    for exception in events.iter().filter(|event| !event["recurringEventId"].is_null()) {
        let original = when(&exception["originalStartTime"])?;
        if is_cancelled(exception) {
            cancelled.push(zone.property("EXDATE", original));
        } else {
            entries.push(
                entry(exception, uid, &zone, reminders, organizer)?
                    .with(zone.property("RECURRENCE-ID", original)),
            );
        }
    }
    if let Some(master) = master {
        let mut own = entry(master, uid, &zone, reminders, organizer)?;
        let lines = format!("BEGIN:VEVENT\r\n{}\r\nEND:VEVENT\r\n", master.texts("recurrence").join("\r\n"));
        let mut rules = quorumail_ical::parse(&lines).map_err(|error| error.0)?.properties;
        rules.retain(|rule| matches!(rule.name.as_str(), "RRULE" | "RDATE" | "EXDATE" | "EXRULE"));
        if rules.len() != master.list("recurrence").len() {
            return Err(LastingLoss::UnreadableRecurrence.text().to_owned());
        }
        own.properties.extend(rules.into_iter().chain(cancelled));
        entries.insert(0, own);
    }
    let mut attendees = events.iter().flat_map(|event| event.list("attendees"));
    let lacks_attendee = attendees.any(|one| !one.text("email").contains('@'));
    Ok(content::calendar(entries, Vec::from_iter(lacks_attendee.then_some(content::WITHOUT_ADDRESS))))
}

/// `organizer` replaces the one that the event names.
fn entry(
    event: &Value,
    uid: &str,
    zone: &NamedZone,
    reminders: &[Value],
    organizer: Option<&str>,
) -> Result<Component, String> {
    let mut entry =
        content::event(uid, event.text("updated"), zone, (when(&event["start"])?, when(&event["end"])?));
    entry.set(Property::new("SEQUENCE", event["sequence"].as_u64().unwrap_or_default()));
    for (name, text) in [
        ("SUMMARY", event.text("summary")),
        ("LOCATION", event.text("location")),
        ("STATUS", if event.text("status") == "tentative" { "TENTATIVE" } else { "" }),
        ("TRANSP", if event.text("transparency") == "transparent" { "TRANSPARENT" } else { "" }),
        (
            "CLASS",
            if matches!(event.text("visibility"), "private" | "confidential") { "PRIVATE" } else { "" },
        ),
    ] {
        entry.set_text(name, text);
    }
    add_conference(event, &mut entry);
    for file in event.list("attachments") {
        entry
            .properties
            .push(Property::new("ATTACH", file.text("fileUrl")).with("FILENAME", file.text("title")));
    }
    let person = |name: &str, one: &Value| content::person(name, one.text("email"), one.text("displayName"));
    if !event.list("attendees").is_empty() {
        entry.properties.extend(match organizer {
            Some(address) => content::person("ORGANIZER", address, ""),
            None => person("ORGANIZER", &event["organizer"]),
        });
    }
    for one in event.list("attendees") {
        // The calendar that was the organizer gets no mail.
        if organizer.is_some() && one.text("email") == event["organizer"].text("email") {
            continue;
        }
        let status = match one.text("responseStatus") {
            "accepted" => "ACCEPTED",
            "declined" => "DECLINED",
            "tentative" => "TENTATIVE",
            _ => "NEEDS-ACTION",
        };
        let Some(attendee) = person("ATTENDEE", one) else { continue };
        entry.properties.push(content::attendee(attendee, status, one.is("optional"), one.is("resource")));
    }
    let reminders =
        if event["reminders"].is("useDefault") { reminders } else { event["reminders"].list("overrides") };
    entry.children.extend(reminders.iter().filter_map(|one| one["minutes"].as_u64()).map(content::reminder));
    Ok(entry)
}

/// Adds the ways to join a meeting. Few programs show `CONFERENCE` (RFC 7986 5.11), so the description gets them too,
/// unless it or the location has them.
fn add_conference(event: &Value, entry: &mut Component) {
    let (mut link, mut description) = (event["hangoutLink"].as_str(), event.text("description").to_owned());
    for point in event["conferenceData"].list("entryPoints") {
        let Some(uri) = point["uri"].as_str() else { continue };
        let mut conference = Property::new("CONFERENCE", uri).with("VALUE", "URI");
        let feature = match point.text("entryPointType") {
            "video" => Some("VIDEO"),
            "phone" => Some("PHONE"),
            _ => None,
        };
        conference.set_parameter("FEATURE", feature);
        conference.set_parameter("LABEL", point["label"].as_str());
        entry.properties.push(conference);
        link = link.or((feature == Some("VIDEO")).then_some(uri));
        if !description.contains(uri) && !event.text("location").contains(uri) {
            description += &format!("\n{uri}");
        }
        for (member, name) in [
            ("meetingCode", "Meeting code"),
            ("accessCode", "Access code"),
            ("passcode", "Passcode"),
            ("password", "Password"),
            ("pin", "PIN"),
        ] {
            if !description.contains(point.text(member)) {
                description += &format!("\n{name}: {}", point.text(member));
            }
        }
    }
    entry.set_text("DESCRIPTION", description.trim_start_matches('\n'));
    entry.properties.extend(link.map(|link| Property::new("URL", link)));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_series_keeps_its_zone_and_its_exceptions() {
        let at = |time: &str| json!({"dateTime": time, "timeZone": "Europe/Berlin"});
        let master = json!({
            "id": "a", "iCalUID": "a@google.com", "recurrence": ["RRULE:FREQ=WEEKLY;COUNT=4"],
            "start": at("2026-03-16T09:00:00+01:00"), "end": at("2026-03-16T10:00:00+01:00"),
        });
        let original = at("2026-03-23T08:00:00Z");
        let cancelled =
            json!({"recurringEventId": "a", "status": "cancelled", "originalStartTime": original});
        let moved = json!({
            "recurringEventId": "a", "iCalUID": "a@google.com", "originalStartTime": at("2026-04-06T09:00:00+02:00"),
            "start": at("2026-04-07T15:00:00+02:00"), "end": at("2026-04-07T16:00:00+02:00"),
        });
        let whole = series(&[cancelled, moved.clone(), master], &[], User::default()).unwrap();
        assert_eq!(content::starts(&whole), ["2026-03-16 08:00", "2026-03-30 07:00", "2026-04-07 13:00"]);
        assert!(whole.text.contains("BEGIN:VTIMEZONE"));
        assert_eq!(content::starts(&series(&[moved], &[], User::default()).unwrap()), ["2026-04-07 13:00"]);
    }

    #[test]
    fn a_meeting_of_a_secondary_calendar_is_organized_by_its_owner_in_every_copy() {
        let id = "club@group.calendar.google.com";
        let own = json!({"id": id, "accessRole": "owner"});
        let shared = json!({"id": id, "accessRole": "writer", "dataOwner": "bob@x.org"});
        for (organizer, calendars, creator, expected) in [
            (id, vec![own.clone()], "eve@x.org", Some("me@x.org")),
            (id, vec![shared], "eve@x.org", Some("bob@x.org")),
            (id, Vec::new(), "eve@x.org", Some("eve@x.org")),
            (id, Vec::new(), "eve@elsewhere.org", None),
            ("bob@x.org", vec![own], "me@x.org", None),
        ] {
            let event = json!({"organizer": {"email": organizer}, "creator": {"email": creator}});
            let user = User { address: "me@x.org", calendars: &calendars };
            assert_eq!(user.organizer(&event), expected, "{event}");
        }
    }

    #[test]
    fn a_meeting_keeps_the_link_that_only_its_conference_data_has() {
        let point = json!({"entryPointType": "video", "uri": "https://zoom.test/j/1", "passcode": "4711"});
        let event = json!({"description": "Agenda", "conferenceData": {"entryPoints": [point]}});
        let mut entry = Component::new("VEVENT");
        add_conference(&event, &mut entry);
        assert_eq!(entry.text("DESCRIPTION"), "Agenda\nhttps://zoom.test/j/1\nPasscode: 4711");
        assert_eq!([entry.text("URL"), entry.text("CONFERENCE")], ["https://zoom.test/j/1"; 2]);
    }

    #[test]
    fn only_the_users_own_calendars_are_copied() {
        for (calendar, is_copied) in [
            (json!({"id": "me@x.org", "primary": true}), true),
            (
                json!({"id": "c@group.calendar.google.com", "accessRole": "owner", "dataOwner": "Me@x.org"}),
                true,
            ),
            (
                json!({"id": "c@group.calendar.google.com", "accessRole": "owner", "dataOwner": "bob@x.org"}),
                false,
            ),
            (json!({"id": "c@group.calendar.google.com", "accessRole": "writer"}), false),
            (json!({"id": "bob@x.org", "accessRole": "owner"}), false),
        ] {
            assert_eq!(exclusion(&calendar, "me@x.org").is_none(), is_copied, "{calendar}");
        }
    }
}
