//! Matches a certificate chain against TLSA records (RFC 6698, RFC 7671, RFC 7672).

use std::fmt;

use ring::digest::{SHA256, SHA512, digest};
use rustls::{
    RootCertStore,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    crypto::WebPkiSupportedAlgorithms,
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use x509_parser::parse_x509_certificate;

use crate::security::{Problem, TlsProblem};

/// Certificate usages that apply to SMTP (RFC 7672 3.1).
const DANE_TA: u8 = 2;
const DANE_EE: u8 = 3;

/// A TLSA record (RFC 6698 2.1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tlsa {
    /// 2: a trust anchor; 3: the server's own certificate.
    pub usage: u8,
    /// 0: the whole certificate; 1: its public key.
    pub selector: u8,
    /// 0: the data itself; 1: SHA-256; 2: SHA-512.
    pub matching: u8,
    /// The certificate association data.
    pub data: Vec<u8>,
}

impl Tlsa {
    /// Whether the record can authenticate an SMTP server. RFC 7672 3.1.3: the PKIX usages cannot.
    pub fn is_usable(&self) -> bool {
        matches!(self.usage, DANE_TA | DANE_EE)
            && self.selector <= 1
            && matches!((self.matching, self.data.len()), (0, 1..) | (1, 32) | (2, 64))
    }

    fn matches(&self, certificate: &[u8]) -> bool {
        let selected = match self.selector {
            0 => certificate,
            _ => match parse_x509_certificate(certificate) {
                Ok((_, parsed)) => parsed.tbs_certificate.subject_pki.raw,
                Err(_) => return false,
            },
        };
        match self.matching {
            0 => selected == self.data,
            1 => digest(&SHA256, selected).as_ref() == self.data,
            _ => digest(&SHA512, selected).as_ref() == self.data,
        }
    }
}

/// The presentation format (RFC 6698 2.2).
impl fmt::Display for Tlsa {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} ", self.usage, self.selector, self.matching)?;
        self.data.iter().try_for_each(|octet| write!(f, "{octet:02X}"))
    }
}

/// Checks the server's certificate `leaf`. Under DANE-TA it must be valid for one of `names`.
pub(crate) fn verify(
    records: &[Tlsa],
    names: &[String],
    leaf: &CertificateDer<'_>,
    issuers: &[CertificateDer<'_>],
    algorithms: &WebPkiSupportedAlgorithms,
) -> Result<(), TlsProblem> {
    let with_usage = |usage| records.iter().filter(move |record| record.is_usable() && record.usage == usage);
    // RFC 7672 3.1.1: neither names nor dates count under DANE-EE.
    if with_usage(DANE_EE).any(|record| record.matches(leaf)) {
        return Ok(());
    }
    let mut anchors = RootCertStore::empty();
    for record in with_usage(DANE_TA) {
        // RFC 7671 5.2.2: the server need not send an anchor that DNS holds in full.
        let published = (record.selector, record.matching) == (0, 0);
        let published = published.then(|| CertificateDer::from(record.data.as_slice()));
        let sent = issuers.iter().filter(|issuer| record.matches(issuer)).cloned();
        anchors.add_parsable_certificates(sent.chain(published));
    }
    if anchors.is_empty() {
        return Err(TlsProblem::new(Problem::NoTlsaMatch, "no TLSA record matches the server's certificate"));
    }
    let parsed = ParsedCertificate::try_from(leaf)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, &anchors, issuers, UnixTime::now(), algorithms.all)?;
    let common_name = common_name(leaf);
    let is_named = |name: &String| {
        ServerName::try_from(name.as_str()).is_ok_and(|name| verify_server_name(&parsed, &name).is_ok())
            || common_name.as_ref().is_some_and(|pattern| matches_host(pattern, name))
    };
    if names.iter().any(is_named) {
        return Ok(());
    }
    let text = format!("the server's certificate is not valid for {}", names.join(" or "));
    Err(TlsProblem::new(Problem::WrongName, text))
}

/// RFC 7672 3.2.3: the common name counts only in a certificate without subject alternative names.
fn common_name(certificate: &[u8]) -> Option<String> {
    let (_, parsed) = parse_x509_certificate(certificate).ok()?;
    if !matches!(parsed.subject_alternative_name(), Ok(None)) {
        return None;
    }
    let name = parsed.subject().iter_common_name().next()?;
    name.as_str().ok().map(str::to_owned)
}

