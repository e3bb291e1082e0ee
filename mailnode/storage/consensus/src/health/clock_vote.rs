//! Decides from the clocks of the nodes what time it is, and whether that is certain enough for expiry. ADR 64.
//!
//! A clock is represented by its [`Offset`], which stays the same for as long as the clock does not jump.

use std::collections::BTreeMap;

use crate::machine::NodeId;

/// A clock's Unix time minus this node's monotonic time, in microseconds.
pub(super) type Offset = i64;

/// Clocks agree if they differ by at most this many microseconds. A larger change of one clock is a jump.
const TOLERANCE: u64 = 5_000_000;
/// A jump ahead of up to a week is followed until a peer has answered, because all nodes may have slept on one machine.
const MAX_FOLLOWED_JUMP: u64 = 7 * 24 * 3600 * 1_000_000;

pub(super) fn agree(one: Offset, other: Offset) -> bool {
    one.abs_diff(other) <= TOLERANCE
}

/// The clocks of this node.
#[derive(Debug, Clone, Copy)]
pub(super) struct OwnClock {
    pub(super) wall: Offset,
    /// The last trusted time, carried forward by the monotonic clock. At first it is the wall clock.
    pub(super) steady: Offset,
    /// Whether `steady` comes from a majority.
    pub(super) is_confirmed: bool,
}

/// The wall clock of a peer.
#[derive(Debug, Clone, Copy)]
pub(super) struct PeerClock {
    pub(super) wall: Offset,
    /// Whether a majority has agreed with it, and it has not jumped since.
    pub(super) is_confirmed: bool,
}

/// The peers that have answered recently. Those of versions before 0.5.0 report no clock.
pub(super) type Answers = BTreeMap<NodeId, Option<PeerClock>>;

/// What the time rests on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Basis {
    /// The clocks of a majority agree.
    Majority,
    /// There is no other clock to compare with, and this one runs evenly.
    Alone,
    /// There is no other clock to compare with, and this one has jumped by so many microseconds.
    Jumped(i64),
    /// There is no majority, and this node's clock is so many microseconds ahead of that peer's.
    Disputed(NodeId, i64),
    /// Too few peers have answered.
    Unconfirmed,
}

/// The time to use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Verdict {
    /// Replaces the wall clock.
    pub(super) correction: Option<Offset>,
    pub(super) basis: Basis,
}

impl Verdict {
    pub(super) fn is_trusted(self) -> bool {
        matches!(self.basis, Basis::Majority | Basis::Alone)
    }

    /// The time that has certainly come. It leaves out a jump ahead that is followed without a witness.
    pub(super) fn due(self, own: OwnClock) -> Offset {
        self.correction.unwrap_or(if self.is_trusted() { own.wall } else { own.wall.min(own.steady) })
    }
}

