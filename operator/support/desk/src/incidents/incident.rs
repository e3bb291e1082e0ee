//! An incident as the desk handles it: a MailIncident without Kubernetes' metadata.

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use quorumail_crds::{
    MailIncident, MailIncidentSpec, MailIncidentStatus,
    mailincident::{Component, IncidentPhase as Phase, LogEntry, MAX_TEXT, Notice, NoticeKind, Source},
};
use quorumail_locale::{Locale, translate};
use serde::{Deserialize, Serialize};

/// The desk stops writing to the log at this many entries or bytes, which leaves room for staff.
const AUTOMATIC_LOG: (usize, usize) = (150, 60 << 10);

/// The seven steps, in order.
pub const STEPS: [Phase; 7] = [
    Phase::Assess,
    Phase::Notify,
    Phase::Troubleshoot,
    Phase::Fix,
    Phase::Verify,
    Phase::Summarize,
    Phase::Review,
];

/// An outage or planned maintenance.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Incident {
    /// Name of the MailIncident.
    pub name: String,
    /// What was reported or planned.
    pub spec: MailIncidentSpec,
    /// What has happened since.
    pub status: MailIncidentStatus,
}

impl From<MailIncident> for Incident {
    fn from(resource: MailIncident) -> Self {
        Self {
            name: resource.metadata.name.unwrap_or_default(),
            spec: resource.spec,
            status: resource.status.unwrap_or_default(),
        }
    }
}

impl Incident {
    /// Whether this is planned maintenance.
    pub fn is_maintenance(&self) -> bool {
        self.spec.maintenance.is_some()
    }

    /// Whether this was a false alarm, or maintenance that was called off.
    pub fn is_dismissed(&self) -> bool {
        matches!(self.status.phase, Phase::Dismissed | Phase::Cancelled)
    }

    /// Whether this is an outage whose fix has not been verified yet.
    pub fn is_ongoing(&self) -> bool {
        !self.is_maintenance() && self.status.phase <= Phase::Verify
    }

    /// Whether this is an outage with steps left to do.
    pub fn is_open(&self) -> bool {
        !self.is_maintenance() && self.status.phase <= Phase::Review
    }

    /// Whether this is maintenance that is not over.
    pub fn is_planned(&self) -> bool {
        matches!(self.status.phase, Phase::Scheduled | Phase::InProgress)
    }

    /// Whether this is maintenance of `component` that is under way.
    pub fn excuses(&self, component: Component, now: Timestamp) -> bool {
        let is_within = self.window().is_some_and(|(start, end)| (start..end).contains(&now));
        is_within && self.is_planned() && self.components().contains(&component)
    }

    /// Start and end of planned maintenance.
    pub fn window(&self) -> Option<(Timestamp, Timestamp)> {
        self.spec.maintenance.as_ref().map(|window| (window.start.0, window.end.0))
    }

    /// When the outage or the maintenance window began.
    pub fn started(&self) -> Timestamp {
        self.status.started.as_ref().map_or(Timestamp::UNIX_EPOCH, |time| time.0)
    }

    /// When the service was back. `None` until the incident is resolved.
    pub fn ended(&self) -> Option<Timestamp> {
        let resolved = self.status.resolved.as_ref()?;
        Some(self.status.recovered.as_ref().or(self.status.fixed.as_ref()).unwrap_or(resolved).0)
    }

    /// Seconds from the start to the actual or planned end, or else to `now`.
    pub fn seconds(&self, now: Timestamp) -> i64 {
        self.ended()
            .or(self.window().map(|(_, end)| end))
            .unwrap_or(now)
            .duration_since(self.started())
            .as_secs()
            .max(0)
    }

    /// Seconds from the start until staff first worked on the outage.
    pub fn response_seconds(&self) -> Option<i64> {
        let responded = self.status.responded.as_ref()?.0;
        Some(responded.duration_since(self.started()).max(SignedDuration::ZERO).as_secs())
    }

