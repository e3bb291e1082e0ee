//! The `welcome` section.

use serde::Deserialize;

/// The message that a new mailbox gets at its first login.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub struct Welcome {
    /// The organisation's own words, which stand before the links.
    pub text: String,
}
