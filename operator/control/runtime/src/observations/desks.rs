//! The support desks that are in service, and the verdict on each SupportDesk.

use std::{collections::HashMap, sync::Arc};

use async_trait::async_trait;
use parking_lot::Mutex;
use quorumail_crds::SupportDesk;
use quorumail_desk::{Desk, Desks, Resources, assessment::Assessment, platform::ProbeResult};
use tokio::sync::watch;

/// What follows from the watches at one moment.
#[derive(Default)]
pub(crate) struct DeskSnapshot {
    /// Those in service, the clusters' own first.
    pub(crate) desks: Vec<Desk>,
    /// The resources of each, by the uid of the SupportDesk.
    pub(crate) resources: HashMap<String, Arc<Resources>>,
    /// Every SupportDesk.
    pub(crate) assessments: Vec<(Arc<SupportDesk>, Assessment)>,
}

/// Kept up to date in every replica of the operator.
#[derive(Default)]
pub struct DeskRegistry {
    pub(crate) snapshot: watch::Sender<Arc<DeskSnapshot>>,
    /// The latest probe result by the uid of the MailDomain. Empty in a standby.
    pub(crate) probes: Mutex<HashMap<String, ProbeResult>>,
}

#[async_trait]
impl Desks for DeskRegistry {
    async fn all(&self) -> Vec<Desk> {
        self.snapshot.borrow().desks.clone()
    }
}
