//! Connections to the mailnodes of each MailCluster, with the certificates that its Secrets hold.

use std::{collections::HashMap, sync::Arc};

use k8s_openapi::api::core::v1::Secret;
use kube::{Api, ResourceExt as _};
use quorumail_client::{
    admin::{AdminClient, AdminError},
    pki::CertifiedPem,
};
use quorumail_core::{
    directory::FingerprintKey,
    mailnode_config::port,
    names::{Key, Names, addresses, key, mailnodes},
    secret_keys::{CA_KEY, CERT_KEY, KEY_KEY, text},
};
use quorumail_crds::MailCluster;

use crate::stores::Stores;

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A Secret is missing or incomplete.
    #[error("Secret {0} with the operator's certificates has not been created yet")]
    NoCertificates(String),
    /// A Secret could not be read.
    #[error("failed to read Secret {0}: {1}")]
    Api(String, Box<kube::Error>),
    /// The certificates are unusable.
    #[error(transparent)]
    Admin(#[from] AdminError),
}

/// A connection, and the key for revisions.
pub struct Connection {
    /// The admin API.
    pub admin: AdminClient,
    /// The cluster's key for revisions.
    pub fingerprints: FingerprintKey,
}

impl std::borrow::Borrow<AdminClient> for Connection {
    fn borrow(&self) -> &AdminClient {
        &self.admin
    }
}

/// What a connection depends on: versions of the two Secrets and the number of nodes.
pub type Basis = (Option<String>, Option<String>, u64);

type Connections = HashMap<Key, (Basis, Arc<Connection>)>;

/// A cache of connections. Each is opened on first use, and again after a Secret has changed.
#[derive(Clone)]
pub struct Clients {
    client: kube::Client,
    stores: Arc<Stores>,
    connections: Arc<parking_lot::Mutex<Connections>>,
}

impl Clients {
    /// An empty cache.
    pub fn new(client: kube::Client, stores: Arc<Stores>) -> Self {
        Self { client, stores, connections: Arc::default() }
    }

    /// The connection to the mailnodes of a cluster.
    pub async fn get(&self, cluster: &MailCluster) -> Result<Arc<Connection>, ClientError> {
        let basis = self.basis(cluster);
        if let Some((known, connection)) = self.connections.lock().get(&key(cluster))
            // A connection outlives the deletion of its Secret, until that is recreated.
            && (known.0 == basis.0 || basis.0.is_none())
            && (&known.1, known.2) == (&basis.1, basis.2)
        {
            return Ok(connection.clone());
        }
        let (admin, ca_key) = self.connect(cluster).await?;
        let connection = Arc::new(Connection { admin, fingerprints: FingerprintKey::derive(&ca_key) });
        self.connections.lock().insert(key(cluster), (basis, connection.clone()));
        Ok(connection)
    }

    /// The current [`Basis`] of a connection to this cluster.
    pub fn basis(&self, cluster: &MailCluster) -> Basis {
        let (names, (namespace, _)) = (Names::new(&cluster.name_any()), key(cluster));
        let version = |name: &String| self.stores.secret_version(&(namespace.clone(), name.clone()));
        // Includes departing nodes: while the remaining ones are down, only they can answer.
        (version(&names.operator_tls), version(&names.authority), mailnodes(cluster))
    }

    /// A new client, and the private key of the cluster's CA.
    pub async fn connect(&self, cluster: &MailCluster) -> Result<(AdminClient, String), ClientError> {
        let (names, (namespace, _)) = (Names::new(&cluster.name_any()), key(cluster));
        let operator = self.read(&namespace, &names.operator_tls).await?;
        let authority = self.read(&namespace, &names.authority).await?;
        let part = |secret: &Secret, key: &str| {
            text(secret, key).ok_or_else(|| ClientError::NoCertificates(secret.name_any()))
        };
        let identity = CertifiedPem { cert: part(&operator, CERT_KEY)?, key: part(&operator, KEY_KEY)? };
        let nodes = addresses(cluster, mailnodes(cluster), port::ADMIN);
        Ok((AdminClient::new(&nodes, &part(&operator, CA_KEY)?, &identity)?, part(&authority, KEY_KEY)?))
    }

    /// Closes the connection to a deleted cluster.
    pub fn forget(&self, cluster: &Key) {
        self.connections.lock().remove(cluster);
    }

    async fn read(&self, namespace: &str, name: &str) -> Result<Secret, ClientError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), namespace);
        let found =
            secrets.get_opt(name).await.map_err(|e| ClientError::Api(name.to_owned(), Box::new(e)))?;
        found.ok_or_else(|| ClientError::NoCertificates(name.to_owned()))
    }
}