    /// The affected components, as assessed or else as reported.
    pub fn components(&self) -> Vec<Component> {
        let named = self.status.assessment.as_ref().map_or(&self.spec.components, |one| &one.components);
        Component::ALL.into_iter().filter(|component| named.is_empty() || named.contains(component)).collect()
    }

    /// The same as text.
    pub fn component_labels(&self) -> String {
        labels(self.components())
    }

    /// The phase in plain words.
    pub fn phase_label(&self) -> &'static str {
        phase_label(self.status.phase)
    }

    /// Who or what opened the incident.
    pub fn opened_by(&self) -> &str {
        match self.spec.source {
            Source::Probes => "the probes",
            Source::Alertmanager => "Alertmanager",
            Source::Manual => self.spec.opened_by.as_deref().unwrap_or("a manifest"),
        }
    }

    /// Whether the incident came from a manifest, which owns it.
    pub fn is_applied(&self) -> bool {
        self.spec.source == Source::Manual && self.spec.opened_by.is_none()
    }

    /// The notices that are meant for the public, oldest first.
    pub fn published(&self) -> impl DoubleEndedIterator<Item = &Notice> {
        self.status.notices.iter().filter(|notice| notice.kind != NoticeKind::Opened)
    }

    /// Size as JSON, in bytes.
    pub(super) fn size(&self) -> usize {
        serde_json::to_vec(self).map_or(usize::MAX, |json| json.len())
    }

    /// Adds a log entry of the desk's own, unless the log is long already.
    pub(super) fn note(&mut self, text: &str, now: Timestamp) {
        if self.status.log.len() < AUTOMATIC_LOG.0 && self.size() < AUTOMATIC_LOG.1 {
            self.status.log.push(LogEntry { time: time(now), by: None, text: shorten(text, MAX_TEXT) });
        }
    }
}

/// A phase in plain words.
pub fn phase_label(phase: Phase) -> &'static str {
    match phase {
        Phase::Pending => "New",
        Phase::Assess => "Assess",
        Phase::Notify => "Notify",
        Phase::Troubleshoot => "Troubleshoot",
        Phase::Fix => "Fix",
        Phase::Verify => "Verify",
        Phase::Summarize => "Send summary",
        Phase::Review => "Review",
        Phase::Closed => "Closed",
        Phase::Dismissed => "Dismissed",
        Phase::Scheduled => "Scheduled",
        Phase::InProgress => "In progress",
        Phase::Completed => "Completed",
        Phase::Cancelled => "Cancelled",
    }
}

/// Components as part of a sentence, such as `sending mail and reading mail`.
pub(super) fn labels(components: impl IntoIterator<Item = Component>) -> String {
    labels_in(&Locale::default(), components)
}

pub(super) fn labels_in(locale: &Locale, components: impl IntoIterator<Item = Component>) -> String {
    let label = |component| match component {
        Component::Receiving => translate!(locale, "receiving mail"),
        Component::Sending => translate!(locale, "sending mail"),
        Component::Reading => translate!(locale, "reading mail"),
        Component::Web => translate!(locale, "webmail"),
    };
    let mut labels: Vec<_> = components.into_iter().map(label).collect();
    let last = labels.pop().unwrap_or_default();
    if labels.is_empty() {
        last
    } else {
        translate!(locale, "{others} and {last}", others = labels.join(", "), last)
    }
}

/// An instant as the API server keeps it: in whole seconds.
pub(super) fn time(at: Timestamp) -> Time {
    Time(Timestamp::from_second(at.as_second()).unwrap_or(at))
}

/// Text without control characters other than line feeds and tabs, and of at most `max` characters.
pub(super) fn shorten(text: &str, max: usize) -> String {
    let mut kept = text.trim().chars().filter(|c| !c.is_control() || matches!(c, '\n' | '\t'));
    let mut short: String = kept.by_ref().take(max).collect();
    if kept.next().is_some() {
        short.pop();
        short.push('…');
    }
    short
}

/// The same on one line.
pub(super) fn short_line(text: &str, max: usize) -> String {
    shorten(&text.split_whitespace().collect::<Vec<_>>().join(" "), max)
}
