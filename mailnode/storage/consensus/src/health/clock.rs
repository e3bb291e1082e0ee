//! Compares this node's wall clock with its monotonic clock and with the clocks of its peers, and reports skew.
//!
//! Every read of the time also checks for a jump, so none goes unnoticed between two probes. `clock_vote` decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, MutexGuard};
use quorumail_polling::poll_pause;
use quorumail_proto::peer::ClockReading;
use tokio::time::Instant;

use crate::cluster::topology::Topology;
use crate::health::clock_vote::{Answers, Basis, Offset, OwnClock, PeerClock, Verdict, agree, decide};
use crate::health::problems::{Problem, ProblemKind};
use crate::machine::NodeId;
use crate::node_core::Core;
use crate::runtime::wall_clock;

/// How often old samples are dropped and the problem is updated.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a peer's answer counts.
const SAMPLE_LIFETIME: Duration = Duration::from_secs(15);
/// A reading may be off by half of its round trip, so a slower one is ignored.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(4);
/// A jump that nothing contradicts is accepted after this time.
const PROBATION: Duration = Duration::from_secs(3600);
/// A corrected time ignores smaller changes, in microseconds, so that the jitter of probes does not turn it back.
const JITTER: u64 = 250_000;

/// What this node knows about the clocks of the cluster.
#[derive(Debug)]
pub(crate) struct Clocks(Mutex<State>);

impl Clocks {
    pub(crate) fn new(node: NodeId, topology: &Topology) -> Clocks {
        Clocks(Mutex::new(State::new(voters(node, topology), Instant::now(), wall_clock())))
    }

    /// This node's reading, for the reply to a probe.
    pub(crate) fn reading(&self) -> ClockReading {
        let state = self.current();
        let OwnClock { wall, steady, is_confirmed } = state.own;
        quorumail_proto::message!(ClockReading {
            wall_us: state.monotonic(state.now).saturating_add(wall),
            is_confirmed: is_confirmed && agree(wall, steady),
        })
    }

    /// Records the reply to a probe that was sent at `sent` and has just arrived. A peer of a version before 0.5.0
    /// answers without a reading.
    pub(crate) fn observe(&self, peer: NodeId, sent: Instant, reading: Option<ClockReading>) {
        self.current().observe(peer, sent, reading);
    }

    /// The cluster's time, whether data may expire by it, and the time that has certainly come.
    pub(crate) fn time(&self) -> (SystemTime, bool, SystemTime) {
        let state = self.current();
        let (now, is_trusted) = state.time();
        (now, is_trusted, state.at(state.verdict.due(state.own)))
    }

    /// The clocks are read under the lock, so that the state sees the readings in order.
    fn current(&self) -> MutexGuard<'_, State> {
        let mut state = self.0.lock();
        state.advance(Instant::now(), wall_clock());
        state
    }
}

/// Follows the topology and keeps [`ProblemKind::ClockSkew`] up to date.
pub(crate) async fn watch(core: Arc<Core>) {
    loop {
        let problem = core.clocks.current().review(voters(core.config.node, &core.topology()));
        core.problems.set(ProblemKind::ClockSkew, problem);
        poll_pause(REVIEW_INTERVAL).await;
    }
}

/// The peers whose clocks count. One that is leaving may be gone already.
fn voters(node: NodeId, topology: &Topology) -> Vec<NodeId> {
    topology.staying().into_iter().filter(|other| *other != node).collect()
}

#[derive(Debug)]
struct State {
    voters: Vec<NodeId>,
    /// The zero of the monotonic time.
    origin: Instant,
    /// When `own.wall` was read.
    now: Instant,
    own: OwnClock,
    /// When the last jump was noticed.
    jumped_at: Instant,
    /// The last jump, agreement or end of a probation.
    probation_start: Instant,
    /// The last answer of each voter, with the time of its arrival.
    samples: BTreeMap<NodeId, (Instant, Option<PeerClock>)>,
    verdict: Verdict,
}

impl State {
    /// `wall` is in Unix microseconds.
    fn new(voters: Vec<NodeId>, now: Instant, wall: i64) -> State {
        let own = OwnClock { wall, steady: wall, is_confirmed: false };
        let verdict = decide(own, &Answers::new(), voters.len() + 1);
        let samples = BTreeMap::new();
        State { voters, origin: now, now, own, jumped_at: now, probation_start: now, samples, verdict }
    }

