//! The cache size, connection limits and background rates that are in effect.

use quorumail_metrics::Exposition;

use crate::sizing::Sizing;

pub(super) fn text(sizing: Sizing) -> String {
    let Sizing { smtp, imap, https, .. } = sizing;
    let mut text = Exposition::default();
    text.gauge("index_cache_capacity_bytes", "Size of the index cache.").value(sizing.index_cache);
    text.gauge("max_connections", "Connection limit of each listener.")
        .labelled("protocol", "smtp", smtp.total)
        .labelled("protocol", "imap", imap.total)
        .labelled("protocol", "https", https.total);
    text.gauge("max_connections_per_address", "Connection limit of each listener for one client address.")
        .labelled("protocol", "smtp", smtp.per_address)
        .labelled("protocol", "imap", imap.per_address)
        .labelled("protocol", "https", https.per_address);
    text.gauge("maintenance_max_bytes_per_second", "Rate limit of each background task.")
        .labelled("task", "scrub", sizing.scrub_rate)
        .labelled("task", "refill", sizing.refill_rate)
        .labelled("task", "compaction", sizing.compaction_rate);
    text.into_text()
}
