//! `Mailbox.spec.shares`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use kube::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Rights on the mailbox, or on one of its folders, for one user or for the Mailboxes that a selector matches.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.address) != has(self.selector)").message("a share needs either address or selector: set one of them"),
    validation = Rule::new("!has(self.role) || !has(self.rights)").message("a share cannot have both role and rights: remove one of them"),
    validation = Rule::new("has(self.role) || has(self.rights) || (has(self.sendAs) && self.sendAs)").message("a share must grant something: set role, rights or sendAs"),
)]
pub struct Share {
    /// Lower-case address of a mailbox in the same namespace; not an alias. The share stays with that mailbox: if it is
    /// purged, a later one with the same address gets nothing until the address is removed from all shares of this
    /// Mailbox and added again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 318), regex(pattern = crate::address_pattern()))]
    pub address: Option<String>,

    /// Label selector among the Mailboxes in the same namespace and MailCluster; `{}` selects all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "crate::schema::label_selector")]
    pub selector: Option<LabelSelector>,

    /// Name of the folder that is shared with all folders below it, as in `Projects/2025`. Defaults to the whole mailbox.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"^[^/\x00-\x1f\x7f]+(/[^/\x00-\x1f\x7f]+)*$"))]
    pub folder: Option<String>,

    /// Reader: reads, and changes nothing. Contributor: also flags and adds messages. Editor: also deletes messages, and
    /// creates and deletes folders. Manager: also shares folders with others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<ShareRole>,

    /// Instead of a role: letters of RFC 4314 out of `lrswipkxtea`. They must include `l`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 11), regex(pattern = "^[rswipkxtea]*l[rswipkxtea]*$"))]
    pub rights: Option<String>,

    /// Allow sending with this mailbox's address and aliases, unless it is suspended or may not send.
    #[serde(default)]
    pub send_as: bool,
}

// A selector holds only strings.
impl Eq for Share {}

/// A named set of rights.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ShareRole {
    /// Reads, and changes nothing.
    Reader,
    /// Also flags and adds messages.
    Contributor,
    /// Also deletes messages, and creates and deletes folders.
    Editor,
    /// Also shares folders with others.
    Manager,
}

impl ShareRole {
    /// All roles.
    pub const ALL: [Self; 4] = [Self::Reader, Self::Contributor, Self::Editor, Self::Manager];

    /// Its rights, as letters of RFC 4314.
    pub fn rights(self) -> &'static str {
        match self {
            Self::Reader => "lr",
            Self::Contributor => "lrswip",
            Self::Editor => "lrswipkxte",
            Self::Manager => "lrswipkxtea",
        }
    }

    /// The role that has exactly these rights.
    pub fn with_rights(rights: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|role| role.rights() == rights)
    }
}
