//! The encryption of push messages (RFC 8291), and the signature that identifies their sender (RFC 8292).

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use quorumail_access::{data::MailboxData, groups, mailbox::MailboxError};
use reqwest::Url;
use ring::{
    aead, agreement, hkdf,
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::records;

/// RFC 8291 4.
pub(super) const MAX_PLAINTEXT: usize = 3993;
const RECORD_SIZE: u32 = 4096;
const KEY_RECORD: &str = "state/jmap/vapid";
const TOKEN_SECONDS: i64 = 12 * 60 * 60;

/// A client's keys, in base64url.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct ClientKeys {
    p256dh: String,
    auth: String,
}

impl ClientKeys {
    /// The body with the content coding `aes128gcm`; `None` if the keys are invalid.
    pub(super) fn encrypt(&self, plaintext: &[u8]) -> Option<Vec<u8>> {
        let decode = |text: &str| BASE64.decode(text.trim_end_matches('=')).ok();
        let (theirs, auth) = (decode(&self.p256dh)?, decode(&self.auth).filter(|auth| auth.len() == 16)?);
        let private =
            agreement::EphemeralPrivateKey::generate(&agreement::ECDH_P256, &SystemRandom::new()).ok()?;
        let (ours, salt) = (private.compute_public_key().ok()?, rand::random::<[u8; 16]>());
        let peer = agreement::UnparsedPublicKey::new(&agreement::ECDH_P256, &theirs);
        let secret = agreement::agree_ephemeral(private, &peer, |shared| {
            derive(&auth, shared, &[b"WebPush: info\0", &theirs, ours.as_ref()])
        })
        .ok()??;
        let key = derive(&salt, &secret, &[b"Content-Encoding: aes128gcm\0"])?;
        let nonce = derive(&salt, &secret, &[b"Content-Encoding: nonce\0"])?;
        let key = aead::LessSafeKey::new(aead::UnboundKey::new(&aead::AES_128_GCM, &key[..16]).ok()?);
        let nonce = aead::Nonce::try_assume_unique_for_key(&nonce[..12]).ok()?;
        // RFC 8188 2: 2 ends the last record.
        let mut record = [plaintext, &[2]].concat();
        key.seal_in_place_append_tag(nonce, aead::Aad::empty(), &mut record).ok()?;
        Some(
            [&salt[..], &RECORD_SIZE.to_be_bytes(), &[ours.as_ref().len() as u8], ours.as_ref(), &record]
                .concat(),
        )
    }
}

fn derive(salt: &[u8], secret: &[u8], info: &[&[u8]]) -> Option<[u8; 32]> {
    let mut key = [0; 32];
    hkdf::Salt::new(hkdf::HKDF_SHA256, salt)
        .extract(secret)
        .expand(info, hkdf::HKDF_SHA256)
        .ok()?
        .fill(&mut key)
        .ok()?;
    Some(key)
}

/// The VAPID key. Each user has one, so it moves and ends with the subscriptions that depend on it.
pub(crate) struct ServerKey(EcdsaKeyPair);

impl ServerKey {
    /// Creates the key at its first use.
    pub(crate) async fn of(data: &MailboxData) -> Result<Self, MailboxError> {
        let key = records::update(data, KEY_RECORD, |stored: &mut String| {
            let random = SystemRandom::new();
            if stored.is_empty() {
                *stored = BASE64.encode(EcdsaKeyPair::generate_pkcs8(&ES256, &random).ok()?);
            }
            EcdsaKeyPair::from_pkcs8(&ES256, &BASE64.decode(stored).ok()?, &random).ok()
        });
        key.await?.map(Self).ok_or(MailboxError::Unreadable)
    }

    pub(crate) fn public(&self) -> String {
        BASE64.encode(self.0.public_key())
    }

    /// The value of the Authorization header.
    pub(super) fn authorization(&self, url: &Url, hostname: &str) -> Option<String> {
        let (audience, expiry) = (url.origin().ascii_serialization(), groups::now().0 / 1000 + TOKEN_SECONDS);
        let claims = json!({"aud": audience, "exp": expiry, "sub": format!("https://{hostname}")});
        let token = [json!({"typ": "JWT", "alg": "ES256"}), claims]
            .map(|part| BASE64.encode(part.to_string()))
            .join(".");
        let signature = BASE64.encode(self.0.sign(&SystemRandom::new(), token.as_bytes()).ok()?);
        Some(format!("vapid t={token}.{signature}, k={}", self.public()))
    }
}
