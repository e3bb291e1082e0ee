//! What the public may know: the only input of the status page and its feed.
//!
//! Text comes from published notices, from planned maintenance, or from this module. An incident's title, description,
//! log, alerts and the names of staff never get here.

use jiff::{SignedDuration, Timestamp, civil::Date};
use quorumail_crds::mailincident::Source;
use quorumail_locale::{Locale, translate};

use super::{Component, Incident, NoticeKind, Phase, digest, incident::labels_in, list};
use crate::{
    Desk, DeskError,
    uptime::{Availability, History},
};

/// Days of history.
pub const DAYS: usize = 90;
/// Most incidents that are shown.
const MAX_EVENTS: usize = 50;

/// The public state of the service.
#[derive(Debug, Clone)]
pub struct Status {
    /// The components that have been observed.
    pub components: Vec<ComponentStatus>,
    /// Incidents and maintenance of the last [`DAYS`] days and of the future, newest first.
    pub events: Vec<Event>,
}

/// One component.
#[derive(Debug, Clone)]
pub struct ComponentStatus {
    /// Which one.
    pub component: Component,
    /// Its state now.
    pub condition: Condition,
    /// Its uptime on each day, today last.
    pub days: Vec<(Date, Availability)>,
    /// Its uptime over these days.
    pub total: Availability,
}

/// The state of a component, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// The probes pass.
    Working,
    /// There is no recent observation.
    Unknown,
    /// Planned maintenance is under way.
    Maintenance,
    /// The probes do not fail, but staff have announced a problem.
    Disrupted,
    /// The probes fail.
    Down,
}

/// An incident or planned maintenance.
#[derive(Debug, Clone, PartialEq)]
pub struct Event {
    /// Stable and opaque.
    pub id: String,
    /// One line.
    pub title: String,
    /// The affected components.
    pub components: Vec<Component>,
    /// How far it is.
    pub stage: Stage,
    /// Start.
    pub start: Timestamp,
    /// The actual end, or the expected one while it is not over.
    pub end: Option<Timestamp>,
    /// Time of the last public change.
    pub updated: Timestamp,
    /// Public messages with their times, newest first.
    pub updates: Vec<(Timestamp, String)>,
}

/// How far an event is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The outage goes on.
    Ongoing,
    /// The service is back, and the fix is being verified.
    Monitoring,
    /// The outage is over.
    Resolved,
    /// The maintenance is in the future.
    Scheduled,
    /// The maintenance is under way.
    InProgress,
    /// The maintenance is over.
    Completed,
    /// The maintenance was called off.
    Cancelled,
}

impl Stage {
    /// In plain words.
    pub fn label(self) -> &'static str {
        match self {
            Self::Ongoing => "Ongoing",
            Self::Monitoring => "Monitoring",
            Self::Resolved => "Resolved",
            Self::Scheduled => "Scheduled",
            Self::InProgress => "In progress",
            Self::Completed => "Completed",
            Self::Cancelled => "Cancelled",
        }
    }

    /// Whether nothing more will happen.
    pub fn is_over(self) -> bool {
        matches!(self, Self::Resolved | Self::Completed | Self::Cancelled)
    }
}

impl Event {
    /// The public view of an incident. Until staff publish a notice, only an outage that the probes found has one.
    pub fn of(incident: &Incident) -> Option<Self> {
        Self::of_in(&Locale::default(), incident)
    }

