//! Decides which stored certificates of a MailCluster are kept, and issues the others.

use std::collections::BTreeMap;

use jiff::Timestamp;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::ResourceExt as _;
use quorumail_client::pki::{self, CertifiedPem, PkiError, Role};
use quorumail_core::secret_keys::{CA_KEY, CERT_KEY, KEY_KEY, text};
use quorumail_crds::condition::{Observed, kind, reason};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    sign::CertifiedKey,
};

/// The most names of a certificate that a condition shows.
const MAX_NAMED: usize = 5;

/// The certificate Secrets that exist.
#[derive(Debug, Default)]
pub struct Stored {
    /// `<mc>-ca`.
    pub authority: Option<Secret>,
    /// `<mc>-internal-tls`.
    pub node: Option<Secret>,
    /// `<mc>-operator-tls`.
    pub operator: Option<Secret>,
    /// `<mc>-tls`, unless another one is named.
    pub public: Option<Secret>,
}

impl Stored {
    /// The UID of the Secret with this name, if it is there.
    pub fn uid(&self, name: &str) -> Option<String> {
        let all = [&self.authority, &self.node, &self.operator, &self.public];
        all.into_iter().flatten().find(|secret| secret.name_any() == name)?.uid()
    }
}

/// The certificates to store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Certificates {
    /// The cluster's own CA.
    pub authority: CertifiedPem,
    /// The mailnodes' certificate.
    pub node: CertifiedPem,
    /// The operator's certificate.
    pub operator: CertifiedPem,
    /// For mail clients, when it is self-signed.
    pub public: Option<CertifiedPem>,
}

fn pair(secret: Option<&Secret>) -> Option<CertifiedPem> {
    let secret = secret?;
    Some(CertifiedPem { cert: text(secret, CERT_KEY)?, key: text(secret, KEY_KEY)? })
}

/// Why the mailnodes would fail to load a Secret's certificate and key; `None` if they are usable.
pub fn unusable(secret: &Secret) -> Option<String> {
    let CertifiedPem { cert, key } = pair(Some(secret))?;
    let chain = CertificateDer::pem_slice_iter(cert.as_bytes()).collect::<Result<Vec<_>, _>>();
    let Some(chain) = chain.ok().filter(|chain| !chain.is_empty()) else {
        return Some(format!("{CERT_KEY} contains no PEM certificate"));
    };
    let Ok(key) = PrivateKeyDer::from_pem_slice(key.as_bytes()) else {
        return Some(format!("{KEY_KEY} contains no PEM private key"));
    };
    match CertifiedKey::from_der(chain, key, &quorumail_listener::tls::provider()) {
        Ok(_) => None,
        Err(rustls::Error::InconsistentKeys(_)) => {
            Some(format!("{KEY_KEY} does not match the certificate in {CERT_KEY}"))
        }
        Err(error) => Some(error.to_string()),
    }
}

/// The CertificateReady condition of a Secret for clients that connect to `hostname`; `None` if it has no certificate.
pub(super) fn condition(secret: &Secret, hostname: &str, now: Timestamp) -> Option<Observed> {
    let facts = pki::inspect(&text(secret, CERT_KEY)?).ok()?;
    let (kind, subject) =
        (kind::CERTIFICATE_READY, format!("the certificate in Secret {}", secret.name_any()));
    // RFC 9525 6.3: a wildcard stands for exactly one label, and the common name does not count.
    let wildcard = format!("*{}", hostname.trim_start_matches(|c: char| c != '.'));
    let covers = |name: &String| name.eq_ignore_ascii_case(hostname) || name.eq_ignore_ascii_case(&wildcard);
    Some(if !facts.names.iter().any(covers) {
        let names = &facts.names[..facts.names.len().min(MAX_NAMED)];
        let text = format!(
            "{subject} does not cover {hostname}, so clients refuse it; its alternative names include {names:?}: \
             replace it, or correct spec.hostname"
        );
        Observed::no(kind, reason::NAME_MISMATCH, text)
    } else if facts.not_after < now {
        Observed::no(kind, reason::EXPIRED, format!("{subject} expired at {}: renew it", facts.not_after))
    } else {
        Observed::yes(kind, reason::VALID, format!("{subject} covers {hostname} until {}", facts.not_after))
    })
}

