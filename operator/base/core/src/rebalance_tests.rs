//! Tests of the rebalancing planner.

use std::collections::BTreeSet;

use super::*;

const GIB: u64 = 1 << 30;
const GOAL: Goal = Goal { size: true, load: true, tolerance: 0.1, max_moves: 1000 };

/// Mailboxes `m0`, `m1`, ... from their partition, GiB and load.
fn mailboxes(all: impl IntoIterator<Item = (u32, u64, f64)>) -> Vec<Mailbox> {
    let mailbox = |(index, (partition, size, load)): (usize, (u32, u64, f64))| Mailbox {
        address: format!("m{index}"),
        partition,
        bytes: size * GIB,
        load,
    };
    all.into_iter().enumerate().map(mailbox).collect()
}

fn partitions(count: u32, mailboxes: &[Mailbox]) -> Vec<Partition> {
    let partition = |number| {
        let mut partition = Partition { number, bytes: 0, load: 0.0, room: Some(u64::MAX) };
        mailboxes.iter().filter(|one| one.partition == number).for_each(|one| partition.add(one));
        partition
    };
    (1..=count).map(partition).collect()
}

fn planned(count: u32, mailboxes: &[Mailbox], goal: Goal) -> Plan {
    plan(&partitions(count, mailboxes), mailboxes, goal)
}

fn moves(plan: &Plan) -> Vec<(&str, u32)> {
    plan.moves.iter().map(|one| (one.mailbox.address.as_str(), one.to)).collect()
}

fn carry_out(plan: &Plan, mailboxes: &mut [Mailbox]) {
    for one in &plan.moves {
        mailboxes.iter_mut().find(|mailbox| **mailbox == one.mailbox).unwrap().partition = one.to;
    }
}

#[test]
fn partitions_within_the_tolerance_are_left_alone() {
    let all = mailboxes([(1, 100, 1000.0), (1, 8, 80.0), (2, 92, 920.0)]);
    let plan = planned(2, &all, GOAL);
    assert!(plan.moves.is_empty() && plan.is_complete, "{plan:?}");
    assert_eq!(moves(&planned(2, &all, Goal { tolerance: 0.01, ..GOAL })), [("m1", 2)]);
}

#[test]
fn a_nearly_empty_and_nearly_idle_cluster_is_balanced() {
    let mut all = mailboxes([(1, 0, 20.0), (1, 0, 20.0), (1, 0, 20.0)]);
    all.iter_mut().for_each(|mailbox| mailbox.bytes = 200_000);
    assert!(planned(3, &all, GOAL).moves.is_empty());
    assert!(plan(&[], &all, GOAL).moves.is_empty());
}

#[test]
fn new_partitions_are_filled_and_old_ones_only_give() {
    let all = mailboxes((0..80).map(|index| (index % 2 + 1, 1, 0.0)));
    let plan = planned(4, &all, GOAL);
    assert!(plan.partitions.iter().all(|one| (18 * GIB..=22 * GIB).contains(&one.bytes)), "{plan:?}");
    assert!(plan.moves.iter().all(|one| one.to > 2));
    assert_eq!(plan.moves.len(), 36);
}

#[test]
fn one_fitting_move_is_preferred_to_many_tiny_ones() {
    let tiny = std::iter::repeat_n((1, 1, 0.0), 100);
    let all = mailboxes([(1, 25, 0.0), (2, 75, 0.0)].into_iter().chain(tiny));
    assert_eq!(moves(&planned(2, &all, GOAL)), [("m0", 2)]);
}

#[test]
fn a_huge_mailbox_stays_and_its_neighbors_leave() {
    let all = mailboxes([(1, 1000, 0.0)].into_iter().chain(std::iter::repeat_n((1, 10, 0.0), 10)));
    let plan = planned(5, &all, GOAL);
    assert_eq!((plan.moves.len(), plan.partitions[0].bytes), (10, 1000 * GIB));
}

#[test]
fn load_is_spread_by_moving_the_smaller_of_two_busy_mailboxes() {
    let all = mailboxes([(1, 99, 3000.0), (1, 1, 3000.0), (2, 100, 0.0)]);
    assert_eq!(moves(&planned(2, &all, GOAL)), [("m1", 2)]);
    assert!(planned(2, &all, Goal { load: false, ..GOAL }).moves.is_empty());
}

#[test]
fn a_partition_without_room_gets_nothing() {
    let all = mailboxes(std::iter::repeat_n((1, 10, 0.0), 12));
    let mut before = partitions(4, &all);
    (before[1].room, before[2].room) = (None, Some(15 * GIB));
    let plan = plan(&before, &all, GOAL);
    assert_eq!((plan.partitions[1].bytes, plan.partitions[2].bytes), (0, 10 * GIB));
    assert!(plan.partitions[3].bytes >= 30 * GIB);
}

#[test]
fn a_plan_that_is_cut_short_says_so() {
    let all = mailboxes(std::iter::repeat_n((1, 1, 0.0), 20));
    for (max_moves, expected) in [(3, (3, false)), (9, (9, true))] {
        let plan = planned(2, &all, Goal { max_moves, ..GOAL });
        assert_eq!((plan.moves.len(), plan.is_complete), expected);
    }
}

#[test]
fn a_plan_moves_no_mailbox_twice_and_leaves_nothing_for_the_next() {
    let mut state = 1_u64;
    let mut random = |below: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    };
    let mut moved = 0;
    for round in 0..100 {
        let (used, count) = (1 + random(4), 4 + random(4) as u32);
        let mailbox = |_| (1 + random(used) as u32, random(6).pow(3), random(12).pow(3) as f64);
        let mut all = mailboxes((0..40).map(mailbox));
        let plan = planned(count, &all, GOAL);
        let addresses: BTreeSet<_> = plan.moves.iter().map(|one| &one.mailbox.address).collect();
        assert!(plan.is_complete && addresses.len() == plan.moves.len(), "round {round}");
        assert!(plan.moves.iter().all(|one| one.to != one.mailbox.partition), "round {round}");
        carry_out(&plan, &mut all);
        let sizes = |all: &[Partition]| all.iter().map(|one| one.bytes).collect::<Vec<_>>();
        assert_eq!(sizes(&plan.partitions), sizes(&partitions(count, &all)), "round {round}");
        assert!(planned(count, &all, GOAL).moves.is_empty(), "round {round}");
        moved += plan.moves.len();
    }
    assert!(moved > 100, "{moved}");
}

#[test]
fn a_single_mailbox_goes_to_the_smallest_other_partition_with_room() {
    let all = mailboxes([(1, 2, 0.0), (2, 9, 0.0), (3, 5, 50.0), (4, 5, 10.0)]);
    let mut all_partitions = partitions(5, &all);
    assert_eq!(target_for(&all_partitions, &all[0]), Some(5));
    all_partitions[4].room = Some(GIB);
    assert_eq!(target_for(&all_partitions, &all[0]), Some(4));
    assert_eq!(target_for(&all_partitions[..1], &all[0]), None);
}
