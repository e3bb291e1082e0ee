//! The record of how an incident was handled.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Component, MAX_ALERTS, MAX_LOG, MAX_NOTICES, MAX_TEXT, MAX_TITLE};

/// Progress of a MailIncident.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MailIncidentStatus {
    /// The metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Ready: a SupportDesk handles the incident. It says nothing about the health of the mail service.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::conditions")]
    pub conditions: Vec<Condition>,

    /// Name of the SupportDesk that handles the incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desk: Option<String>,

    /// The step that is due, or the state of planned maintenance.
    #[serde(default)]
    pub phase: IncidentPhase,

    /// When the outage or the maintenance window began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub started: Option<Time>,

    /// When staff first worked on the incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub responded: Option<Time>,

    /// When the probes passed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub recovered: Option<Time>,

    /// When staff declared the fix complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub fixed: Option<Time>,

    /// When the fix was verified, the incident dismissed, or the maintenance ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub resolved: Option<Time>,

    /// Result of the step Assess.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub assessment: Option<Assessment>,

    /// Result of the step Troubleshoot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub troubleshooting: Option<Troubleshooting>,

    /// The people who verified the fix.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 2))]
    pub confirmations: Vec<Confirmation>,

    /// Result of the step Review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<Review>,

    /// Everything that happened, oldest first. Not public.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_LOG))]
    pub log: Vec<LogEntry>,

    /// Notices and their delivery, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_NOTICES))]
    pub notices: Vec<Notice>,

    /// Alerts from Alertmanager. Not public.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_ALERTS))]
    pub alerts: Vec<Alert>,
}

/// The step that is due, or the state of planned maintenance.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub enum IncidentPhase {
    /// No desk has seen the incident yet.
    #[default]
    Pending,
    /// Step 1: find out who is affected.
    Assess,
    /// Step 2: notify users, with an estimate.
    Notify,
    /// Step 3: check the servers, the network and recent changes.
    Troubleshoot,
    /// Step 4: fix the problem and log each action.
    Fix,
    /// Step 5: two people confirm that mail works.
    Verify,
    /// Step 6: notify users with a summary.
    Summarize,
    /// Step 7: record the cause and how to prevent it.
    Review,
    /// All steps are done.
    Closed,
    /// Closed as a false alarm or a duplicate.
    Dismissed,
    /// The maintenance window is in the future.
    Scheduled,
    /// The maintenance is under way.
    InProgress,
    /// The maintenance is over.
    Completed,
    /// The maintenance was called off.
    Cancelled,
}

/// Who and what is affected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Assessment {
    /// Whether all users are affected, or only some.
    pub everybody: bool,
    /// The affected components.
    #[schemars(length(max = 4))]
    pub components: Vec<Component>,
    /// The findings.
    #[schemars(length(max = MAX_TEXT))]
    pub findings: String,
}

/// Findings of the troubleshooting.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Troubleshooting {
    /// State of the servers.
    #[schemars(length(max = MAX_TEXT))]
    pub server: String,
    /// State of the network and DNS.
    #[schemars(length(max = MAX_TEXT))]
    pub network: String,
    /// Recent changes.
    #[schemars(length(max = MAX_TEXT))]
    pub changes: String,
}

/// One person's confirmation that mail works again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Confirmation {
    /// When.
    #[schemars(schema_with = "crate::schema::time")]
    pub time: Time,
    /// Who.
    #[schemars(length(max = 320))]
    pub by: String,
}

/// The review after an incident.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Review {
    /// The root cause.
    #[schemars(length(max = MAX_TEXT))]
    pub cause: String,
    /// How quick and effective the response was.
    #[schemars(length(max = MAX_TEXT))]
    pub response: String,
    /// What will prevent a recurrence.
    #[schemars(length(max = MAX_TEXT))]
    pub prevention: String,
}

/// An entry in the log of an incident.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogEntry {
    /// When.
    #[schemars(schema_with = "crate::schema::time")]
    pub time: Time,
    /// Who; absent for entries that the desk wrote.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub by: Option<String>,
    /// What happened.
    #[schemars(length(max = MAX_TEXT))]
    pub text: String,
}

/// A message about an incident.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Notice {
    /// What the notice announces. All kinds but Opened appear on the status page.
    pub kind: NoticeKind,
    /// When it was written.
    #[schemars(schema_with = "crate::schema::time")]
    pub time: Time,
    /// One line.
    #[schemars(length(max = MAX_TITLE))]
    pub headline: String,
    /// The message.
    #[schemars(length(max = MAX_TEXT))]
    pub text: String,
    /// When service is expected to be back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub estimate: Option<Time>,
    /// Delivery by mail and to each webhook.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 33))]
    pub deliveries: Vec<Delivery>,
}

/// What a notice announces.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum NoticeKind {
    /// An incident was opened. Sent automatically.
    Opened,
    /// What is affected and for how long.
    Update,
    /// The incident is over.
    Summary,
    /// Maintenance was planned, moved, finished early or cancelled.
    Maintenance,
}

/// Delivery of a notice to one target.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Delivery {
    /// The Secret that holds the webhook's URL, as NAME/KEY; absent for delivery by mail.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 507))]
    pub webhook: Option<String>,
    /// State of the delivery.
    pub state: DeliveryState,
    /// Number of attempts to call the webhook.
    #[serde(default)]
    pub attempts: u32,
    /// Time of the last attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub time: Option<Time>,
    /// Why the last attempt failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_TITLE))]
    pub error: Option<String>,
}

/// State of a delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum DeliveryState {
    /// Not sent yet.
    Pending,
    /// The webhook accepted it, or the mail is stored in the mail cluster.
    Sent,
    /// Given up.
    Failed,
}

/// An alert from Alertmanager.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Alert {
    /// Digest of the alert's labels.
    #[schemars(length(max = 32))]
    pub fingerprint: String,
    /// Digest of Alertmanager's group key.
    #[schemars(length(max = 32))]
    pub group: String,
    /// Name and summary of the alert.
    #[schemars(length(max = MAX_TITLE))]
    pub summary: String,
    /// When it began to fire.
    #[schemars(schema_with = "crate::schema::time")]
    pub started: Time,
    /// Whether it still fires.
    pub firing: bool,
}
