//! Brings published notices to all users: as a banner in webmail and, if staff ask for it, by mail.

use std::collections::BTreeSet;

use jiff::{SignedDuration, Timestamp, tz::TimeZone};
use serde_json::{Value, json};

use super::{
    Incident, NoticeKind, Phase, digest,
    incident::short_line,
    notices,
    public::{Event, Stage},
    stored,
};
use crate::{
    Desk, DeskError,
    audit::{self, Entry},
    outbox::{self, Mail},
    platform::Version,
    records::{Batch, retry},
};

/// The state document with the incidents that are mailed to all users. It can be written without a quorum.
const MAILED: &str = "mailed-incidents";
/// The record that JMAP's `Notice/get` returns.
const BANNER: &str = "banner";
const MAX_BANNERS: usize = 3;
const MAX_BANNER_CHARS: usize = 300;
/// How long before its start maintenance gets a banner.
const ADVANCE_NOTICE: SignedDuration = SignedDuration::from_hours(72);
/// Recipients of one message, and of one tick.
const PER_MESSAGE: usize = 100;
const PER_TICK: usize = 1000;

async fn load(desk: &Desk) -> Result<(BTreeSet<String>, Option<Version>), DeskError> {
    let (text, version) = desk.platform.load_state(MAILED).await?.unzip();
    Ok((text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default(), version))
}

async fn update(desk: &Desk, change: impl Fn(&mut BTreeSet<String>) -> bool) -> Result<(), DeskError> {
    retry(|| async {
        let (mut names, version) = load(desk).await?;
        if change(&mut names) {
            desk.platform.save_state(MAILED, &json!(names).to_string(), version).await?;
        }
        Ok(())
    })
    .await
}

/// Mails the latest published notice of an incident to all users, and each later one.
pub async fn mail_all(desk: &Desk, actor: &str, name: &str) -> Result<(), DeskError> {
    if super::get(desk, name).await?.published().next().is_none() {
        return Err(DeskError::Invalid("Publish a notice first.".to_owned()));
    }
    update(desk, |names| names.insert(name.to_owned())).await?;
    audit::log_or_defer(desk, Entry::new(actor, "incident.mail-users", name)).await;
    super::update(desk, name, |incident| {
        incident.note(&format!("{actor} chose to mail the notices to all users."), Timestamp::now());
        Ok(())
    })
    .await
    .map(drop)
}

/// Whether [`mail_all`] is in force.
pub async fn is_mailed(desk: &Desk, name: &str) -> Result<bool, DeskError> {
    Ok(load(desk).await?.0.contains(name))
}

pub(crate) async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let (names, _) = load(desk).await?;
    let mut incidents: Vec<_> = stored(desk).await?.into_iter().map(Incident::from).collect();
    incidents.sort_by_key(|incident| (incident.is_maintenance(), incident.started()));
    let banners: Vec<_> =
        incidents.iter().filter_map(|one| banner(&desk.time_zone(), one, now)).take(MAX_BANNERS).collect();
    if desk.records().get::<Vec<Value>>(BANNER).await?.map(|stored| stored.value).unwrap_or_default()
        != banners
    {
        let mut batch = Batch::new();
        batch.put(BANNER, &banners);
        desk.records().commit(batch).await?;
    }
    for name in &names {
        let is_finished = match incidents.iter().find(|incident| incident.name == *name) {
            Some(incident) => {
                mail(desk, incident).await?
                    && incident.status.phase > Phase::Summarize
                    && !incident.is_planned()
            }
            None => true,
        };
        if is_finished {
            update(desk, |names| names.remove(name)).await?;
        }
    }
    Ok(())
}

/// `title` and `text` are English. `parts` lets webmail write both in the user's language and time zone.
pub(super) fn banner(zone: &TimeZone, incident: &Incident, now: Timestamp) -> Option<Value> {
    let event = Event::of(incident).filter(|event| {
        !event.stage.is_over() && event.stage != Stage::Monitoring && event.start < now + ADVANCE_NOTICE
    })?;
    let local = |at: Timestamp| at.to_zoned(zone.clone()).strftime("%-d %b, %H:%M %Z").to_string();
    let when = match incident.window() {
        Some((start, end)) => format!("Maintenance from {} to {}.", local(start), local(end)),
        None => format!("Since {}.", local(event.start)),
    };
    let latest = event.updates.first().map_or("", |(_, text)| text);
    let text = short_line(&format!("{when} {latest}"), MAX_BANNER_CHARS);
    let is_titled_by_staff = incident.is_maintenance() || incident.published().next().is_some();
    let components: Vec<&str> = event.components.iter().map(|component| component.as_str()).collect();
    let parts = json!({
        "components": (!is_titled_by_staff).then_some(components),
        "start": incident.window().map_or(event.start, |(start, _)| start).to_string(),
        "end": incident.window().map(|(_, end)| end.to_string()),
        "update": short_line(latest, MAX_BANNER_CHARS),
    });
    let id = digest(&[&event.id, &event.updated.to_string(), &text]);
    Some(json!({"id": id, "title": event.title, "text": text, "parts": parts}))
}

/// Continues with the latest notice: those that an outage held back are out of date. Returns whether all users have it.
async fn mail(desk: &Desk, incident: &Incident) -> Result<bool, DeskError> {
    let mut all = incident.status.notices.iter().enumerate();
    let Some((index, notice)) = all.rfind(|(_, notice)| notice.kind != NoticeKind::Opened) else {
        return Ok(true);
    };
    let key =
        format!("{}users-{index}-{}", notices::marker_prefix(&incident.name), notice.time.0.as_second());
    let (last, version) =
        desk.records().get::<String>(&key).await?.map(|stored| (stored.value, stored.version)).unzip();
    let resources = desk.platform.desk_resources().await?;
    let active = resources.mailboxes.iter().filter(|one| !one.spec.suspended && one.spec.permissions.receive);
    let users: Vec<String> = active
        .map(|one| &one.spec.address)
        .filter(|address| {
            Some(*address) > last.as_ref() && desk.covers(address) && *address != desk.address()
        })
        .filter(|address| !desk.spec().notifications.mail.contains(address))
        .take(PER_TICK)
        .cloned()
        .collect();
    let Some(last) = users.last() else { return Ok(true) };
    let mut batch = Batch::new();
    batch.expect(&key, version).put(&key, last);
    // The recipients are only in the envelope.
    let locale = desk.locale(quorumail_locale::Preferences::default());
    let text = notices::body_in(&locale, desk, incident, notice);
    let mail = Mail::automatic(desk.address(), notices::subject_in(&locale, notice), text);
    for to in users.chunks(PER_MESSAGE) {
        outbox::enqueue_to(&mut batch, desk, &mail, to, None);
    }
    desk.records().commit(batch).await.map(|()| false)
}
