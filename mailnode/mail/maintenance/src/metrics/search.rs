//! Metrics of the full-text index.

use quorumail_metrics::Exposition;
use quorumail_store::Store;

/// Writes the metrics of the full-text index.
pub fn sample_search(text: &mut Exposition, store: &Store) {
    let totals = store.search_totals();
    text.counter("search_indexed_messages_total", "Messages written to the full-text index.")
        .value(totals.indexed_messages);
    text.counter("search_index_written_bytes_total", "Bytes written to the full-text index.")
        .value(totals.written_bytes);
    text.counter(
        "search_scanned_messages_total",
        "Messages that searches read because the index did not decide them.",
    )
    .value(totals.scanned_messages);
}
