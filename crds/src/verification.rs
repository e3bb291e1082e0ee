//! The schedules and the results of a BackupPolicy's verifications.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

const SCHEDULE_RULE: &str = r"self.matches('^(@(hourly|daily|weekly|monthly|yearly)|[^ @]+( [^ ]+){4})$')";
const SCHEDULE_MESSAGE: &str = "schedule must have five fields, as in \"0 3 * * *\", or be @hourly, @daily, @weekly, @monthly or @yearly";

/// Both schedules have the format and the time zone of the backup schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Verification {
    /// Schedule of routine verifications, which read all records, but only the mail that is new in the bucket. One that
    /// does not prove every copy is retried after one hour, then with exponential backoff up to sixteen hours.
    #[serde(default = "default_schedule")]
    #[schemars(length(min = 6, max = 128))]
    #[x_kube(validation = Rule::new(SCHEDULE_RULE).message(SCHEDULE_MESSAGE))]
    pub schedule: String,

    /// Schedule of full verifications, which read every message on every replica, and download the whole backup.
    #[serde(default = "default_full_schedule")]
    #[schemars(length(min = 6, max = 128))]
    #[x_kube(validation = Rule::new(SCHEDULE_RULE).message(SCHEDULE_MESSAGE))]
    pub full_schedule: String,
}

fn default_schedule() -> String {
    "@daily".to_owned()
}

fn default_full_schedule() -> String {
    "@monthly".to_owned()
}

impl Default for Verification {
    fn default() -> Self {
        Self { schedule: default_schedule(), full_schedule: default_full_schedule() }
    }
}

/// What the last verification found, whether the operator or `quorumail verify` ran it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct VerificationStatus {
    /// One entry for each copy that exists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<CopyStatus>,

    /// When the next verification is due. In the past while it waits or runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub next: Option<Time>,

    /// How far a long verification has come, for each copy that it reads. The next one continues there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub progress: Vec<String>,

    /// Describes the fork of the cluster's history, if its volumes were rolled back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fork: Option<String>,
}

/// The result for one copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CopyStatus {
    /// `replicas`, `backup`, `archive` or `standby`.
    pub copy: String,

    /// `equal`, `differs`, or `unknown` if a part could not be compared or the next verification is overdue.
    pub result: String,

    /// The copy is proven to hold everything up to this instant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub proven_until: Option<Time>,

    /// When all its messages were last read and found right.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub fully_read_at: Option<Time>,

    /// What differs or could not be compared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}
