//! The work that a change of a meeting leaves to do: mail to send, and colleagues' copies to refresh.
//!
//! It is stored in the commit of the change, so neither exists without the other. The leader of the mailbox's partition
//! takes it from there.

use std::sync::Arc;

use quorumail_access::groups;
use quorumail_compose::Part;
use quorumail_ical::{
    Component, Property, Series, event,
    itip::{self, Message, People},
};
use quorumail_locale::{Locale, translate};
use quorumail_message::Address;
use quorumail_store::{
    GROUPS_LEVEL, MAX_RECORD_BYTES, MailboxId, MailboxRecord, QueueId, RecordWrite,
    mailbox_data::INVITATION_OUTBOX_PREFIX,
};
use serde::{Deserialize, Serialize};

use crate::{
    Account, Collection, Entry, Error, Kind, departures::LEFT_SUFFIX, failures, incoming, keys, scheduling,
};

/// Recipients of one mail. RFC 5321 4.5.3.1.8.
const MAX_RECIPIENTS: usize = 100;
/// In a larger meeting, only the organizer sees the answers: each would rewrite every copy.
const MAX_REFRESHED_ATTENDEES: usize = 50;
/// Bytes of a file within an event that its invitations include.
const MAX_INLINE_BYTES: usize = 64 << 10;
/// Bytes of a calendar that fit into the record of its mail, also if JSON doubles them.
const MAX_EMBEDDED_BYTES: usize = 100 << 10;
const PART_PREFIX: &str = "state/dav/outbox-part/";

/// The records of a larger calendar, which all mails of one message share. Needs [`GROUPS_LEVEL`].
#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Parts {
    id: u64,
    count: usize,
    /// Whether no later mail needs them. An outbox is sent in order.
    is_last_use: bool,
}

impl Parts {
    /// Adds the records of a calendar.
    fn write(calendar: &str, records: &mut Vec<RecordWrite>) -> Self {
        let chunks = calendar.as_bytes().chunks(MAX_RECORD_BYTES);
        let parts = Self { id: rand::random(), count: chunks.len(), is_last_use: false };
        records.extend(parts.keys().zip(chunks).map(|(key, chunk)| keys::put(key, chunk.to_vec())));
        parts
    }

    fn keys(self) -> impl Iterator<Item = String> {
        (0..self.count).map(move |number| format!("{PART_PREFIX}{:016x}/{number:02}", self.id))
    }

