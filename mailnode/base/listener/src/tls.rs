//! The cryptography and protocol versions of TLS clients. Each caller chooses the certificates that it trusts.

use std::sync::Arc;

use rustls::{
    ClientConfig, ConfigBuilder, DigitallySignedStruct, RootCertStore, SignatureScheme, WantsVerifier,
    client::{
        WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::CryptoProvider,
    pki_types::{CertificateDer, ServerName, UnixTime},
};

/// The algorithms of ring. No process-wide provider has to be installed.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but the alternative needs aws-lc")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Makes [`provider`] that of the process, for libraries that take no other. One that is installed already stays.
pub fn install_provider() {
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}

/// Starts the configuration of a client for TLS 1.2 and 1.3 that has its own verifier, or a client certificate.
pub fn client_builder() -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .expect("ring has cipher suites for TLS 1.2 and 1.3")
}

/// A client that verifies the server's name and its chain to one of `roots`. It has no certificate and offers no ALPN.
pub fn client_config(roots: impl Into<Arc<RootCertStore>>) -> ClientConfig {
    client_builder().with_root_certificates(roots).with_no_client_auth()
}

/// Like [`client_config`], but also trusts a server that presents one of the `pinned` certificates, whatever its name
/// and dates. `None` if `roots` is empty.
pub fn pinning_client_config(
    roots: RootCertStore,
    pinned: Vec<CertificateDer<'static>>,
) -> Option<ClientConfig> {
    let authorities =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider()).build().ok()?;
    let verifier = Arc::new(PinningVerifier { authorities, pinned });
    Some(client_builder().dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[derive(Debug)]
struct PinningVerifier {
    authorities: Arc<WebPkiServerVerifier>,
    pinned: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for PinningVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        if self.pinned.iter().any(|known| known == end_entity) {
            return Ok(ServerCertVerified::assertion());
        }
        self.authorities.verify_server_cert(end_entity, intermediates, server_name, ocsp_response, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.authorities.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}
