//! Incidents and planned maintenance.
//!
//! An incident is a MailIncident in the platform's [`Storage`], so everything here works while the mail cluster is down.
//! Only two jobs need the cluster, and catch up when it is back: notices by mail, and the copy for backups.

pub mod alerts;
mod checks;
mod files;
mod incident;
mod kubernetes;
pub(crate) mod mirror;
pub(crate) mod monitor;
pub(crate) mod notices;
pub mod public;
mod steps;
mod suggestions;
mod teams;
#[cfg(test)]
mod tests;
pub mod users;
mod verification;
mod webhook;

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
pub use quorumail_crds::mailincident::{
    Assessment, Component, Delivery, DeliveryState, IncidentPhase as Phase, Notice, NoticeKind, Review,
    Troubleshooting,
};
use quorumail_crds::{
    MailIncident, MailIncidentSpec,
    condition::{self, Observed, kind, reason},
    mailincident::{DeskRef, Source, Window},
};
pub use quorumail_platform::Storage;

pub use self::{
    files::FileStorage,
    incident::{Incident, STEPS, phase_label},
    kubernetes::KubernetesStorage,
    steps::Action,
    suggestions::{suggest_assessment, suggest_troubleshooting},
    verification::{Verification, verify},
};
use self::{incident::time, steps::invalid};
use crate::{Desk, DeskError, audit};

/// Finished incidents that are kept; older ones are deleted.
const KEPT: usize = 200;
/// Unfinished incidents beyond which staff cannot open another.
const MAX_UNFINISHED: usize = 100;
/// Longest maintenance window that can be entered.
const MAX_WINDOW: SignedDuration = SignedDuration::from_hours(30 * 24);
/// Attempts of an update that races with others.
const MAX_ATTEMPTS: u64 = 10;
/// Time that a confirmation waits for the queues.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// An incident or planned maintenance that staff enter.
#[derive(Debug, Clone, Default)]
pub struct NewIncident {
    /// One line. Public for maintenance.
    pub title: String,
    /// Details. Public for maintenance.
    pub description: String,
    /// Empty means all.
    pub components: Vec<Component>,
    /// When the outage began, or the maintenance will begin. Defaults to now.
    pub start: Option<Timestamp>,
    /// End of the maintenance window; `None` for an outage.
    pub end: Option<Timestamp>,
}

/// The desk's incidents, newest first.
pub async fn list(desk: &Desk) -> Result<Vec<Incident>, DeskError> {
    let now = Timestamp::now();
    let mut all: Vec<_> = stored(desk).await?.iter().map(|resource| current(desk, resource, now)).collect();
    all.sort_by(|a, b| (b.started(), &b.name).cmp(&(a.started(), &a.name)));
    Ok(all)
}

/// One incident.
pub async fn get(desk: &Desk, name: &str) -> Result<Incident, DeskError> {
    Ok(current(desk, &read(desk, name).await?, Timestamp::now()))
}

/// Opens an incident, or plans maintenance.
pub async fn open(desk: &Desk, actor: &str, new: &NewIncident) -> Result<Incident, DeskError> {
    let now = Timestamp::now();
    let start = new.start.unwrap_or(now);
    let mut spec = MailIncidentSpec {
        title: steps::title("The title", &new.title)?,
        description: steps::optional("The description", &new.description)?,
        components: Component::ALL.into_iter().filter(|one| new.components.contains(one)).collect(),
        source: Source::Manual,
        opened_by: Some(actor.to_owned()),
        ..Default::default()
    };
    match new.end.map(time) {
        None if start > now => return Err(invalid("An outage cannot begin in the future.")),
        None => spec.started = Some(time(start)),
        Some(end) if end <= time(start) => return Err(invalid("The end must be after the start.")),
        Some(end) if end.0 <= now => return Err(invalid("The end must be in the future.")),
        Some(end) if end.0.duration_since(start) > MAX_WINDOW => {
            return Err(invalid("Maintenance must not last longer than 30 days."));
        }
        Some(end) => spec.maintenance = Some(Window { start: time(start), end }),
    }
    if list(desk).await?.iter().filter(|one| one.is_open() || one.is_planned()).count() >= MAX_UNFINISHED {
        return Err(invalid(format!("There are {MAX_UNFINISHED} unfinished incidents. Close some first.")));
    }
    let kind = if spec.maintenance.is_some() { "maintenance" } else { "incident" };
    let name = format!("{kind}-{}-{:06x}", start.strftime("%Y%m%d"), rand::random_range(0..1_u32 << 24));
    let entry = audit::Entry::new(actor, "incident.open", &name).detail(&spec.title);
    create(desk, &name, spec).await?;
    audit::log_or_defer(desk, entry).await;
    // The incident exists now. If its status cannot be written, the worker does it.
    match update(desk, &name, |_| Ok(())).await {
        Err(_) => get(desk, &name).await,
        incident => incident,
    }
}