    /// `locale` is for a title that staff have not written.
    fn of_in(locale: &Locale, incident: &Incident) -> Option<Self> {
        let (status, last) = (&incident.status, incident.published().next_back());
        let title = match last {
            _ if incident.is_maintenance() => incident.spec.title.clone(),
            Some(notice) => notice.headline.clone(),
            None if incident.spec.source == Source::Probes && !incident.is_dismissed() => {
                translate!(
                    locale,
                    "Problems with {services}",
                    services = labels_in(locale, incident.components())
                )
            }
            None => return None,
        };
        // If the probes found the outage, only they can say that it is over.
        let fixed = status.fixed.as_ref().filter(|_| incident.spec.source != Source::Probes);
        let recovered = status.recovered.as_ref().or(fixed).map(|time| time.0);
        let (stage, end) = match status.phase {
            Phase::Scheduled => (Stage::Scheduled, incident.window().map(|(_, end)| end)),
            Phase::InProgress => (Stage::InProgress, incident.window().map(|(_, end)| end)),
            Phase::Completed => (Stage::Completed, incident.ended()),
            Phase::Cancelled => (Stage::Cancelled, None),
            _ if !incident.is_ongoing() => (Stage::Resolved, incident.ended()),
            _ if recovered.is_some() => (Stage::Monitoring, None),
            _ => (Stage::Ongoing, last.and_then(|notice| Some(notice.estimate.as_ref()?.0))),
        };
        // The announcement of maintenance is replaced by its current description.
        let is_announcement = |kind, has_end| kind == NoticeKind::Maintenance && has_end;
        let notices =
            incident.published().rev().filter(|one| !is_announcement(one.kind, one.estimate.is_some()));
        let mut updates: Vec<_> = notices.map(|notice| (notice.time.0, notice.text.clone())).collect();
        let announced = status.log.first().map_or(incident.started(), |entry| entry.time.0);
        if incident.is_maintenance() && !incident.spec.description.is_empty() {
            updates.push((announced, incident.spec.description.clone()));
        }
        let began = (stage == Stage::InProgress).then(|| incident.started());
        let changes =
            [last.map(|notice| notice.time.0), recovered, began, status.resolved.as_ref().map(|at| at.0)];
        Some(Self {
            id: digest(&[&incident.name]),
            title,
            components: incident.components(),
            stage,
            start: incident.started(),
            end,
            updated: changes.into_iter().flatten().fold(announced, Timestamp::max),
            updates,
        })
    }

    /// The affected components as text.
    pub fn component_labels(&self) -> String {
        self.component_labels_in(&Locale::default())
    }

    /// The same in a visitor's language.
    pub fn component_labels_in(&self, locale: &Locale) -> String {
        labels_in(locale, self.components.iter().copied())
    }
}

/// The public state now. Needs no quorum.
pub async fn status(desk: &Desk, now: Timestamp) -> Result<Status, DeskError> {
    status_in(&Locale::default(), desk, now).await
}

/// The same, with the titles that staff have not written in a visitor's language.
pub async fn status_in(locale: &Locale, desk: &Desk, now: Timestamp) -> Result<Status, DeskError> {
    let (history, incidents) = tokio::try_join!(History::load(desk), list(desk))?;
    let oldest = now - SignedDuration::from_hours(24 * DAYS as i64);
    let mut events: Vec<_> = incidents.iter().filter_map(|incident| Event::of_in(locale, incident)).collect();
    events.retain(|event| !event.stage.is_over() || event.updated > oldest);
    events.sort_by_key(|event| event.stage.is_over());
    events.truncate(MAX_EVENTS);

    let zone = desk.time_zone();
    let component = |component: Component| {
        let is_in =
            |stage| events.iter().any(|one| one.stage == stage && one.components.contains(&component));
        let condition = match history.is_up(component, now) {
            _ if is_in(Stage::InProgress) => Condition::Maintenance,
            Some(false) => Condition::Down,
            _ if is_in(Stage::Ongoing) => Condition::Disrupted,
            Some(true) => Condition::Working,
            None => Condition::Unknown,
        };
        let days = history.days(component, DAYS, &zone, now);
        let total = days.iter().fold(Availability::default(), |sum, (_, day)| Availability {
            up: sum.up + day.up,
            down: sum.down + day.down,
            maintenance: sum.maintenance + day.maintenance,
            unknown: sum.unknown + day.unknown,
        });
        ComponentStatus { component, condition, days, total }
    };
    let components = history.components().map(component).collect();
    Ok(Status { components, events })
}
