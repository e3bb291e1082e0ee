//! Lets mail keep its DMARC result when a legacy server returns it, for example through an alias there.
//!
//! The detour makes SPF fail. A message with an authenticated author therefore gets a seal when it is accepted: the
//! field `X-Quorumail-Seal: EXPIRY.MAC`. The MAC covers what a reader sees, so a seal fits no other message, and none
//! that a Sieve script has edited since.

use bytes::Bytes;
use quorumail_access::groups;
use quorumail_authentication::canonical::{self, Form};
use quorumail_delivery::legacy::SEAL_FIELD;
use quorumail_message::{Address, headers, transfer::transfer_form};
use quorumail_store::{Directory, Timestamp};

use crate::Pipeline;

/// The queues of both systems may each keep a message for five days (RFC 5321 4.5.4.1).
const LIFETIME_MILLIS: i64 = 10 * 24 * 60 * 60 * 1000;
/// Seals of one message that are tried, from the top.
const MAX_SEALS: usize = 5;
/// Every occurrence of these fields is covered, and of those that start with `Content-`.
const COVERED: [&str; 11] = [
    "From",
    "Sender",
    "Reply-To",
    "To",
    "Cc",
    "Subject",
    "Date",
    "Message-ID",
    "In-Reply-To",
    "References",
    "MIME-Version",
];

type Key = [u8; 32];

impl Pipeline {
    /// Whether mail for these recipients may come back from a legacy server, also after a mailbox has forwarded it.
    pub(crate) fn may_return(&self, directory: &Directory, recipients: &[Address]) -> bool {
        let is_shared = |to: &Address| {
            let domain = directory.domain(to.domain());
            domain.is_some_and(|own| directory.declared_legacy_route(&own.domain).is_some())
                || directory.legacy_route(to).is_some()
        };
        self.checks.is_some() && recipients.iter().any(is_shared)
    }

    /// The message with a seal; unchanged if the node has no sealing key.
    pub(crate) async fn sealed(&self, message: Bytes, arrived: Timestamp) -> Bytes {
        let Some(key) = self.seal_keys().into_iter().next() else { return message };
        let (copy, expiry) = (message.clone(), arrived.plus_millis(LIFETIME_MILLIS));
        let sealed = tokio::task::spawn_blocking(move || seal(&key, &copy, expiry)).await;
        sealed.unwrap_or_else(|error| {
            tracing::error!(%error, "failed to seal a message");
            message
        })
    }

    /// Whether this cluster has authenticated the author of the same message before.
    pub(crate) async fn has_valid_seal(&self, message: &Bytes) -> bool {
        if !headers::has_field(message, SEAL_FIELD) {
            return false;
        }
        let (keys, message) = (self.seal_keys(), message.clone());
        let is_valid = tokio::task::spawn_blocking(move || is_sealed(&keys, &message, groups::now())).await;
        is_valid.unwrap_or(false)
    }

    /// One for each sealing key, the current one first.
    fn seal_keys(&self) -> Vec<Key> {
        let keys = self.groups.keyring.keys();
        keys.iter()
            .map(|key| blake3::derive_key("quorumail legacy seal 1", key.to_line().as_bytes()))
            .collect()
    }
}

fn seal(key: &Key, message: &[u8], expiry: Timestamp) -> Bytes {
    let mac = mac(key, &digest(message), expiry.0);
    headers::prepend(&format!("{SEAL_FIELD}: {}.{}\r\n", expiry.0, mac.to_hex()), message)
}

fn is_sealed(keys: &[Key], message: &[u8], now: Timestamp) -> bool {
    let digest = digest(message);
    let seals = headers::fields(message).filter(|field| field.is(SEAL_FIELD)).take(MAX_SEALS);
    seals.filter_map(|field| parse(field.raw)).any(|(expiry, found)| {
        // Hashes are compared in constant time.
        now.0 < expiry && keys.iter().any(|key| mac(key, &digest, expiry) == found)
    })
}

fn parse(field: &[u8]) -> Option<(i64, blake3::Hash)> {
    let (_, value) = std::str::from_utf8(field).ok()?.split_once(':')?;
    let (expiry, mac) = value.trim().split_once('.')?;
    Some((expiry.parse().ok()?, blake3::Hash::from_hex(mac).ok()?))
}

