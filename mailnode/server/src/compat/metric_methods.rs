//! Methods of [`Metrics`] that moved to the metrics of each crate.

use std::time::Duration;

use quorumail_authentication::Verdict;
use quorumail_delivery::{Event, Observer, Receiver};
use quorumail_store::QueueClass;

use crate::metrics::{Metrics, Outgoing, PostOutcome};

impl Metrics {
    /// See [`quorumail_pipeline::metrics::AuthenticationMetrics::signed`].
    pub fn signed(&self, signed: bool) {
        self.authentication.signed(signed);
    }

    /// See [`quorumail_pipeline::metrics::AuthenticationMetrics::checked`].
    pub fn checked(&self, verdict: &Verdict, refused: bool, took: Duration) {
        self.authentication.checked(verdict, refused, took);
    }

    /// See [`quorumail_maintenance::metrics::DeletedMailMetrics::count_dropped_early`].
    pub fn deleted_mail_dropped_early(&self, messages: u64) {
        self.deleted_mail.count_dropped_early(messages);
    }

    /// See [`quorumail_pipeline::metrics::DeliveryMetrics::delivered_elsewhere`].
    pub fn delivered_elsewhere(&self) -> i64 {
        self.delivery.delivered_elsewhere()
    }

    /// See [`quorumail_pipeline::metrics::DeliveryMetrics::outgoing`].
    pub fn outgoing(&self) -> Outgoing {
        self.delivery.outgoing()
    }

    /// See [`quorumail_lists::metrics::ListMetrics::count_post`].
    pub fn list_post(&self, outcome: PostOutcome) {
        self.lists.count_post(outcome);
    }

    /// See [`quorumail_lists::metrics::ListMetrics::count_copies`].
    pub fn list_copies(&self, copies: usize) {
        self.lists.count_copies(copies);
    }

    /// See [`quorumail_lists::metrics::ListMetrics::count_archived`].
    pub fn list_archived(&self) {
        self.lists.count_archived();
    }

    /// See [`quorumail_lists::metrics::ListMetrics::count_bounce`].
    pub fn list_bounce(&self, suspended: bool) {
        self.lists.count_bounce(suspended);
    }
}

impl Observer for Metrics {
    fn observe(&self, class: QueueClass, receiver: Receiver, event: Event) {
        self.delivery.observe(class, receiver, event);
    }
}