    /// They are missing only if another leader has sent the mail meanwhile.
    async fn read(self, account: &Account) -> Result<String, Error> {
        let wanted: Vec<String> = self.keys().collect();
        let wanted: Vec<&str> = wanted.iter().map(String::as_str).collect();
        let records = account.data_of(&account.user).get(&wanted).await?;
        let bytes: Vec<u8> = records.iter().flat_map(|record| record.value.iter().copied()).collect();
        String::from_utf8(bytes).ok().filter(|_| records.len() == self.count).ok_or(Error::Unavailable)
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
enum Work {
    Send {
        sender: MailboxId,
        from: String,
        recipients: Vec<String>,
        is_update: bool,
        /// Stored as empty if it has `parts`.
        calendar: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parts: Option<Parts>,
        at: i64,
    },
    Refresh {
        calendar_id: String,
        name: String,
        organizer: MailboxId,
    },
}

/// The records for the messages of `sender`.
pub(crate) fn records(
    account: &Account,
    sender: &MailboxRecord,
    messages: &mut [Message],
) -> Vec<RecordWrite> {
    let (mut records, at) = (Vec::new(), groups::now().0);
    for Message { calendar, recipients, is_update, .. } in messages {
        itip::stamp(calendar, at);
        recipients.retain(|address| !address.ends_with(LEFT_SUFFIX));
        for entry in calendar.entries_mut() {
            entry
                .properties
                .retain(|property| property.name != "ATTACH" || property.value.len() <= MAX_INLINE_BYTES);
        }
        // Recipients compare From with the address in the event, which may be an alias.
        let is_attendees = calendar.has("METHOD", "REPLY") || calendar.has("METHOD", "COUNTER");
        let role = if is_attendees { "ATTENDEE" } else { "ORGANIZER" };
        let named = calendar.entries().find_map(|entry| entry.get(role)?.address());
        let from =
            named.filter(|address| account.colleague(address).is_some_and(|owner| owner.id == sender.id));
        if from.is_none() {
            // RFC 5545 3.2.18.
            for party in calendar.entries_mut().flat_map(|entry| entry.all_mut(role)) {
                party.set_parameter("SENT-BY", Some(&format!("mailto:{}", sender.address)));
            }
        }
        // Each list gets a message of its own, so that its refusal is known at once.
        let (lists, others): (Vec<String>, Vec<String>) =
            recipients.iter().cloned().partition(|address| account.mailing_list(address).is_some());
        let mails: Vec<&[String]> = others.chunks(MAX_RECIPIENTS).chain(lists.chunks(1)).collect();
        let mut text = calendar.to_string();
        let is_large = text.len() > MAX_EMBEDDED_BYTES && account.groups.consensus.level() >= GROUPS_LEVEL;
        let parts =
            (is_large && !mails.is_empty()).then(|| Parts::write(&std::mem::take(&mut text), &mut records));
        for (number, recipients) in mails.iter().enumerate() {
            let work = Work::Send {
                sender: sender.id,
                from: from.clone().unwrap_or_else(|| sender.address.to_string()),
                recipients: recipients.to_vec(),
                is_update: *is_update,
                calendar: text.clone(),
                parts: parts.map(|parts| Parts { is_last_use: number + 1 == mails.len(), ..parts }),
                at,
            };
            let key = format!(
                "{INVITATION_OUTBOX_PREFIX}{at:014}-{:04}-{:016x}",
                records.len(),
                rand::random::<u64>()
            );
            records.push(keys::put_json(key, &work));
        }
    }
    records
}

/// Asks to show the attendees of this event and their answers in colleagues' copies. Requests for one event coalesce.
pub(crate) fn refresh_record(calendar: &Collection, entry: &Entry, organizer: &MailboxRecord) -> RecordWrite {
    let work =
        Work::Refresh { calendar_id: calendar.id.clone(), name: entry.name.clone(), organizer: organizer.id };
    keys::put_json(format!("{INVITATION_OUTBOX_PREFIX}refresh-{}", entry.uid), &work)
}

/// One record of an outbox.
pub struct Pending {
    account: Account,
    key: String,
    version: u64,
    work: Work,
}

/// A message to submit.
#[non_exhaustive]
pub struct Mail {
    /// The same in every attempt.
    pub id: QueueId,
    /// The account that sends it.
    pub sender: Arc<MailboxRecord>,
    /// At least one.
    pub recipients: Vec<Address>,
    /// Its subject.
    pub subject: String,
    /// The whole message.
    pub content: Vec<u8>,
}

/// The oldest records of the user's outbox. Call it again until there is none.
pub async fn pending(account: &Account) -> Result<Vec<Pending>, Error> {
    let page = account.data_of(&account.user).page(INVITATION_OUTBOX_PREFIX, None).await?;
    let mut all = Vec::new();
    for record in page.records {
        let (mut work, mut is_large) = (keys::json::<Work>(&record)?, false);
        if let Work::Send { calendar, parts: Some(parts), .. } = &mut work {
            *calendar = parts.read(account).await?;
            is_large = true;
        }
        all.push(Pending { account: account.clone(), work, key: record.key, version: record.version });
        // One large calendar is in memory at a time.
        if is_large {
            break;
        }
    }
    Ok(all)
}

impl Pending {
    /// The mail to submit (RFC 6047); `None` if there is none, or if its sender no longer exists.
    pub fn mail(&self, host: &str) -> Option<Mail> {
        self.mail_in(&Locale::default(), host)
    }

    /// The same in the language of its author.
    pub fn mail_in(&self, locale: &Locale, host: &str) -> Option<Mail> {
        let Work::Send { sender, from, recipients, is_update, calendar: text, at, .. } = &self.work else {
            return None;
        };
        let (sender, calendar) =
            (self.account.groups.directory().mailbox(*sender)?, quorumail_ical::parse(text).ok()?);
        let recipients: Vec<Address> =
            recipients.iter().filter_map(|address| Address::parse_foreign(address).ok()).collect();
        let id = QueueId(keys::hash(&format!("{} {}", self.account.user.id.0, self.key)));
        let (subject, body) = describe(locale, &calendar, *is_update, &sender)?;
        let media_type = match calendar.text("METHOD").as_str() {
            "CANCEL" => "text/calendar; method=CANCEL",
            "REPLY" => "text/calendar; method=REPLY",
            "COUNTER" => "text/calendar; method=COUNTER",
            "DECLINECOUNTER" => "text/calendar; method=DECLINECOUNTER",
            _ => "text/calendar; method=REQUEST",
        };
        let is_own = self.account.colleague(from).is_some_and(|owner| owner.id == sender.id);
        let mut header = quorumail_compose::Message::default()
            .from(&sender.display_name, if is_own { from.clone() } else { sender.address.to_string() })
            .to(&recipients)
            .subject(&subject)
            .message_id(format!("{id}@{host}"));
        if calendar.has("METHOD", "REPLY") {
            // RFC 3834 5: an answer needs no out-of-office reply.
            header = header.field("Auto-Submitted", "auto-replied");
        } else if let Some(uid) =
            failures::meeting_field(&calendar.uid()).filter(|_| !calendar.has("METHOD", "COUNTER"))
        {
            header = header.field(failures::MEETING_FIELD, uid);
        }
        let content = header.finish(
            *at,
            Part::multipart("alternative", [Part::text(&body), Part::encoded_text(media_type, text)]),
        );
        (!recipients.is_empty()).then_some(Mail { id, sender, recipients, subject, content })
    }

    /// Shows in the organizer's copy that its mail was refused. Only [`Error::Unavailable`] is worth a repetition.
    pub async fn refused(&self, mail: &Mail, reason: &str) -> Result<(), Error> {
        let failed = mail.recipients.iter().map(|to| (to.to_string(), failures::REFUSED, reason.to_owned()));
        self.record(mail, failed.collect()).await
    }

    /// Like [`Pending::refused`], for recipients that stay in the queue, each with the reason.
    pub async fn delayed(&self, mail: &Mail, waiting: &[(Address, String)]) -> Result<(), Error> {
        let failure = |(to, reason): &(Address, String)| failures::delay(to.to_string(), reason);
        self.record(mail, waiting.iter().map(failure).collect()).await
    }

    async fn record(&self, mail: &Mail, failed: Vec<failures::Failure>) -> Result<(), Error> {
        let Work::Send { calendar, .. } = &self.work else { return Ok(()) };
        let uid = quorumail_ical::parse(calendar)?.uid();
        failures::record(&self.account.of(&mail.sender), &uid, failed).await
    }

    /// Does the work that needs no mail, and removes the record. Call it once its mail has been accepted or refused.
    pub async fn finish(self) -> Result<(), Error> {
        // Any other error means that the event is gone.
        if let Work::Refresh { calendar_id, name, organizer } = &self.work
            && refresh(&self.account, calendar_id, name, *organizer).await == Err(Error::Unavailable)
        {
            return Err(Error::Unavailable);
        }
        let (condition, data) =
            (keys::unchanged(self.key.clone(), self.version), self.account.data_of(&self.account.user));
        let mut writes = vec![keys::delete(self.key)];
        if let Work::Send { parts: Some(parts), .. } = self.work
            && parts.is_last_use
        {
            writes.extend(parts.keys().map(keys::delete));
        }
        data.commit(vec![condition], writes).await?;
        Ok(())
    }
}

/// The subject and the text of a message.
fn describe(
    locale: &Locale,
    calendar: &Component,
    is_update: bool,
    sender: &MailboxRecord,
) -> Option<(String, String)> {
    let series = Series::new(calendar);
    let entry = series.master.or(calendar.entries().next())?;
    let name =
        if sender.display_name.is_empty() { sender.address.to_string() } else { sender.display_name.clone() };
    let answer = entry.get("ATTENDEE").map(itip::status).unwrap_or_default();
    let (prefix, action) = match (calendar.text("METHOD").as_str(), answer.as_str()) {
        ("CANCEL", _) => {
            (translate!(locale, "Cancelled:"), translate!(locale, "{name} has cancelled:", name))
        }
        ("REPLY", "ACCEPTED") => {
            (translate!(locale, "Accepted:"), translate!(locale, "{name} has accepted:", name))
        }
        ("REPLY", itip::DECLINED) => {
            (translate!(locale, "Declined:"), translate!(locale, "{name} has declined:", name))
        }
        ("REPLY", "TENTATIVE") => {
            (translate!(locale, "Tentative:"), translate!(locale, "{name} may attend:", name))
        }
        ("REPLY", _) => {
            (translate!(locale, "Answer:"), translate!(locale, "{name} has changed the answer to:", name))
        }
        ("COUNTER", _) => (
            translate!(locale, "New time proposed:"),
            translate!(locale, "{name} proposes a new time for:", name),
        ),
        ("DECLINECOUNTER", _) => {
            (translate!(locale, "New time declined:"), translate!(locale, "{name} keeps the time of:", name))
        }
        _ if is_update => {
            (translate!(locale, "Updated invitation:"), translate!(locale, "{name} has changed:", name))
        }
        _ => (translate!(locale, "Invitation:"), translate!(locale, "{name} has invited you to:", name)),
    };
    let title = Some(entry.text("SUMMARY"))
        .filter(|title| !title.is_empty())
        .unwrap_or_else(|| translate!(locale, "(no title)"));
    let mut body = format!("{action} {title}\n");
    body.extend(event::describe_in(locale, &series, entry).map(|time| {
        if series.recurs() {
            translate!(locale, "\nWhen: {time}, repeating", time)
        } else {
            translate!(locale, "\nWhen: {time}", time)
        }
    }));
    body.extend(
        entry.get("LOCATION").map(|place| translate!(locale, "\nWhere: {place}", place = place.text())),
    );
    let is_attendees = calendar.has("METHOD", "COUNTER") || calendar.has("METHOD", "REPLY");
    body.extend(
        entry
            .get(if is_attendees { "COMMENT" } else { "DESCRIPTION" })
            .map(|text| format!("\n\n{}", text.text())),
    );
    Some((format!("{prefix} {title:.200}"), body))
}

async fn refresh(owner: &Account, calendar_id: &str, name: &str, organizer: MailboxId) -> Result<(), Error> {
    let event =
        Arc::new(owner.open(&owner.user, Kind::Calendar, calendar_id).await?.get(name).await?.parse()?);
    let addresses = event.entries().flat_map(|entry| entry.all("ATTENDEE")).filter_map(Property::address);
    let mut attendees: Vec<_> = addresses.filter_map(|address| owner.colleague(&address)).collect();
    attendees.sort_by_key(|attendee| attendee.id);
    attendees.dedup_by_key(|attendee| attendee.id);
    // The name may by now hold an event that claims to be somebody else's.
    let named = event
        .entries()
        .find_map(|entry| entry.get("ORGANIZER"))
        .and_then(|one| owner.colleague(&one.address()?));
    if attendees.len() > MAX_REFRESHED_ATTENDEES || named.is_none_or(|named| named.id != organizer) {
        return Ok(());
    }
    for user in attendees {
        let (account, source) = (Account { user, ..owner.clone() }, Arc::clone(&event));
        let Some(place) = account.find_event(&event.uid()).await?.map(incoming::Place::of) else { continue };
        let copy = move |copy: Option<&Component>, person: &str, people: People<'_>| {
            let organizer = people.organizer(&source).filter(|organizer| organizer != person)?;
            let copy = copy.filter(|copy| !scheduling::is_marked(copy));
            let mut copy = copy.filter(|copy| people.organizer(copy) == Some(organizer))?.clone();
            itip::copy_attendees(&source, &mut copy, person, people);
            Some(copy)
        };
        if incoming::update(&place, incoming::Cause::Refresh, Arc::new(copy)).await == Err(Error::Unavailable)
        {
            return Err(Error::Unavailable);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_calendar_of_any_size_fits_into_records_that_are_no_work_of_their_own() {
        let (calendar, mut records) = ("€".repeat(MAX_RECORD_BYTES - 1), Vec::new());
        let parts = Parts::write(&calendar, &mut records);
        assert!(parts.keys().eq(records.iter().map(|record| record.key.clone())));
        assert!(parts.keys().all(|key| !key.starts_with(INVITATION_OUTBOX_PREFIX)));
        let values: Vec<&[u8]> = records.iter().filter_map(|record| record.value.as_deref()).collect();
        assert!(values.iter().all(|value| value.len() <= MAX_RECORD_BYTES));
        assert_eq!(values.concat(), calendar.as_bytes());
    }

    #[test]
    fn a_record_without_parts_is_read_and_written_as_by_an_older_node() {
        let json =
            r#"{"send":{"sender":1,"from":"o@x","recipients":[],"isUpdate":true,"calendar":"c","at":2}}"#;
        assert_eq!(serde_json::to_string(&serde_json::from_str::<Work>(json).unwrap()).unwrap(), json);
    }
}
