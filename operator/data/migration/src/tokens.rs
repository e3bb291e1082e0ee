//! Access tokens for Google's and Microsoft's IMAP servers. Each connection gets a new one.

use std::time::Duration;

use async_trait::async_trait;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use quorumail_http::{read_body, root_cause};
use quorumail_onboarding::migration::Credentials;
use quorumail_transfer::import::server::{Login, Renewal};
use ring::{
    rand::SystemRandom,
    signature::{RSA_PKCS1_SHA256, RsaKeyPair},
};
use rustls::pki_types::{PrivatePkcs8KeyDer, pem::PemObject as _};
use serde_json::{Value, json};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE: usize = 64 << 10;

pub(crate) struct Tokens(pub(crate) Credentials);

#[async_trait]
impl Renewal for Tokens {
    async fn login(&self, user: &str) -> Result<Login, String> {
        let secret = self.secret(user, "https://mail.google.com/").await?;
        Ok(if matches!(self.0, Credentials::Administrator { .. }) {
            Login::Password(secret)
        } else {
            Login::Token(secret)
        })
    }
}

impl Tokens {
    /// The administrator's password, or a new token.
    pub(crate) async fn secret(&self, user: &str, google_scope: &str) -> Result<String, String> {
        let token = match &self.0 {
            Credentials::Administrator { password, .. } => return Ok(password.clone()),
            Credentials::Google { token_url, client_email, private_key } => {
                let now = jiff::Timestamp::now().as_second();
                let claims = json!({
                    "iss": client_email, "sub": user, "aud": token_url, "scope": google_scope,
                    "iat": now, "exp": now + 3600,
                });
                let assertion = sign(&claims, private_key)
                    .ok_or("the service account's private_key is not an RSA key")?;
                request(
                    token_url,
                    &[
                        ("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer"),
                        ("assertion", &assertion),
                    ],
                )
                .await
            }
            Credentials::Microsoft { token_url, client_id, client_secret } => {
                let scope = "https://outlook.office365.com/.default";
                request(
                    token_url,
                    &[
                        ("grant_type", "client_credentials"),
                        ("scope", scope),
                        ("client_id", client_id),
                        ("client_secret", client_secret),
                    ],
                )
                .await
            }
        };
        token.map_err(|reason| format!("failed to get a token: {reason:.300}"))
    }
}

/// A JWT with RS256 (RFC 7523).
fn sign(claims: &Value, pem: &str) -> Option<String> {
    let key =
        RsaKeyPair::from_pkcs8(PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).ok()?.secret_pkcs8_der())
            .ok()?;
    let text = [&json!({"alg": "RS256", "typ": "JWT"}), claims]
        .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()))
        .join(".");
    let mut signature = vec![0; key.public().modulus_len()];
    key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), text.as_bytes(), &mut signature).ok()?;
    Some(format!("{text}.{}", URL_SAFE_NO_PAD.encode(signature)))
}

async fn request(url: &str, form: &[(&str, &str)]) -> Result<String, String> {
    let form = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(form).finish();
    let client = quorumail_http::builder().timeout(REQUEST_TIMEOUT).build().map_err(root_cause)?;
    let mut response = client
        .post(url)
        .header("content-type", "application/x-www-form-urlencoded")
        .body(form)
        .send()
        .await
        .map_err(root_cause)?;
    let body = read_body(&mut response, MAX_RESPONSE).await.map_err(root_cause)?.unwrap_or_default();
    let body: Value = serde_json::from_slice(&body).unwrap_or_default();
    let field = |name: &str| body[name].as_str().map(|text| text.replace(char::is_control, " "));
    field("access_token").ok_or_else(|| {
        field("error_description").or_else(|| field("error")).unwrap_or_else(|| response.status().to_string())
    })
}
