//! `spec.sso` of a MailCluster.

use kube::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::{SecretKeyRef, SecretRef};

/// An HTTPS URL, or an HTTP URL on loopback, without user, query or fragment (OpenID Connect Discovery 1.0, 3).
const ISSUER: &str = r"^(https://[A-Za-z0-9.:\[\]-]+|http://(localhost|127\.0\.0\.1|\[::1\])(:[0-9]+)?)(/[A-Za-z0-9._~%:/-]*)?$";

/// Single sign-on with an OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, KubeSchema)]
#[serde(rename_all = "camelCase")]
pub struct Sso {
    /// The provider's issuer URL, exactly as in its tokens, such as `https://login.example.org/realms/staff`. It is
    /// trusted to name the users of every domain of this cluster.
    #[schemars(length(min = 1, max = 512))]
    #[x_kube(validation = Rule::new(format!("self.matches(r'{ISSUER}')")).message("sso.issuer must be an https:// URL without a query, as in https://login.example.org/realms/staff"))]
    pub issuer: String,

    /// The ID of the client that is registered with the provider.
    #[schemars(length(min = 1, max = 512))]
    pub client_id: String,

    /// The client's secret. Omit it for a public client. A changed value is used without a restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_secret_ref: Option<SecretKeyRef>,

    /// The claim that holds the address of the user's mailbox. Defaults to `email`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256))]
    pub address_claim: Option<String>,

    /// The same for the tokens of IMAP, SMTP and JMAP clients, such as `sub` for Okta. Defaults to addressClaim.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256), regex(pattern = r"^[A-Za-z0-9_.:/-]+$"))]
    pub token_address_claim: Option<String>,

    /// The claim with the id that a user has in all tokens. The first sign-in binds a mailbox to it. Defaults to `sub`,
    /// or its equivalent in the tokens of Entra ID and Okta.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 256), regex(pattern = r"^[A-Za-z0-9_.:/-]+$"))]
    pub subject_claim: Option<String>,

    /// Accept tokens with `email_verified: false`. Set it only if users cannot edit their address at the provider.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trust_unverified_addresses: bool,

    /// The audiences (`aud`) accepted in tokens that IMAP, SMTP and JMAP clients present. Defaults to clientId.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 512)))]
    pub audiences: Vec<String>,

    /// Secret whose key `ca.crt` holds the PEM CA bundle for the provider's certificate. Defaults to the CAs that the
    /// image trusts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_secret_ref: Option<SecretRef>,

    /// The provider's name on the login pages, after "Sign in with". Defaults to "single sign-on".
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 64))]
    pub display_name: Option<String>,
}
