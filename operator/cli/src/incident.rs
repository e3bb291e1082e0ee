//! `quorumail incident`. It needs no quorum: incidents are kept outside the mail cluster.

use std::fmt::Write as _;

use clap::{Args, Subcommand};
use jiff::{SignedDuration, Timestamp};
use quorumail_crds::Span;
use quorumail_desk::{
    Desk,
    incidents::{self, Action, Component, Incident, NewIncident, Review},
    units,
};

use crate::{
    Failure, actor,
    connect::Target,
    output::{self, Format},
};

#[derive(Debug, Subcommand)]
pub(super) enum IncidentCommand {
    /// List incidents and planned maintenance, newest first.
    List {
        /// Only those that are not finished.
        #[arg(long)]
        open: bool,
    },
    /// Show an incident with its findings, notices and log.
    Show {
        /// Name, as shown by `list`.
        name: String,
    },
    /// Open an incident. It is not public until you run `notify`.
    Open {
        #[command(flatten)]
        subject: Subject,
        /// When the outage began, such as 2027-01-09T22:00:00Z [default: now].
        #[arg(long, value_name = "TIME")]
        start: Option<Timestamp>,
    },
    /// Announce planned maintenance. Its title and description are public.
    Plan {
        #[command(flatten)]
        subject: Subject,
        /// Start of the window, such as 2027-01-09T22:00:00Z [default: now].
        #[arg(long, value_name = "TIME")]
        start: Option<Timestamp>,
        /// Length of the window, such as 1h30m.
        #[arg(long)]
        duration: Span,
    },
    #[command(flatten)]
    Step(Step),
}

#[derive(Debug, Args)]
#[group(skip)]
pub(super) struct Subject {
    /// One line that names the problem or the work.
    title: String,
    /// Details.
    #[arg(long, default_value = "", hide_default_value = true)]
    description: String,
    /// An affected component: receiving, sending, reading or web; may be repeated [default: all].
    #[arg(long = "component", value_name = "COMPONENT", value_parser = component)]
    components: Vec<Component>,
}

#[derive(Debug, Subcommand)]
pub(super) enum Step {
    /// Add an entry to the log of an incident.
    Log {
        /// Name of the incident.
        name: String,
        /// What was done or found.
        text: String,
    },
    /// Step 1: record who and what is affected. Options that are left out are filled in from a diagnosis.
    Assess {
        /// Name of the incident.
        name: String,
        /// Who is affected.
        #[arg(long, value_parser = ["everybody", "some"])]
        affected: Option<String>,
        /// An affected component: receiving, sending, reading or web; may be repeated.
        #[arg(long = "component", value_name = "COMPONENT", value_parser = component)]
        components: Vec<Component>,
        /// The findings.
        #[arg(long, value_name = "TEXT")]
        findings: Option<String>,
    },
    /// Step 2: publish a notice with an estimate. Repeat it for updates.
    Notify {
        /// Name of the incident.
        name: String,
        /// One public line.
        headline: String,
        /// The public message.
        message: String,
        /// Expected time until service is back, such as 30m.
        #[arg(long, value_name = "DURATION")]
        estimate: Span,
    },
    /// Step 3: record the checks. Options that are left out are filled in with what the desk finds.
    Troubleshoot {
        /// Name of the incident.
        name: String,
        /// State of the servers.
        #[arg(long, value_name = "TEXT")]
        server: Option<String>,
        /// State of the network and DNS.
        #[arg(long, value_name = "TEXT")]
        network: Option<String>,
        /// Recent changes.
        #[arg(long, value_name = "TEXT")]
        changes: Option<String>,
    },
    /// Step 4: declare the problem fixed.
    Fix {
        /// Name of the incident.
        name: String,
        /// What fixed it.
        text: String,
    },
    /// Step 5: confirm the fix. The probes must pass, delayed mail must be delivered, and two people must confirm.
    Verify {
        /// Name of the incident.
        name: String,
        /// Why mail that is still queued has nothing to do with the incident.
        #[arg(long, value_name = "TEXT")]
        remark: Option<String>,
        /// Return to step 4 instead.
        #[arg(long, conflicts_with = "remark")]
        not_fixed: bool,
    },
    /// Step 6: publish the summary.
    Summarize {
        /// Name of the incident.
        name: String,
        /// The public summary.
        text: String,
    },
    /// Step 7: record the review and close the incident.
    Review {
        /// Name of the incident.
        name: String,
        /// The root cause.
        #[arg(long, value_name = "TEXT")]
        cause: String,
        /// How quick and effective the response was.
        #[arg(long, value_name = "TEXT")]
        response: String,
        /// What will prevent a recurrence.
        #[arg(long, value_name = "TEXT")]
        prevention: String,
    },
    /// Close a false alarm, or cancel planned maintenance.
    Dismiss {
        /// Name of the incident.
        name: String,
        /// The reason, which is not public.
        reason: String,
    },
    /// End maintenance before the end of its window.
    Finish {
        /// Name of the maintenance.
        name: String,
    },
}

fn component(text: &str) -> Result<Component, &'static str> {
    let found = Component::ALL.into_iter().find(|component| component.as_str().eq_ignore_ascii_case(text));
    found.ok_or("expected receiving, sending, reading or web")
}

