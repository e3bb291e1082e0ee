//! Delivers the notices of incidents: to webhooks at once, and by mail as soon as the mail cluster accepts it.

use std::fmt::Write as _;

use futures::StreamExt as _;
use jiff::{SignedDuration, Timestamp};
use quorumail_crds::mailincident::{Delivery, DeliveryState, MAX_TITLE, Notice, NoticeKind};
use quorumail_locale::{Locale, translate};
use serde_json::json;

use super::{
    Incident, current,
    incident::{short_line, time},
    stored, update,
    webhook::{self, Failure, Reach},
};
use crate::{
    Desk, DeskError, Scope,
    outbox::{self, Mail},
    records::Batch,
};

/// Seconds to wait after each failed call of a webhook. After the last, the delivery is given up.
const BACKOFF: [i64; 8] = [5, 15, 60, 120, 300, 900, 1800, 3600];
/// Webhooks that are called at a time.
const CONCURRENCY: usize = 10;

/// Saves what has changed with time or with the spec, and calls the webhooks that are due. Needs no quorum.
pub(crate) async fn tick(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let (mut result, mut due) = (Ok(()), Vec::new());
    for resource in stored(desk).await? {
        let incident = current(desk, &resource, now);
        if resource.status.as_ref() != Some(&incident.status) {
            result = result.and(update(desk, &incident.name, |_| Ok(())).await.map(drop));
        }
        due.extend(due_webhooks(&incident, now).into_iter().map(|place| (incident.name.clone(), place)));
    }
    let calls = futures::stream::iter(due).map(|(name, place)| call(desk, name, place, now));
    let results: Vec<_> = calls.buffer_unordered(CONCURRENCY).collect().await;
    results.into_iter().fold(result, Result::and)
}

/// Indexes of a notice and of one of its deliveries.
type Place = (usize, usize);

fn pending(incident: &Incident) -> impl Iterator<Item = (Place, &Delivery)> {
    let all = incident.status.notices.iter().enumerate().flat_map(|(n, notice)| {
        notice.deliveries.iter().enumerate().map(move |(d, delivery)| ((n, d), delivery))
    });
    all.filter(|(_, delivery)| delivery.state == DeliveryState::Pending)
}

fn delivery(incident: &mut Incident, (notice, delivery): Place) -> Option<&mut Delivery> {
    incident.status.notices.get_mut(notice)?.deliveries.get_mut(delivery)
}

/// For each webhook its oldest pending notice, so that notices arrive in order.
pub(super) fn due_webhooks(incident: &Incident, now: Timestamp) -> Vec<Place> {
    let (mut seen, mut due) = (Vec::new(), Vec::new());
    for (place, delivery) in pending(incident) {
        let Some(webhook) = delivery.webhook.as_ref().filter(|webhook| !seen.contains(webhook)) else {
            continue;
        };
        seen.push(webhook);
        let wait = BACKOFF.iter().take(delivery.attempts as usize).next_back().copied().unwrap_or(0);
        let wait = SignedDuration::from_secs(wait);
        if delivery.time.as_ref().is_none_or(|last| now.duration_since(last.0) >= wait) {
            due.push(place);
        }
    }
    due
}

async fn call(desk: &Desk, name: String, place: Place, now: Timestamp) -> Result<(), DeskError> {
    // The attempt is saved first, so a status that cannot be written does not flood the receiver.
    let mut claimed = None;
    let incident = update(desk, &name, |incident| {
        let is_due = due_webhooks(incident, now).contains(&place);
        claimed = delivery(incident, place).filter(|_| is_due).and_then(|delivery| {
            (delivery.attempts, delivery.time) = (delivery.attempts.saturating_add(1), Some(time(now)));
            delivery.webhook.clone()
        });
        Ok(())
    })
    .await?;
    let Some(webhook) = claimed else { return Ok(()) };
    let result = post(desk, &webhook, &incident, place.0).await;
    if let Err(Failure::Temporary(error) | Failure::Permanent(error)) = &result {
        tracing::warn!(incident = name, webhook, error, "failed to deliver a notice to a webhook");
    }
    let record = |incident: &mut Incident| {
        if let Some(delivery) = delivery(incident, place) {
            conclude(delivery, &result);
        }
        Ok(())
    };
    update(desk, &name, record).await.map(drop)
}

pub(super) fn conclude(delivery: &mut Delivery, result: &Result<(), Failure>) {
    let (state, error) = match result {
        Ok(()) => (DeliveryState::Sent, None),
        Err(Failure::Temporary(error)) if delivery.attempts as usize <= BACKOFF.len() => {
            (DeliveryState::Pending, Some(error))
        }
        Err(Failure::Temporary(error) | Failure::Permanent(error)) => (DeliveryState::Failed, Some(error)),
    };
    (delivery.state, delivery.error) = (state, error.map(|error| short_line(error, MAX_TITLE)));
}

async fn post(desk: &Desk, name: &str, incident: &Incident, index: usize) -> Result<(), Failure> {
    let found = desk.spec().notifications.webhooks.iter().find(|webhook| webhook::name(webhook) == name);
    let found = found.ok_or_else(|| Failure::Permanent("the desk no longer has this webhook".to_owned()))?;
    let url = desk.platform.secret(&found.url_secret_ref).await;
    let url = url.map_err(|error| Failure::Temporary(error.to_string()))?;
    let notice = &incident.status.notices[index];
    let card = super::teams::card(&url, &subject(notice), &body(desk, incident, notice));
    let json = card.map_or_else(|| payload(desk, incident, index), |card| card.to_string());
    webhook::post(&url, json, if desk.scope == Scope::Cluster { Reach::Anywhere } else { Reach::PublicOnly })
        .await
}

