//! Turns the notifications of Alertmanager's webhook (version 4) into incidents.
//!
//! Alertmanager repeats notifications, and each of its replicas may send the same one. An alert is identified by its
//! labels and its start, and belongs to one incident.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorumail_crds::{
    MailIncidentSpec,
    mailincident::{Alert, MAX_ALERTS, MAX_TEXT, MAX_TITLE, Source},
};
use serde::Deserialize;

use super::{
    Incident, create_once, desk_name, digest,
    incident::{short_line, shorten, time},
    list,
    steps::invalid,
    update,
};
use crate::{Desk, DeskError};

/// With this many unresolved incidents from alerts, further alerts join the newest.
const MAX_ONGOING: usize = 10;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Notification {
    #[serde(default)]
    group_key: String,
    alerts: Vec<ReportedAlert>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ReportedAlert {
    status: String,
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: Option<BTreeMap<String, String>>,
    starts_at: Timestamp,
}

impl ReportedAlert {
    fn annotation(&self, name: &str) -> Option<&str> {
        Some(self.annotations.as_ref()?.get(name)?.as_str())
    }

    fn record(&self, group: &str) -> Alert {
        let labels: Vec<&str> = self.labels.iter().flat_map(|(name, value)| [&**name, &**value]).collect();
        let name = self.labels.get("alertname").map(String::as_str);
        let words = [name, self.annotation("summary")].into_iter().flatten().collect::<Vec<_>>().join(": ");
        let summary = Some(short_line(&words, MAX_TITLE)).filter(|summary| !summary.is_empty());
        Alert {
            fingerprint: digest(&labels),
            group: group.to_owned(),
            summary: summary.unwrap_or_else(|| "Alert without a name".to_owned()),
            // RFC 3339 has no years before 0.
            started: time(self.starts_at.max(Timestamp::UNIX_EPOCH)),
            firing: self.status == "firing",
        }
    }

    fn details(&self) -> String {
        let labels: Vec<_> = self.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let labels = format!("Labels: {}", labels.join(", "));
        let lines = [self.annotation("description"), self.annotation("runbook_url"), Some(&labels)];
        shorten(&lines.into_iter().flatten().collect::<Vec<_>>().join("\n"), MAX_TEXT)
    }
}

/// Whether `presented` is the desk's token. `NotFound` if the desk does not accept alerts.
pub async fn authorize(desk: &Desk, presented: &str) -> Result<bool, DeskError> {
    let Some(alertmanager) = &desk.spec().alertmanager else {
        return Err(DeskError::NotFound("This desk does not accept alerts.".to_owned()));
    };
    let token = desk.platform.secret(&alertmanager.token_secret_ref).await.map_err(|error| {
        tracing::warn!(%error, "failed to read the token for Alertmanager");
        DeskError::Unavailable("The token cannot be checked.".to_owned())
    })?;
    // Hashes compare in constant time.
    let hash = |token: &str| blake3::hash(token.trim().as_bytes());
    Ok(!token.trim().is_empty() && hash(&token) == hash(presented))
}

/// Takes in a notification. Returns the name of the incident that received new alerts, if any.
pub async fn receive(desk: &Desk, json: &[u8]) -> Result<Option<String>, DeskError> {
    let notification: Notification = serde_json::from_slice(json)
        .map_err(|error| invalid(format!("This is not a notification from Alertmanager: {error}")))?;
    let (group, now) = (digest(&[&notification.group_key]), Timestamp::now());
    let alerts: Vec<_> = notification.alerts.iter().map(|alert| alert.record(&group)).collect();
    let incidents = list(desk).await?;

    let knows =
        |incident: &Incident, alert: &Alert| incident.status.alerts.iter().any(|one| is_same(one, alert));
    for incident in &incidents {
        let resolves =
            |known: &Alert| known.firing && alerts.iter().any(|one| !one.firing && is_same(one, known));
        if incident.status.alerts.iter().any(resolves) {
            let resolved: Vec<_> = alerts.iter().filter(|alert| !alert.firing).cloned().collect();
            add(desk, &incident.name, &resolved, now).await?;
        }
    }

    // Of a larger group only the oldest alerts are recorded, and they stand for the rest.
    let mut firing: Vec<_> =
        alerts.iter().zip(&notification.alerts).filter(|(alert, _)| alert.firing).collect();
    firing.sort_by_key(|(alert, _)| (alert.started.0, &alert.fingerprint));
    firing.truncate(MAX_ALERTS);
    firing.retain(|(alert, _)| !incidents.iter().any(|incident| knows(incident, alert)));
    let Some((first, reported)) = firing.first() else { return Ok(None) };
    let name = match destination(&incidents, &group) {
        Some(incident) => incident.name.clone(),
        None => {
            let id = digest(&[desk_name(desk), &first.fingerprint, &first.started.0.to_string()]);
            let name = format!("alert-{}-{}", first.started.0.strftime("%Y%m%d"), &id[..8]);
            let spec = MailIncidentSpec {
                title: first.summary.clone(),
                description: reported.details(),
                source: Source::Alertmanager,
                started: Some(time(now)),
                ..Default::default()
            };
            create_once(desk, &name, spec).await?;
            name
        }
    };
    let new: Vec<_> = firing.iter().map(|(alert, _)| (*alert).clone()).collect();
    add(desk, &name, &new, now).await?;
    Ok(Some(name))
}

fn is_same(a: &Alert, b: &Alert) -> bool {
    a.fingerprint == b.fingerprint && a.started == b.started
}

/// The unresolved incident that new alerts of a group join: the group's own, or that of a current outage.
pub(super) fn destination<'a>(incidents: &'a [Incident], group: &str) -> Option<&'a Incident> {
    let ongoing = || incidents.iter().filter(|incident| incident.is_ongoing());
    let from_alerts = || ongoing().filter(|incident| incident.spec.source == Source::Alertmanager);
    ongoing()
        .find(|incident| incident.status.alerts.iter().any(|alert| alert.group == group))
        .or_else(|| ongoing().find(|one| one.spec.source == Source::Probes && one.status.recovered.is_none()))
        .or_else(|| from_alerts().next().filter(|_| from_alerts().count() >= MAX_ONGOING))
}

async fn add(desk: &Desk, name: &str, alerts: &[Alert], now: Timestamp) -> Result<(), DeskError> {
    let change = |incident: &mut Incident| {
        let fires = |incident: &Incident| incident.status.alerts.iter().any(|alert| alert.firing);
        let had_ended = !incident.status.alerts.is_empty() && !fires(incident);
        for alert in alerts {
            merge(incident, alert, now);
        }
        if had_ended && fires(incident) && incident.spec.source == Source::Alertmanager {
            super::steps::relapse(incident, desk.spec(), now);
        }
        Ok(())
    };
    update(desk, name, change).await.map(drop)
}

pub(super) fn merge(incident: &mut Incident, alert: &Alert, now: Timestamp) {
    let known = &mut incident.status.alerts;
    match known.iter_mut().find(|known| is_same(known, alert)) {
        Some(known) if known.firing && !alert.firing => {
            known.firing = false;
            incident.note(&format!("Alert resolved: {}", alert.summary), now);
        }
        None if alert.firing => {
            if known.len() >= MAX_ALERTS {
                let Some(resolved) = known.iter().position(|known| !known.firing) else { return };
                known.remove(resolved);
            }
            known.push(alert.clone());
            incident.note(&format!("Alert firing: {}", alert.summary), now);
        }
        _ => {}
    }
}
