//! `Invitation/get` and `Invitation/set`: an invitation in a message, compared with the user's calendars.

use quorumail_calendars::{Account, Error, MAX_ITEM_BYTES, blocking, free_busy::Listed, incoming, now};
use quorumail_ical::{
    Component, Series, Zone,
    event::When,
    itip::{self, People},
    time::DAY,
};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{begin, require_space, zone};
use crate::{
    args::{Args, MethodResult},
    blobs,
    call::Call,
    error::MethodError,
};

/// How far ahead a series is compared with the calendars.
const CONFLICT_DAYS: i64 = 92;
const MAX_CONFLICTS: usize = 5;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(super) enum Answer {
    Accepted,
    Tentative,
    Declined,
}

impl Answer {
    pub(super) fn status(self) -> &'static str {
        match self {
            Self::Accepted => "ACCEPTED",
            Self::Tentative => "TENTATIVE",
            Self::Declined => itip::DECLINED,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Request {
    /// A `text/calendar` part of a message in the user's own account.
    blob_id: String,
    #[serde(default)]
    time_zone: String,
    answer: Option<Answer>,
}

/// `None` unless the part is a request to attend an event, in a message outside of Junk.
async fn read(call: &Call<'_>, blob_id: &str) -> Result<Option<Component>, MethodError> {
    let mail = call.account(&crate::account::account_id(&call.user.account)).await?;
    let blob = blobs::find(&mail, blob_id).await?.ok_or(Error::NotFound)?;
    if mail.folder_by_role("junk").is_some_and(|junk| blob.folder() == Some(junk.folder.id)) {
        return Ok(None);
    }
    let _reservation = call.jmap.memory().load(blob.stored_size(), 2).await?;
    let content =
        blob.load().await?.filter(|content| content.len() <= MAX_ITEM_BYTES).ok_or(Error::NotFound)?;
    let invitation = blocking(move || Ok(incoming::parse(&quorumail_ical::decode(&content)))).await?;
    Ok(invitation.filter(|invitation| {
        invitation.has("METHOD", "REQUEST") && invitation.entries().all(|entry| entry.name == "VEVENT")
    }))
}

pub(crate) async fn get(call: &mut Call<'_>, args: Args) -> MethodResult {
    let (account, request): (_, Request) = begin(call, args).await?;
    let Some(invitation) = read(call, &request.blob_id).await? else { return Ok(json!({"state": "none"})) };
    let (stored, viewer) = (account.find_event(&invitation.uid()).await?, zone(&request.time_zone));
    let (user, zone, uid) = (account.clone(), viewer.clone(), invitation.uid());
    let (state, answer, periods) = blocking(move || {
        let (state, answer) =
            compare(&user, &invitation, stored.map(|(_, item)| item.parse()).transpose()?.as_ref());
        let series = Series::new(&invitation);
        let start = series.span().start.max(now());
        let periods: Vec<_> = series
            .occurrences(&(start..start + CONFLICT_DAYS * DAY), &zone)
            .iter()
            .map(|one| (one.start, one.end))
            .collect();
        Ok((state, answer, periods))
    })
    .await?;
    let conflicts =
        if state == "open" { conflicts(&account, uid, periods, &viewer).await? } else { Vec::new() };
    Ok(json!({"state": state, "answer": answer, "conflicts": conflicts}))
}

/// Whether the invitation can be answered, and the user's answer so far.
fn compare(
    account: &Account,
    invitation: &Component,
    stored: Option<&Component>,
) -> (&'static str, Option<String>) {
    let canonical = |address: &str| account.canonical(address);
    let (people, person) = (People(&canonical), canonical(&account.user.address.to_string()));
    let organizer = people.organizer(invitation);
    if organizer.as_ref().is_none_or(|organizer| *organizer == person) {
        return ("none", None);
    }
    let Some(stored) = stored else { return ("open", None) };
    let (series, invited) = (Series::new(stored), Series::new(invitation));
    let key = itip::keys_in(stored, invitation).into_iter().next().flatten();
    let entry = key.map_or_else(|| series.master.cloned(), |key| series.instance(key));
    // The event or the occurrence is new to the calendar, and the organizer is not authenticated.
    let Some(entry) = entry.filter(|_| people.organizer(stored) == organizer) else {
        return ("different", None);
    };
    let period = |series: &Series<'_>, entry: Option<&Component>| {
        series.first_of(entry?, &Zone::UTC).map(|first| (first.start, first.end))
    };
    let state = if entry.has("STATUS", "CANCELLED") || key.is_some_and(|key| series.excluded().contains(&key))
    {
        "cancelled"
    } else if period(&series, Some(&entry))
        != period(&invited, invited.master.or(invitation.entries().next()))
    {
        "different"
    } else {
        "open"
    };
    (state, people.status(&entry, &person))
}

/// The first other events that overlap these periods, which are in order.
async fn conflicts(
    account: &Account,
    uid: String,
    periods: Vec<(i64, i64)>,
    viewer: &Zone,
) -> Result<Vec<Value>, Error> {
    let Some((first, last)) = periods.first().zip(periods.last()) else { return Ok(Vec::new()) };
    let (range, zone, mut found) = (first.0..last.1, viewer.clone(), Vec::new());
    let conflict = move |listed: &Listed<'_>| {
        let busy = listed.busy().filter(|_| listed.occurrence.entry.uid() != uid)?;
        let title = format!("{:.200}", listed.occurrence.entry.text("SUMMARY"));
        let overlaps = periods.iter().any(|(start, end)| *start < busy.end && busy.start < *end);
        overlaps.then(|| (busy.start, json!({"title": title, "when": When::of(listed.occurrence, &zone)})))
    };
    for calendar in account.blocking_calendars().await? {
        found.extend(calendar.occurrences(&range, viewer, conflict.clone()).await?);
    }
    found.sort_by_key(|(start, _)| *start);
    Ok(found.into_iter().take(MAX_CONFLICTS).map(|(_, conflict)| conflict).collect())
}

pub(crate) async fn set(call: &mut Call<'_>, args: Args) -> MethodResult {
    let (account, request): (_, Request) = begin(call, args).await?;
    require_space(call)?;
    let answer = request.answer.ok_or_else(|| MethodError::invalid_arguments("answer is missing"))?;
    let invitation =
        read(call, &request.blob_id).await?.ok_or(Error::Forbidden("this invitation cannot be answered"))?;
    incoming::answer(&account, invitation, answer.status()).await?;
    Ok(json!({"answer": answer.status()}))
}
