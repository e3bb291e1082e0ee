//! Limits how often the leader of a busy group announces its commit index to a follower.
//!
//! The engine announces every commit, in an empty append if it has no entries to send. That doubles the traffic, and
//! makes followers apply one entry at a time. While a session sends entries less than [`COMMIT_INTERVAL`] apart, its
//! appends announce a new commit index once per interval, and empty appends are held until the entries stop. A follower
//! thus learns of a commit within two intervals. The commit of a lone entry is announced at once.
//!
//! Announcing an older commit index is always safe. Reads do not wait for a deferred commit: the heartbeat that
//! confirms a read carries the current index, and does not pass through here.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use tokio::time::{Instant, timeout_at};

use crate::machine::GroupId;
use crate::metrics::Counters;
use crate::types::{AppendRequest, LogId, term_of};

/// The time between two announcements in a busy session.
const COMMIT_INTERVAL: Duration = Duration::from_millis(50);

/// Adapts the requests of one session. The stream is cancel-safe. A commit that is still deferred when the input ends
/// reaches the follower with the next session or heartbeat.
pub(crate) fn defer_commits<S>(
    input: S,
    group: GroupId,
    counters: Arc<Counters>,
) -> BoxStream<'static, AppendRequest>
where
    S: Stream<Item = AppendRequest> + Send + Unpin + 'static,
{
    // Every node reads the directory without a quorum round, for example to check a password.
    if group == GroupId(0) {
        return input.boxed();
    }
    let deferral = Deferral {
        input,
        counters,
        interval: COMMIT_INTERVAL,
        last_entries: None,
        busy_until: Instant::now(),
        announced: None,
        deferred: None,
    };
    let requests = futures::stream::unfold(deferral, |mut deferral| async move {
        let request = deferral.next_request().await?;
        Some((request, deferral))
    });
    requests.boxed()
}

struct Deferral<S> {
    input: S,
    counters: Arc<Counters>,
    interval: Duration,
    /// When the last request with entries passed.
    last_entries: Option<Instant>,
    /// Until then more entries are expected, which can carry the commit index.
    busy_until: Instant,
    /// The last announcement and its time. The first request of a session always carries the true commit index: a
    /// replica that lost its disk may vote once it has applied that far (`Group::observe_append`).
    announced: Option<(LogId, Instant)>,
    /// The empty append to send if no entries follow.
    deferred: Option<AppendRequest>,
}

impl<S: Stream<Item = AppendRequest> + Unpin> Deferral<S> {
    async fn next_request(&mut self) -> Option<AppendRequest> {
        loop {
            let request = if self.deferred.is_none() {
                self.input.next().await?
            } else if let Ok(request) = timeout_at(self.busy_until, self.input.next()).await {
                request?
            } else {
                return self.deferred.take().map(|request| self.announce(request));
            };
            if let Some(request) = self.filter(request) {
                return Some(request);
            }
        }
    }

    /// Returns what to send now in place of a request of the engine.
    fn filter(&mut self, mut request: AppendRequest) -> Option<AppendRequest> {
        let now = Instant::now();
        // The new request has the same commit index or a later one.
        self.deferred = None;
        let last_entry = request.entries.last().map(|entry| entry.log_id);
        if last_entry.is_some() {
            let previous = self.last_entries.replace(now);
            if previous.is_some_and(|previous| now < previous + self.interval) {
                self.busy_until = now + self.interval;
            }
        }
        let (Some(commit), Some((announced, announced_at))) = (request.leader_commit, self.announced) else {
            return Some(self.announce(request));
        };
        let is_due = last_entry.is_some() && now >= announced_at + self.interval;
        // Reads on followers wait for the first commit of a new leader, which their heartbeat may have preceded.
        if now >= self.busy_until || is_due || term_of(&commit) != term_of(&announced) {
            return Some(self.announce(request));
        }
        if last_entry.is_none() {
            self.counters.commit_deferred();
            self.deferred = Some(request);
            return None;
        }
        if commit > announced {
            // The engine regards this commit as sent, and does not offer it again.
            self.deferred = Some(AppendRequest {
                vote: request.vote,
                prev_log_id: last_entry,
                entries: Vec::new(),
                leader_commit: Some(commit),
            });
            request.leader_commit = Some(announced);
        }
        Some(request)
    }

