//! The `sso` section: single sign-on with an OpenID Connect provider.

use std::path::PathBuf;

use serde::{Deserialize, Deserializer, de::Error as _};

/// The provider's name on login pages, unless the configuration has one.
pub const DEFAULT_DISPLAY_NAME: &str = "single sign-on";
/// The environment variable with the claim that holds the address in bearer tokens.
pub const TOKEN_ADDRESS_CLAIM: &str = "QUORUMAIL_SSO_TOKEN_ADDRESS_CLAIM";
/// The environment variable with the claim that holds a user's id.
pub const SUBJECT_CLAIM: &str = "QUORUMAIL_SSO_SUBJECT_CLAIM";
/// The environment variable that is `true` if `email_verified` is ignored.
pub const TRUST_UNVERIFIED: &str = "QUORUMAIL_SSO_TRUST_UNVERIFIED";

/// The provider, and this cluster's registration with it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Sso {
    /// The issuer URL, exactly as in its tokens.
    #[serde(deserialize_with = "issuer")]
    pub issuer: String,
    /// The client's ID.
    pub client_id: String,
    /// File with the client's secret; absent for a public client.
    #[serde(default)]
    pub client_secret_file: Option<PathBuf>,
    /// The claim that holds the address of the mailbox.
    #[serde(default = "default_address_claim")]
    pub address_claim: String,
    /// Audiences accepted in bearer tokens; the client's ID if empty.
    #[serde(default)]
    pub audiences: Vec<String>,
    /// File with the CAs of the provider's certificate, instead of the system's.
    #[serde(default)]
    pub ca_file: Option<PathBuf>,
    /// The provider's name on login pages.
    #[serde(default = "default_display_name")]
    pub display_name: String,
}

fn default_address_claim() -> String {
    "email".to_owned()
}

fn default_display_name() -> String {
    DEFAULT_DISPLAY_NAME.to_owned()
}

/// Whether a text is an HTTPS URL, or an HTTP URL on loopback, without user, query or fragment. Accepts the same texts
/// as the rule of the MailCluster's `spec.sso.issuer`.
pub fn is_issuer(url: &str) -> bool {
    let only = |text: &str, more: &str| text.chars().all(|c| c.is_ascii_alphanumeric() || more.contains(c));
    let is_port = |port: &str| !port.is_empty() && port.bytes().all(|digit| digit.is_ascii_digit());
    let Some((scheme, rest)) = url.split_once("://") else { return false };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let is_allowed = match scheme {
        "https" => !authority.is_empty() && only(authority, ".:[]-"),
        "http" => ["localhost", "127.0.0.1", "[::1]"]
            .into_iter()
            .filter_map(|host| authority.strip_prefix(host))
            .any(|rest| rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port)),
        _ => false,
    };
    is_allowed && only(path, "._~%:/-")
}

fn issuer<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let url = String::deserialize(deserializer)?;
    if !is_issuer(&url) {
        return Err(D::Error::custom(format!("the issuer {url:?} must be an https:// URL without a query")));
    }
    Ok(url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_issuer_needs_https_except_on_loopback() {
        for url in [
            "https://accounts.google.com",
            "https://login.example.org:8443/realms/staff/",
            "https://login.microsoftonline.com/9188040d-6c67-4c5b-b112-36a304b66dad/v2.0",
            "http://localhost:8080",
            "http://127.0.0.1/a",
            "http://[::1]:1",
        ] {
            assert!(is_issuer(url), "{url}");
        }
        for url in [
            "login.example.org",
            "http://login.example.org",
            "http://localhost.example.org",
            "http://localhost:80@example.org",
            "https://",
            "https://user@example.org",
            "https://example.org/?a",
            "https://example.org/#a",
            "https://example.org/\"",
        ] {
            assert!(!is_issuer(url), "{url}");
        }
    }
}
