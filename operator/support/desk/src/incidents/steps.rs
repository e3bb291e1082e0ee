//! The rules of the seven steps and of planned maintenance. Pure.

use jiff::{SignedDuration, Timestamp};
use quorumail_crds::{
    SupportDeskSpec,
    mailincident::{
        Assessment, Confirmation, Delivery, DeliveryState, IncidentPhase as Phase, LogEntry, MAX_LOG,
        MAX_NOTICES, MAX_TEXT, MAX_TITLE, Notice, NoticeKind, Review, Troubleshooting,
    },
};

use super::{
    Incident, Verification,
    incident::{phase_label, short_line, shorten, time},
    webhook,
};
use crate::DeskError;

/// Limits on log entries, notices and bytes. The first leaves room for the steps that close an incident; the second
/// keeps it within one record of the desk.
const OPTIONAL_LIMITS: (usize, usize, usize) = (MAX_LOG - 20, MAX_NOTICES - 2, 120 << 10);
const LIMITS: (usize, usize, usize) = (MAX_LOG, MAX_NOTICES, 220 << 10);
/// An outage that began earlier is being recorded after the fact, so its opening is not announced.
const ANNOUNCE_WITHIN: SignedDuration = SignedDuration::from_hours(24);

/// What staff do to an incident.
#[derive(Debug, Clone)]
pub enum Action {
    /// Step 1.
    Assess(Assessment),
    /// Step 2, and further updates until the incident is resolved.
    Notify {
        /// One public line.
        headline: String,
        /// The public message.
        text: String,
        /// In how many minutes service should be back.
        minutes: u32,
    },
    /// Step 3.
    Troubleshoot(Troubleshooting),
    /// Adds to the log, at any time.
    Log(String),
    /// Step 4 is complete; the text says what fixed the problem.
    Fixed(String),
    /// Step 5, once by each of two people. The text explains any delayed mail that is still queued.
    Confirm(String),
    /// Returns from step 5 to step 4.
    NotFixed,
    /// Step 6, with the public summary.
    Summarize(String),
    /// Step 7.
    Review(Review),
    /// Closes a false alarm or cancels maintenance; the text is the reason, which is not public.
    Dismiss(String),
    /// Ends maintenance before the end of its window.
    Finish,
}

impl Action {
    /// The name in the audit trail.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Assess(_) => "incident.assess",
            Self::Notify { .. } => "incident.notify",
            Self::Troubleshoot(_) => "incident.troubleshoot",
            Self::Log(_) => "incident.log",
            Self::Fixed(_) => "incident.fixed",
            Self::Confirm(_) => "incident.confirm",
            Self::NotFixed => "incident.not-fixed",
            Self::Summarize(_) => "incident.summarize",
            Self::Review(_) => "incident.review",
            Self::Dismiss(_) => "incident.dismiss",
            Self::Finish => "incident.finish",
        }
    }

    /// Whether the incident's phase allows the action.
    pub fn is_due(&self, incident: &Incident) -> bool {
        let phase = incident.status.phase;
        let from = |first: Phase| (first..=Phase::Verify).contains(&phase);
        match self {
            Self::Assess(_) => from(Phase::Assess),
            Self::Notify { .. } => from(Phase::Notify),
            Self::Troubleshoot(_) => from(Phase::Troubleshoot),
            Self::Log(_) => true,
            Self::Fixed(_) => phase == Phase::Fix,
            Self::Confirm(_) | Self::NotFixed => phase == Phase::Verify,
            Self::Summarize(_) => phase == Phase::Summarize,
            Self::Review(_) => matches!(phase, Phase::Review | Phase::Closed),
            Self::Dismiss(_) => from(Phase::Assess) || incident.is_planned(),
            Self::Finish => phase == Phase::InProgress,
        }
    }
}