    fn announce(&mut self, request: AppendRequest) -> AppendRequest {
        self.announced = request.leader_commit.map(|commit| (commit, Instant::now()));
        request
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use futures::channel::mpsc::{UnboundedSender, unbounded};
    use tokio::time::advance;

    use super::*;
    use crate::types::{Entry, Payload, Vote, log_id};

    /// The previous index, the number of entries and the commit index of a request.
    type Summary = (u64, usize, u64);

    struct Session {
        engine: UnboundedSender<AppendRequest>,
        output: BoxStream<'static, AppendRequest>,
    }

    fn summary(request: AppendRequest) -> Summary {
        (request.prev_log_id.unwrap().index, request.entries.len(), request.leader_commit.unwrap().index)
    }

    impl Session {
        fn new(group: u32) -> Session {
            let (engine, input) = unbounded();
            Session { engine, output: defer_commits(input, GroupId(group), Arc::default()) }
        }

        /// A session that has announced commit 10, and sent entries 11 and 12 just now.
        fn busy(group: u32) -> Session {
            let mut session = Session::new(group);
            assert_eq!(session.offer((10, 1, 10)), Some((10, 1, 10)));
            assert_eq!(session.offer((11, 1, 10)), Some((11, 1, 10)));
            session
        }

        /// Passes a request in, and returns what is sent at once. Term 2 begins at index 10.
        fn offer(&mut self, (previous, entries, commit): Summary) -> Option<Summary> {
            let id = |index: u64| log_id(if index < 10 { 1 } else { 2 }, index);
            let entry = |index: u64| Entry { log_id: id(index), payload: Payload::Blank };
            let request = AppendRequest {
                vote: Vote::new_committed(2, 1),
                prev_log_id: Some(id(previous)),
                entries: (previous + 1..).take(entries).map(entry).collect(),
                leader_commit: Some(id(commit)),
            };
            self.engine.unbounded_send(request).unwrap();
            self.output.next().now_or_never().flatten().map(summary)
        }

        /// The next request, if there is one within two intervals.
        async fn later(&mut self) -> Option<Summary> {
            let request = tokio::time::timeout(2 * COMMIT_INTERVAL, self.output.next()).await;
            request.ok().flatten().map(summary)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_commit_of_a_lone_entry_is_announced_at_once() {
        let mut session = Session::new(1);
        for index in 10..13 {
            assert_eq!(session.offer((index, 1, index)), Some((index, 1, index)));
            assert_eq!(session.offer((index + 1, 0, index + 1)), Some((index + 1, 0, index + 1)));
            advance(COMMIT_INTERVAL).await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_session_sends_no_empty_appends_and_announces_once_per_interval() {
        let mut session = Session::busy(1);
        for (index, announced) in (12..).zip([10, 10, 10, 15, 15, 15, 15, 19]) {
            assert_eq!(session.offer((index, 0, index)), None);
            advance(COMMIT_INTERVAL / 4).await;
            assert_eq!(session.offer((index, 1, index)), Some((index, 1, announced)));
        }
        assert_eq!(session.later().await, None, "everything is announced");
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_commit_follows_when_the_entries_stop() {
        let mut session = Session::busy(1);
        assert_eq!(session.offer((12, 0, 11)), None);
        assert_eq!(session.offer((12, 0, 12)), None);
        assert_eq!(session.later().await, Some((12, 0, 12)));
        assert_eq!(session.later().await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_commit_that_was_withheld_from_entries_follows_in_an_empty_append() {
        let mut session = Session::busy(1);
        assert_eq!(session.offer((12, 2, 12)), Some((12, 2, 10)));
        assert_eq!(session.later().await, Some((14, 0, 12)));
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_commit_of_a_term_is_not_deferred() {
        let mut session = Session::new(1);
        assert_eq!(session.offer((9, 1, 9)), Some((9, 1, 9)));
        assert_eq!(session.offer((10, 1, 9)), Some((10, 1, 9)));
        assert_eq!(session.offer((11, 0, 10)), Some((11, 0, 10)));
    }

    #[tokio::test(start_paused = true)]
    async fn commits_of_the_directory_are_not_deferred() {
        assert_eq!(Session::busy(0).offer((12, 0, 12)), Some((12, 0, 12)));
    }
}
