//! `spec.organisation`: how the service presents itself to its users.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

/// Text without control characters.
const LINE_PATTERN: &str = r"^[^\x00-\x1f\x7f]+$";

/// The name, logo and links on users' pages, and the default language of the service's mail.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[non_exhaustive]
pub struct Organisation {
    /// Shown in webmail, on the account pages, the status page and the help form, and as the sender of notices.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 100), regex(pattern = LINE_PATTERN))]
    pub name: Option<String>,

    /// A PNG, JPEG, WebP or SVG file of at most 45 KiB, in base64 or as a `data:` URL. It is shown 30 pixels high,
    /// on white.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 400_000))]
    #[x_kube(validation = Rule::new("size(self) <= 65536").message("logo must be a file of at most 45 KiB; scale it down"))]
    #[x_kube(validation = Rule::new(r"self.matches('^(data:image/[a-z+]+;base64,)?(iVBORw0KGgo|/9j/|UklGR|PHN2Z|PD94b|PCE|77u/|Cj[wx]|DQo8)[A-Za-z0-9+/[:space:]]*=?[[:space:]]*=?[[:space:]]*$')")
        .message("logo must be a PNG, JPEG, WebP or SVG file in base64, as `base64 < logo.png` prints it, not a path or a link"))]
    pub logo: Option<String>,

    /// Links at the foot of the same pages, such as the legal notice and the privacy policy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 5))]
    pub links: Vec<OrganisationLink>,

    /// The language and region of the service's mail to recipients whose own are not known, such as `de` or `pt-BR`.
    /// The texts are English if it is unset, or if they are not available in that language.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 35))]
    #[x_kube(validation = Rule::new("self.matches('^[A-Za-z]{2,3}(-[A-Za-z0-9]{2,8})*$')")
        .message("language must be a language tag such as de or pt-BR"))]
    pub language: Option<String>,
}

/// A link on users' pages.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[non_exhaustive]
pub struct OrganisationLink {
    /// Its text, which is not translated.
    #[schemars(length(min = 1, max = 60), regex(pattern = LINE_PATTERN))]
    pub label: String,

    /// Where it leads.
    #[schemars(length(max = 500))]
    #[x_kube(validation = Rule::new("self.matches('^(https?://|mailto:)[^[:space:][:cntrl:]]+$')")
        .message("url must start with https://, http:// or mailto:, and have no spaces"))]
    pub url: String,
}

impl Organisation {
    /// As the mailnodes and the console read it. `$` is escaped, because Kubernetes expands `$(NAME)` and `$$` in
    /// environment variables.
    pub fn to_json(&self) -> String {
        serde_json::json!(self).to_string().replace('$', "\\u0024")
    }
}
