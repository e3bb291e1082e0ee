//! The welcome message of new mailboxes.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// A message with links to webmail, the account pages and the guides.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Welcome {
    /// Your own words, as plain text. They stand before the links.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4000))]
    pub text: Option<String>,
}

impl Welcome {
    /// Most characters of `text`.
    pub const MAX_TEXT: usize = 4000;
}
