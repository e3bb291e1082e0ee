//! Outlook's calendars with their shares. Graph lists a series once, and returns its exceptions only on request.

use std::collections::BTreeMap;

use quorumail_ical::{
    Component, Property,
    time::{self, DAY},
};
use quorumail_inventory::{Item, Kind};
use quorumail_message::percent;
use quorumail_opaque::async_impl;
use quorumail_types::LastingLoss;
use serde_json::Value;

use super::{FETCHED_SINGLY, id_of, instant, recurrence};
use crate::personal::{
    Content, Contents, Items, Listed, Listing, Pass, SHARED_RULE, Source,
    api::{Api, parsed},
    content::{self, NamedZone, When, plain_text},
    json::Json as _,
    settings::Section,
};

const FIELDS: &str = "id,iCalUId,type,subject,body,location,start,end,isAllDay,originalStart,originalStartTimeZone,\
                      recurrence,organizer,attendees,isOrganizer,responseStatus,isCancelled,showAs,sensitivity,\
                      categories,isReminderOn,reminderMinutesBeforeStart,onlineMeeting,hasAttachments,\
                      lastModifiedDateTime";
/// PidLidAppointmentSequence (MS-OXOCAL). Attendees ignore an update with a lower SEQUENCE than they have.
const SEQUENCE: &str =
    "singleValueExtendedProperties($filter=id eq 'Integer {00062002-0000-0000-C000-000000000046} Id 0x8201')";
/// In a GlobalObjectId, in hexadecimal: `vCal-Uid`, version 1, and then the UID that another program gave the event.
const FOREIGN_UID_MARK: &str = "7643616C2D55696401000000";
const FOREIGN_UID_OFFSET: usize = 80;

pub(super) async fn copy(pass: &mut Pass<'_>, api: &Api) {
    let (calendars, owner) = match list(api).await {
        Ok(found) => found,
        Err(reason) => return pass.fail(Item::new(Kind::Calendar, "", "the calendars"), &reason),
    };
    for calendar in &calendars {
        let path = format!("/calendars/{}", percent::encode(calendar.text("id")));
        let source = Source {
            id: format!("microsoft{path}"),
            is_address_book: false,
            is_default: calendar.is("isDefaultCalendar"),
            name: calendar.text("name").to_owned(),
            color: calendar.text("hexColor").to_owned(),
        };
        let address = calendar["owner"].text("address");
        if address.contains('@') && !address.eq_ignore_ascii_case(&owner) {
            pass.exclude_collection(&source, SHARED_RULE);
            continue;
        }
        if !source.is_default && calendar["canEdit"].as_bool() == Some(false) {
            pass.exclude_collection(
                &source,
                "Microsoft fills it with holidays or birthdays, or from a subscription",
            );
            continue;
        }
        let events = Events { api, path: format!("{path}/events"), owner: &owner };
        if let Some(here) = pass.copy_collection(&source, &events).await {
            let permissions = api.all(&format!("{path}/calendarPermissions"), "value").await;
            let section = permissions.map(|all| shares(&all, &here));
            pass.copy_shares(&source, section).await;
        }
    }
}

/// The user's calendars, and the user's address.
async fn list(api: &Api) -> Result<(Vec<Value>, String), String> {
    let calendars = api.all("/calendars?$top=100", "value").await?;
    let default = calendars.iter().find(|calendar| calendar.is("isDefaultCalendar"));
    let owner = default.ok_or("the API lists no default calendar")?["owner"].text("address").to_owned();
    Ok((calendars, owner))
}