fn mac(key: &Key, digest: &blake3::Hash, expiry: i64) -> blake3::Hash {
    blake3::Hasher::new_keyed(key).update(&expiry.to_be_bytes()).update(digest.as_bytes()).finalize()
}

/// Hashes the covered fields and the body as they are transferred, in the relaxed form of RFC 6376 3.4. Fields of
/// different names may be reordered.
fn digest(message: &[u8]) -> blake3::Hash {
    let message = transfer_form(message);
    let mut hasher = hash_fields(&message);
    let mut sink = |bytes: &[u8]| {
        hasher.update(bytes);
    };
    canonical::body(Form::Relaxed, &message[headers::header_section(&message).len()..], &mut sink);
    hasher.finalize()
}

/// A hasher that has read the covered fields, and is ready for the body.
pub(crate) fn hash_fields(message: &[u8]) -> blake3::Hasher {
    let mut fields: Vec<_> = headers::fields(message).filter(is_covered).collect();
    fields.sort_by(|a, b| {
        a.name.iter().map(u8::to_ascii_lowercase).cmp(b.name.iter().map(u8::to_ascii_lowercase))
    });
    let mut hasher = blake3::Hasher::new();
    let mut sink = |bytes: &[u8]| {
        hasher.update(bytes);
    };
    for field in fields {
        canonical::relaxed_field(field.name, field.raw, &mut sink);
    }
    // No field starts with a line end, so none can pass for a part of the body.
    sink(b"\r\n");
    hasher
}

fn is_covered(field: &headers::Field<'_>) -> bool {
    let is_content = field.name.get(..8).is_some_and(|start| start.eq_ignore_ascii_case(b"Content-"));
    // Postfix removes Content-Length.
    (is_content && !field.is("Content-Length")) || COVERED.iter().any(|name| field.is(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: Key = [7; 32];
    const MESSAGE: &str = "From: a@x.test\r\nTo: b@y.test\r\nSubject: Pay the bill\r\n\r\nTo account 1.\r\n";

    fn sealed() -> String {
        String::from_utf8(seal(&KEY, MESSAGE.as_bytes(), Timestamp(100)).to_vec()).unwrap()
    }

    fn holds(message: &str) -> bool {
        is_sealed(&[[1; 32], KEY], message.as_bytes(), Timestamp(99))
    }

    #[test]
    fn a_seal_survives_what_relays_do() {
        assert!(holds(&format!("Received: by old\r\nX-Spam-Flag: NO\r\n{}\r\n", sealed())));
        assert!(holds(&sealed().replace("the bill", "the\r\n bill").replace("Seal: ", "Seal:\r\n ")));
        assert!(holds(&sealed().replace("From: a@x.test\r\nTo: b@y.test", "to: b@y.test\r\nFrom: a@x.test")));
    }

    #[test]
    fn a_seal_fits_no_message_that_looks_different() {
        for (old, new) in [
            ("a@x.test", "boss@x.test"),
            ("From: ", "From: Boss "),
            ("To: b@y.test\r\n", ""),
            ("bill", "ransom"),
            ("account 1", "account 2"),
            ("To: ", "From: boss@x.test\r\nTo: "),
            ("To: ", "Reply-To: c@z.test\r\nTo: "),
            ("To: ", "Content-Type: text/html\r\nTo: "),
            ("bill\r\n", "bill\r\nno field\r\n"),
            ("Seal: 100", "Seal: 101"),
        ] {
            assert!(!holds(&sealed().replace(old, new)), "{new}");
        }
    }

    #[test]
    fn a_seal_needs_its_key_and_expires() {
        assert!(!is_sealed(&[[1; 32]], sealed().as_bytes(), Timestamp(99)));
        assert!(!is_sealed(&[KEY], sealed().as_bytes(), Timestamp(100)));
        for value in ["", ".", "100.", "100.zz", "\u{fc}.0"] {
            assert!(!holds(&format!("{SEAL_FIELD}: {value}\r\n{MESSAGE}")), "{value}");
        }
    }
}