/// The circumstances of an action.
pub(super) struct Context<'a> {
    pub(super) desk: &'a SupportDeskSpec,
    pub(super) actor: &'a str,
    pub(super) now: Timestamp,
    /// Needed for [`Action::Confirm`].
    pub(super) verification: Option<&'a Verification>,
}

/// Applies an action. After an error, the incident must be discarded.
pub(super) fn apply(
    incident: &mut Incident,
    action: &Action,
    context: &Context<'_>,
) -> Result<(), DeskError> {
    let before = incident.status.phase;
    if !action.is_due(incident) {
        return Err(invalid(format!(
            "That is not possible now: the incident is at \"{}\".",
            phase_label(before)
        )));
    }
    let entry = change(incident, action, context)?;
    let by = Some(context.actor.to_owned());
    incident.status.log.push(LogEntry { time: time(context.now), by, text: shorten(&entry, MAX_TEXT) });
    if !incident.is_maintenance() {
        incident.status.responded.get_or_insert(time(context.now));
    }
    let advances = incident.status.phase > before || matches!(action, Action::Confirm(_));
    let (entries, notices, bytes) = if advances { LIMITS } else { OPTIONAL_LIMITS };
    let has_too_many_notices =
        matches!(action, Action::Notify { .. }) && incident.status.notices.len() > notices;
    if incident.status.log.len() > entries || has_too_many_notices || incident.size() > bytes {
        return Err(invalid("This incident is full. Complete its steps, and open another one if needed."));
    }
    Ok(())
}

/// Returns the entry for the log.
fn change(incident: &mut Incident, action: &Action, context: &Context<'_>) -> Result<String, DeskError> {
    let now = context.now;
    let (reached, entry) = match action {
        Action::Assess(assessment) => {
            let mut components = assessment.components.clone();
            components.sort();
            components.dedup();
            if components.is_empty() {
                return Err(invalid("Choose at least one affected component."));
            }
            let (everybody, findings) =
                (assessment.everybody, optional("The findings", &assessment.findings)?);
            incident.status.assessment = Some(Assessment { everybody, components, findings });
            let who = if everybody { "everybody" } else { "some users" };
            (Phase::Notify, format!("Assessed: {} affected for {who}.", incident.component_labels()))
        }
        Action::Notify { headline, text, minutes } => {
            let (headline, text) = (title("The headline", headline)?, required("The message", text)?);
            if !(1..=30 * 24 * 60).contains(minutes) {
                return Err(invalid("The estimate must be between one minute and 30 days."));
            }
            let estimate = now + SignedDuration::from_mins((*minutes).into());
            announce(incident, context.desk, NoticeKind::Update, &headline, &text, Some(estimate), now);
            (Phase::Troubleshoot, format!("Published a notice: {headline}"))
        }
        Action::Troubleshoot(findings) => {
            incident.status.troubleshooting = Some(Troubleshooting {
                server: required("The server check", &findings.server)?,
                network: required("The network check", &findings.network)?,
                changes: required("The list of recent changes", &findings.changes)?,
            });
            (Phase::Fix, "Checked the servers, the network and recent changes.".to_owned())
        }
        Action::Log(text) => return required("The log entry", text),
        Action::Fixed(text) => {
            incident.status.fixed = Some(time(now));
            (Phase::Verify, format!("Fixed: {}", required("The description of the fix", text)?))
        }
        Action::Confirm(remark) => return confirm(incident, remark, context),
        Action::NotFixed => {
            incident.status.confirmations.clear();
            (incident.status.fixed, incident.status.phase) = (None, Phase::Fix);
            (Phase::Fix, "The problem is not fixed yet.".to_owned())
        }
        Action::Summarize(text) => {
            let text = required("The summary", text)?;
            let last = incident.published().next_back().map(|notice| notice.headline.clone());
            announce(
                incident,
                context.desk,
                NoticeKind::Summary,
                &last.unwrap_or_default(),
                &text,
                None,
                now,
            );
            (Phase::Review, "Published the summary.".to_owned())
        }
        Action::Review(review) => {
            incident.status.review = Some(Review {
                cause: required("The cause", &review.cause)?,
                response: required("The assessment of the response", &review.response)?,
                prevention: required("The prevention", &review.prevention)?,
            });
            (Phase::Closed, "Recorded the review.".to_owned())
        }
        Action::Dismiss(reason) => return dismiss(incident, &required("The reason", reason)?, context),
        Action::Finish => {
            let title = incident.spec.title.clone();
            announce(
                incident,
                context.desk,
                NoticeKind::Maintenance,
                &title,
                "The work is complete.",
                None,
                now,
            );
            incident.status.resolved = Some(time(now));
            (Phase::Completed, "Finished the maintenance.".to_owned())
        }
    };
    incident.status.phase = incident.status.phase.max(reached);
    Ok(entry)
}