fn shares(permissions: &[Value], calendar: &str) -> Section {
    let mut section = Section::default();
    for permission in permissions {
        // "My Organization" has no address.
        let address = permission["emailAddress"].text("address");
        let name = if address.is_empty() { permission["emailAddress"].text("name") } else { address };
        let is_organization = address.is_empty()
            && permission.is("isInsideOrganization")
            && permission["isRemovable"].as_bool() == Some(false);
        let address = if is_organization { "*" } else { address };
        match permission.text("role") {
            "none" => {}
            "freeBusyRead" => section.share_free_times(name),
            "read" => section.share(calendar, (name, address), "Reader"),
            "write" | "delegateWithoutPrivateEventAccess" | "delegateWithPrivateEventAccess" => {
                section.share(calendar, (name, address), "Editor");
            }
            _ => section.share(calendar, (name, address), ""),
        }
    }
    section
}

struct Events<'a> {
    api: &'a Api,
    path: String,
    owner: &'a str,
}

fn title(event: &Value) -> String {
    format!("{:.10} {}", event["start"].text("dateTime"), event.text("subject"))
}

fn query() -> String {
    format!("$select={FIELDS}&$expand={}", percent::encode(SEQUENCE))
}

impl Events<'_> {
    async fn fetch_one(&self, id: &str, listed: Option<Value>) -> Result<Content, String> {
        let path = format!("{}/{}", self.path, percent::encode(id));
        let event = match listed {
            Some(event) => event,
            None => self.api.get(&format!("{path}?{}", query())).await?,
        };
        if event["recurrence"].is_null() {
            return series(&event, &[], &[], self.owner);
        }
        let path = format!(
            "{path}?$select={FIELDS},cancelledOccurrences,exceptionOccurrences&$expand=exceptionOccurrences"
        );
        let master = self.api.get(&path).await?;
        let mut exceptions =
            master["exceptionOccurrences"].as_array().ok_or("the API did not return its exceptions")?.clone();
        if let Some(link) = master["exceptionOccurrences@odata.nextLink"].as_str() {
            exceptions.extend(self.api.pages_at(link.to_owned(), "value").all().await?);
        }
        series(&event, &exceptions, &master.texts("cancelledOccurrences"), self.owner)
    }
}

#[async_impl]
impl Items for Events<'_> {
    async fn list(&self) -> Result<Listing, String> {
        super::list(self.api, &self.path, "subject,start", title).await
    }

    async fn fetch(&self, items: &[Listed]) -> Result<Contents, String> {
        let (mut picked, mut contents) = (BTreeMap::new(), Contents::new());
        if items.len() > FETCHED_SINGLY {
            // One broken event can fail its whole page. The events are then fetched one by one.
            let path = format!("{}?{}&$top=100", self.path, query());
            picked = self.api.pick(&path, "value", id_of, items).await.unwrap_or_default();
        }
        for item in items {
            let listed = picked.remove(&item.id).and_then(|entries| parsed(&entries).pop());
            let content = self.fetch_one(&item.id, listed).await;
            contents.insert(item.id.clone(), content);
        }
        Ok(contents)
    }
}

/// The UID that the event has in invitations, so that later updates and answers find it. MS-ASEMAIL 4.3.
fn uid(event: &Value) -> String {
    let id = event["iCalUId"].as_str().unwrap_or(event.text("id"));
    let foreign = || {
        let digits = id.get(FOREIGN_UID_OFFSET..)?.to_ascii_uppercase();
        let digits = digits.strip_prefix(FOREIGN_UID_MARK)?;
        let byte = |at: usize| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect::<Option<_>>()?;
        Some(String::from_utf8(bytes).ok()?.trim_end_matches('\0').to_owned())
    };
    foreign().filter(|uid| !uid.is_empty()).unwrap_or_else(|| id.to_owned())
}

/// An event of whole days starts at midnight, whatever zone the answer names.
fn when(event: &Value, name: &str) -> Result<When, String> {
    if !event.is("isAllDay") {
        return instant(&event[name]).map(When::Instant);
    }
    let (local, _) = time::parse(event[name].text("dateTime")).ok_or("it has no valid date")?;
    Ok(When::Date(local - local.rem_euclid(DAY)))
}

