//! Sends the small appends of all groups to a peer in rounds while that peer is busy.
//!
//! A frame, a wake-up of the follower's engine and a sync cost about the same for one entry as for ten. While
//! [`MAX_UNANSWERED`] small appends await the peer's response, further ones wait. They then leave together in one
//! batch, each with the entries that its group has gained meanwhile. The responses set the pace, so nothing waits on an
//! idle link, and [`MAX_DELAY`] bounds what a distant or stalled peer adds.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::stream::{BoxStream, Peekable};
use futures::{FutureExt, StreamExt};
use tokio::sync::Notify;

use crate::metrics::Counters;
use crate::types::{AppendRequest, command_bytes};

/// With this many small appends unanswered, the next one waits.
const MAX_UNANSWERED: usize = 2;
/// The longest wait of an append.
const MAX_DELAY: Duration = Duration::from_millis(10);
/// An append with this many bytes of commands, or this many entries, is a full batch and does not wait. Large messages
/// and followers that catch up thus use the whole window.
const FULL_BYTES: usize = 256 << 10;
const FULL_ENTRIES: usize = 64;

/// The requests of one session.
pub(crate) type Requests = Peekable<BoxStream<'static, AppendRequest>>;

/// Paces the appends to one peer.
#[derive(Debug, Default)]
pub(crate) struct AppendPacer {
    unanswered: AtomicUsize,
    next_round: Notify,
}

/// Counts an append as unanswered until it is dropped.
#[derive(Debug)]
pub(crate) struct Unanswered(Arc<AppendPacer>);

impl Drop for Unanswered {
    fn drop(&mut self) {
        if self.0.unanswered.fetch_sub(1, Ordering::SeqCst) == MAX_UNANSWERED {
            self.0.next_round.notify_waiters();
        }
    }
}

impl AppendPacer {
    /// Returns the next request of a session once it may be sent; `None` at the end of the session.
    pub(crate) async fn next_request(
        self: &Arc<Self>,
        requests: &mut Requests,
        counters: &Counters,
    ) -> Option<(AppendRequest, Option<Unanswered>)> {
        let mut request = requests.next().await?;
        // Requests without commands finish elections and membership changes, or announce a commit that is due.
        if bytes(&request) == 0 || is_full(&request) {
            return Some((request, None));
        }
        // Created before the count is read, so that no notification is missed.
        let next_round = self.next_round.notified();
        if self.unanswered.load(Ordering::SeqCst) >= MAX_UNANSWERED {
            counters.append_paced();
            if tokio::time::timeout(MAX_DELAY, next_round).await.is_err() {
                self.next_round.notify_waiters();
            }
            merge_ready(&mut request, requests);
        }
        self.unanswered.fetch_add(1, Ordering::SeqCst);
        Some((request, Some(Unanswered(self.clone()))))
    }
}

fn bytes(request: &AppendRequest) -> usize {
    request.entries.iter().map(command_bytes).sum()
}

fn is_full(request: &AppendRequest) -> bool {
    request.entries.len() >= FULL_ENTRIES || bytes(request) >= FULL_BYTES
}

/// Adds the following request to this one if it is ready; the engine puts all new entries into one. It matches
/// responses to requests by log index, so one response serves both.
fn merge_ready(request: &mut AppendRequest, requests: &mut Requests) {
    let (vote, last) = (request.vote, request.entries.last().map(|entry| entry.log_id));
    let continues = |next: &AppendRequest| next.vote == vote && next.prev_log_id == last && !is_full(next);
    if let Some(Some(next)) = Pin::new(requests).next_if(continues).now_or_never() {
        request.entries.extend(next.entries);
        request.leader_commit = next.leader_commit;
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use bytes::Bytes;
    use futures::future::{join, join_all};
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::types::{Command, Entry, Payload, Vote, log_id};

    fn append(indexes: Range<u64>, command_size: usize) -> AppendRequest {
        let previous = Some(log_id(1, indexes.start - 1));
        let entry = |index: u64| Entry {
            log_id: log_id(1, index),
            payload: Payload::Normal(Command::Normal(Bytes::from(vec![0; command_size]))),
        };
        let entries = indexes.map(entry).collect();
        AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: previous,
            entries,
            leader_commit: previous,
        }
    }

    fn session(requests: Vec<AppendRequest>) -> Requests {
        futures::stream::iter(requests).boxed().peekable()
    }

    /// Sends one request in a session of its own.
    async fn send(pacer: &Arc<AppendPacer>, request: AppendRequest) -> Option<Unanswered> {
        pacer.next_request(&mut session(vec![request]), &Counters::default()).await.unwrap().1
    }

    async fn busy_pacer() -> (Arc<AppendPacer>, Vec<Option<Unanswered>>) {
        let pacer = Arc::<AppendPacer>::default();
        let unanswered = join_all((0..MAX_UNANSWERED).map(|_| send(&pacer, append(1..2, 100)))).await;
        (pacer, unanswered)
    }

    #[tokio::test(start_paused = true)]
    async fn appends_that_are_answered_one_by_one_never_wait() {
        let (pacer, started) = (Arc::<AppendPacer>::default(), Instant::now());
        for index in 1..10 {
            drop(send(&pacer, append(index..index + 1, 100)).await);
        }
        assert_eq!(started.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_releases_all_waiting_appends_together() {
        let ((pacer, mut unanswered), started) = (busy_pacer().await, Instant::now());
        let (pacer, round_trip) = (&pacer, MAX_DELAY / 5);
        let waiting =
            (0..5).map(|_| async move { (send(pacer, append(1..2, 100)).await, started.elapsed()) });
        let response = async {
            sleep(round_trip).await;
            unanswered.pop();
        };
        let (sent, ()) = join(join_all(waiting), response).await;
        assert!(sent.iter().all(|(_, waited)| (round_trip..MAX_DELAY).contains(waited)), "{sent:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_peer_delays_an_append_for_a_bounded_time_in_which_it_gains_entries() {
        let ((pacer, _unanswered), started) = (busy_pacer().await, Instant::now());
        let mut requests = session(vec![append(1..2, 100), append(2..5, 100)]);

        let (merged, _) = pacer.next_request(&mut requests, &Counters::default()).await.unwrap();

        assert!((MAX_DELAY..2 * MAX_DELAY).contains(&started.elapsed()));
        assert_eq!(merged.entries, append(1..5, 100).entries);
        assert_eq!((merged.prev_log_id, merged.leader_commit), (Some(log_id(1, 0)), Some(log_id(1, 1))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_is_full_or_leaves_a_gap_is_sent_separately() {
        let ((pacer, _unanswered), counters) = (busy_pacer().await, Counters::default());
        for next in [append(2..3, FULL_BYTES), append(3..4, 100)] {
            let mut requests = session(vec![append(1..2, 100), next.clone()]);
            for expected in [append(1..2, 100), next] {
                let (sent, _) = pacer.next_request(&mut requests, &counters).await.unwrap();
                assert_eq!(sent.entries, expected.entries);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn full_and_empty_appends_do_not_wait() {
        let ((pacer, _unanswered), started) = (busy_pacer().await, Instant::now());
        for request in [append(1..1, 0), append(1..2, FULL_BYTES), append(1..1 + FULL_ENTRIES as u64, 1)] {
            assert!(send(&pacer, request).await.is_none());
        }
        assert_eq!(started.elapsed(), Duration::ZERO);
    }
}