fn confirm(incident: &mut Incident, remark: &str, context: &Context<'_>) -> Result<String, DeskError> {
    let remark = optional("The remark", remark)?;
    if incident.status.confirmations.iter().any(|one| one.by.eq_ignore_ascii_case(context.actor)) {
        return Err(invalid("You have confirmed already. A second person must confirm."));
    }
    let unchecked = || invalid("The queues cannot be read, so the fix cannot be confirmed yet.");
    let verification = context.verification.ok_or_else(unchecked)?;
    if !verification.problems.is_empty() {
        return Err(invalid(format!("The probes do not pass yet. {}", verification.problems.join(" "))));
    }
    let mail = match verification.delayed.ok_or_else(unchecked)? {
        0 => "no delayed mail is left".to_owned(),
        _ if remark.is_empty() => {
            return Err(invalid(
                "Delayed mail is still queued. Wait until it is delivered, or explain in the remark why it is not \
                 waiting because of this incident.",
            ));
        }
        count => format!("delayed messages still queued: {count}"),
    };
    let status = &mut incident.status;
    status.confirmations.push(Confirmation { time: time(context.now), by: context.actor.to_owned() });
    if status.confirmations.len() >= 2 {
        (status.phase, status.resolved) = (Phase::Summarize, Some(time(context.now)));
    }
    Ok(format!("Confirmed the fix: the probes pass; {mail}. {remark}"))
}

fn dismiss(incident: &mut Incident, reason: &str, context: &Context<'_>) -> Result<String, DeskError> {
    let (phase, kind, text) = if incident.is_maintenance() {
        (Phase::Cancelled, NoticeKind::Maintenance, "The maintenance is cancelled.")
    } else {
        (Phase::Dismissed, NoticeKind::Summary, "This incident is closed.")
    };
    // Users who heard of the incident also hear of its end.
    let last = incident.published().next_back().map(|notice| notice.headline.clone());
    if let Some(headline) = last {
        announce(incident, context.desk, kind, &headline, text, None, context.now);
    }
    (incident.status.phase, incident.status.resolved) = (phase, Some(time(context.now)));
    Ok(format!("{}: {reason}", phase_label(phase)))
}

/// Applies what follows from the spec and the clock: starts a new incident, and moves maintenance through its window.
pub(super) fn advance(incident: &mut Incident, desk: &SupportDeskSpec, now: Timestamp) {
    if let Some((start, end)) = incident.window() {
        return advance_maintenance(incident, desk, time(start).0, time(end).0, now);
    }
    // The second case is a manifest that lost its window.
    if incident.status.phase != Phase::Pending && !incident.is_planned() {
        return;
    }
    let started = incident.spec.started.as_ref().map_or(now, |started| started.0.min(now));
    (incident.status.phase, incident.status.started) = (Phase::Assess, Some(time(started)));
    incident.note(&format!("Opened by {}.", incident.opened_by()), now);
    if now.duration_since(started) < ANNOUNCE_WITHIN {
        let (title, text) = (incident.spec.title.clone(), format!("Opened by {}.", incident.opened_by()));
        announce(incident, desk, NoticeKind::Opened, &title, &text, None, now);
    }
}

