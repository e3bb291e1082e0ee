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
    text.counter("journal_syncs_total", "Calls of fdatasync.").value(stats.syncs);
    text.counter("journal_sync_seconds_total", "Time spent in fdatasync.")
        .value(stats.sync_time.as_secs_f64());
    text.gauge("journal_last_sync_seconds", "Duration of the last fdatasync.")
        .value(stats.last_sync.as_secs_f64());
    text.gauge("journal_pending_bytes", "Bytes that wait to be on disk.").value(stats.pending_bytes);
    text.gauge("journal_segments", "Segment files.").value(stats.segments);
    text.gauge("journal_disk_bytes", "Bytes of all segment files.").value(stats.disk_bytes);
    text.gauge("journal_kept_bytes", "Bytes of the files of kept segments.").value(stats.kept_bytes);
    text.gauge("journal_floor_segment", "Segment below which nothing is read at start.").value(stats.floor);
    text.gauge("journal_free_segments", "Files of retired segments that wait to be used again.")
        .value(stats.free_segments);
    text.counter("journal_made_segments_total", "Segments made from new files.").value(stats.made_segments);
    text.counter("journal_reused_segments_total", "Segments made from files of retired ones.")
        .value(stats.reused_segments);
    text.counter("journal_recycled_segments_total", "Segments retired because nothing in them was needed.")
        .value(stats.recycled_segments);
    text.gauge("journal_live_bytes", "Bytes of records with bodies that are referred to.")
        .value(compaction.live_bytes.load(Relaxed));
    text.gauge("journal_dead_bytes", "Bytes that compaction could give back.")
        .value(compaction.dead_bytes.load(Relaxed));
    text.counter("journal_compacted_segments_total", "Segments whose bodies were moved away.")
        .value(compaction.compacted_segments.load(Relaxed));
    text.counter("journal_compacted_bytes_total", "Bytes of bodies copied by compaction.")
        .value(compaction.copied_bytes.load(Relaxed));
    text.counter("journal_reclaimed_bytes_total", "Bytes given back by compaction.")
        .value(compaction.reclaimed_bytes.load(Relaxed));
}

/// Writes the metrics of scrubbing and repair.
pub fn sample_corruption(text: &mut Exposition, scrub: &scrubber::Totals, repairer: &Repairer) {
    text.counter("scrub_bytes_total", "Bytes read to look for rot.").value(scrub.bytes.load(Relaxed));
    if let Some(age) = scrub.last_pass_age() {
        text.gauge("scrub_last_pass_age_seconds", "Time since all of the journal was last read through.")
            .value(age);
    }
    text.counter("scrub_rotten_records_total", "Records found that are not what was written.")
        .labelled("kind", "body", scrub.bodies.load(Relaxed))
        .labelled("kind", "log", scrub.log.load(Relaxed))
        .labelled("kind", "dead", scrub.dead.load(Relaxed));
    let (repaired, failed, refused) = repairer.counts();
    text.counter("repairs_total", "Rotten bodies, and segments of the log, that were repaired.")
        .labelled("kind", "body", repaired)
        .labelled("kind", "log", scrub.retired.load(Relaxed));
    text.counter("repair_failures_total", "Repairs that failed; each is tried again.")
        .labelled("kind", "body", failed)
        .labelled("kind", "log", scrub.not_retired.load(Relaxed));
    text.counter("repair_refused_total", "Repairs refused because too many were waiting.").value(refused);
    text.gauge("unrepaired", "Rotten bodies, and segments of the log, that are needed and not repaired.")
        .labelled("kind", "body", repairer.open().len())
        .labelled("kind", "log", scrub.open.load(Relaxed));
}

/// Writes the metrics of the continuous archive.
pub fn sample_archive(text: &mut Exposition, archiver: &Archiver) {
    let (report, totals) = (archiver.report(), archiver.totals());
    text.gauge("archive_running", "Whether this node is to ship what it leads to a continuous archive.")
        .value(u8::from(report.running));
    text.gauge("archive_groups", "Groups that this node ships.").value(report.shipped().count());
    text.gauge("archive_groups_in_trouble", "Of these, those that do not go on or have a gap.")
        .value(report.in_trouble());
    text.gauge("archive_lag_seconds", "For how long the oldest command may have been waiting to be shipped.")
        .value(report.shipped().map(Standing::lag).max().unwrap_or_default().as_secs_f64());
    text.counter("archive_bytes_total", "Bytes of commands shipped.").value(totals.bytes.load(Relaxed));
    text.counter("archive_runs_total", "Runs shipped.").value(totals.runs.load(Relaxed));
    text.counter("archive_failures_total", "Attempts to ship that failed.")
        .value(totals.failures.load(Relaxed));
    text.counter("archive_gaps_total", "Times that log was purged before it was shipped.")
        .value(totals.gaps.load(Relaxed));
}
