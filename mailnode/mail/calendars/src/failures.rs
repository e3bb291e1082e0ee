//! Shows in the organizer's copy of a meeting which attendees an invitation has not reached. RFC 6638 3.2.9.

use std::sync::Arc;

use mail_parser::MessageParser;
use quorumail_ical::{
    Component, Series,
    itip::{self, People},
};

use crate::{
    Account, Collection, Error,
    batch::Attempts,
    blocking,
    incoming::{self, Cause},
    now,
};

/// Has the UID of an invitation in hexadecimal digits, and comes back with the header in a bounce.
pub(crate) const MEETING_FIELD: &str = "X-Quorumail-Meeting";
/// A longer UID does not fit into a line. RFC 5322 2.1.1.
const MAX_UID_BYTES: usize = 400;
/// Bytes of a bounce that are examined. The report and the returned header come first.
const MAX_EXAMINED: usize = 256 << 10;
const MAX_FAILURES: usize = 100;

pub(crate) const INVALID_ADDRESS: &str = "3.7";
pub(crate) const UNDELIVERABLE: &str = "5.1";
pub(crate) const REFUSED: &str = "5.3";
/// Starts the reason of a delay, which has the status of a permanent failure. Stored events depend on these words.
const DELAY_PREFIX: &str = "the message was delayed: ";