/// Performs a step or another action, and records it in the incident's log and the audit trail.
pub async fn act(desk: &Desk, actor: &str, name: &str, action: &Action) -> Result<Incident, DeskError> {
    let verification = match action {
        Action::Confirm(_) => Some(verify(desk, &get(desk, name).await?, CONFIRM_TIMEOUT).await),
        _ => None,
    };
    let now = Timestamp::now();
    let context = steps::Context { desk: desk.spec(), actor, now, verification: verification.as_ref() };
    let incident = update(desk, name, |incident| steps::apply(incident, action, &context)).await?;
    let detail = incident.status.log.last().map(|entry| incident::short_line(&entry.text, 200));
    let entry = audit::Entry::new(actor, action.name(), name).detail(detail.unwrap_or_default());
    audit::log_or_defer(desk, entry).await;
    Ok(incident)
}

/// Whether a text can be the name of a Kubernetes object, and therefore of a file.
pub fn is_name(name: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    name.len() <= 240
        && name.starts_with(is_alphanumeric)
        && name.ends_with(is_alphanumeric)
        && name.chars().all(|c| is_alphanumeric(c) || matches!(c, '-' | '.'))
}

fn desk_name(desk: &Desk) -> &str {
    desk.resource.metadata.name.as_deref().unwrap_or_default()
}

/// An incident that names no desk goes to the first desk of its namespace that sees it.
fn belongs(desk: &Desk, resource: &MailIncident) -> bool {
    let named = resource.spec.desk_ref.as_ref().map(|reference| &reference.name);
    named.or_else(|| resource.status.as_ref()?.desk.as_ref()).is_none_or(|name| name == desk_name(desk))
}

async fn stored(desk: &Desk) -> Result<Vec<MailIncident>, DeskError> {
    let mut all = desk.platform.incidents().list().await?;
    all.retain(|resource| belongs(desk, resource) && resource.metadata.name.as_deref().is_some_and(is_name));
    Ok(all)
}

async fn read(desk: &Desk, name: &str) -> Result<MailIncident, DeskError> {
    let found = if is_name(name) { desk.platform.incidents().get(name).await? } else { None };
    let missing = || DeskError::NotFound(format!("There is no incident {name:?}."));
    found.filter(|resource| belongs(desk, resource)).ok_or_else(missing)
}

/// A stored incident with the status that it should have by now.
fn current(desk: &Desk, resource: &MailIncident, now: Timestamp) -> Incident {
    let mut incident = Incident::from(resource.clone());
    steps::advance(&mut incident, desk.spec(), now);
    let (status, generation) = (&mut incident.status, resource.metadata.generation);
    let ready = Observed::yes(kind::READY, reason::SYNCED, "a SupportDesk handles this incident");
    status.conditions = condition::merge(&status.conditions, &[ready], generation, now);
    status.observed_generation = generation;
    status.desk = Some(desk_name(desk).to_owned());
    incident
}

async fn create(desk: &Desk, name: &str, spec: MailIncidentSpec) -> Result<(), DeskError> {
    let desk_ref = Some(DeskRef { name: desk_name(desk).to_owned() });
    desk.platform.incidents().create(name, &MailIncidentSpec { desk_ref, ..spec }).await
}

/// Creates an incident whose name follows from its cause, so that a repetition creates nothing.
async fn create_once(desk: &Desk, name: &str, spec: MailIncidentSpec) -> Result<(), DeskError> {
    match create(desk, name, spec).await {
        Err(DeskError::Conflict(_)) => Ok(()),
        result => result,
    }
}

/// Changes the status of an incident with compare-and-set. `change` may run several times.
async fn update(
    desk: &Desk,
    name: &str,
    mut change: impl FnMut(&mut Incident) -> Result<(), DeskError> + Send,
) -> Result<Incident, DeskError> {
    for attempt in 1..=MAX_ATTEMPTS {
        let mut resource = read(desk, name).await?;
        let mut incident = current(desk, &resource, Timestamp::now());
        change(&mut incident)?;
        if resource.status.as_ref() == Some(&incident.status) {
            return Ok(incident);
        }
        resource.status = Some(incident.status.clone());
        match desk.platform.incidents().save_status(&resource).await {
            Err(DeskError::Conflict(_)) => {
                tokio::time::sleep(Duration::from_millis(rand::random_range(0..20 * attempt))).await;
            }
            result => return result.map(|()| incident),
        }
    }
    Err(DeskError::Conflict("Others are changing this incident. Try again.".to_owned()))
}

/// A short digest for names and comparisons.
fn digest(parts: &[&str]) -> String {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(&(part.len() as u64).to_be_bytes()).update(part.as_bytes());
    }
    hasher.finalize().to_hex()[..16].to_owned()
}
