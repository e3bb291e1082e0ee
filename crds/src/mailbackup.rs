//! MailBackup: one run of a backup, and what it made.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use kube::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::{Phase, PolicyRef};

/// A single backup. A BackupPolicy creates one at each scheduled time; one created manually runs immediately.
#[derive(CustomResource, Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[kube(
    group = "quorumail.io",
    version = "v1alpha1",
    kind = "MailBackup",
    namespaced,
    plural = "mailbackups",
    singular = "mailbackup",
    shortname = "mbk",
    category = "quorumail",
    status = "MailBackupStatus",
    derive = "PartialEq",
    doc = "A single backup. A BackupPolicy creates one at each scheduled time; one created manually runs immediately. Deleting a MailBackup cancels it if it is running, and deletes nothing from the bucket.",
    printcolumn(name = "Policy", type_ = "string", json_path = ".spec.policyRef.name"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Messages", type_ = "integer", json_path = ".status.messages"),
    printcolumn(name = "Bytes", type_ = "integer", json_path = ".status.bytes"),
    printcolumn(name = "Uploaded", type_ = "integer", json_path = ".status.uploadedBytes"),
    printcolumn(name = "Finished", type_ = "date", json_path = ".status.finished"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "ID", type_ = "string", json_path = ".status.id", priority = 1),
    printcolumn(name = "Error", type_ = "string", json_path = ".status.error", priority = 1)
)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self == oldSelf").message("spec cannot be changed: create another MailBackup"),
)]
pub struct MailBackupSpec {
    /// The BackupPolicy that defines the MailCluster, the target and the encryption key. Cannot be changed.
    pub policy_ref: PolicyRef,
}

/// Observed state of a MailBackup.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct MailBackupStatus {
    /// The metadata.generation that this status reflects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,

    /// Ready: the backup is in the bucket and can be restored. Paused: reconciliation is paused by annotation.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "crate::schema::conditions")]
    pub conditions: Vec<Condition>,

    /// Phase of the run.
    #[serde(default)]
    pub phase: Phase,

    /// Start time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub started: Option<Time>,

    /// End time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::time")]
    pub finished: Option<Time>,

    /// ID of the backup in the bucket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,

    /// Number of partitions in the backup; while it is running, the number completed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,

    /// Number of messages in the backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub messages: Option<u64>,

    /// Total size of the messages, in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes: Option<u64>,

    /// Bytes uploaded. Data that earlier backups contain is not uploaded again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uploaded_bytes: Option<u64>,

    /// The Kubernetes resources in the backup. `quorumail backup show ID --resources` prints them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<KeptResources>,

    /// Number of attempts. The run restarts if the operator is replaced.
    #[serde(default)]
    pub attempts: u32,

    /// Cause of the failure and its remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// Kubernetes resources in a backup.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct KeptResources {
    /// Number of objects: the MailCluster and its resources in all namespaces.
    #[serde(default)]
    pub objects: u32,

    /// Number of referenced Secrets; zero unless the BackupPolicy sets spec.includeSecrets.
    #[serde(default)]
    pub secrets: u32,

    /// Resources that could not be included, and why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<String>,
}
