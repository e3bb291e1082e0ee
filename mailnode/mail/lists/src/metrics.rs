//! What mailing lists count, over all lists.

use prometheus::{IntCounter, IntCounterVec, Registry};
use quorumail_metrics::Registrar;

/// What came of a post.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PostOutcome {
    /// All members have their copies in the queue.
    Distributed,
    /// It waits for a moderator.
    Held,
    /// Its sender was told that the list does not take it.
    Refused,
}

/// Counters over all lists. No label names a list, because there may be many. Clones share the counters.
#[derive(Clone)]
pub struct ListMetrics {
    posts: IntCounterVec,
    copies: IntCounter,
    archived: IntCounter,
    bounces: IntCounter,
    suspended: IntCounter,
}

impl AsRef<Self> for ListMetrics {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl ListMetrics {
    /// Registers the metrics. Panics if `registry` already has them.
    pub fn new(registry: &Registry) -> Self {
        let register = Registrar::new(registry, "list");
        let plain = |name: &str, help: &str| register.counter(name, help, &[]).with_label_values::<&str>(&[]);
        Self {
            posts: register.counter("posts_total", "Mailing list posts, by outcome.", &["outcome"]),
            copies: plain("copies_total", "Copies queued for list members."),
            archived: plain("archived_total", "Messages added to list archives."),
            bounces: plain("bounces_total", "Hard bounces received for list members."),
            suspended: plain("suspended_total", "List members suspended because of bounces."),
        }
    }

    /// Something came of a message to a list.
    pub fn count_post(&self, outcome: PostOutcome) {
        let outcome = match outcome {
            PostOutcome::Distributed => "distributed",
            PostOutcome::Held => "held",
            PostOutcome::Refused => "refused",
        };
        self.posts.with_label_values(&[outcome]).inc();
    }

    /// So many copies of a post were queued.
    pub fn count_copies(&self, copies: usize) {
        self.copies.inc_by(copies as u64);
    }

    /// A post was put into an archive.
    pub fn count_archived(&self) {
        self.archived.inc();
    }

    /// Mail came back from a member, which may get nothing any more for it.
    pub fn count_bounce(&self, suspended: bool) {
        self.bounces.inc();
        self.suspended.inc_by(u64::from(suspended));
    }
}