/// `nodes` counts this node and all of its peers, including the silent ones.
pub(super) fn decide(own: OwnClock, answers: &Answers, nodes: usize) -> Verdict {
    let peers: Vec<(NodeId, PeerClock)> =
        answers.iter().filter_map(|(peer, clock)| Some((*peer, (*clock)?))).collect();
    let older = answers.len() - peers.len();
    let clocks = || std::iter::once(own.wall).chain(peers.iter().map(|(_, clock)| clock.wall));
    let has_majority = |clock: &Offset| {
        2 * clocks().filter(|other| agree(*clock, *other)).count() > nodes.saturating_sub(older)
    };
    if !peers.is_empty()
        && let Some(agreed) = clocks().find(has_majority)
    {
        return Verdict { correction: (agreed != own.wall).then_some(agreed), basis: Basis::Majority };
    }

    let is_alone = peers.is_empty() && 2 * (1 + older) > nodes;
    let (has_jumped, jump) = (!agree(own.wall, own.steady), own.wall.saturating_sub(own.steady));
    let basis = match peers.iter().find(|(_, clock)| !agree(own.wall, clock.wall)) {
        Some((peer, clock)) => Basis::Disputed(*peer, own.wall.saturating_sub(clock.wall)),
        None if !is_alone => Basis::Unconfirmed,
        None if has_jumped => Basis::Jumped(jump),
        None => Basis::Alone,
    };
    // Without a witness, the later time is the safer one: what is recorded with it cannot expire early.
    let follows = jump > 0 && (is_alone || (peers.is_empty() && jump.unsigned_abs() <= MAX_FOLLOWED_JUMP));
    let correction = match peers.iter().find(|(_, clock)| clock.is_confirmed) {
        Some((_, clock)) if !own.is_confirmed => (!agree(own.wall, clock.wall)).then_some(clock.wall),
        _ => (has_jumped && !follows).then_some(own.steady),
    };
    Verdict { correction, basis }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3600 * 1_000_000;
    const YEAR: i64 = 365 * 24 * HOUR;

    /// For a node whose clock was confirmed at offset 0.
    fn decided(wall: Offset, peers: &[Option<Offset>], nodes: usize) -> (Option<Offset>, Basis) {
        let clocks = peers.iter().map(|wall| wall.map(|wall| PeerClock { wall, is_confirmed: false }));
        let own = OwnClock { wall, steady: 0, is_confirmed: true };
        let verdict = decide(own, &(1..).zip(clocks).collect(), nodes);
        (verdict.correction, verdict.basis)
    }

    #[test]
    fn a_majority_outvotes_one_clock() {
        for wrong in [YEAR, -YEAR, 8 * HOUR] {
            assert_eq!(decided(wrong, &[Some(7), Some(9)], 3), (Some(7), Basis::Majority));
            assert_eq!(decided(0, &[Some(wrong), Some(9)], 3), (None, Basis::Majority));
        }
        assert_eq!(decided(0, &[Some(9)], 3), (None, Basis::Majority));
        assert_eq!(decided(YEAR, &[Some(YEAR)], 3), (None, Basis::Majority));
        assert_eq!(decided(YEAR, &[Some(YEAR)], 5), (Some(0), Basis::Unconfirmed));
    }

    #[test]
    fn two_clocks_that_differ_pause_expiry_and_keep_the_time_from_before() {
        for nodes in [2, 3] {
            assert_eq!(decided(HOUR, &[Some(0)], nodes), (Some(0), Basis::Disputed(1, HOUR)));
            assert_eq!(decided(0, &[Some(HOUR)], nodes), (None, Basis::Disputed(1, -HOUR)));
        }
    }

    #[test]
    fn a_node_that_starts_without_a_majority_takes_the_time_of_a_confirmed_peer() {
        let own = OwnClock { wall: -YEAR, steady: -YEAR, is_confirmed: false };
        let verdict = decide(own, &Answers::from([(1, Some(PeerClock { wall: 0, is_confirmed: true }))]), 3);
        assert_eq!((verdict.correction, verdict.is_trusted()), (Some(0), false));
    }

    #[test]
    fn until_a_peer_answers_only_a_short_jump_ahead_is_followed() {
        assert_eq!(decided(24 * HOUR, &[], 3), (None, Basis::Unconfirmed));
        assert_eq!(decided(YEAR, &[], 3), (Some(0), Basis::Unconfirmed));
        assert_eq!(decided(-HOUR, &[], 3), (Some(0), Basis::Unconfirmed));
    }

    #[test]
    fn a_single_node_uses_the_later_time_after_a_jump() {
        assert_eq!(decided(0, &[], 1), (None, Basis::Alone));
        assert_eq!(decided(YEAR, &[], 1), (None, Basis::Jumped(YEAR)));
        assert_eq!(decided(-YEAR, &[], 1), (Some(0), Basis::Jumped(-YEAR)));
    }

    #[test]
    fn nothing_becomes_due_by_a_jump_until_a_majority_has_made_it() {
        let due = |wall, peers: &[Offset], nodes| {
            let clocks = peers.iter().map(|&wall| Some(PeerClock { wall, is_confirmed: true }));
            let own = OwnClock { wall, steady: 0, is_confirmed: true };
            decide(own, &(1..).zip(clocks).collect(), nodes).due(own)
        };
        for jump in [72 * HOUR, YEAR, -HOUR] {
            assert_eq!([due(jump, &[], 1), due(jump, &[], 3), due(jump, &[0], 3)], [0; 3]);
            assert_eq!([due(jump, &[0, 0], 3), due(jump, &[jump], 3)], [0, jump]);
        }
    }

    #[test]
    fn older_peers_do_not_stop_expiry() {
        assert_eq!(decided(0, &[None, None], 3), (None, Basis::Alone));
        assert_eq!(decided(0, &[None], 3), (None, Basis::Alone));
        assert_eq!(decided(0, &[None, Some(9)], 3), (None, Basis::Majority));
        assert_eq!(decided(YEAR, &[None, None], 3), (None, Basis::Jumped(YEAR)));
    }
}
