//! Counts the final results of deliveries to other systems, by sender domain, since the process started.

use std::{
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

use crate::{Delivery, DeliveryStatus};

/// Further domains are counted under the empty name.
const MAX_DOMAINS: usize = 10_000;

static TOTALS: Mutex<BTreeMap<String, OutboundTotals>> = Mutex::new(BTreeMap::new());

/// Recipients at other systems. Deferred attempts do not count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct OutboundTotals {
    /// Accepted by the remote host.
    pub delivered: u64,
    /// Refused, or given up.
    pub failed: u64,
}

/// The totals by domain of the reverse-path, which is empty for `<>`.
pub fn outbound_totals() -> BTreeMap<String, OutboundTotals> {
    TOTALS.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

pub(crate) fn count(delivery: &Delivery) {
    if delivery.via.as_deref() == Some("local") || delivery.status == DeliveryStatus::Deferred {
        return;
    }
    let mut domain = delivery.from.rsplit('@').next().unwrap_or_default().to_ascii_lowercase();
    let mut all = TOTALS.lock().unwrap_or_else(PoisonError::into_inner);
    if all.len() >= MAX_DOMAINS && !all.contains_key(&domain) {
        domain.clear();
    }
    let totals = all.entry(domain).or_default();
    match delivery.status {
        DeliveryStatus::Delivered => totals.delivered += 1,
        _ => totals.failed += 1,
    }
}