/// One event, or a series with its changed and its cancelled occurrences.
fn series(event: &Value, exceptions: &[Value], cancelled: &[&str], owner: &str) -> Result<Content, String> {
    let (range, start, mut losses) = (&event["recurrence"]["range"], when(event, "start")?, Vec::new());
    let known = NamedZone::find(event.text("originalStartTimeZone"))
        .or(NamedZone::find(range.text("recurrenceTimeZone")));
    if known.is_none()
        && !range.is_null()
        && let When::Instant(first) = start
    {
        if time::strftime(first, "%F") != range.text("startDate") {
            return Err(LastingLoss::CustomTimeZone.text().to_owned());
        }
        losses.push(LastingLoss::CopiedInUtc.text());
    }
    let common = Common {
        uid: uid(event),
        sequence: event["singleValueExtendedProperties"][0].text("value").parse().unwrap_or_default(),
        zone: known.unwrap_or_else(NamedZone::utc),
        owner,
    };
    let (named, mut master) = (&common.zone, common.entry(event, &mut losses)?);
    if !event["recurrence"].is_null() {
        let zone = matches!(start, When::Instant(_)).then_some(&named.zone);
        let rule =
            recurrence::rule(&event["recurrence"], zone).ok_or(LastingLoss::UnsupportedRecurrence.text())?;
        master.set(Property::new("RRULE", rule));
    }
    for occurrence in cancelled {
        // OID.{id of the master}.{date in the zone of the series}
        let date = occurrence.rsplit('.').next().and_then(time::parse);
        let (date, _) = date.ok_or("a cancelled occurrence has no valid date")?;
        let original = match start {
            When::Date(_) => When::Date(date),
            When::Instant(first) => {
                When::Instant(named.zone.to_utc(date + named.zone.to_local(first).rem_euclid(DAY)))
            }
        };
        master.properties.push(named.property("EXDATE", original));
    }
    let mut entries = vec![master];
    for exception in exceptions {
        let (original, _) =
            time::parse(exception.text("originalStart")).ok_or("an exception has no originalStart")?;
        let original = match start {
            When::Instant(_) => When::Instant(original),
            When::Date(_) if original.rem_euclid(DAY) == 0 => When::Date(original),
            // Midnight in the zone of the mailbox, from UTC-10 to UTC+13. The series may name UTC instead.
            When::Date(_) => When::Date((named.zone.to_local(original) + 13 * 3600).div_euclid(DAY) * DAY),
        };
        entries.push(common.entry(exception, &mut losses)?.with(named.property("RECURRENCE-ID", original)));
    }
    Ok(content::calendar(entries, losses))
}

/// What the occurrences of a series have in common.
struct Common<'a> {
    uid: String,
    sequence: u32,
    zone: NamedZone,
    /// The address of the calendar's user.
    owner: &'a str,
}

fn status(response: &Value) -> &'static str {
    match response.text("response") {
        "accepted" | "organizer" => "ACCEPTED",
        "declined" => "DECLINED",
        "tentativelyAccepted" => "TENTATIVE",
        _ => "NEEDS-ACTION",
    }
}

fn person(property: &str, recipient: &Value) -> Option<Property> {
    content::person(
        property,
        recipient["emailAddress"].text("address"),
        recipient["emailAddress"].text("name"),
    )
}