fn advance_maintenance(
    incident: &mut Incident,
    desk: &SupportDeskSpec,
    start: Timestamp,
    end: Timestamp,
    now: Timestamp,
) {
    let announced_end = incident.status.notices.iter().rev().find_map(|notice| notice.estimate.as_ref());
    let is_full = incident.status.notices.len() >= OPTIONAL_LIMITS.1 || incident.size() > OPTIONAL_LIMITS.2;
    let is_announced = is_full || announced_end.is_some_and(|announced| announced.0 == end);
    let is_new = incident.status.started != Some(time(start)) || (now < end && !is_announced);
    if is_new {
        (incident.status.started, incident.status.resolved) = (Some(time(start)), None);
        incident.note(&format!("Planned by {}.", incident.opened_by()), now);
        if now < end && !is_full {
            let (title, text) = (incident.spec.title.clone(), incident.spec.description.clone());
            announce(incident, desk, NoticeKind::Maintenance, &title, &text, Some(end), now);
        }
    } else if incident.status.resolved.is_some() {
        return;
    }
    incident.status.phase = if now < start {
        Phase::Scheduled
    } else if now < end {
        Phase::InProgress
    } else {
        incident.status.resolved = Some(time(end));
        Phase::Completed
    };
}

/// Whether an automatic notice would leave room for those of staff.
pub(super) fn can_announce(incident: &Incident) -> bool {
    incident.status.notices.len() < MAX_NOTICES / 2 && incident.size() < OPTIONAL_LIMITS.2
}

/// Announces that a problem is back, and voids the confirmations of its fix.
pub(super) fn relapse(incident: &mut Incident, desk: &SupportDeskSpec, now: Timestamp) {
    incident.status.confirmations.clear();
    if can_announce(incident) {
        let (title, text) =
            (format!("Relapse: {}", incident.spec.title), "The problem had ended, and is back.");
        announce(incident, desk, NoticeKind::Opened, &title, text, None, now);
    }
}

/// Adds a notice that is pending for each of the desk's targets.
fn announce(
    incident: &mut Incident,
    desk: &SupportDeskSpec,
    kind: NoticeKind,
    headline: &str,
    text: &str,
    estimate: Option<Timestamp>,
    now: Timestamp,
) {
    let pending =
        |webhook| Delivery { webhook, state: DeliveryState::Pending, attempts: 0, time: None, error: None };
    let mail = (!desk.notifications.mail.is_empty()).then(|| pending(None));
    let mut webhooks: Vec<_> = desk.notifications.webhooks.iter().map(webhook::name).collect();
    webhooks.sort();
    webhooks.dedup();
    if incident.status.notices.len() < MAX_NOTICES {
        incident.status.notices.push(Notice {
            kind,
            time: time(now),
            headline: short_line(headline, MAX_TITLE),
            text: shorten(text, MAX_TEXT),
            estimate: estimate.map(time),
            deliveries: mail.into_iter().chain(webhooks.into_iter().map(Some).map(pending)).collect(),
        });
    }
}

pub(super) fn invalid(message: impl Into<String>) -> DeskError {
    DeskError::Invalid(message.into())
}

fn within(what: &str, text: String, max: usize) -> Result<String, DeskError> {
    if text.chars().count() > max {
        return Err(invalid(format!("{what} must not be longer than {max} characters.")));
    }
    Ok(text)
}

pub(super) fn optional(what: &str, text: &str) -> Result<String, DeskError> {
    within(what, shorten(text, usize::MAX), MAX_TEXT)
}

fn required(what: &str, text: &str) -> Result<String, DeskError> {
    Some(optional(what, text)?)
        .filter(|text| !text.is_empty())
        .ok_or_else(|| invalid(format!("{what} is missing.")))
}

pub(super) fn title(what: &str, text: &str) -> Result<String, DeskError> {
    within(what, short_line(&required(what, text)?, usize::MAX), MAX_TITLE)
}
