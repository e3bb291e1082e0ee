//! Metrics of TLS, sampled at each scrape.

use quorumail_metrics::Exposition;

use crate::tls::{InternalTls, PublicTls};

/// Writes the expiry of the certificates in use.
pub fn sample_certificates(text: &mut Exposition, public: &PublicTls, internal: &InternalTls) {
    let mut certificates = text
        .gauge("certificate_not_after_seconds", "Expiry time of the certificate in use, in Unix seconds.");
    for (section, expiry) in [("public", public.not_after()), ("internal", internal.not_after())] {
        certificates.labelled("section", section, expiry.unwrap_or(0));
    }
}
