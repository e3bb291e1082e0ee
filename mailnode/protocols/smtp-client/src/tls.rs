//! Certificates, seen as a client.

use std::{io, net::IpAddr, path::Path, sync::Arc};

use quorumail_listener::tls::{client_builder, client_config, provider};
use rustls::{
    ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::CryptoProvider,
    server::ParsedCertificate,
};
use rustls_pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject};
use tokio_rustls::TlsConnector;
use x509_parser::{parse_x509_certificate, x509::SubjectPublicKeyInfo};

use super::{
    CertificateCheck, Target, TlsMode, TlsProblem, dane,
    peer::{Stream, Trouble},
};

/// Where systems keep the certificates they trust: Debian and distroless images, Red Hat, Alpine and macOS.
const SYSTEM_ROOTS: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// The ways to look at a server's certificate.
#[derive(Debug)]
pub struct Tls {
    any: Arc<ClientConfig>,
    verified: Arc<ClientConfig>,
    /// As `any`, for certificates that are checked after the handshake. A resumed session would show an old one.
    unresumed: Arc<ClientConfig>,
    roots: Arc<RootCertStore>,
}

impl Tls {
    /// Trusts these for [`TlsMode::Required`].
    pub fn with_roots(roots: RootCertStore) -> Self {
        let any = client_builder()
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate(provider())))
            .with_no_client_auth();
        let mut unresumed = any.clone();
        unresumed.resumption = Resumption::disabled();
        let roots = Arc::new(roots);
        let verified = client_config(Arc::clone(&roots));
        Self { any: Arc::new(any), verified: Arc::new(verified), unresumed: Arc::new(unresumed), roots }
    }

    /// Trusts what the system trusts: the file that `SSL_CERT_FILE` names, or the system's own.
    pub fn from_system() -> io::Result<Self> {
        let named = std::env::var_os("SSL_CERT_FILE");
        let mut candidates = named.iter().map(Path::new).chain(SYSTEM_ROOTS.iter().map(Path::new));
        let Some(file) = candidates.find(|file| file.exists()) else {
            return Err(io::Error::new(io::ErrorKind::NotFound, "no trusted CA certificate file was found"));
        };
        let failed =
            |error| io::Error::other(format!("failed to read certificates from {}: {error}", file.display()));
        let mut roots = RootCertStore::empty();
        for certificate in CertificateDer::pem_file_iter(file).map_err(failed)? {
            // One that this library cannot read is skipped; the others are still worth something.
            let _ = roots.add(certificate.map_err(failed)?);
        }
        Ok(Self::with_roots(roots))
    }

    /// A configuration that verifies certificates against the trusted authorities, for other protocols than SMTP.
    pub fn verifying_config(&self) -> ClientConfig {
        ClientConfig::clone(&self.verified)
    }

    /// Completes a handshake with any certificate, and returns the result of `check` with the stream.
    pub(super) async fn connect_and_check(
        &self,
        target: &Target,
        check: &CertificateCheck,
        stream: Box<dyn Stream>,
    ) -> Result<(Box<dyn Stream>, Option<TlsProblem>), Trouble> {
        let name = match check {
            CertificateCheck::Dane { names, .. } => server_name(names.first().unwrap_or(&target.host))?,
            _ => server_name(&target.host)?,
        };
        let config = if *check == CertificateCheck::None { &self.any } else { &self.unresumed };
        let connected = TlsConnector::from(config.clone()).connect(name.clone(), stream).await;
        let stream = connected.map_err(|error| Trouble::Tls(error.to_string()))?;
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
        let problem = self.check(check, &name, chain).err();
        Ok((Box::new(stream), problem))
    }

    fn check(
        &self,
        check: &CertificateCheck,
        name: &ServerName<'_>,
        chain: &[CertificateDer<'_>],
    ) -> Result<(), TlsProblem> {
        let algorithms = &self.any.crypto_provider().signature_verification_algorithms;
        let (leaf, issuers) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        match check {
            CertificateCheck::None => Ok(()),
            CertificateCheck::Dane { records, names } => {
                dane::verify(records, names, leaf, issuers, algorithms)
            }
            CertificateCheck::WebPki => {
                let (leaf, now) = (ParsedCertificate::try_from(leaf)?, UnixTime::now());
                verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, issuers, now, algorithms.all)?;
                Ok(verify_server_name(&leaf, name)?)
            }
        }
    }

    pub(super) fn connector(&self, mode: TlsMode) -> TlsConnector {
        TlsConnector::from(Arc::clone(if mode == TlsMode::Required { &self.verified } else { &self.any }))
    }
}

/// The name for SNI and the certificate.
pub(super) fn server_name(host: &str) -> Result<ServerName<'static>, Trouble> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return Ok(address.into());
    }
    ServerName::try_from(host.to_owned())
        .map_err(|_| Trouble::Tls("the host name is not a valid DNS name".into()))
}

/// Takes any certificate, but still has the handshake signed with its key: see [`TlsMode::Opportunistic`].
#[derive(Debug)]
struct AnyCertificate(Arc<CryptoProvider>);

/// The public key of a certificate that the Web PKI parser refuses, such as one of X.509 version 1. DANE-EE and
/// opportunistic TLS need nothing else from it.
fn legacy_key<'a>(certificate: &'a CertificateDer<'a>) -> Option<SubjectPublicKeyInfo<'a>> {
    ParsedCertificate::try_from(certificate).err()?;
    Some(parse_x509_certificate(certificate).ok()?.1.tbs_certificate.subject_pki)
}

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let supported = &self.0.signature_verification_algorithms;
        let Some(key) = legacy_key(cert) else {
            return rustls::crypto::verify_tls12_signature(message, cert, dss, supported);
        };
        let of_scheme = supported.mapping.iter().filter(|(scheme, _)| *scheme == dss.scheme);
        let is_valid = of_scheme.flat_map(|(_, algorithms)| *algorithms).any(|algorithm| {
            algorithm.verify_signature(&key.subject_public_key.data, message, dss.signature()).is_ok()
        });
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(rustls::CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        let supported = &self.0.signature_verification_algorithms;
        match legacy_key(cert) {
            Some(key) => {
                rustls::crypto::verify_tls13_signature_with_raw_key(message, &key.raw.into(), dss, supported)
            }
            None => rustls::crypto::verify_tls13_signature(message, cert, dss, supported),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
