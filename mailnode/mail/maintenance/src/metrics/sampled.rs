//! Totals that the background tasks keep, sampled at each scrape.

use std::sync::atomic::Ordering::Relaxed;

use quorumail_journal::Journal;
use quorumail_metrics::Exposition;

use crate::{
    archiver::{Archiver, Standing},
    compactor,
    repairer::Repairer,
    scrubber,
};

/// Writes the metrics of the journal and of its compaction.
pub fn sample_journal(text: &mut Exposition, journal: &Journal, compaction: &compactor::Totals) {
    let stats = journal.stats();
    text.counter("journal_records_total", "Records written to the journal.").value(stats.appended_records);
    text.counter("journal_bytes_total", "Bytes of payload written to the journal.")
        .value(stats.appended_bytes);
    text.counter("journal_syncs_total", "Calls to fdatasync.").value(stats.syncs);
    text.counter("journal_sync_seconds_total", "Time spent in fdatasync.")
        .value(stats.sync_time.as_secs_f64());
    text.gauge("journal_last_sync_seconds", "Duration of the last fdatasync.")
        .value(stats.last_sync.as_secs_f64());
    text.gauge("journal_pending_bytes", "Bytes not yet synced to disk.").value(stats.pending_bytes);
    text.gauge("journal_segments", "Segment files.").value(stats.segments);
    text.gauge("journal_disk_bytes", "Bytes of all segment files.").value(stats.disk_bytes);
    text.gauge("journal_kept_bytes", "Bytes of kept segment files.").value(stats.kept_bytes);
    text.gauge("journal_floor_segment", "Lowest segment that is read at startup.").value(stats.floor);
    text.gauge("journal_free_segments", "Retired segment files available for reuse.")
        .value(stats.free_segments);
    text.counter("journal_made_segments_total", "Segments created as new files.").value(stats.made_segments);
    text.counter("journal_reused_segments_total", "Segments created by reusing retired files.")
        .value(stats.reused_segments);
    text.counter("journal_recycled_segments_total", "Segments retired because they held no live data.")
        .value(stats.recycled_segments);
    text.gauge("journal_live_bytes", "Bytes of records that hold referenced message bodies.")
        .value(compaction.live_bytes.load(Relaxed));
    text.gauge("journal_dead_bytes", "Bytes that compaction could reclaim.")
        .value(compaction.dead_bytes.load(Relaxed));
    text.counter("journal_compacted_segments_total", "Segments compacted.")
        .value(compaction.compacted_segments.load(Relaxed));
    text.counter("journal_compacted_bytes_total", "Bytes of message bodies copied by compaction.")
        .value(compaction.copied_bytes.load(Relaxed));
    text.counter("journal_reclaimed_bytes_total", "Bytes reclaimed by compaction.")
        .value(compaction.reclaimed_bytes.load(Relaxed));
}

/// Writes the metrics of scrubbing and repair.
pub fn sample_corruption(text: &mut Exposition, scrub: &scrubber::Totals, repairer: &Repairer) {
    text.counter("scrub_bytes_total", "Bytes read by the scrubber to detect corruption.")
        .value(scrub.bytes.load(Relaxed));
    if let Some(age) = scrub.last_pass_age() {
        text.gauge("scrub_last_pass_age_seconds", "Time since the last complete scrub of the journal.")
            .value(age);
    }
    if let Some(ratio) = scrub.pass_ratio() {
        text.gauge("scrub_pass_ratio", "Share of the journal that the current scrub has read.").value(ratio);
    }
    text.gauge("index_scrub_pass_bytes", "Bytes of the index that the current scrub has read.")
        .value(scrub.index_bytes.load(Relaxed));
    if let Some(age) = scrub.last_index_pass_age() {
        text.gauge("index_scrub_last_pass_age_seconds", "Time since the last complete scrub of the index.")
            .value(age);
    }
    text.counter("scrub_rotten_records_total", "Corrupt records that the scrubber has detected.")
        .labelled("kind", "body", scrub.bodies.load(Relaxed))
        .labelled("kind", "log", scrub.log.load(Relaxed))
        .labelled("kind", "dead", scrub.dead.load(Relaxed));
    text.counter(
        "scrub_unreadable_segments_total",
        "Segments that the scrubber could not open or read to their end.",
    )
    .value(scrub.unreadable.load(Relaxed));
    let (repaired, failed, refused) = repairer.counts();
    text.counter("repairs_total", "Corrupt message bodies and log segments repaired.")
        .labelled("kind", "body", repaired)
        .labelled("kind", "log", scrub.retired.load(Relaxed));
    text.counter("repair_failures_total", "Failed repair attempts; each is retried.")
        .labelled("kind", "body", failed)
        .labelled("kind", "log", scrub.not_retired.load(Relaxed));
    text.counter("repair_refused_total", "Repairs rejected because the repair queue was full.")
        .value(refused);
    text.gauge(
        "unrepaired",
        "Corrupt message bodies and log segments that are still needed and not yet repaired.",
    )
    .labelled("kind", "body", repairer.open().len())
    .labelled("kind", "log", scrub.open.load(Relaxed));
}

/// Writes the metrics of the continuous archive.
pub fn sample_archive(text: &mut Exposition, archiver: &Archiver) {
    let (report, totals) = (archiver.report(), archiver.totals());
    text.gauge("archive_running", "Whether continuous archiving is enabled for the groups led by this node.")
        .value(u8::from(report.running));
    text.gauge("archive_groups", "Groups that this node archives.").value(report.shipped().count());
    text.gauge("archive_groups_in_trouble", "Archived groups that are stalled or have a gap.")
        .value(report.in_trouble());
    text.gauge("archive_lag_seconds", "Upper bound on the age of the oldest command not yet archived.")
        .value(report.shipped().map(Standing::lag).max().unwrap_or_default().as_secs_f64());
    text.counter("archive_bytes_total", "Bytes of commands archived.").value(totals.bytes.load(Relaxed));
    text.counter("archive_runs_total", "Runs of commands uploaded to the archive.")
        .value(totals.runs.load(Relaxed));
    text.counter("archive_failures_total", "Failed archive upload attempts.")
        .value(totals.failures.load(Relaxed));
    text.counter("archive_gaps_total", "Times log entries were purged before they were archived.")
        .value(totals.gaps.load(Relaxed));
}
