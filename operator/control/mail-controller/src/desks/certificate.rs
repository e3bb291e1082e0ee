//! The console's TLS certificate: from a Secret in the operator's namespace, which is read again periodically.
//!
//! With `--console-self-signed` the replicas share a self-signed certificate through that Secret, so that a browser is
//! asked to trust it only once. Until a Secret can be used, each replica presents a self-signed one of its own.

use std::{error::Error, fmt, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use kube::{
    Api, Client, ResourceExt as _,
    api::{Patch, PatchParams},
};
use parking_lot::RwLock;
use quorumail_client::pki::{self, CertifiedPem};
use quorumail_core::secret_keys::{CERT_KEY, KEY_KEY, text};
use quorumail_desk::{DeskError, kubernetes::request};
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use serde_json::json;

use crate::runtime::settings::Settings;

const RELOAD_INTERVAL: Duration = Duration::from_secs(30);

type Failure = Box<dyn Error + Send + Sync>;

/// The certificate that is presented now.
pub(super) struct Certificate(RwLock<Arc<CertifiedKey>>);

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Certificate").finish_non_exhaustive()
    }
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.0.read().clone())
    }
}

impl Certificate {
    /// Loads the certificate, and keeps it current until the process ends.
    pub(super) async fn start(client: &Client, settings: &Settings) -> Result<Arc<Self>, Failure> {
        let names = names(settings.console_url.as_deref());
        let certificate = Arc::new(Self(RwLock::new(parse(&pki::self_signed(&names, Timestamp::now())?)?)));
        let Some(name) = settings.console_tls_secret.clone() else { return Ok(certificate) };
        let mut source = Source {
            api: Api::namespaced(client.clone(), &settings.namespace),
            name,
            self_signed_names: settings.console_self_signed.then_some(names),
            problem: None,
        };
        source.reload(&certificate).await;
        let current = certificate.clone();
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(RELOAD_INTERVAL).await;
                source.reload(&current).await;
            }
        });
        Ok(certificate)
    }
}

struct Source {
    api: Api<Secret>,
    name: String,
    /// The names of the certificate, if the operator maintains it.
    self_signed_names: Option<Vec<String>>,
    /// The failure that was logged last.
    problem: Option<String>,
}

impl Source {
    async fn reload(&mut self, certificate: &Certificate) {
        let loaded = self.load().await.map(|loaded| *certificate.0.write() = loaded);
        let problem = loaded.err().map(|error| error.to_string());
        if let Some(error) = problem.as_ref().filter(|_| problem != self.problem) {
            tracing::warn!(
                error,
                secret = self.name,
                "failed to load the console's certificate; keeping the current one"
            );
        }
        self.problem = problem;
    }

    async fn load(&self) -> Result<Arc<CertifiedKey>, Failure> {
        let mut secret = request(self.api.get(&self.name)).await?;
        let now = Timestamp::now();
        if let Some(names) = &self.self_signed_names
            && !pair(&secret).is_some_and(|pair| is_current(&pair, names, now))
        {
            let CertifiedPem { cert, key } = pki::self_signed(names, now)?;
            let metadata = json!({"resourceVersion": secret.resource_version()});
            let patch =
                Patch::Merge(json!({"metadata": metadata, "stringData": {CERT_KEY: cert, KEY_KEY: key}}));
            secret = match request(self.api.patch(&self.name, &PatchParams::default(), &patch)).await {
                // Another replica was first.
                Err(DeskError::Conflict(_)) => request(self.api.get(&self.name)).await?,
                written => written?,
            };
        }
        parse(
            &pair(&secret)
                .ok_or_else(|| format!("the Secret needs the keys `{CERT_KEY}` and `{KEY_KEY}`"))?,
        )
    }
}

/// The host of the console's URL, and `localhost` for `kubectl port-forward`.
fn names(url: Option<&str>) -> Vec<String> {
    let host = url.and_then(|url| url.strip_prefix("https://")?.split([':', '/']).next());
    host.into_iter().filter(|host| *host != "localhost").chain(["localhost"]).map(str::to_owned).collect()
}

fn pair(secret: &Secret) -> Option<CertifiedPem> {
    Some(CertifiedPem { cert: text(secret, CERT_KEY)?, key: text(secret, KEY_KEY)? })
}

fn is_current(pair: &CertifiedPem, names: &[String], now: Timestamp) -> bool {
    parse(pair).is_ok()
        && !pki::needs_renewal(&pair.cert, now)
        && pki::inspect(&pair.cert).is_ok_and(|facts| names.iter().all(|name| facts.names.contains(name)))
}

/// Fails if the key does not belong to the certificate.
fn parse(pair: &CertifiedPem) -> Result<Arc<CertifiedKey>, Failure> {
    let chain = CertificateDer::pem_slice_iter(pair.cert.as_bytes()).collect::<Result<_, _>>()?;
    // The parser's error may quote the key.
    let key =
        PrivateKeyDer::from_pem_slice(pair.key.as_bytes()).map_err(|_| "the private key is not valid PEM")?;
    Ok(Arc::new(CertifiedKey::from_der(chain, key, &quorumail_listener::tls::provider())?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_self_signed_certificate_is_replaced_when_it_is_old_broken_or_for_another_host() {
        let (wanted, now) = (names(Some("https://support.example.org:8443/")), Timestamp::now());
        assert_eq!(wanted, ["support.example.org", "localhost"]);
        let pair = pki::self_signed(&wanted, now).unwrap();
        assert!(is_current(&pair, &wanted, now));
        assert!(!is_current(&pair, &wanted, now + pki::PUBLIC_LIFE));
        assert!(!is_current(&pair, &names(Some("https://help.example.org")), now));
        let other_key = CertifiedPem { key: pki::self_signed(&wanted, now).unwrap().key, ..pair };
        assert!(!is_current(&other_key, &wanted, now));
    }
}