    /// In microseconds.
    fn monotonic(&self, at: Instant) -> i64 {
        i64::try_from(at.saturating_duration_since(self.origin).as_micros()).unwrap_or(i64::MAX)
    }

    fn advance(&mut self, now: Instant, wall: i64) {
        let wall: Offset = wall.saturating_sub(self.monotonic(now));
        let has_jumped = !agree(wall, self.own.wall);
        (self.now, self.own.wall) = (now, wall);
        if has_jumped {
            // The peers' clocks may have jumped too, or the monotonic clock stood still.
            self.samples.retain(|_, (_, clock)| clock.is_none());
            (self.jumped_at, self.probation_start) = (now, now);
            self.vote();
        }
    }

    fn observe(&mut self, peer: NodeId, sent: Instant, reading: Option<ClockReading>) {
        let round_trip = self.now.saturating_duration_since(sent);
        if sent < self.jumped_at || round_trip > MAX_ROUND_TRIP || !self.voters.contains(&peer) {
            return;
        }
        let clock = reading.map(|reading| PeerClock {
            wall: reading.wall_us.saturating_sub(self.monotonic(sent + round_trip / 2)),
            is_confirmed: reading.is_confirmed,
        });
        self.samples.insert(peer, (self.now, clock));
        self.vote();
    }

    fn review(&mut self, voters: Vec<NodeId>) -> Option<Problem> {
        let now = self.now;
        self.samples.retain(|peer, (at, _)| voters.contains(peer) && now - *at < SAMPLE_LIFETIME);
        self.voters = voters;
        // This also absorbs the slow drift between the two clocks of a single node.
        if now - self.probation_start >= PROBATION {
            self.probation_start = now;
            let OwnClock { wall, steady, is_confirmed } = self.own;
            if !self.samples.values().filter_map(|(_, clock)| *clock).any(|clock| agree(clock.wall, steady)) {
                self.own = OwnClock { wall, steady: wall, is_confirmed: is_confirmed && agree(wall, steady) };
            }
        }
        self.vote();
        self.problem()
    }

    fn vote(&mut self) {
        let answers: Answers = self.samples.iter().map(|(peer, (_, clock))| (*peer, *clock)).collect();
        self.verdict = decide(self.own, &answers, self.voters.len() + 1);
        if self.verdict.basis == Basis::Majority {
            let steady = self.own.steady;
            let calm = |agreed: Offset| if agreed.abs_diff(steady) < JITTER { steady } else { agreed };
            self.verdict.correction = self.verdict.correction.map(calm);
            self.own.steady = self.verdict.correction.unwrap_or(self.own.wall);
            (self.own.is_confirmed, self.probation_start) = (true, self.now);
        }
    }

    fn time(&self) -> (SystemTime, bool) {
        (self.at(self.verdict.correction.unwrap_or(self.own.wall)), self.verdict.is_trusted())
    }

    /// What a clock with this offset shows now.
    fn at(&self, offset: Offset) -> SystemTime {
        let micros = u64::try_from(self.monotonic(self.now).saturating_add(offset)).unwrap_or(0);
        UNIX_EPOCH + Duration::from_micros(micros)
    }

    /// Silent peers are not a problem of the clock, although they pause expiry.
    fn problem(&self) -> Option<Problem> {
        let skew = |message: String| Problem::new(ProblemKind::ClockSkew, message);
        match self.verdict.basis {
            Basis::Majority => self.verdict.correction.map(|agreed| {
                let lead = in_words(self.own.wall.saturating_sub(agreed));
                skew(format!("its clock is {lead} the clocks of the majority, whose time it uses"))
            }),
            Basis::Jumped(lead) => Some(skew(format!(
                "its clock has jumped, and is {} its previous time; expiry is paused for up to an hour",
                in_words(lead)
            ))),
            Basis::Disputed(peer, lead) => {
                let message = format!(
                    "its clock is {} that of node {peer}; expiry is paused until a majority agrees",
                    in_words(lead)
                );
                Some(skew(message).with_peer(peer))
            }
            Basis::Alone | Basis::Unconfirmed => None,
        }
    }
}

