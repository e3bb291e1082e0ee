//! The records that support desks and mailnodes exchange. Their values are JSON.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// The record space in which desks register. No desk can have this address (RFC 2606 2).
pub const DESK_REGISTRY: &str = "desks@quorumail.invalid";
/// A registration that is not renewed for this long lapses. It outlasts an outage of the operator.
const REGISTRATION_MILLIS: i64 = 3 * 24 * 3600 * 1000;

/// A desk that is in service. Its key in [`DESK_REGISTRY`] is [`registration_prefix`] and its address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DeskRegistration {
    /// Its mail address.
    pub address: String,
    /// The name shown to users.
    pub name: String,
    /// Whether it requires an approval for forwarding.
    pub approves_forwarding: bool,
    /// When it was last renewed, in Unix milliseconds.
    pub renewed_at: i64,
}

impl DeskRegistration {
    /// Whether it has not lapsed.
    pub fn is_current(&self, now: Timestamp) -> bool {
        now.0.saturating_sub(self.renewed_at) < REGISTRATION_MILLIS
    }
}

/// What the keys of the desks of a tenant start with. An empty namespace stands for the whole cluster.
pub fn registration_prefix(namespace: &str) -> String {
    format!("desk/{namespace}/")
}
