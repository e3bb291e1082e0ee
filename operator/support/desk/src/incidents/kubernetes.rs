//! Incidents in the Kubernetes API.

use async_trait::async_trait;
use kube::{
    Api, Client,
    api::{ApiResource, DynamicObject, ListParams, PostParams},
};
use quorumail_crds::{MailIncident, MailIncidentSpec};

use super::{Incident, Storage};
use crate::{
    DeskError,
    kubernetes::{delete_params, request},
};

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
        let Some(found) = self.get(name).await? else { return Ok(()) };
        let params = delete_params(found.metadata.uid.clone());
        // A manifest may have taken the name since the incidents were listed.
        if Incident::from(found).is_applied() {
            return Ok(());
        }
        match request(self.typed.delete(name, &params)).await {
            Err(DeskError::NotFound(_)) => Ok(()),
            result => result.map(drop),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use tokio::{
        io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
        net::TcpListener,
        task::JoinHandle,
    };

    use super::*;

    /// An API server that answers one request, and returns its first line and its body.
    async fn server(status: u16, answer: Value) -> (KubernetesStorage, JoinHandle<(String, Vec<u8>)>) {
        quorumail_listener::tls::install_provider();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let request = tokio::spawn(async move {
            let mut stream = BufReader::new(listener.accept().await.unwrap().0);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
            }
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            stream.read_exact(&mut body).await.unwrap();
            let response = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n{answer}");
            stream.write_all(response.as_bytes()).await.unwrap();
            (head.lines().next().unwrap().to_owned(), body)
        });
        let client = Client::try_from(kube::Config::new(url.parse().unwrap())).unwrap();
        (KubernetesStorage::new(client, "mail"), request)
    }

    fn object(name: &str, spec: Value) -> Value {
        json!({
            "apiVersion": "quorumail.io/v1alpha1", "kind": "MailIncident", "spec": spec,
            "metadata": {"name": name, "resourceVersion": "7"}, "status": {"observedGeneration": -1},
        })
    }

    #[tokio::test]
    async fn an_unreadable_object_does_not_hide_the_others() {
        let items = [object("bad", json!({"title": 1})), object("good", json!({"title": "Slow mail"}))];
        let (storage, _) = server(200, json!({"metadata": {}, "items": items})).await;
        let names: Vec<_> =
            storage.list().await.unwrap().into_iter().filter_map(|one| one.metadata.name).collect();
        assert_eq!(names, ["good"]);
    }

    #[tokio::test]
    async fn a_status_is_written_with_the_version_that_was_read() {
        let conflict = json!({"status": "Failure", "reason": "Conflict", "message": "modified", "code": 409});
        let (storage, request) = server(409, conflict).await;
        let incident = serde_json::from_value(object("one", json!({"title": "Slow mail"}))).unwrap();
        assert!(matches!(storage.save_status(&incident).await, Err(DeskError::Conflict(_))));
        let (line, body) = request.await.unwrap();
        assert!(line.starts_with("PUT /apis/quorumail.io/v1alpha1/namespaces/mail/mailincidents/one/status"));
        assert_eq!(serde_json::from_slice::<Value>(&body).unwrap()["metadata"]["resourceVersion"], "7");
    }
}