impl Common<'_> {
    fn entry(&self, event: &Value, losses: &mut Vec<&'static str>) -> Result<Component, String> {
        let times = (when(event, "start")?, when(event, "end")?);
        let mut entry = content::event(&self.uid, event.text("lastModifiedDateTime"), &self.zone, times);
        entry.set(Property::new("SEQUENCE", self.sequence));
        let body = event["body"].text("content");
        let body = if event["body"].text("contentType") == "html" {
            plain_text(body)
        } else {
            body.trim().to_owned()
        };
        for (name, text) in [
            ("SUMMARY", event.text("subject")),
            ("DESCRIPTION", body.as_str()),
            ("LOCATION", event["location"].text("displayName")),
            ("STATUS", if event.is("isCancelled") { "CANCELLED" } else { "" }),
            (
                "TRANSP",
                if matches!(event.text("showAs"), "free" | "workingElsewhere") { "TRANSPARENT" } else { "" },
            ),
            (
                "CLASS",
                if matches!(event.text("sensitivity"), "private" | "confidential") { "PRIVATE" } else { "" },
            ),
        ] {
            entry.set_text(name, text);
        }
        entry
            .properties
            .extend(event["onlineMeeting"]["joinUrl"].as_str().map(|link| Property::new("URL", link)));
        for category in event.texts("categories") {
            entry.properties.push(Property::of_text("CATEGORIES", category));
        }
        if event.is("isReminderOn") {
            entry.children.extend(event["reminderMinutesBeforeStart"].as_u64().map(content::reminder));
        }
        if event.is("hasAttachments") {
            losses.push(LastingLoss::WithoutAttachments.text());
        }
        if !self.add_people(event, &mut entry) {
            losses.push(content::WITHOUT_ADDRESS);
        }
        Ok(entry)
    }

    /// Returns whether each has a mail address.
    fn add_people(&self, event: &Value, entry: &mut Component) -> bool {
        if event.list("attendees").is_empty() {
            return true;
        }
        // An attendee's copy has the user's own answer only in `responseStatus`.
        let mut own = (!event.is("isOrganizer")).then(|| status(&event["responseStatus"]));
        let mut people = vec![person("ORGANIZER", &event["organizer"])];
        for one in event.list("attendees") {
            let is_own = one["emailAddress"].text("address").eq_ignore_ascii_case(self.owner);
            let answer = own.take_if(|_| is_own).unwrap_or(status(&one["status"]));
            let (is_optional, is_resource) = (one.text("type") == "optional", one.text("type") == "resource");
            people.push(
                person("ATTENDEE", one).map(|one| content::attendee(one, answer, is_optional, is_resource)),
            );
        }
        // The user was invited through a list.
        if let Some((answer, user)) = own.zip(content::person("ATTENDEE", self.owner, "")) {
            people.push(Some(content::attendee(user, answer, false, false)));
        }
        let is_complete = people.iter().all(Option::is_some);
        entry.properties.extend(people.into_iter().flatten());
        is_complete
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn event(start: &str, pattern: &Value, range: &Value) -> Value {
        let time = json!({"dateTime": format!("{start}:00.0000000"), "timeZone": "UTC"});
        let recurrence = json!({"pattern": pattern, "range": range});
        let zone = "Pacific Standard Time";
        json!({"id": "a", "start": time, "end": time, "originalStartTimeZone": zone, "recurrence": recurrence})
    }

    #[test]
    fn each_pattern_has_the_occurrences_that_outlook_shows() {
        let weekdays = json!(["monday", "tuesday", "wednesday", "thursday", "friday"]);
        for (start, pattern, expected) in [
            // Monday evenings in Los Angeles, whose clocks change on 8 March.
            (
                "2026-03-03T02:00",
                json!({"type": "weekly", "interval": 1, "daysOfWeek": ["monday"]}),
                "2026-03-10 01:00",
            ),
            ("2026-01-01T18:00", json!({"type": "daily", "interval": 3}), "2026-01-04 18:00"),
            (
                "2026-01-30T18:00",
                json!({"type": "absoluteMonthly", "interval": 1, "dayOfMonth": 30}),
                "2026-02-28 18:00",
            ),
            (
                "2026-01-31T18:00",
                json!({"type": "absoluteMonthly", "interval": 1, "dayOfMonth": 31}),
                "2026-02-28 18:00",
            ),
            (
                "2026-01-30T18:00",
                json!({"type": "relativeMonthly", "interval": 1, "index": "last", "daysOfWeek": weekdays}),
                "2026-02-27 18:00",
            ),
            (
                "2026-11-26T18:00",
                json!({
                    "type": "relativeYearly", "interval": 1, "month": 11, "index": "fourth", "daysOfWeek": ["thursday"],
                }),
                "2027-11-25 18:00",
            ),
        ] {
            let master = event(start, &pattern, &json!({"type": "numbered", "numberOfOccurrences": 2}));
            let starts = content::starts(&series(&master, &[], &[], "").unwrap());
            assert_eq!(starts, [start.replace('T', " "), expected.to_owned()], "{pattern}");
        }
        let unknown =
            event("2026-01-01T18:00", &json!({"type": "lunar", "interval": 1}), &json!({"type": "noEnd"}));
        assert!(series(&unknown, &[], &[], "").is_err());
    }

    #[test]
    fn the_dates_of_a_series_are_those_of_its_zone() {
        let (daily, until) =
            (json!({"type": "daily", "interval": 1}), json!({"type": "endDate", "endDate": "2026-01-08"}));
        let mut moved = event("2026-01-08T20:00", &Value::Null, &Value::Null);
        moved["originalStart"] = json!("2026-01-08T02:00:00Z");
        let content = series(&event("2026-01-06T02:00", &daily, &until), &[moved], &["OID.a.2026-01-06"], "");
        assert_eq!(
            content::starts(&content.unwrap()),
            ["2026-01-06 02:00", "2026-01-08 20:00", "2026-01-09 02:00"]
        );

        let mut days = event("2026-01-06T00:00", &daily, &until);
        let mut moved = event("2026-01-20T00:00", &Value::Null, &Value::Null);
        moved["originalStart"] = json!("2026-01-07T08:00:00Z");
        (days["isAllDay"], moved["isAllDay"]) = (json!(true), json!(true));
        let content = series(&days, &[moved], &["OID.a.2026-01-06"], "");
        assert_eq!(content::starts(&content.unwrap()), ["2026-01-08 00:00", "2026-01-20 00:00"]);
    }

    #[test]
    fn an_exception_of_whole_days_replaces_its_own_day_in_the_mailboxs_zone() {
        let (daily, two) =
            (json!({"type": "daily", "interval": 1}), json!({"type": "numbered", "numberOfOccurrences": 2}));
        // 7 January begins in Auckland, and in Honolulu.
        for midnight in ["2026-01-06T11:00:00Z", "2026-01-07T10:00:00Z"] {
            let mut days = event("2026-01-06T00:00", &daily, &two);
            let mut moved = event("2026-01-20T00:00", &Value::Null, &Value::Null);
            (days["originalStartTimeZone"], moved["originalStart"]) = (json!("UTC"), json!(midnight));
            (days["isAllDay"], moved["isAllDay"]) = (json!(true), json!(true));
            let content = series(&days, &[moved], &[], "").unwrap();
            assert_eq!(content::starts(&content), ["2026-01-06 00:00", "2026-01-20 00:00"], "{midnight}");
        }
    }

    #[test]
    fn a_zones_display_name_does_not_become_a_fixed_offset() {
        let range = json!({"type": "numbered", "numberOfOccurrences": 2, "startDate": "2026-03-28"});
        let mut master = event("2026-03-28T09:00", &json!({"type": "daily", "interval": 1}), &range);
        master["originalStartTimeZone"] = json!("(UTC+01:00) Home");
        assert!(series(&master, &[], &[], "").unwrap().loss.contains("custom time zone"));
        master["recurrence"]["range"]["recurrenceTimeZone"] = json!("W. Europe Standard Time");
        let content = series(&master, &[], &[], "").unwrap();
        assert_eq!(content::starts(&content), ["2026-03-28 09:00", "2026-03-29 08:00"]);
    }

    #[test]
    fn an_invitation_from_another_program_keeps_its_uid() {
        let own = format!("040000008200E00074C5B7101A82E008{}10000000", "0".repeat(40));
        assert_eq!(uid(&json!({"iCalUId": format!("{own}{FOREIGN_UID_MARK}61406200")})), "a@b");
        assert_eq!(uid(&json!({"iCalUId": format!("{own}0BF0")})), format!("{own}0BF0"));
    }
}
