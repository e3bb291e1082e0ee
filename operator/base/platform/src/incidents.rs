//! Where a platform keeps incidents.

use async_trait::async_trait;
use quorumail_crds::{MailIncident, MailIncidentSpec};

use crate::DeskError;

/// The MailIncidents of the desk's namespace.
#[async_trait]
pub trait Storage: Send + Sync {
    /// All that can be read, in any order.
    async fn list(&self) -> Result<Vec<MailIncident>, DeskError>;

    /// One, by a valid object name.
    async fn get(&self, name: &str) -> Result<Option<MailIncident>, DeskError>;

    /// Creates one without status. `Conflict` if the name is taken.
    async fn create(&self, name: &str, spec: &MailIncidentSpec) -> Result<(), DeskError>;

    /// Replaces the status. `Conflict` if the incident has changed since it was read.
    async fn save_status(&self, incident: &MailIncident) -> Result<(), DeskError>;

    /// Deletes one, if it exists.
    async fn delete(&self, name: &str) -> Result<(), DeskError>;
}
