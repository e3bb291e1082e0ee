//! Reports that the node must stop, because a group's state machine or log failed and continuing would be unsafe.

use std::sync::Arc;

use tokio::sync::watch;

/// Broadcasts the first reason to stop.
#[derive(Debug, Clone)]
pub(crate) struct Fatal(Arc<watch::Sender<Option<String>>>);

impl Fatal {
    pub(crate) fn new() -> Fatal {
        Fatal(Arc::new(watch::Sender::new(None)))
    }

    pub(crate) fn report(&self, reason: String) {
        tracing::error!(%reason, "consensus must stop");
        self.0.send_if_modified(|known| {
            let first = known.is_none();
            known.get_or_insert(reason);
            first
        });
    }

    /// The first reason, once there is one.
    pub(crate) async fn reported(&self) -> String {
        let mut reason = self.0.subscribe();
        loop {
            if let Some(reason) = reason.borrow_and_update().clone() {
                return reason;
            }
            if reason.changed().await.is_err() {
                // Unreachable: `self` owns the sender.
                std::future::pending::<()>().await;
            }
        }
    }
}