/// An address, its `SCHEDULE-STATUS`, and the reason.
pub(crate) type Failure = (String, &'static str, String);

/// The failure of a recipient for whom a message waits in the queue. [`end_delay`] retracts it.
pub(crate) fn delay(address: String, reason: &str) -> Failure {
    (address, UNDELIVERABLE, format!("{DELAY_PREFIX}{reason}"))
}

/// Whether a stored failure is a [`delay`].
fn is_delay(status: &str, reason: &str) -> bool {
    status == UNDELIVERABLE && reason.starts_with(DELAY_PREFIX)
}

/// The value of [`MEETING_FIELD`].
pub(crate) fn meeting_field(uid: &str) -> Option<String> {
    (uid.len() <= MAX_UID_BYTES)
        .then(|| uid.bytes().flat_map(|byte| [byte >> 4, byte & 15]))
        .map(|digits| digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect())
}

fn meeting_of(message: &[u8]) -> Option<String> {
    let message = &message[..message.len().min(MAX_EXAMINED)];
    let start = memchr::memmem::find(message, MEETING_FIELD.as_bytes())? + MEETING_FIELD.len();
    let pairs = message[start..].strip_prefix(b":")?.trim_ascii_start().chunks(2).take(MAX_UID_BYTES);
    let bytes = pairs.map_while(|pair| u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok());
    String::from_utf8(bytes.collect()).ok()
}

/// A quick test for whether [`bounced`] may have something to do.
pub fn may_be_bounce(message: &[u8]) -> bool {
    meeting_of(message).is_some()
}

/// The recipients that a DSN reports as failed. RFC 3464 2.3.
fn failures_in(message: &[u8]) -> Vec<Failure> {
    let parsed = MessageParser::default().parse(&message[..message.len().min(MAX_EXAMINED)]);
    let report = parsed.iter().flat_map(|parsed| parsed.root().parts()).find(|part| {
        part.is_content_type("message", "delivery-status")
            || part.is_content_type("message", "global-delivery-status")
    });
    let Some(report) = report else { return Vec::new() };
    let text =
        String::from_utf8_lossy(&report.decoded()).replace('\r', "").replace("\n ", " ").replace("\n\t", " ");
    let failure = |block: &str| {
        let field = |name: &str| {
            let mut fields = block.lines().filter_map(|line| line.split_once(':'));
            fields
                .find(|(known, _)| known.eq_ignore_ascii_case(name))
                .map(|(_, value)| value.trim().to_owned())
        };
        let typed = |name: &str| Some(field(name)?.split_once(';')?.1.trim().to_owned());
        field("Action").filter(|action| action.eq_ignore_ascii_case("failed"))?;
        let address = typed("Original-Recipient").or_else(|| typed("Final-Recipient"))?;
        let status = field("Status").unwrap_or_default();
        // RFC 3463 3.2, 3.8.
        let code = match status.as_str() {
            "5.1.1" | "5.1.2" | "5.1.3" => INVALID_ADDRESS,
            status if status.starts_with("5.7.") => REFUSED,
            _ => UNDELIVERABLE,
        };
        Some((address.trim_matches(['<', '>']).to_owned(), code, typed("Diagnostic-Code").unwrap_or(status)))
    };
    text.split("\n\n").filter_map(failure).take(MAX_FAILURES).collect()
}

/// Records the failures in a DSN that was delivered to the user, if it is about an invitation of theirs.
pub async fn bounced(account: &Account, message: bytes::Bytes) -> Result<(), Error> {
    let Some(uid) = meeting_of(&message) else { return Ok(()) };
    let failures = blocking(move || Ok(failures_in(&message))).await?;
    record(account, &uid, failures).await
}

/// Records that a message from the user no longer waits for these recipients, if it is about a meeting of theirs.
pub async fn end_delay(
    sender: &Account,
    message: bytes::Bytes,
    recipients: Vec<String>,
) -> Result<(), Error> {
    let Some(message) = blocking(move || Ok(incoming::extract(&message))).await? else { return Ok(()) };
    let uid = message.uid();
    edit(sender, &uid, move |event, people| retract_delays(event, &message, &recipients, people)).await
}

/// If the meeting has changed since `message`, the delay is that of a later message, and stays.
fn retract_delays(event: &mut Component, message: &Component, recipients: &[String], people: People<'_>) {
    if !itip::is_current(event, message) {
        return;
    }
    for address in recipients {
        itip::retract_failure(event, &people.0(address), is_delay, people);
    }
}

/// Prepares an item of a backup. If it is a meeting that has been cancelled since, its answers no longer hold: its room
/// may be taken, for example.
pub(crate) async fn check_restored(calendar: &Collection, content: &mut String) -> Result<(), Error> {
    let event = content.contains("ATTENDEE").then(|| quorumail_ical::parse(content).ok()).flatten();
    let Some(mut event) = event.filter(|one| Series::new(one).span().end > now() && calendar.organizes(one))
    else {
        return Ok(());
    };
    let (account, mut cancelled) = (&calendar.account, Vec::new());
    for address in incoming::attendees(&event) {
        if let Some(user) = account.colleague(&address)
            && let Some((_, copy)) = account.of(&user).find_event(&event.uid()).await?
            && copy.parse()?.entries().all(|entry| entry.has("STATUS", "CANCELLED"))
        {
            cancelled.push(address);
        }
    }
    let (live, mut has_changed) =
        (event.entries_mut().filter(|entry| !entry.has("STATUS", "CANCELLED")), false);
    for attendee in live.flat_map(|entry| entry.all_mut("ATTENDEE")) {
        if attendee.address().is_some_and(|address| cancelled.contains(&address)) {
            attendee.set_parameter("PARTSTAT", Some(itip::NEEDS_ACTION));
            let reason = "this meeting was restored after its cancellation; change it to invite again";
            itip::set_failure(attendee, Some((UNDELIVERABLE, reason)));
            has_changed = true;
        }
    }
    if has_changed {
        *content = event.to_string();
    }
    Ok(())
}

pub(crate) async fn record(organizer: &Account, uid: &str, failures: Vec<Failure>) -> Result<(), Error> {
    if failures.is_empty() {
        return Ok(());
    }
    edit(organizer, uid, move |event, people| {
        for (address, status, reason) in &failures {
            itip::record_failure(event, &people.0(address), (*status, reason.as_str()), people);
        }
    })
    .await
}

/// Changes the user's copy of a meeting that they organize, if there is one.
async fn edit(
    organizer: &Account,
    uid: &str,
    change: impl Fn(&mut Component, People<'_>) + Send + Sync + 'static,
) -> Result<(), Error> {
    let mark = move |stored: Option<&Component>, person: &str, people: People<'_>| {
        let mut event = stored.filter(|stored| people.organizer(stored).as_deref() == Some(person))?.clone();
        change(&mut event, people);
        Some(event)
    };
    let mark: incoming::Apply = Arc::new(mark);
    let mut attempts = Attempts::default();
    while let Some(place) = incoming::organized(organizer, uid).await? {
        match incoming::update(&place, Cause::Refresh, Arc::clone(&mark)).await {
            Err(Error::Modified) => attempts.pause().await?,
            result => return result.map(drop),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples::{PEOPLE, meeting};

    /// The organizer's copy in which an invitation to `a@x` has this failure, and that invitation.
    fn failed((address, status, reason): Failure) -> (Component, Component) {
        let mut event = meeting("ORGANIZER:mailto:o@x");
        let mut messages = itip::invitations(None, Some(&mut event), "o@x", PEOPLE, 0).unwrap();
        itip::record_failure(&mut event, &address, (status, reason.as_str()), PEOPLE);
        (event, messages.remove(0).calendar)
    }

    fn status(event: &Component) -> &str {
        let attendee = PEOPLE.attendee(event.entries().next().unwrap(), "a@x").unwrap();
        attendee.parameter("SCHEDULE-STATUS").unwrap()
    }

    #[test]
    fn a_delay_ends_with_the_delivery_to_that_attendee() {
        let (mut event, invitation) = failed(delay("a@x".to_owned(), "over the limit"));
        retract_delays(&mut event, &invitation, &["b@x".to_owned()], PEOPLE);
        assert_eq!(status(&event), UNDELIVERABLE);
        retract_delays(&mut event, &invitation, &["a@x".to_owned()], PEOPLE);
        assert_eq!(status(&event), "1.1");
        assert!(!event.to_string().contains("X-QUORUMAIL-REASON"));
    }

    #[test]
    fn a_late_delivery_retracts_neither_a_bounce_nor_the_delay_of_a_later_change() {
        let bounced = failed(("a@x".to_owned(), UNDELIVERABLE, "5.2.2".to_owned()));
        let mut changed = failed(delay("a@x".to_owned(), "over the limit"));
        changed.0.entries_mut().for_each(|entry| entry.set_text("SUMMARY", "new"));
        for (mut event, invitation) in [bounced, changed] {
            retract_delays(&mut event, &invitation, &["a@x".to_owned()], PEOPLE);
            assert_eq!(status(&event), UNDELIVERABLE);
        }
    }

    #[test]
    fn a_bounce_names_its_meeting_and_the_recipients_that_failed_but_not_those_that_are_delayed() {
        let message = format!(
            "Content-Type: multipart/report; report-type=delivery-status; boundary=b\n\n\
             --b\nContent-Type: text/plain\n\nSorry\n\
             --b\nContent-Type: message/delivery-status\n\nReporting-MTA: dns; mx\n\n\
             Final-Recipient: rfc822; gone@x\nAction: failed\nStatus: 5.1.1\n\
             Diagnostic-Code: smtp; 550 no\n such user\n\n\
             Final-Recipient: rfc822; slow@x\nAction: delayed\nStatus: 4.4.1\n\n\
             Original-Recipient: rfc822; <old@x>\nfinal-recipient: rfc822; new@x\nACTION: Failed\nStatus: 5.2.2\n\
             --b\nContent-Type: text/rfc822-headers\n\n{MEETING_FIELD}: {}\nSubject: Invitation\n--b--\n",
            meeting_field("ü one").unwrap()
        );
        let message = message.replace('\n', "\r\n").into_bytes();
        assert_eq!(meeting_of(&message).as_deref(), Some("ü one"));
        let expected = [("gone@x", INVALID_ADDRESS, "550 no such user"), ("old@x", UNDELIVERABLE, "5.2.2")];
        assert_eq!(
            failures_in(&message),
            expected.map(|(address, status, reason)| (address.to_owned(), status, reason.to_owned()))
        );
        assert!(!may_be_bounce(MEETING_FIELD.as_bytes()) && failures_in(b"").is_empty());
    }
}
