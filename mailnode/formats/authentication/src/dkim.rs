//! Verification of DKIM signatures. RFC 6376 6, RFC 8301, RFC 8463.
//!
//! `mail-auth` parses signatures and keys and verifies header signatures. The key lookups, the restrictions of a key and
//! the body hashes are handled here.

use std::time::{SystemTime, UNIX_EPOCH};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use futures::future::join_all;
use mail_auth::{
    AuthenticatedMessage, Error,
    common::{
        crypto::{Algorithm, CryptoError},
        headers::Header,
        parse::TxtRecordParser as _,
        verify::DomainKey,
    },
    dkim::{Canonicalization, DkimError, Signature},
};
use quorumail_message::headers;
use ring::digest;

use crate::{
    Dkim, Outcome,
    canonical::{self, Form},
    check::{MAX_HEADER, MAX_SIGNATURES},
    lookup::{Lookup, LookupError, Query, is_within, normalize},
    results::domain_of,
    tags::Tags,
};

/// Names in `h=`. Each one is searched for in the whole header section.
const MAX_SIGNED_FIELDS: usize = 256;
/// Records at one selector that are tried. RFC 6376 3.6.2.2 expects one.
const MAX_KEY_RECORDS: usize = 4;

/// A result other than pass, with a fixed text: the texts of libraries and DNS could hold anything.
type Failure = (Outcome, &'static str);

/// Verifies the first [`MAX_SIGNATURES`] signatures. Their keys are looked up concurrently.
pub(crate) async fn verify(dns: &impl Lookup, message: &Bytes) -> Vec<Dkim> {
    let section = headers::header_section(message);
    if section.len() > MAX_HEADER {
        return vec![unidentified((Outcome::PermError, "header section too long"))];
    }
    if !headers::has_field(section, "DKIM-Signature") {
        return Vec::new();
    }
    let header = [section, b"\r\n"].concat();
    let parsed = AuthenticatedMessage::parse(&header).unwrap_or_default();
    let signatures = &parsed.dkim_headers[..parsed.dkim_headers.len().min(MAX_SIGNATURES)];
    let lookups: Vec<_> = signatures.iter().map(|field| key_records(dns, field)).collect();
    let (keys, hashes) =
        tokio::join!(join_all(lookups), body_hashes(signatures, message.slice(section.len()..)));

    let verified = signatures.iter().zip(keys).map(|(field, keys)| {
        let signature = &field.header;
        let has_body =
            hashes.iter().any(|(form, hash)| *form == signature.cb && hash.as_ref() == signature.bh);
        let result = match keys {
            // A wrong body fails with any key, so the result need not stay open.
            Ok(_) | Err((Outcome::TempError, _)) if !has_body => {
                Err((Outcome::Fail, "body hash did not verify"))
            }
            Ok(keys) => verify_with_any(&parsed, field, &keys),
            Err(failure) => Err(failure),
        };
        let (outcome, reason) = result.err().unwrap_or((Outcome::Pass, ""));
        Dkim {
            outcome,
            reason,
            domain: signature.d.clone(),
            selector: signature.s.clone(),
            signature: STANDARD.encode(&signature.b).chars().take(8).collect(),
        }
    });
    let unreadable = parsed.errors.iter().filter(|field| field.name.eq_ignore_ascii_case(b"DKIM-Signature"));
    // RFC 8601 2.7.1: neutral is for signatures that cannot be processed.
    let unreadable = unreadable.map(|field| match field.header {
        Error::Dkim(DkimError::SignatureLength) => {
            (Outcome::Neutral, "signature covers only part of the body")
        }
        Error::Dkim(_) => (Outcome::Neutral, "unsupported signature"),
        _ => (Outcome::Neutral, "malformed"),
    });
    verified.chain(unreadable.map(unidentified)).take(MAX_SIGNATURES).collect()
}

/// The result for a signature whose domain and selector are not known.
pub(crate) fn unidentified((outcome, reason): Failure) -> Dkim {
    Dkim { outcome, reason, domain: String::new(), selector: String::new(), signature: String::new() }
}

/// Validates a signature field (RFC 6376 6.1.1), then looks up the records of its selector (6.1.2).
async fn key_records(dns: &impl Lookup, field: &Header<'_, Signature>) -> Result<Vec<String>, Failure> {
    validate(field)?;
    let name = normalize(&format!("{}._domainkey.{}", field.header.s, field.header.d));
    dns.lookup(&name, Query::Txt).await.map_err(|error| match error {
        LookupError::Temporary => (Outcome::TempError, "DNS lookup failed"),
        LookupError::NoSuchName | LookupError::NoRecords => (Outcome::PermError, "no key for signature"),
    })
}

fn validate(field: &Header<'_, Signature>) -> Result<(), Failure> {
    let signature = &field.header;
    let text = String::from_utf8_lossy(field.value);
    let tags = Tags::parse(&text);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
    if tags.has_duplicates()
        || tags.get("v").and(tags.get("a")).is_none()
        || signature.h.len() > MAX_SIGNED_FIELDS
    {
        Err((Outcome::Neutral, "malformed"))
    } else if signature.a == Algorithm::RsaSha1 {
        // RFC 8301 3.1.
        Err((Outcome::Policy, "SHA-1 is not accepted"))
    } else if tags.get("l").is_some() {
        // RFC 6376 8.2: anything could have been appended.
        Err((Outcome::Neutral, "signature covers only part of the body"))
    } else if tags.lists("h", &["From"]) != Some(true) {
        Err((Outcome::PermError, "From is not signed"))
    } else if !is_within(&identity_domain(signature), &normalize(&signature.d)) {
        Err((Outcome::PermError, "identity does not match the domain"))
    } else if signature.x != 0 && signature.x <= now.max(signature.t) {
        Err((Outcome::Neutral, "signature expired"))
    } else {
        Ok(())
    }
}

/// The domain of `i=`, which defaults to `d=`.
fn identity_domain(signature: &Signature) -> String {
    normalize(if signature.i.is_empty() { &signature.d } else { domain_of(&signature.i) })
}

/// Tries each record. The failure of one that is a usable key is the most telling.
fn verify_with_any(
    message: &AuthenticatedMessage<'_>,
    field: &Header<'_, Signature>,
    records: &[String],
) -> Result<(), Failure> {
    let results = records.iter().take(MAX_KEY_RECORDS).map(|record| verify_with(message, field, record));
    let best = results.min_by_key(|result| result.err().map(|(outcome, _)| outcome != Outcome::Fail));
    best.unwrap_or(Err((Outcome::PermError, "no key for signature")))
}

/// RFC 6376 6.1.2 and 6.1.3.
fn verify_with(
    message: &AuthenticatedMessage<'_>,
    field: &Header<'_, Signature>,
    record: &str,
) -> Result<(), Failure> {
    let signature = &field.header;
    let tags = Tags::parse(record);
    let key = match DomainKey::parse(record.as_bytes()) {
        Ok(key) if !tags.has_duplicates() => key,
        Err(Error::Dkim(DkimError::RevokedPublicKey)) => return Err((Outcome::PermError, "key revoked")),
        _ => return Err((Outcome::PermError, "malformed key")),
    };
    // RFC 6376 3.6.1: the restrictions of the key.
    if tags.lists("s", &["email", "*"]) == Some(false) {
        return Err((Outcome::PermError, "key is not for email"));
    }
    if tags.lists("h", &["sha256"]) == Some(false) {
        return Err((Outcome::PermError, "key does not allow the hash algorithm"));
    }
    if tags.lists("t", &["s"]) == Some(true) && identity_domain(signature) != normalize(&signature.d) {
        return Err((Outcome::PermError, "key does not allow subdomains"));
    }
    let unsigned = without_signature(field.value);
    let mut signed = message.signed_headers(&signature.h, field.name, &unsigned);
    key.p.verify(&mut signed, &signature.b, signature.ch, signature.a).map_err(|error| match error {
        Error::Crypto(CryptoError::IncompatibleAlgorithms) => (Outcome::PermError, "key algorithm mismatch"),
        _ => (Outcome::Fail, "signature did not verify"),
    })
}

/// RFC 6376 3.7: the value of the signature field with an empty `b=`, and without its final line end.
fn without_signature(value: &[u8]) -> Vec<u8> {
    let value = value.strip_suffix(b"\r\n").or_else(|| value.strip_suffix(b"\n")).unwrap_or(value);
    let tags = value.split(|b| *b == b';').map(|tag| match tag.iter().position(|b| *b == b'=') {
        Some(equals) if tag[..equals].trim_ascii() == b"b" => &tag[..=equals],
        _ => tag,
    });
    tags.collect::<Vec<_>>().join(&b';')
}

/// The SHA-256 of the body in each form that a signature names. `rest` follows the header section.
async fn body_hashes(
    signatures: &[Header<'_, Signature>],
    rest: Bytes,
) -> Vec<(Canonicalization, digest::Digest)> {
    let start = match &rest[..] {
        [b'\r', b'\n', ..] => 2,
        [b'\n', ..] => 1,
        _ => 0,
    };
    let mut hashes = Vec::new();
    for (name, form) in [(Canonicalization::Relaxed, Form::Relaxed), (Canonicalization::Simple, Form::Simple)]
    {
        if !signatures.iter().any(|field| field.header.cb == name) {
            continue;
        }
        let body = rest.slice(start..);
        // Tens of milliseconds for the largest messages.
        let hashed = tokio::task::spawn_blocking(move || {
            let mut context = digest::Context::new(&digest::SHA256);
            canonical::body(form, &body, |piece| context.update(piece));
            context.finish()
        });
        hashes.extend(hashed.await.ok().map(|hash| (name, hash)));
    }
    hashes
}
