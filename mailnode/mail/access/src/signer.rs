//! Signs mail of our own people with the keys of its author's domain, and what the host itself writes with those of its own.
//!
//! Keys come from the directory, where every node has them. They are read into a form that signs once, not for each
//! message.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use quorumail_authentication::{self as authentication, Algorithm, SigningKey};
use quorumail_message::{Address, Domain, headers, transfer::transfer_form};
use quorumail_store::{Directory, DkimAlgorithm, DkimKey, Timestamp};

use crate::thread_limit::ThreadLimit;

/// Domains whose keys are held ready; with more, they are all read again.
const MAX_READY: usize = 1024;

/// Keys of a domain: as the directory has them, and ready to sign.
type Ready = (Arc<[DkimKey]>, Arc<[SigningKey]>);

/// Signs messages.
pub struct Signer {
    ready: Mutex<HashMap<Domain, Ready>>,
    threads: ThreadLimit,
}

impl Default for Signer {
    fn default() -> Self {
        // More threads than processors, so that small messages pass a few large ones.
        let processors = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        Self { ready: Mutex::default(), threads: ThreadLimit::new(4 * processors) }
    }
}

impl Signer {
    /// The DKIM-Signature fields to stand at the top of the message; empty where its author's domain has no keys, or the
    /// author is not one of `owns`: nobody vouches for mail in another's name.
    pub async fn sign(
        self: &Arc<Self>,
        directory: &Directory,
        message: &Bytes,
        owns: impl Fn(&Address) -> bool,
        at: i64,
    ) -> String {
        let Some(author) = authentication::author(message) else { return String::new() };
        let Ok(author) = author.parse::<Address>() else { return String::new() };
        if !owns(&author) {
            return String::new();
        }
        self.sign_as(directory, author.domain(), message, at).await
    }

    /// As [`Signer::sign`], in the name of a domain that the caller answers for: a list's, for what the list sends.
    pub async fn sign_as(
        self: &Arc<Self>,
        directory: &Directory,
        domain: &Domain,
        message: &Bytes,
        at: i64,
    ) -> String {
        let domain = domain.clone();
        let Some(keys) = directory.dkim_keys(&domain) else { return String::new() };
        let (signer, message) = (Arc::clone(self), message.clone());
        // A millisecond for RSA, and more to hash a large body.
        let signed = self.threads.run(move || {
            let keys = signer.ready(&domain, keys);
            // RFC 6376 5.3: sign the message as the verifier will receive it, with long lines folded.
            authentication::sign(&transfer_form(&message), &domain, &keys, at)
        });
        signed.await.unwrap_or_else(|error| {
            tracing::error!(%error, "failed to DKIM-sign a message");
            String::new()
        })
    }

    /// A report that `host` itself writes, with its signatures: by the keys of the nearest domain that it lies in. DMARC takes that for the
    /// host's own (RFC 7489 3.1.1). Where the domain above asks for proof, nothing else gives it: the reverse-path is null.
    pub async fn signed_report(
        self: &Arc<Self>,
        directory: &Directory,
        host: &Domain,
        report: Bytes,
        written: Timestamp,
    ) -> Bytes {
        let Some(domain) = domain_of(host, |domain| directory.dkim_keys(domain).is_some()) else {
            return report;
        };
        let signatures = self.sign_as(directory, &domain, &report, written.0.div_euclid(1000)).await;
        headers::prepend(&signatures, &report)
    }

    fn ready(&self, domain: &Domain, keys: Arc<[DkimKey]>) -> Arc<[SigningKey]> {
        if let Some((known, ready)) = self.ready.lock().get(domain)
            && Arc::ptr_eq(known, &keys)
        {
            return Arc::clone(ready);
        }
        let read = |key: &DkimKey| {
            let algorithm = match key.algorithm {
                DkimAlgorithm::Rsa => Algorithm::Rsa,
                DkimAlgorithm::Ed25519 => Algorithm::Ed25519,
            };
            SigningKey::from_pkcs8(&key.selector, algorithm, &key.private)
                .inspect_err(|error| tracing::error!(%domain, %error, "a DKIM key cannot be used"))
                .ok()
        };
        let ready: Arc<[SigningKey]> = keys.iter().filter_map(read).collect();
        let mut all = self.ready.lock();
        if all.len() >= MAX_READY {
            all.clear();
        }
        all.insert(domain.clone(), (keys, Arc::clone(&ready)));
        ready
    }
}

/// The nearest domain with keys that a host is or lies in.
fn domain_of(host: &Domain, has_keys: impl Fn(&Domain) -> bool) -> Option<Domain> {
    let names = std::iter::successors(Some(host.as_str()), |name| Some(name.split_once('.')?.1));
    names.filter_map(|name| name.parse::<Domain>().ok()).find(has_keys)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_signs_as_the_nearest_domain_that_it_lies_in() {
        let found = |domains: &[&str]| {
            let host: Domain = "mail.eu.example.org".parse().unwrap();
            domain_of(&host, |domain| domains.contains(&domain.as_str())).map(String::from)
        };
        assert_eq!(found(&["example.org", "example.net"]).as_deref(), Some("example.org"));
        assert_eq!(found(&["example.org", "eu.example.org"]).as_deref(), Some("eu.example.org"));
        assert_eq!(found(&["example.org", "mail.eu.example.org"]).as_deref(), Some("mail.eu.example.org"));
        assert_eq!(found(&["ample.org", "us.example.org", "a.mail.eu.example.org"]), None);
    }
}