/// Such as "8 hours ahead of", for a lead in microseconds.
fn in_words(lead: i64) -> String {
    let seconds = lead.unsigned_abs() / 1_000_000;
    let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
    let (length, unit) =
        units.into_iter().find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "seconds"));
    format!("{} {unit} {}", (seconds + length / 2) / length, if lead > 0 { "ahead of" } else { "behind" })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Unix seconds.
    const START: i64 = 1_800_000_000;
    const YEAR: i64 = 365 * 86_400;

    struct Node(State);

    impl Node {
        fn new(voters: &[NodeId], error: i64) -> Node {
            Node(State::new(voters.to_vec(), Instant::now(), (START + error) * 1_000_000))
        }

        fn right_time(&self) -> i64 {
            START * 1_000_000 + self.0.monotonic(self.0.now)
        }

        /// Lets `seconds` pass, after which the wall clock is `error` seconds ahead.
        fn pass(&mut self, seconds: u32, error: i64) {
            let wall = self.right_time() + (i64::from(seconds) + error) * 1_000_000;
            self.0.advance(self.0.now + Duration::from_secs(seconds.into()), wall);
        }

        fn hear(&mut self, peer: NodeId, sent: Instant, error: i64) {
            let wall_us = self.right_time() + error * 1_000_000;
            self.0.observe(peer, sent, Some(quorumail_proto::message!(ClockReading { wall_us })));
        }

        fn review(&mut self) -> Option<String> {
            self.0.review(self.0.voters.clone()).map(|problem| problem.message)
        }

        /// The error of the cluster's time in seconds, and whether it is trusted.
        fn outcome(&self) -> (i64, bool) {
            let (time, is_trusted) = self.0.time();
            let micros = i64::try_from(time.duration_since(UNIX_EPOCH).unwrap().as_micros()).unwrap();
            ((micros - self.right_time()) / 1_000_000, is_trusted)
        }
    }

    #[test]
    fn a_jump_between_two_probes_pauses_expiry_until_the_peers_have_answered_again() {
        let mut node = Node::new(&[1, 2], 0);
        let before = node.0.now;
        node.hear(1, before, 0);
        assert_eq!(node.outcome(), (0, true));

        node.pass(1, YEAR);
        node.hear(1, before, 0);
        node.hear(2, before, 0);
        assert_eq!(node.outcome(), (0, false));

        node.hear(1, node.0.now, 0);
        node.hear(2, node.0.now, 0);
        assert_eq!(node.outcome(), (0, true));
        assert!(node.review().unwrap().contains("365 days ahead of"));
    }

    #[test]
    fn a_node_that_starts_with_a_wrong_clock_is_corrected() {
        let mut node = Node::new(&[1, 2], -8 * 3600);
        assert!(!node.outcome().1);
        node.hear(1, node.0.now, 0);
        node.hear(2, node.0.now, 0);
        assert_eq!(node.outcome(), (0, true));
        assert!(node.review().unwrap().contains("8 hours behind"));
    }

    #[test]
    fn clocks_that_jump_together_are_followed_without_a_problem() {
        let mut node = Node::new(&[1, 2], 0);
        node.hear(1, node.0.now, 0);
        node.hear(2, node.0.now, 0);
        node.pass(1, 86_400);
        assert_eq!((node.review(), node.outcome()), (None, (86_400, false)));
        node.hear(1, node.0.now, 86_400);
        assert_eq!((node.review(), node.outcome()), (None, (86_400, true)));
    }

    #[test]
    fn a_single_node_trusts_a_jump_after_an_hour() {
        for jump in [YEAR, -YEAR] {
            let mut node = Node::new(&[], 0);
            node.pass(3000, jump);
            node.pass(3599, jump);
            assert!(node.review().is_some());
            assert_eq!(node.outcome(), (jump.max(0), false));
            node.pass(1, jump);
            assert_eq!((node.review(), node.outcome()), (None, (jump, true)));
        }
    }

    #[test]
    fn a_jump_that_a_peer_contradicts_is_never_trusted() {
        let mut node = Node::new(&[1], 0);
        node.pass(1, YEAR);
        node.pass(7200, YEAR);
        node.hear(1, node.0.now, 0);
        assert!(node.review().unwrap().contains("node 1"));
        assert_eq!(node.outcome(), (0, false));
    }

    #[test]
    fn old_and_slow_answers_do_not_count() {
        let mut node = Node::new(&[1, 2], 0);
        let sent = node.0.now;
        node.hear(1, sent, 0);
        node.pass(20, 0);
        node.hear(2, sent, -10);
        assert_eq!((node.review(), node.outcome()), (None, (0, false)));
    }
}
