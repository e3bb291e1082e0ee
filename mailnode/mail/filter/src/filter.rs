//! One configured filter: its client, its limits and its health.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};

use crate::{Error, Health, OnFailure, clamd::Clamd, milter::Milter, rspamd::Rspamd, spamd::Spamd};

/// Simultaneous scans of one node at one filter. Three nodes stay within clamd's default queue of 100.
const MAX_CONNECTIONS: usize = 32;

pub(crate) enum Client {
    Rspamd(Rspamd),
    Clamd(Clamd),
    Spamd(Spamd),
    Milter(Milter),
}

pub(crate) struct Filter {
    /// `rspamd`, `clamav`, `spamassassin` or `milter/NAME`.
    pub(crate) name: String,
    pub(crate) client: Client,
    pub(crate) timeout: Duration,
    pub(crate) on_failure: OnFailure,
    /// `None` until the first probe has ended.
    pub(crate) health: Mutex<Option<Health>>,
    /// Asks for an early probe.
    pub(crate) scan_failed: Notify,
    connections: Semaphore,
}

impl Filter {
    pub(crate) fn new(name: &str, client: Client, timeout: Duration, on_failure: OnFailure) -> Self {
        Self {
            name: name.to_owned(),
            client,
            timeout,
            on_failure,
            health: Mutex::default(),
            scan_failed: Notify::new(),
            connections: Semaphore::new(MAX_CONNECTIONS),
        }
    }

    /// Runs `call` once a connection is free. The wait counts towards `timeout`.
    pub(crate) async fn limited<T>(
        &self,
        timeout: Duration,
        call: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let call = async {
            let _permit = self.connections.acquire().await;
            call.await
        };
        tokio::time::timeout(timeout, call).await.unwrap_or(Err(Error::Timeout(timeout)))
    }
}
