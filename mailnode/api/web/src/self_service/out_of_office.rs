//! The out-of-office reply. JMAP's VacationResponse is the same setting.

use askama::Template;
use jiff::{
    civil::DateTime,
    tz::{Offset, TimeZone},
};
use quorumail_access::{
    auto_reply::{self, OutOfOffice},
    groups,
};
use quorumail_store::{RecordWrite, Timestamp};
use serde::Deserialize;

use super::forms::{Choice, choices};
use crate::portal::{
    Layout, PageError, PageResult, Submitted, Visit, done, format, render, render_with_status,
};

pub(super) const PATH: &str = "/account/out-of-office";
const TITLE: &str = "Out of office";
/// The offset that the user last chose, in minutes east of UTC.
const OFFSET_KEY: &str = "account/utc-offset";
/// In place of an offset: the user's time zone, with its summer time.
const OWN_ZONE: i32 = 9999;
/// The offsets in use that are no whole hours, in minutes.
const ODD_OFFSETS: [i32; 13] = [-570, -210, -150, 210, 270, 330, 345, 390, 525, 570, 630, 765, 825];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Form {
    enabled: bool,
    start: String,
    end: String,
    offset: i32,
    subject: String,
    text: String,
}

#[derive(Template)]
#[template(path = "self_service/out_of_office.html")]
struct Page {
    layout: Layout,
    form: Form,
    may_send: bool,
}

impl Page {
    fn new(visit: &Visit, layout: Layout, form: Form) -> Self {
        Self { layout, form, may_send: visit.user.account.permissions.send }
    }

    fn offsets(&self) -> Vec<Choice> {
        let mut all: Vec<i32> = (-12..=14).map(|hours| hours * 60).chain(ODD_OFFSETS).collect();
        all.sort_unstable();
        all.splice(..0, own_zone().map(|_| OWN_ZONE));
        let label = |minutes: i32| match minutes {
            OWN_ZONE => own_zone().unwrap_or_default(),
            0 => "UTC".to_owned(),
            _ => format!(
                "UTC{}{:02}:{:02}",
                if minutes < 0 { '-' } else { '+' },
                minutes.abs() / 60,
                minutes.abs() % 60
            ),
        };
        choices(all.into_iter().map(|minutes| (minutes, label(minutes))), &self.form.offset.to_string())
    }
}

pub(super) async fn show(visit: Visit) -> PageResult {
    let data = visit.data();
    if !data.is_available() {
        return Err(PageError::unavailable());
    }
    let (reply, saved) =
        tokio::try_join!(auto_reply::get(&data, &visit.user.account), data.get(&[OFFSET_KEY]))?;
    let offset = saved.first().and_then(|record| str::from_utf8(&record.value).ok()?.parse().ok());
    let offset = offset.filter(|saved| *saved != OWN_ZONE).or(own_zone().map(|_| OWN_ZONE)).unwrap_or(0);
    let local = |time: Option<Timestamp>| time.and_then(|time| to_local(time, offset)).unwrap_or_default();
    // Once its period is over, the reply is off as far as the user is concerned.
    let enabled = reply.enabled && reply.end.is_none_or(|end| groups::now() < end);
    let form = Form {
        enabled,
        start: local(reply.start),
        end: local(reply.end),
        offset,
        subject: reply.subject,
        text: reply.text,
    };
    Ok(render(&Page::new(&visit, visit.layout(TITLE, PATH), form)))
}

pub(super) async fn save(Submitted(visit, form): Submitted<Form>) -> PageResult {
    match store(&visit, &form).await {
        Ok(state) => Ok(done(PATH, &format!("Saved. Your out-of-office reply: {state}."))),
        Err(error) => {
            let layout = visit.layout(TITLE, PATH).with_error(error.text);
            Ok(render_with_status(error.status, &Page::new(&visit, layout, form)))
        }
    }
}

/// Returns the new state in words.
async fn store(visit: &Visit, form: &Form) -> Result<String, PageError> {
    let (data, account, now) = (visit.data(), &visit.user.account, groups::now());
    let (current, text) = (auto_reply::get(&data, account).await?, form.text.trim().replace("\r\n", "\n"));
    let reply = OutOfOffice {
        enabled: form.enabled,
        start: from_local(&form.start, form.offset)?,
        end: from_local(&form.end, form.offset)?,
        subject: format::one_line(&form.subject, usize::MAX),
        // An HTML version from a mail program stays as long as it says the same.
        html: if current.text.trim().replace("\r\n", "\n") == text { current.html } else { String::new() },
        text,
    };
    if reply.enabled && reply.text.is_empty() && reply.html.is_empty() {
        return Err(PageError::invalid("Write the text of the reply."));
    }
    if reply.enabled && reply.end.is_some_and(|end| end <= now) {
        return Err(PageError::invalid("The end is in the past. Choose a later one, or leave it empty."));
    }
    let state = super::overview::absence(&reply, now);
    auto_reply::set(&data, account, reply).await?;
    let value = Some(form.offset.to_string().into());
    data.commit(Vec::new(), vec![RecordWrite { key: OFFSET_KEY.to_owned(), value, version: 0 }]).await?;
    Ok(state)
}

fn own_zone() -> Option<String> {
    crate::locale::current().zone().iana_name().filter(|name| *name != "UTC").map(str::to_owned)
}

fn zone(offset_minutes: i32) -> Option<TimeZone> {
    if offset_minutes == OWN_ZONE {
        return Some(crate::locale::current().zone().clone());
    }
    Offset::from_seconds(offset_minutes.checked_mul(60)?).ok().map(TimeZone::fixed)
}

/// The value of a `datetime-local` field.
fn to_local(time: Timestamp, offset_minutes: i32) -> Option<String> {
    let local = zone(offset_minutes)?.to_datetime(jiff::Timestamp::from_millisecond(time.0).ok()?);
    Some(local.strftime("%Y-%m-%dT%H:%M").to_string())
}

fn from_local(text: &str, offset_minutes: i32) -> Result<Option<Timestamp>, PageError> {
    if text.trim().is_empty() {
        return Ok(None);
    }
    let parse = || zone(offset_minutes)?.to_timestamp(text.trim().parse::<DateTime>().ok()?).ok();
    let time =
        parse().ok_or_else(|| PageError::invalid("Enter a date and a time, such as 2027-07-01 09:00."))?;
    Ok(Some(Timestamp(time.as_millisecond())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_read_and_shown_in_the_chosen_offset() {
        let time = from_local("1970-01-02T05:30", 330).unwrap().unwrap();
        assert_eq!(time, Timestamp(86_400_000));
        assert_eq!(to_local(time, -60).unwrap(), "1970-01-01T23:00");
        assert_eq!(from_local(" ", 0), Ok(None));
        assert!(
            from_local("2027-02-30T00:00", 0).is_err() && from_local("2027-01-01T00:00", i32::MAX).is_err()
        );
    }
}
