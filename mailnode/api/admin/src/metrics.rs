//! Metrics of the backups that this node makes, sampled at each scrape.

use std::sync::atomic::Ordering::Relaxed;

use quorumail_metrics::Exposition;

use crate::backup::Backups;

/// Writes the metrics of backups.
pub fn sample_backups(text: &mut Exposition, backups: &Backups) {
    let totals = backups.totals();
    text.gauge("backup_groups_running", "Groups that this node is currently backing up.")
        .value(backups.running());
    text.counter("backup_groups_total", "Group backups requested from this node, by outcome.")
        .labelled("outcome", "ok", totals.succeeded.load(Relaxed))
        .labelled("outcome", "failed", totals.failed.load(Relaxed));
    text.counter("backup_uploaded_bytes_total", "Bytes uploaded by completed group backups.")
        .value(totals.uploaded_bytes.load(Relaxed));
}
