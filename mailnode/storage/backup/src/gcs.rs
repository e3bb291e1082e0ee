//! Builds the client for Google Cloud Storage, which uses its XML API.

use std::{fmt, sync::Arc, time::Duration};

use object_store::{
    CredentialProvider,
    gcp::{GcpCredential, GoogleCloudStorage, GoogleCloudStorageBuilder},
};
use serde::Deserialize;
use tokio::{sync::Mutex, time::Instant};

use crate::{
    BucketConfig, Limits, RepositoryError, TemporaryCredentials,
    objects::describe,
    s3::{bad, retry, unusable},
    transport::Transport,
    workload_identity::TokenSource,
};

const TOKEN_PATH: &str = "computeMetadata/v1/instance/service-accounts/default/token";
const TOKEN_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TOKEN_RESPONSE_BYTES: usize = 64 << 10;
/// The metadata server has its own cache, and renews a token some minutes before it expires.
const MAX_TOKEN_REUSE: Duration = Duration::from_secs(60);

/// Sets credentials in every case. Otherwise `object_store` would read those of gcloud, or ask the metadata server.
pub(crate) fn connect(
    bucket: &BucketConfig,
    limits: &Limits,
    transport: Transport,
) -> Result<GoogleCloudStorage, RepositoryError> {
    let builder = GoogleCloudStorageBuilder::new()
        .with_http_connector(transport)
        .with_retry(retry(limits))
        .with_base_url(bucket.service.url.trim_end_matches('/'))
        // A bulk deletion uses the JSON API, whose errors lack the codes that tell of a retention policy or a hold.
        .with_disable_bulk_delete(true)
        .with_bucket_name(&bucket.name);
    let other_identity = || bad("the identity of another provider cannot access Google Cloud".to_owned());
    match &limits.temporary_credentials {
        // The parser's error could quote the key.
        None => builder.with_service_account_key(&bucket.secret_key).build().map_err(|_| {
            bad("the service account key cannot be read; provide the JSON key file of a service account"
                .to_owned())
        }),
        Some(TemporaryCredentials::SessionToken(token)) if token.contains(char::is_control) => {
            Err(bad("the access token contains a line break or control character".to_owned()))
        }
        Some(TemporaryCredentials::SessionToken(token)) => {
            builder.with_bearer_token(token).build().map_err(unusable)
        }
        Some(TemporaryCredentials::WorkloadIdentity(identity)) => {
            let TokenSource::Gke { host } = identity.source_for(&bucket.service.url)? else {
                return Err(other_identity());
            };
            builder.with_credentials(Arc::new(MetadataTokens::new(host)?)).build().map_err(unusable)
        }
        Some(TemporaryCredentials::WebIdentity(_)) => Err(other_identity()),
    }
}

/// Access tokens from GKE's metadata server. The provider of `object_store` would share the bucket's client, which may
/// use a proxy and refuses plain HTTP, and would fall back to an address that nobody configured.
struct MetadataTokens {
    client: reqwest::Client,
    url: String,
    /// The last token, and until when it is reused.
    cached: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
    /// In seconds.
    expires_in: u64,
}

impl MetadataTokens {
    fn new(host: &str) -> Result<Self, RepositoryError> {
        let client = quorumail_http::builder().no_proxy().timeout(TOKEN_TIMEOUT).build().map_err(unusable)?;
        Ok(Self { client, url: format!("http://{host}/{TOKEN_PATH}"), cached: Mutex::new(None) })
    }

    /// Never fails with `NotFound`, which would mean that an object is absent.
    async fn fetch(&self) -> object_store::Result<Token> {
        let text = |reason: &str| format!("workload identity got no token from {}: {reason}", self.url);
        let failed =
            |reason: &str| object_store::Error::Generic { store: "GCS", source: text(reason).into() };
        let request = self.client.get(&self.url).header("Metadata-Flavor", "Google");
        let mut response = request.send().await.map_err(|error| failed(&describe(&error.without_url())))?;
        let status = response.status();
        if matches!(status.as_u16(), 401 | 403 | 404) {
            let source = text(&status.to_string()).into();
            return Err(object_store::Error::Unauthenticated { path: TOKEN_PATH.to_owned(), source });
        }
        if !status.is_success() {
            return Err(failed(&status.to_string()));
        }
        let body = quorumail_http::read_body(&mut response, MAX_TOKEN_RESPONSE_BYTES).await;
        let body = body.map_err(|error| failed(&describe(&error)))?.unwrap_or_default();
        serde_json::from_slice(&body).map_err(|_| failed("the response is malformed"))
    }
}

impl fmt::Debug for MetadataTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataTokens").field("url", &self.url).finish_non_exhaustive()
    }
}

#[async_trait::async_trait]
impl CredentialProvider for MetadataTokens {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let mut cached = self.cached.lock().await;
        if let Some((credential, until)) = &*cached
            && Instant::now() < *until
        {
            return Ok(Arc::clone(credential));
        }
        let token = self.fetch().await?;
        let until = Instant::now() + Duration::from_secs(token.expires_in / 2).min(MAX_TOKEN_REUSE);
        let credential = Arc::new(GcpCredential { bearer: token.access_token });
        *cached = Some((Arc::clone(&credential), until));
        Ok(credential)
    }
}
