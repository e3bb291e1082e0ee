//! What the simulation promises of itself: it repeats, it passes on the code as it is, and it finds faults.
#![allow(clippy::print_stdout)]

use quorumail_journal::mutation::{MemoryMutation, ReadMutation, switch_memory, switch_read};
use quorumail_sim::{
    FIRST_FORGETTING_SEED, FIRST_SERVICE_SEED, LOSSES, Mutation, Reached, SERVICE_FAULTS, run,
};

/// Seeds tried for every deliberate fault before it counts as not found.
const SEEDS_A_MUTATION: u64 = 600;

#[test]
fn the_same_seed_makes_the_same_history() {
    if cfg!(not(tokio_unstable)) {
        println!("without `--cfg tokio_unstable` the scheduler takes no seed: `make sim` has it");
        return;
    }
    for seed in [7, 1_000_003] {
        let (first, second) = (run(seed, None), run(seed, None));
        assert_eq!(first.events_in_words, second.events_in_words, "seed {seed}");
        assert_eq!((first.hash, first.events), (second.hash, second.events), "seed {seed}");
        assert_ne!(first.hash, run(seed + 1, None).hash, "another seed makes another history");
    }
}

#[test]
fn nothing_is_wrong_with_the_code_as_it_is() {
    let (mut reached, mut events) = (Reached::default(), Vec::new());
    for seed in 1..=12 {
        let report = run(seed, None);
        assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
        assert!(report.answered > 0, "seed {seed} answered nothing");
        reached.add(report.reached);
        events.extend(report.events_in_words);
    }
    for wanted in ["remote bodies were fetched", "the promoted standby has all mail"] {
        assert!(events.iter().any(|event| event.contains(wanted)), "in no history: {wanted}");
    }
    let batching = [reached.deferred_commits, reached.paced_appends, reached.journal_waits];
    assert!(!batching.contains(&0), "a stage never batched: {reached:?}");
    assert!(reached.stream_lanes > 0 && reached.grpc_lanes > 0, "a transport was never used: {reached:?}");
    assert!(reached.added_partitions > 0, "no cluster grew: {reached:?}");
    assert!(reached.finished_moves > 0 && reached.rerouted > 0, "no mailbox moved while in use: {reached:?}");
}

#[test]
fn every_ready_node_serves_every_partition_during_a_fault_of_one_node_or_link() {
    let mut failures = Vec::new();
    // In these, a node without a replica forwards to a former leader whose disk takes seconds to sync.
    let former_leader = [33, 43];
    for seed in (0..SERVICE_FAULTS).chain(former_leader).map(|offset| FIRST_SERVICE_SEED + offset) {
        let report = run(seed, None);
        if let Some(violation) = report.violations.first() {
            let fault = report.events_in_words.iter().find(|event| event.contains("strikes"));
            failures.push(format!("seed {seed}, {fault:?}: {violation}"));
        } else {
            assert!(report.answered > 0, "seed {seed} answered nothing");
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn a_disk_that_forgets_loses_no_mail_in_silence() {
    let mut forks = 0;
    for seed in (FIRST_FORGETTING_SEED..).take(4 * LOSSES as usize) {
        let report = run(seed, None);
        assert!(report.violations.is_empty(), "seed {seed}: {:#?}", report.violations);
        forks += report.events_in_words.iter().filter(|event| event.contains("a fork is reported")).count();
    }
    assert!(forks > 0, "no history forked");
}

#[test]
fn every_deliberate_fault_in_the_defence_against_forgetting_loses_mail() {
    use MemoryMutation::{IgnoreForks, TrustOwnDisk};
    for (mutations, wanted) in [
        (&[TrustOwnDisk], "has forked although the loss could be seen"),
        (&[IgnoreForks], "no fork is reported"),
    ] {
        switch_memory(mutations);
        let finds = |seed: u64| run(seed, None).violations.iter().any(|violation| violation.contains(wanted));
        assert!(
            (FIRST_FORGETTING_SEED..).take(SEEDS_A_MUTATION as usize).any(finds),
            "not found: {mutations:?}"
        );
    }
}

/// One deliberate fault; the number of seeds that it took.
fn found_after(mutation: Option<Mutation>) -> Option<(u64, String)> {
    (1..=SEEDS_A_MUTATION).find_map(|seed| {
        let report = run(seed, mutation);
        report.violations.first().map(|violation| (seed, violation.clone()))
    })
}

#[test]
fn every_deliberate_fault_is_found_by_some_seed() {
    if cfg!(not(tokio_unstable)) {
        println!("`make sim` looks for the deliberate faults");
        return;
    }
    let found: Vec<_> = std::thread::scope(|scope| {
        let look = |part: usize| {
            let mine = Mutation::ALL.into_iter().skip(part).step_by(2);
            let mine = mine.filter(|mutation| *mutation != Mutation::LeadAgainAfterCrash);
            mine.map(|mutation| (mutation, found_after(Some(mutation)))).collect::<Vec<_>>()
        };
        let halves = [scope.spawn(move || look(0)), scope.spawn(move || look(1))];
        halves.into_iter().flat_map(|half| half.join().expect("a half ends")).collect()
    });
    for (mutation, found) in &found {
        match found {
            Some((seeds, what)) => println!("{mutation:?}: found after {seeds} seeds: {what}"),
            None => println!("{mutation:?}: not found in {SEEDS_A_MUTATION} seeds"),
        }
    }
    let missed: Vec<_> = found.iter().filter(|(_, found)| found.is_none()).map(|(m, _)| *m).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}

#[test]
fn every_deliberate_fault_in_the_confirmation_of_a_read_is_found_by_some_seed() {
    if cfg!(not(tokio_unstable)) {
        println!("`make sim` looks for the deliberate faults");
        return;
    }
    let is_missed = |mutation: &&ReadMutation| {
        switch_read(Some(**mutation));
        let found = found_after(None);
        println!("{mutation:?}: {found:?}");
        found.is_none()
    };
    let missed: Vec<_> = ReadMutation::ALL.iter().filter(is_missed).collect();
    assert!(missed.is_empty(), "not found: {missed:?}");
}
