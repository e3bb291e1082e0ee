//! The fields of the incident forms, kept as text so that a refused form can be shown again.

use std::collections::BTreeMap;

use jiff::{Timestamp, civil::DateTime, tz::TimeZone};
use quorumail_desk::{
    DeskError,
    incidents::{Action, Assessment, Component, Review, Troubleshooting},
};
use serde::Deserialize;

/// The estimates that staff choose from, in minutes.
const ESTIMATES: [(&str, &str); 7] = [
    ("15", "15 minutes"),
    ("30", "30 minutes"),
    ("60", "1 hour"),
    ("120", "2 hours"),
    ("240", "4 hours"),
    ("480", "8 hours"),
    ("1440", "1 day"),
];

#[derive(Debug, Default, Deserialize)]
#[serde(transparent)]
pub(super) struct Fields(BTreeMap<String, String>);

impl Fields {
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        self.get(name) == value
    }

    /// Prefills a field, unless the user has sent it.
    pub(super) fn suggest(&mut self, name: &str, value: impl Into<String>) {
        self.0.entry(name.to_owned()).or_insert_with(|| value.into());
    }

    pub(super) fn set_components(&mut self, components: &[Component]) {
        components.iter().for_each(|component| self.suggest(component.as_str(), "on"));
    }

    pub(super) fn components(&self) -> Vec<Component> {
        Component::ALL.into_iter().filter(|component| self.0.contains_key(component.as_str())).collect()
    }

    /// Every component, and whether it is checked.
    pub(super) fn component_boxes(&self) -> [(Component, bool); 4] {
        Component::ALL.map(|component| (component, self.0.contains_key(component.as_str())))
    }

    /// Value and label of every estimate, and whether it is selected.
    pub(super) fn estimates(&self) -> [(&'static str, &'static str, bool); 7] {
        ESTIMATES.map(|(minutes, label)| (minutes, label, self.is("minutes", minutes)))
    }

    /// A `datetime-local` field; `None` if it is empty.
    pub(super) fn time(&self, name: &str, zone: &TimeZone) -> Result<Option<Timestamp>, DeskError> {
        let text = self.get(name).trim();
        let parse = || text.parse::<DateTime>().and_then(|local| zone.to_timestamp(local));
        let invalid = |_| DeskError::Invalid(format!("The {name} must be a time such as 2027-01-09T22:00."));
        (!text.is_empty()).then(parse).transpose().map_err(invalid)
    }

    /// The action that a form of the incident's page asks for, and the message after it.
    pub(super) fn action(&self) -> Option<(Action, &'static str)> {
        let text = |name: &str| self.get(name).to_owned();
        Some(match self.get("action") {
            "assess" => {
                let (everybody, components) = (self.is("affected", "everybody"), self.components());
                (
                    Action::Assess(Assessment { everybody, components, findings: text("findings") }),
                    "The assessment is saved.",
                )
            }
            "notify" => {
                let minutes = self.get("minutes").parse().unwrap_or(0);
                (
                    Action::Notify { headline: text("headline"), text: text("message"), minutes },
                    "The notice is published.",
                )
            }
            "troubleshoot" => {
                let findings = Troubleshooting {
                    server: text("server"),
                    network: text("network"),
                    changes: text("changes"),
                };
                (Action::Troubleshoot(findings), "The findings are saved.")
            }
            "log" => (Action::Log(text("entry")), "The entry is in the log."),
            "fixed" => (Action::Fixed(text("fix")), "The fix is logged. Two people must now confirm it."),
            "confirm" => (Action::Confirm(text("remark")), "Your confirmation is recorded."),
            "not-fixed" => (Action::NotFixed, "The incident is back at the step Fix."),
            "summarize" => (Action::Summarize(text("summary")), "The summary is published."),
            "review" => {
                let review = Review {
                    cause: text("cause"),
                    response: text("response"),
                    prevention: text("prevention"),
                };
                (Action::Review(review), "The review is saved, and the incident is closed.")
            }
            "dismiss" => (Action::Dismiss(text("reason")), "It is closed."),
            "finish" => (Action::Finish, "The maintenance is marked as complete."),
            _ => return None,
        })
    }

    /// The free text that was sent, for a form that the page no longer has.
    pub(super) fn typed(&self) -> String {
        let names = "findings headline message server network changes fix remark summary cause response prevention reason";
        let texts = names.split(' ').map(|name| self.get(name)).filter(|text| !text.is_empty());
        texts.collect::<Vec<_>>().join("\n\n")
    }
}