/// Keeps the stored certificates that are still valid, and issues the rest. `public_names` are the names of the
/// self-signed certificate; empty if none is needed.
pub fn current(
    stored: &Stored,
    cluster: &str,
    public_names: &[String],
    now: Timestamp,
) -> Result<Certificates, PkiError> {
    let authority = match pair(stored.authority.as_ref()) {
        Some(authority) if !pki::needs_renewal(&authority.cert, now) => authority,
        Some(authority) => {
            pki::renew_authority(cluster, &authority, now).or_else(|_| pki::new_authority(cluster, now))?
        }
        None => pki::new_authority(cluster, now)?,
    };
    let leaf = |secret: Option<&Secret>, role| match pair(secret) {
        Some(leaf)
            if secret.and_then(|s| text(s, CA_KEY)).as_ref() == Some(&authority.cert)
                && !pki::needs_renewal(&leaf.cert, now) =>
        {
            Ok(leaf)
        }
        _ => pki::issue(&authority, role, now),
    };
    let public = match pair(stored.public.as_ref()) {
        _ if public_names.is_empty() => None,
        Some(public) if is_for(&public, public_names) && !pki::needs_renewal(&public.cert, now) => {
            Some(public)
        }
        _ => Some(pki::self_signed(public_names, now)?),
    };
    Ok(Certificates {
        node: leaf(stored.node.as_ref(), Role::Node)?,
        operator: leaf(stored.operator.as_ref(), Role::Operator)?,
        authority,
        public,
    })
}

/// Whether it is self-signed for these names. One left by another issuer is not kept.
fn is_for(public: &CertifiedPem, names: &[String]) -> bool {
    pki::inspect(&public.cert).is_ok_and(|facts| facts.names == names && facts.is_self_signed)
}

/// The data of a TLS Secret.
pub fn data(pair: &CertifiedPem, authority: Option<&CertifiedPem>) -> BTreeMap<String, ByteString> {
    let mut data = BTreeMap::from([
        (CERT_KEY.to_owned(), ByteString(pair.cert.clone().into_bytes())),
        (KEY_KEY.to_owned(), ByteString(pair.key.clone().into_bytes())),
    ]);
    if let Some(authority) = authority {
        data.insert(CA_KEY.to_owned(), ByteString(authority.cert.clone().into_bytes()));
    }
    data
}

#[cfg(test)]
mod tests {
    use jiff::SignedDuration;

    use super::*;

    fn secret(pair: &CertifiedPem, authority: Option<&CertifiedPem>) -> Option<Secret> {
        Some(Secret { data: Some(data(pair, authority)), ..Secret::default() })
    }

    fn store(certificates: &Certificates) -> Stored {
        Stored {
            authority: secret(&certificates.authority, None),
            node: secret(&certificates.node, Some(&certificates.authority)),
            operator: secret(&certificates.operator, Some(&certificates.authority)),
            public: certificates.public.as_ref().and_then(|p| secret(p, None)),
        }
    }

    #[test]
    fn good_certificates_stay_and_old_ones_are_renewed() {
        let (now, names) = (Timestamp::now(), ["mail.example.org".to_owned()]);
        let first = current(&Stored::default(), "mail", &names, now).unwrap();
        assert_eq!(current(&store(&first), "mail", &names, now).unwrap(), first);

        let later =
            current(&store(&first), "mail", &names, now + SignedDuration::from_hours(24 * 61)).unwrap();
        assert_eq!((&later.authority, &later.public), (&first.authority, &first.public));
        assert!(later.node != first.node && later.operator != first.operator);
    }

