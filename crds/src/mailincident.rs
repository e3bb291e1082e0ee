//! MailIncident: an outage or planned maintenance, and the record of how it was handled.
//!
//! Incidents are resources, not records in the mail cluster, because they are needed while the mail cluster is down.
//! `spec` is written once, by whoever opens the incident. Everything that staff add afterwards is in `status`, so a
//! GitOps tool does not revert it.

mod status;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::status::{
    Alert, Assessment, Confirmation, Delivery, DeliveryState, IncidentPhase, LogEntry, MailIncidentStatus,
    Notice, NoticeKind, Review, Troubleshooting,
};

/// Longest title or headline, in characters.
pub const MAX_TITLE: usize = 200;
/// Longest free text, in characters.
pub const MAX_TEXT: usize = 4000;
/// Most entries in the log.
pub const MAX_LOG: usize = 300;
/// Most notices.
pub const MAX_NOTICES: usize = 40;
/// Most alerts.
pub const MAX_ALERTS: usize = 50;

/// An outage or planned maintenance.
#[derive(CustomResource, Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "quorumail.io",
    version = "v1alpha1",
    kind = "MailIncident",
    namespaced,
    plural = "mailincidents",
    singular = "mailincident",
    shortname = "minc",
    category = "quorumail",
    status = "MailIncidentStatus",
    derive = "PartialEq",
    doc = "An outage, or planned maintenance if spec.maintenance is set. The SupportDesk of the namespace sends its notices and shows it on the status page. Staff record their work in the status, through the console or `quorumail incident`.",
    printcolumn(name = "Title", type_ = "string", json_path = ".spec.title"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Source", type_ = "string", json_path = ".spec.source"),
    printcolumn(name = "Started", type_ = "string", json_path = ".status.started"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Resolved", type_ = "string", json_path = ".status.resolved", priority = 1),
    printcolumn(name = "Desk", type_ = "string", json_path = ".status.desk", priority = 1)
)]
#[serde(rename_all = "camelCase")]
pub struct MailIncidentSpec {
    /// The SupportDesk, in the same namespace, that handles the incident. Needed only if the namespace has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub desk_ref: Option<DeskRef>,

    /// One line that names the problem or the work. Public for planned maintenance; otherwise only staff see it.
    #[schemars(length(min = 1, max = MAX_TITLE))]
    pub title: String,

    /// Details. Public for planned maintenance; otherwise only staff see them.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = MAX_TEXT))]
    pub description: String,

    /// The affected components. Empty means all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    pub components: Vec<Component>,

    /// Makes this planned maintenance. During the window, failures of the components open no incident and do not
    /// count against uptime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub maintenance: Option<Window>,

    /// When the outage began. Defaults to the time at which the desk first sees the incident.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub started: Option<Time>,

    /// What opened the incident.
    #[serde(default)]
    pub source: Source,

    /// Who opened the incident. Set by the desk; leave it out in a manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 320))]
    pub opened_by: Option<String>,
}

/// A SupportDesk in the same namespace.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeskRef {
    /// Name of the SupportDesk.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// The time of planned maintenance.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, KubeSchema)]
#[x_kube(validation = Rule::new("self.end > self.start").message("maintenance.end must be after maintenance.start"))]
pub struct Window {
    /// Start, such as 2027-01-09T22:00:00Z.
    #[schemars(schema_with = "crate::schema::time")]
    pub start: Time,
    /// End.
    #[schemars(schema_with = "crate::schema::time")]
    pub end: Time,
}

/// A part of the service, as users see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub enum Component {
    /// Mail from other servers.
    Receiving,
    /// Submission.
    Sending,
    /// IMAP.
    Reading,
    /// Webmail and the users' other pages.
    Web,
}

impl Component {
    /// All, in the order in which they are shown.
    pub const ALL: [Self; 4] = [Self::Receiving, Self::Sending, Self::Reading, Self::Web];

    /// The name in forms and on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Receiving => "receiving",
            Self::Sending => "sending",
            Self::Reading => "reading",
            Self::Web => "web",
        }
    }

    /// The name on pages and in notices.
    pub fn label(self) -> &'static str {
        match self {
            Self::Receiving => "Receiving mail",
            Self::Sending => "Sending mail",
            Self::Reading => "Reading mail",
            Self::Web => "Webmail",
        }
    }
}

/// What opened an incident.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Source {
    /// A person or a manifest.
    #[default]
    Manual,
    /// Failing probes.
    Probes,
    /// Alertmanager's webhook.
    Alertmanager,
}