pub(super) async fn run(target: &Target, format: Format, command: IncidentCommand) -> Result<(), Failure> {
    let (desk, now) = (&target.desk().await?, Timestamp::now());
    let new = |Subject { title, description, components }, start, end| NewIncident {
        title,
        description,
        components,
        start,
        end,
    };
    let incident = match command {
        IncidentCommand::List { open } => {
            let mut all = incidents::list(desk).await?;
            all.retain(|incident| !open || incident.is_open() || incident.is_planned());
            return output::print(format, &all, |all| list_table(all, now));
        }
        IncidentCommand::Show { name } => {
            return output::print(format, &incidents::get(desk, &name).await?, details);
        }
        IncidentCommand::Open { subject, start } => {
            incidents::open(desk, &actor(), &new(subject, start, None)).await?
        }
        IncidentCommand::Plan { subject, start, duration } => {
            let duration = SignedDuration::try_from(duration.duration()).unwrap_or(SignedDuration::MAX);
            let end = start.unwrap_or(now).checked_add(duration).unwrap_or(Timestamp::MAX);
            incidents::open(desk, &actor(), &new(subject, start, Some(end))).await?
        }
        IncidentCommand::Step(step) => {
            let (name, action) = step.action(desk).await?;
            incidents::act(desk, &actor(), &name, &action).await?
        }
    };
    output::print(format, &incident, |incident| format!("{}: {}", incident.name, incident.phase_label()))
}

impl Step {
    async fn action(self, desk: &Desk) -> Result<(String, Action), Failure> {
        Ok(match self {
            Self::Log { name, text } => (name, Action::Log(text)),
            Self::Assess { name, affected, components, findings } => {
                let mut draft =
                    incidents::suggest_assessment(desk, &incidents::get(desk, &name).await?).await;
                draft.everybody = affected.map_or(draft.everybody, |affected| affected == "everybody");
                draft.findings = findings.unwrap_or(draft.findings);
                if !components.is_empty() {
                    draft.components = components;
                }
                (name, Action::Assess(draft))
            }
            Self::Notify { name, headline, message, estimate } => {
                let minutes = u32::try_from(estimate.duration().as_secs().div_ceil(60)).unwrap_or(u32::MAX);
                (name, Action::Notify { headline, text: message, minutes })
            }
            Self::Troubleshoot { name, server, network, changes } => {
                let mut draft =
                    incidents::suggest_troubleshooting(desk, &incidents::get(desk, &name).await?).await;
                draft.server = server.unwrap_or(draft.server);
                draft.network = network.unwrap_or(draft.network);
                draft.changes = changes.unwrap_or(draft.changes);
                (name, Action::Troubleshoot(draft))
            }
            Self::Fix { name, text } => (name, Action::Fixed(text)),
            Self::Verify { name, not_fixed: true, .. } => (name, Action::NotFixed),
            Self::Verify { name, remark, .. } => (name, Action::Confirm(remark.unwrap_or_default())),
            Self::Summarize { name, text } => (name, Action::Summarize(text)),
            Self::Review { name, cause, response, prevention } => {
                (name, Action::Review(Review { cause, response, prevention }))
            }
            Self::Dismiss { name, reason } => (name, Action::Dismiss(reason)),
            Self::Finish { name } => (name, Action::Finish),
        })
    }
}

fn list_table(all: &[Incident], now: Timestamp) -> String {
    if all.is_empty() {
        return "no incidents".to_owned();
    }
    let row = |incident: &Incident| {
        [
            incident.name.clone(),
            incident.phase_label().to_owned(),
            incident.started().to_string(),
            units::span(incident.seconds(now)),
            incident.spec.title.replace(char::is_control, " "),
        ]
    };
    output::table(["NAME", "STATE", "START", "DURATION", "TITLE"], all.iter().map(row))
}

fn details(incident: &Incident) -> String {
    let mut out = String::new();
    let mut fact = |label: &str, text: &str| {
        for (index, line) in text.lines().enumerate() {
            let label = if index == 0 { label } else { "" };
            let _ = writeln!(out, "{label:<22}{}", line.replace(char::is_control, " "));
        }
    };
    let status = &incident.status;
    fact("Name", &incident.name);
    fact("Title", &incident.spec.title);
    fact("State", incident.phase_label());
    fact("Affects", &incident.component_labels());
    fact("Start", &incident.started().to_string());
    if let Some(end) = incident.ended().or(incident.window().map(|(_, end)| end)) {
        fact("End", &end.to_string());
    }
    fact("Description", &incident.spec.description);
    for alert in &status.alerts {
        fact(if alert.firing { "Alert (firing)" } else { "Alert (resolved)" }, &alert.summary);
    }
    if let Some(assessment) = &status.assessment {
        fact("Assessment", &assessment.findings);
    }
    if let Some(findings) = &status.troubleshooting {
        fact("Server", &findings.server);
        fact("Network", &findings.network);
        fact("Recent changes", &findings.changes);
    }
    if let Some(review) = &status.review {
        fact("Cause", &review.cause);
        fact("Response", &review.response);
        fact("Prevention", &review.prevention);
    }
    for notice in &status.notices {
        let mut text = format!("{}: {}", notice.time.0, notice.headline);
        for delivery in &notice.deliveries {
            let target =
                delivery.webhook.as_ref().map_or("mail".to_owned(), |name| format!("webhook {name}"));
            let error = delivery.error.as_ref().map(|error| format!(" ({error})")).unwrap_or_default();
            let _ = write!(text, "\n{target}: {:?}{error}", delivery.state);
        }
        fact(&format!("Notice ({:?})", notice.kind), &text);
    }
    for entry in &status.log {
        let by = entry.by.as_ref().map(|by| format!("{by}: ")).unwrap_or_default();
        fact(&entry.time.0.to_string(), &format!("{by}{}", entry.text));
    }
    out
}