    #[test]
    fn a_new_authority_or_another_host_name_brings_new_certificates() {
        let (now, names) = (Timestamp::now(), ["mail.example.org".to_owned()]);
        let first = current(&Stored::default(), "mail", &names, now).unwrap();
        let lost = Stored { authority: None, ..store(&first) };
        let second = current(&lost, "mail", &names, now).unwrap();
        assert!(second.node != first.node && second.public == first.public);
        let third = current(&store(&first), "mail", &["mx.example.org".to_owned()], now).unwrap();
        assert!(third.public != first.public && third.node == first.node);
        assert_eq!(current(&store(&first), "mail", &[], now).unwrap().public, None);
    }

    #[test]
    fn a_pair_that_mailnodes_cannot_load_says_why() {
        let names = ["mail.example.org".to_owned()];
        let made = || pki::self_signed(&names, Timestamp::now()).unwrap();
        let (one, other) = (made(), made());
        let why = |cert: &str, key: &str| {
            let pair = CertifiedPem { cert: cert.to_owned(), key: key.to_owned() };
            unusable(&secret(&pair, None).unwrap())
        };
        assert_eq!(why(&one.cert, &one.key), None);
        assert_eq!(why(&format!("{}{}", one.cert, other.cert), &one.key), None, "the leaf is the first");
        for (cert, key, words) in [
            (other.cert.as_str(), one.key.as_str(), "tls.key does not match the certificate"),
            ("nothing", one.key.as_str(), "tls.crt contains no PEM certificate"),
            (one.key.as_str(), one.key.as_str(), "tls.crt contains no PEM certificate"),
            (one.cert.as_str(), one.cert.as_str(), "tls.key contains no PEM private key"),
        ] {
            let told = why(cert, key).unwrap();
            assert!(told.contains(words) && !told.contains("PRIVATE"), "{told}");
        }
        // It has expired, which is reported elsewhere.
        let old = pki::self_signed(&names, Timestamp::now() - SignedDuration::from_hours(24 * 400)).unwrap();
        assert_eq!(why(&old.cert, &old.key), None);
    }

    #[test]
    fn a_certificate_for_another_name_or_an_expired_one_is_reported() {
        let now = Timestamp::now();
        for (name, age_in_days, expected) in [
            ("mail.example.org", 0, reason::VALID),
            ("MAIL.example.org", 0, reason::VALID),
            ("*.example.org", 0, reason::VALID),
            ("*.org", 0, reason::NAME_MISMATCH),
            ("*.mail.example.org", 0, reason::NAME_MISMATCH),
            ("example.org", 0, reason::NAME_MISMATCH),
            ("mail.example.org", 400, reason::EXPIRED),
        ] {
            let names = ["www.example.net".to_owned(), name.to_owned()];
            let pair = pki::self_signed(&names, now - SignedDuration::from_hours(24 * age_in_days)).unwrap();
            let observed = condition(&secret(&pair, None).unwrap(), "mail.example.org", now).unwrap();
            assert_eq!(
                (observed.reason, observed.status),
                (expected, Some(expected == reason::VALID)),
                "{name}"
            );
        }
        assert_eq!(condition(&Secret::default(), "mail.example.org", now), None);
    }

    #[test]
    fn what_somebody_else_issued_is_not_kept_as_self_signed() {
        let (now, names) = (Timestamp::now(), [pki::NODE_NAME.to_owned()]);
        let authority = pki::new_authority("others", now).unwrap();
        let issued = pki::issue(&authority, Role::Node, now).unwrap();
        let stored = Stored { public: secret(&issued, None), ..Stored::default() };
        let public = current(&stored, "mail", &names, now).unwrap().public.unwrap();
        assert!(public != issued && pki::inspect(&public.cert).unwrap().is_self_signed);
    }
}
