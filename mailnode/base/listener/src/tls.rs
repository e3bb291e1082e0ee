//! The cryptography and protocol versions of TLS clients. Each caller chooses the certificates that it trusts.

use std::sync::Arc;

use rustls::{ClientConfig, ConfigBuilder, RootCertStore, WantsVerifier, crypto::CryptoProvider};

/// The algorithms of ring. No process-wide provider has to be installed.
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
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