/// Hands pending notices to the outbox. A marker in the same batch makes sure that each is mailed once.
pub(crate) async fn mail_tick(desk: &Desk, _: Timestamp) -> Result<(), DeskError> {
    // `tick` saves the notices of a new incident first; until then, their times may still change.
    for incident in stored(desk).await?.into_iter().map(Incident::from) {
        let by_mail = pending(&incident).filter(|(_, delivery)| delivery.webhook.is_none());
        for place in by_mail.map(|(place, _)| place).collect::<Vec<_>>() {
            let result = match mail(desk, &incident, place.0).await {
                Ok(()) | Err(DeskError::Conflict(_)) => Ok(()),
                Err(DeskError::Invalid(error)) => Err(Failure::Permanent(error)),
                Err(error) => return Err(error),
            };
            let record = |incident: &mut Incident| {
                if let Some(delivery) = delivery(incident, place) {
                    delivery.time = Some(time(Timestamp::now()));
                    conclude(delivery, &result);
                }
                Ok(())
            };
            update(desk, &incident.name, record).await?;
        }
    }
    Ok(())
}

async fn mail(desk: &Desk, incident: &Incident, index: usize) -> Result<(), DeskError> {
    let (notice, recipients) = (&incident.status.notices[index], &desk.spec().notifications.mail);
    if recipients.is_empty() {
        return Err(DeskError::Invalid("the desk no longer has addresses to notify".to_owned()));
    }
    let marker = format!("{}{index}-{}", marker_prefix(&incident.name), notice.time.0.as_second());
    let mut batch = Batch::new();
    batch.expect(&marker, None).put(&marker, &true);
    let (subject, text) = (subject(notice), body(desk, incident, notice));
    // One mail each: the recipients need not know each other.
    for recipient in recipients {
        let mail = Mail {
            to: vec![recipient.clone()],
            subject: subject.clone(),
            text: text.clone(),
            ..Default::default()
        };
        outbox::enqueue(&mut batch, desk, Mail { kind: outbox::Kind::Automatic, ..mail });
    }
    desk.records().commit(batch).await
}

/// Prefix of the records that mark an incident's notices as mailed.
pub(super) fn marker_prefix(name: &str) -> String {
    format!("incident-mailed/{name}/")
}

fn subject(notice: &Notice) -> String {
    subject_in(&Locale::default(), notice)
}

pub(super) fn subject_in(locale: &Locale, notice: &Notice) -> String {
    let headline = &notice.headline;
    match notice.kind {
        NoticeKind::Opened => format!("Incident opened: {headline}"),
        NoticeKind::Update => translate!(locale, "Incident: {headline}", headline),
        NoticeKind::Summary => translate!(locale, "Resolved: {headline}", headline),
        NoticeKind::Maintenance => translate!(locale, "Planned maintenance: {headline}", headline),
    }
}

fn link(desk: &Desk, incident: &Incident, notice: &Notice) -> Option<String> {
    let url = match notice.kind {
        NoticeKind::Opened => desk.url(&format!("/incidents/{}", incident.name)),
        _ => desk.url("/status/"),
    };
    url.starts_with("http").then_some(url)
}

/// The text for staff and their chats.
fn body(desk: &Desk, incident: &Incident, notice: &Notice) -> String {
    body_in(&Locale::default().in_zone(desk.time_zone()), desk, incident, notice)
}

/// Mail may arrive long after it was written, so the text states its time.
pub(super) fn body_in(locale: &Locale, desk: &Desk, incident: &Incident, notice: &Notice) -> String {
    let local = |at: Timestamp| locale.time(at.as_millisecond());
    let mut text = translate!(
        locale,
        "{text}\n\nAffected: {services}\nStart: {time}\n",
        text = notice.text,
        services = super::incident::labels_in(locale, incident.components()),
        time = local(incident.started()),
    );
    text.extend(match (notice.kind, &notice.estimate) {
        (NoticeKind::Summary, _) => {
            incident.ended().map(|end| translate!(locale, "End: {time}\n", time = local(end)))
        }
        (_, estimate) => {
            estimate.as_ref().map(|end| translate!(locale, "Expected end: {time}\n", time = local(end.0)))
        }
    });
    text += &translate!(locale, "Written: {time}\n", time = local(notice.time.0));
    if let Some(url) = link(desk, incident, notice) {
        let _ = writeln!(text, "\n{url}");
    }
    text.trim_start().to_owned()
}

/// Slack, Mattermost and Rocket.Chat show `text` and ignore the rest.
fn payload(desk: &Desk, incident: &Incident, index: usize) -> String {
    let notice = &incident.status.notices[index];
    let text = format!("{}\n{}", subject(notice), body(desk, incident, notice).trim_end());
    json!({
        // Slack reads <...> as a mention or a link.
        "text": text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;"),
        "notice": {
            "id": format!("{}/{}/{index}", desk.namespace(), incident.name),
            "incident": incident.name,
            "kind": notice.kind,
            "time": notice.time,
            "headline": notice.headline,
            "message": notice.text,
            "components": incident.components(),
            "started": incident.started(),
            "estimate": notice.estimate,
            "url": link(desk, incident, notice),
        },
    })
    .to_string()
}
