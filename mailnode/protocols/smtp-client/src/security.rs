//! What a connection demands of TLS under a domain's policy, and how it fell short.

use rustls::CertificateError;

use crate::{Tlsa, reply::clean};

/// What the server's certificate is checked against.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CertificateCheck {
    /// Any certificate will do.
    #[default]
    None,
    /// The trusted authorities, and the name of the host.
    WebPki,
    /// TLSA records (RFC 7672).
    Dane {
        /// The records of the host.
        records: Vec<Tlsa>,
        /// The names of which a certificate must have one under DANE-TA. The first is the TLSA base domain, which is
        /// sent as SNI (RFC 7672 8.1).
        names: Vec<String>,
    },
}

/// The TLS that a connection must have. The default is opportunistic TLS.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Security {
    /// How the certificate is checked.
    pub check: CertificateCheck,
    /// Whether the connection fails without TLS or with a certificate that fails the check. Otherwise the problem is
    /// only reported.
    pub enforce: bool,
}

/// Why a session did not get the TLS that was asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsProblem {
    /// The kind of problem.
    pub kind: Problem,
    /// A description in one line.
    pub text: String,
}

/// Kinds of [`TlsProblem`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Problem {
    /// The server did not offer STARTTLS.
    NotOffered,
    /// The handshake failed, or the certificate cannot be read.
    Handshake,
    /// The certificate is for other names.
    WrongName,
    /// The certificate has expired.
    Expired,
    /// No trusted authority issued the certificate.
    Untrusted,
    /// No TLSA record matches.
    NoTlsaMatch,
}

impl TlsProblem {
    pub(crate) fn new(kind: Problem, text: impl AsRef<str>) -> Self {
        Self { kind, text: clean(text.as_ref()) }
    }
}

impl From<rustls::Error> for TlsProblem {
    fn from(error: rustls::Error) -> Self {
        use CertificateError::{
            Expired, ExpiredContext, NotValidForName, NotValidForNameContext, UnknownIssuer,
        };
        let rustls::Error::InvalidCertificate(cause) = &error else {
            return Self::new(Problem::Handshake, error.to_string());
        };
        match cause {
            Expired | ExpiredContext { .. } => {
                Self::new(Problem::Expired, "the server's certificate has expired")
            }
            NotValidForName | NotValidForNameContext { .. } => {
                Self::new(Problem::WrongName, cause.to_string())
            }
            UnknownIssuer => Self::new(
                Problem::Untrusted,
                "the server's certificate was not issued by a trusted authority",
            ),
            _ => Self::new(Problem::Untrusted, format!("the server's certificate is not valid: {cause}")),
        }
    }
}
