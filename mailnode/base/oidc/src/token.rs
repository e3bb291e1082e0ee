//! Validates tokens: OpenID Connect Core 3.1.3.7 for ID tokens, RFC 9068 4 and RFC 8725 for bearer tokens.

use jsonwebtoken::{AlgorithmFamily, Validation, errors::ErrorKind};
use serde_json::{Map, Value};

use crate::{Error, Identity, Provider};

/// Longest token, in bytes. Tokens that list many groups reach about 8 KiB.
pub const MAX_TOKEN: usize = 16 * 1024;
/// Allowed difference between the provider's clock and ours, in seconds.
const CLOCK_SKEW: u64 = 60;
/// Keys that are tried for a token that does not name one.
const MAX_CANDIDATES: usize = 4;

pub(crate) type Claims = Map<String, Value>;

impl Provider {
    /// The address in a valid bearer token.
    pub async fn verify_bearer(&self, token: &str) -> Result<String, Error> {
        Ok(self.bearer(token).await?.address)
    }

    /// The user of a valid bearer token.
    pub async fn bearer(&self, token: &str) -> Result<Identity, Error> {
        let audiences = match self.settings.audiences.as_slice() {
            [] => std::slice::from_ref(&self.settings.client_id),
            audiences => audiences,
        };
        let claim = self.rules.token_address_claim.as_ref().unwrap_or(&self.settings.address_claim);
        self.identity(&self.claims(token, audiences).await?, claim)
    }

    /// The claims of a valid ID token of the flow with this nonce.
    pub(crate) async fn verify_id_token(&self, token: &str, nonce: &str) -> Result<Claims, Error> {
        let client = &self.settings.client_id;
        let claims = self.claims(token, std::slice::from_ref(client)).await?;
        if claims.get("azp").is_some_and(|party| party.as_str() != Some(client.as_str())) {
            return Err(Error::refused("the token was issued to another client"));
        }
        if claims.get("nonce").and_then(Value::as_str) != Some(nonce) {
            return Err(Error::refused("the token belongs to another sign-in: its nonce differs"));
        }
        Ok(claims)
    }

    async fn claims(&self, token: &str, audiences: &[String]) -> Result<Claims, Error> {
        if token.len() > MAX_TOKEN {
            return Err(Error::Refused(format!("the token is longer than {MAX_TOKEN} bytes")));
        }
        let header = jsonwebtoken::decode_header(token).ok();
        let Some(header) = header.filter(|header| header.alg.family() != AlgorithmFamily::Hmac) else {
            return Err(Error::refused("the token is not a JWT with a supported signature algorithm"));
        };
        let mut metadata = self.cache.get().await?;
        if !metadata.keys.iter().any(|key| key.fits(&header)) {
            // Core 10.1.1: the provider may have rotated its keys.
            metadata = self.cache.refresh().await?;
        }
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["iss", "aud", "exp"]);
        validation.set_issuer(std::slice::from_ref(&self.settings.issuer));
        validation.set_audience(audiences);
        (validation.leeway, validation.validate_nbf) = (CLOCK_SKEW, true);
        for key in metadata.keys.iter().filter(|key| key.fits(&header)).take(MAX_CANDIDATES) {
            match jsonwebtoken::decode::<Claims>(token, &key.key, &validation) {
                Ok(token) => return Ok(token.claims),
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => {}
                Err(error) => return Err(Error::Refused(reason(error.kind()))),
            }
        }
        Err(Error::refused("the token is not signed with a key of the provider"))
    }
}

/// Quotes nothing from the token.
fn reason(kind: &ErrorKind) -> String {
    match kind {
        ErrorKind::MissingRequiredClaim(name) => return format!("the token has no claim {name:?}"),
        ErrorKind::ExpiredSignature => "the token has expired",
        ErrorKind::ImmatureSignature => "the token is not valid yet",
        ErrorKind::InvalidIssuer => "the token is from another issuer",
        ErrorKind::InvalidAudience => "the token is for another audience",
        _ => "the token is malformed",
    }
    .to_owned()
}