/// Whether `host` is `pattern`, in which a leading `*` stands for exactly one label (RFC 6125 6.4.3, RFC 8461 4.1).
pub fn matches_host(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix("*.") {
        Some(parent) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(parent)),
        None => pattern.eq_ignore_ascii_case(host),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PublicKeyData};

    use super::*;

    type Authority = CertifiedIssuer<'static, KeyPair>;

    fn authority() -> Authority {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap()
    }

    /// A certificate for mx.x.org, and its public key.
    fn leaf(
        by: &Authority,
        change: impl FnOnce(&mut CertificateParams),
    ) -> (CertificateDer<'static>, Vec<u8>) {
        let mut params = CertificateParams::new(["mx.x.org".to_owned()]).unwrap();
        params.distinguished_name.push(DnType::CommonName, "*.common.org");
        change(&mut params);
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, by).unwrap().der().clone(), key.subject_public_key_info())
    }

    fn expire(params: &mut CertificateParams) {
        params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    }

    fn record(usage: u8, selector: u8, matching: u8, selected: &[u8]) -> Tlsa {
        let data = match matching {
            0 => selected.to_vec(),
            1 => digest(&SHA256, selected).as_ref().to_vec(),
            _ => digest(&SHA512, selected).as_ref().to_vec(),
        };
        Tlsa { usage, selector, matching, data }
    }

    fn check(record: &Tlsa, name: &str, chain: &[&CertificateDer<'static>]) -> Result<(), Problem> {
        let algorithms = quorumail_listener::tls::provider().signature_verification_algorithms;
        let issuers: Vec<_> = chain[1..].iter().copied().cloned().collect();
        verify(std::slice::from_ref(record), &[name.to_owned()], chain[0], &issuers, &algorithms)
            .map_err(|problem| problem.kind)
    }

    #[test]
    fn dane_ee_matches_the_certificate_or_its_key_whatever_its_name_and_dates() {
        let ca = authority();
        let ((certificate, key), (other, _)) = (leaf(&ca, expire), leaf(&ca, |_| {}));
        for matching in 0..=2 {
            for record in [record(3, 0, matching, &certificate), record(3, 1, matching, &key)] {
                assert_eq!(check(&record, "other.org", &[&certificate]), Ok(()));
                assert_eq!(check(&record, "mx.x.org", &[&other, &certificate]), Err(Problem::NoTlsaMatch));
            }
        }
    }

    #[test]
    fn dane_ta_needs_a_valid_chain_and_the_name() {
        let ca = authority();
        let (anchor, good) = (record(2, 0, 1, ca.der()), leaf(&ca, |_| {}).0);
        assert_eq!(check(&anchor, "mx.x.org", &[&good, ca.der()]), Ok(()));
        assert_eq!(check(&anchor, "mx.y.org", &[&good, ca.der()]), Err(Problem::WrongName));
        assert_eq!(check(&anchor, "mx.x.org", &[&leaf(&ca, expire).0, ca.der()]), Err(Problem::Expired));
        assert_eq!(check(&anchor, "mx.x.org", &[&good]), Err(Problem::NoTlsaMatch));
        assert_eq!(check(&record(2, 0, 0, ca.der()), "mx.x.org", &[&good]), Ok(()));
        let foreign = leaf(&authority(), |_| {}).0;
        assert_eq!(check(&anchor, "mx.x.org", &[&foreign, ca.der()]), Err(Problem::Untrusted));
    }

    #[test]
    fn the_common_name_counts_only_without_alternative_names() {
        let ca = authority();
        let anchor = record(2, 0, 1, ca.der());
        let (with, without) = (leaf(&ca, |_| {}).0, leaf(&ca, |params| params.subject_alt_names.clear()).0);
        assert_eq!(check(&anchor, "mx.common.org", &[&without, ca.der()]), Ok(()));
        assert_eq!(check(&anchor, "a.mx.common.org", &[&without, ca.der()]), Err(Problem::WrongName));
        assert_eq!(check(&anchor, "mx.common.org", &[&with, ca.der()]), Err(Problem::WrongName));
    }

    #[test]
    fn pkix_usages_unknown_parameters_and_short_digests_are_unusable() {
        let short = Tlsa { usage: 3, selector: 1, matching: 1, data: vec![0xab, 1] };
        assert_eq!(short.to_string(), "3 1 1 AB01");
        for record in [
            record(0, 0, 1, b"x"),
            record(1, 1, 1, b"x"),
            record(3, 2, 1, b"x"),
            record(3, 1, 3, b"x"),
            short,
        ] {
            assert!(!record.is_usable(), "{record}");
        }
    }
}
