//! Fetches the provider's endpoints (OpenID Connect Discovery 1.0) and signing keys (RFC 7517).

use jsonwebtoken::{Algorithm, DecodingKey, Header};
use serde::Deserialize;
use url::Url;

use crate::{Settings, http};

/// Signing keys that are kept.
const MAX_KEYS: usize = 64;

/// What the provider has published.
pub(crate) struct Metadata {
    /// Trusts the CAs that were configured when this was fetched.
    pub(crate) client: reqwest::Client,
    pub(crate) authorization_endpoint: Url,
    pub(crate) token_endpoint: Url,
    pub(crate) userinfo_endpoint: Option<Url>,
    pub(crate) supports_auth_time: bool,
    /// Whether the client's secret goes into the form, because the provider does not take HTTP Basic.
    pub(crate) posts_secret: bool,
    pub(crate) keys: Vec<Key>,
}

/// A public key for signatures.
pub(crate) struct Key {
    id: Option<String>,
    algorithm: Option<Algorithm>,
    pub(crate) key: DecodingKey,
}

#[derive(Deserialize)]
struct Document {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    claims_supported: Option<Vec<String>>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct KeySet {
    /// Parsed one by one, because keys of unknown types must be ignored (RFC 7517 5).
    keys: Vec<serde_json::Value>,
}

#[derive(Deserialize)]
struct Jwk {
    kty: String,
    kid: Option<String>,
    #[serde(rename = "use")]
    usage: Option<String>,
    alg: Option<Algorithm>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl Key {
    fn parse(json: serde_json::Value) -> Option<Self> {
        let jwk: Jwk = serde_json::from_value(json).ok()?;
        if jwk.usage.is_some_and(|usage| usage != "sig") {
            return None;
        }
        let key = match jwk.kty.as_str() {
            "RSA" => DecodingKey::from_rsa_components(&jwk.n?, &jwk.e?),
            "EC" => DecodingKey::from_ec_components(&jwk.x?, &jwk.y?),
            "OKP" => DecodingKey::from_ed_components(&jwk.x?),
            _ => return None,
        };
        Some(Self { id: jwk.kid, algorithm: jwk.alg, key: key.ok()? })
    }

    /// Whether a token with this header may be signed with this key.
    pub(crate) fn fits(&self, header: &Header) -> bool {
        self.key.family() == header.alg.family()
            && self.algorithm.is_none_or(|algorithm| algorithm == header.alg)
            && (header.kid.is_none() || header.kid == self.id)
    }
}

/// Discovery 4.1.
pub(crate) fn url(issuer: &str) -> String {
    format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))
}

/// Plain HTTP is allowed to loopback only, and only for a provider that is on loopback itself.
fn endpoint(text: &str, allows_loopback: bool) -> Result<Url, String> {
    let url = Url::parse(text).map_err(|error| format!("{text:?} is not a URL: {error}"))?;
    match url.scheme() {
        "https" => Ok(url),
        "http" if allows_loopback && http::is_loopback(&url) => Ok(url),
        _ => Err(format!("{url} does not use HTTPS")),
    }
}

pub(crate) async fn fetch(settings: &Settings) -> Result<Metadata, String> {
    let location = endpoint(&url(&settings.issuer), true)?;
    let is_local = http::is_loopback(&location);
    let (issuer, ca_file) = (location.clone(), settings.ca_file.clone());
    let client = tokio::task::spawn_blocking(move || http::client(&issuer, ca_file.as_deref()))
        .await
        .map_err(|error| error.to_string())??;
    let document: Document = http::get(&client, location).await?;
    // Discovery 4.3.
    if document.issuer != settings.issuer {
        return Err(format!(
            "the provider calls itself {:?}; set exactly that as the issuer",
            document.issuer
        ));
    }
    let authorization_endpoint = endpoint(&document.authorization_endpoint, is_local)?;
    let token_endpoint = endpoint(&document.token_endpoint, is_local)?;
    let set: KeySet = http::get(&client, endpoint(&document.jwks_uri, is_local)?).await?;
    let keys: Vec<Key> = set.keys.into_iter().filter_map(Key::parse).take(MAX_KEYS).collect();
    if keys.is_empty() {
        return Err("the provider publishes no supported signing key".to_owned());
    }
    let methods = document.token_endpoint_auth_methods_supported.unwrap_or_default();
    let supports = |name: &str| methods.iter().any(|method| method == name);
    let posts_secret = supports("client_secret_post") && !supports("client_secret_basic");
    Ok(Metadata {
        client,
        authorization_endpoint,
        token_endpoint,
        posts_secret,
        keys,
        userinfo_endpoint: document.userinfo_endpoint.and_then(|url| endpoint(&url, is_local).ok()),
        supports_auth_time: document.claims_supported.iter().flatten().any(|claim| claim == "auth_time"),
    })
}
