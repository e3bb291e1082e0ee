//! Metrics of the moves of mailboxes between partitions.

use prometheus::{Histogram, IntCounter, IntGauge, Registry};
use quorumail_metrics::Registrar;
use quorumail_mover::Event;

const PAUSE_BOUNDS: [f64; 8] = [0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0];

/// Counted by the directory's leader. Clones share the metrics.
#[derive(Clone)]
pub struct MoveMetrics {
    done: IntCounter,
    undone: IntCounter,
    unfinished: IntGauge,
    stalled: IntGauge,
    copied_bytes: IntCounter,
    pause: Histogram,
}

impl MoveMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "mailbox");
        let moves = register.counter("moves_total", "Finished moves of mailboxes, by outcome.", &["outcome"]);
        let unfinished =
            register.gauge("moves_unfinished", "Moves that are queued, in progress or being undone.", &[]);
        let stalled = register.gauge(
            "move_stalled_seconds",
            "Longest time for which an unfinished move has made no progress.",
            &[],
        );
        let copied_bytes =
            register.counter("move_copied_bytes_total", "Bytes of messages copied between partitions.", &[]);
        let pause = register.histogram(
            "move_pause_seconds",
            "Time for which a moving mailbox accepted no writes.",
            &[],
            &PAUSE_BOUNDS,
        );
        Self {
            done: moves.with_label_values(&["done"]),
            undone: moves.with_label_values(&["undone"]),
            unfinished: unfinished.with_label_values::<&str>(&[]),
            stalled: stalled.with_label_values::<&str>(&[]),
            copied_bytes: copied_bytes.with_label_values::<&str>(&[]),
            pause: pause.with_label_values::<&str>(&[]),
        }
    }

    pub(crate) fn observe(&self, event: Event) {
        match event {
            Event::Copied(bytes) => self.copied_bytes.inc_by(bytes),
            Event::Paused(time) => self.pause.observe(time.as_secs_f64()),
            Event::Done => self.done.inc(),
            Event::Undone => self.undone.inc(),
        }
    }

    pub(crate) fn set_stalled(&self, seconds: i64) {
        self.stalled.set(seconds);
    }

    pub(crate) fn set_unfinished(&self, moves: usize) {
        self.unfinished.set(i64::try_from(moves).unwrap_or(i64::MAX));
    }
}
