//! The TLS result of each outbound session, in the terms of TLS reporting (RFC 8460).

use std::net::IpAddr;

use quorumail_message::Domain;

/// Receives the TLS results of sessions with MX hosts. Called from deliveries: must not block.
pub trait TlsObserver: Send + Sync + 'static {
    /// A new connection was secured or not, or a policy could not be obtained.
    fn session(&self, session: &TlsSession);

    /// The resolver was tested: DANE is active only while it validates DNSSEC.
    fn dane_active(&self, _is_active: bool) {}
}

/// One session with an MX host, or the failure that prevented it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSession {
    /// The recipient domain.
    pub domain: Domain,
    /// The policy that applied.
    pub policy: TlsPolicy,
    /// The MX host; `None` if the failure concerns the whole domain.
    pub mx_host: Option<String>,
    /// Its address.
    pub mx_address: Option<IpAddr>,
    /// `None` for a session that met the policy.
    pub failure: Option<TlsFailure>,
    /// The cause of the failure in one line; empty on success.
    pub detail: String,
}

/// A policy as reports describe it (RFC 8460 4.4).
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct TlsPolicy {
    /// `policy-type`.
    pub kind: PolicyKind,
    /// `policy-string`: the lines of the MTA-STS policy, or the TLSA records in presentation format.
    pub strings: Vec<String>,
    /// `mx-host`: the MX patterns of the MTA-STS policy.
    pub mx_patterns: Vec<String>,
}

/// Where a policy comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub enum PolicyKind {
    /// MTA-STS (RFC 8461).
    Sts,
    /// DANE (RFC 7672).
    Tlsa,
    /// The domain has none.
    #[default]
    NoPolicy,
}

impl PolicyKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Sts, Self::Tlsa, Self::NoPolicy];

    /// The `policy-type` of RFC 8460 4.4.
    pub fn name(self) -> &'static str {
        match self {
            Self::Sts => "sts",
            Self::Tlsa => "tlsa",
            Self::NoPolicy => "no-policy-found",
        }
    }
}

/// The result types of RFC 8460 4.3.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TlsFailure {
    /// The host did not offer STARTTLS.
    StarttlsNotSupported,
    /// The certificate does not name the host, or the policy does not list the host.
    CertificateHostMismatch,
    /// The certificate has expired.
    CertificateExpired,
    /// No trusted authority issued the certificate.
    CertificateNotTrusted,
    /// Any other failure of the handshake.
    ValidationFailure,
    /// No TLSA record matches the certificate.
    TlsaInvalid,
    /// The TLSA lookup failed.
    DnssecInvalid,
    /// The MTA-STS policy could not be fetched.
    StsPolicyFetchError,
    /// The MTA-STS policy is malformed.
    StsPolicyInvalid,
    /// The certificate of the MTA-STS policy host is not valid.
    StsWebpkiInvalid,
}

impl TlsFailure {
    /// The `result-type` of RFC 8460 4.3.
    pub fn name(self) -> &'static str {
        match self {
            Self::StarttlsNotSupported => "starttls-not-supported",
            Self::CertificateHostMismatch => "certificate-host-mismatch",
            Self::CertificateExpired => "certificate-expired",
            Self::CertificateNotTrusted => "certificate-not-trusted",
            Self::ValidationFailure => "validation-failure",
            Self::TlsaInvalid => "tlsa-invalid",
            Self::DnssecInvalid => "dnssec-invalid",
            Self::StsPolicyFetchError => "sts-policy-fetch-error",
            Self::StsPolicyInvalid => "sts-policy-invalid",
            Self::StsWebpkiInvalid => "sts-webpki-invalid",
        }
    }
}
