//! Incidents in the Kubernetes API.

use std::time::Duration;

use async_trait::async_trait;
use kube::{
    Api, Client,
    api::{ApiResource, DeleteParams, DynamicObject, ListParams, PostParams},
};
use quorumail_crds::{MailIncident, MailIncidentSpec};

use super::Storage;
use crate::DeskError;

/// For one request to the API server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Most objects that are listed.
const MAX_LISTED: u32 = 1000;

/// The MailIncidents of one namespace.
pub struct KubernetesStorage {
    typed: Api<MailIncident>,
    /// For lists, so that one unreadable object does not hide the others.
    untyped: Api<DynamicObject>,
}

impl KubernetesStorage {
    /// Nothing is requested yet.
    pub fn new(client: Client, namespace: &str) -> Self {
        let resource = ApiResource::erase::<MailIncident>(&());
        Self {
            typed: Api::namespaced(client.clone(), namespace),
            untyped: Api::namespaced_with(client, namespace, &resource),
        }
    }
}

#[async_trait]
impl Storage for KubernetesStorage {
    async fn list(&self) -> Result<Vec<MailIncident>, DeskError> {
        let objects = request(self.untyped.list(&ListParams::default().limit(MAX_LISTED))).await?;
        let parse = |object: DynamicObject| {
            let parsed = object.try_parse();
            parsed.inspect_err(|error| tracing::debug!(%error, "skipped an unreadable MailIncident")).ok()
        };
        Ok(objects.items.into_iter().filter_map(parse).collect())
    }

    async fn get(&self, name: &str) -> Result<Option<MailIncident>, DeskError> {
        request(self.typed.get_opt(name)).await
    }

    async fn create(&self, name: &str, spec: &MailIncidentSpec) -> Result<(), DeskError> {
        let incident = MailIncident::new(name, spec.clone());
        request(self.typed.create(&PostParams::default(), &incident)).await.map(drop)
    }

    async fn save_status(&self, incident: &MailIncident) -> Result<(), DeskError> {
        // The API server compares metadata.resourceVersion.
        let name = incident.metadata.name.as_deref().unwrap_or_default();
        request(self.typed.replace_status(name, &PostParams::default(), incident)).await.map(drop)
    }

    async fn delete(&self, name: &str) -> Result<(), DeskError> {
        match request(self.typed.delete(name, &DeleteParams::default())).await {
            Err(DeskError::NotFound(_)) => Ok(()),
            result => result.map(drop),
        }
    }
}

async fn request<T>(call: impl Future<Output = kube::Result<T>>) -> Result<T, DeskError> {
    let unavailable = |why: &dyn std::fmt::Display| {
        DeskError::Unavailable(format!("the Kubernetes API did not answer a request for incidents: {why}"))
    };
    match tokio::time::timeout(REQUEST_TIMEOUT, call).await {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(kube::Error::Api(status))) => Err(match status.code {
            404 => DeskError::NotFound(format!("{}; is the MailIncident CRD installed?", status.message)),
            409 => DeskError::Conflict(status.message),
            400 | 422 => DeskError::Invalid(status.message),
            401 | 403 => DeskError::Forbidden(status.message),
            _ => unavailable(&status.message),
        }),
        Ok(Err(error)) => Err(unavailable(&error)),
        Err(elapsed) => Err(unavailable(&elapsed)),
    }
}
