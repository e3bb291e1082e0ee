//! Starts the console in this replica of the operator.

use std::{error::Error, sync::Arc};

use kube::Client;
use quorumail_onboarding::Host;
use tokio_util::sync::CancellationToken;

use super::certificate::Certificate;
use crate::{
    onboarding::Kubernetes,
    runtime::{settings::Settings, stores::Stores},
};

/// The environment variable with a second listen address, without TLS, for a proxy that provides it.
const HTTP_LISTEN: &str = "CONSOLE_HTTP_LISTEN";

/// Serves the console until the process ends, if the settings ask for it. Returns once it listens.
pub async fn start(
    client: &Client,
    stores: &Stores,
    settings: &Settings,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    listen(client, stores, settings, None).await
}

/// As [`start`], with the SCIM service.
pub async fn start_with_scim(
    client: &Client,
    stores: &Arc<Stores>,
    settings: &Settings,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    listen(client, stores, settings, Some(Kubernetes::new(client, stores, settings))).await
}

async fn listen(
    client: &Client,
    stores: &Stores,
    settings: &Settings,
    host: Option<Arc<dyn Host>>,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    let Some(address) = settings.console_listen else { return Ok(()) };
    let certificate = Certificate::start(client, settings).await?;
    let tls = rustls::ServerConfig::builder_with_provider(quorumail_listener::tls::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_cert_resolver(certificate);
    let mut endpoints = vec![(address, Some(Arc::new(tls)))];
    if let Ok(plain) = std::env::var(HTTP_LISTEN) {
        endpoints.push((plain.parse().map_err(|error| format!("{HTTP_LISTEN}: {error}"))?, None));
    }
    for (address, tls) in endpoints {
        let listener = quorumail_listener::bind(address)
            .map_err(|error| format!("failed to listen on {address}: {error}"))?;
        let options =
            quorumail_console::Settings { trusted_proxies: settings.console_trusted_proxies.clone() };
        let (desks, host, stop) = (stores.registry.clone(), host.clone(), CancellationToken::new());
        tracing::info!(%address, "serving the console");
        tokio::spawn(async move {
            if let Err(error) =
                quorumail_console::serve_with_scim(listener, tls, desks, host, options, stop).await
            {
                tracing::error!(%error, "the console stopped");
            }
        });
    }
    Ok(())
}
