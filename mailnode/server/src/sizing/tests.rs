//! The derived values, as docs/how-to/sizing.md lists them.

use super::*;

const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;
/// The hard limit that systemd gives a container runtime by default.
const OPEN_FILES: u64 = 524_288;

fn resources(memory: u64, volume: u64) -> Resources {
    Resources { memory, volume, open_files: OPEN_FILES }
}

fn derived(resources: Resources) -> Sizing {
    Sizing::new(resources, &Limits::default(), ConfiguredRates::default())
}

#[test]
fn a_node_of_the_default_size_or_smaller_has_the_fixed_defaults() {
    let expected = Sizing {
        index_cache: 32 * MIB,
        cached_logins: 50_000,
        open_segments: 64,
        checksummed_bytes: GIB,
        smtp: Connections { total: 1000, per_address: 200 },
        imap: Connections { total: 10_000, per_address: 500 },
        https: Connections { total: 10_000, per_address: 2000 },
        scrub_rate: MIB,
        compaction_rate: 16 * MIB,
        refill_rate: 64 * MIB,
        snapshots_at_once: 2,
    };
    for (memory, volume) in [(0, 0), (128 * MIB, GIB), (2 * GIB, 10 * GIB), (2 * GIB, 512 * GIB)] {
        for open_files in [0, 1024, OPEN_FILES, u64::MAX] {
            assert_eq!(
                derived(Resources { memory, volume, open_files }),
                expected,
                "{memory}, {volume}, {open_files}"
            );
        }
    }
}

#[test]
fn caches_and_connection_limits_follow_the_memory_up_to_their_caps() {
    for (memory, cache_mib, factor) in
        [(4 * GIB, 544, 2_usize), (8 * GIB, 1568, 4), (16 * GIB, 3616, 8), (u64::MAX, 8192, 8)]
    {
        let sizing = derived(resources(memory, 10 * GIB));
        assert_eq!(sizing.index_cache, cache_mib * MIB, "{memory}");
        assert_eq!(
            [sizing.smtp.total, sizing.imap.total, sizing.https.total],
            [1000, 10_000, 10_000].map(|n| n * factor)
        );
        assert_eq!((sizing.cached_logins, sizing.open_segments), (50_000 * factor, 64 * factor));
        assert_eq!(sizing.checksummed_bytes, factor as u64 * GIB);
        assert_eq!(sizing.imap.per_address, 500);
    }
}

#[test]
fn rates_follow_the_volume_up_to_their_caps() {
    for (volume, mib_per_second, at_once) in [
        (TIB, [2, 64, 16], 2),
        (4 * TIB, [7, 146, 49], 3),
        (16 * TIB, [28, 256, 128], 4),
        (u64::MAX, [64, 256, 128], 4),
    ] {
        let sizing = derived(resources(2 * GIB, volume));
        let rates = [sizing.scrub_rate, sizing.refill_rate, sizing.compaction_rate];
        assert_eq!(
            (rates, sizing.snapshots_at_once),
            (mib_per_second.map(|rate| rate * MIB), at_once),
            "{volume}"
        );
    }
    assert_eq!(derived(resources(512 * MIB, 16 * TIB)).snapshots_at_once, 2);
}

#[test]
fn connection_limits_grow_only_as_far_as_there_are_file_descriptors() {
    let sizing = derived(Resources { memory: 16 * GIB, volume: TIB, open_files: 110_096 });
    assert_eq!([sizing.smtp.total, sizing.imap.total, sizing.https.total], [2000, 20_000, 20_000]);
    assert_eq!(sizing.min_open_files(), 24_096);
}

#[test]
fn the_index_cache_leaves_memory_for_connections_whatever_is_configured() {
    let huge = Limits { index_cache: Some(u64::MAX), ..Limits::default() };
    let largest = |memory| Sizing::new(resources(memory, TIB), &huge, ConfiguredRates::default()).index_cache;
    assert_eq!([128 * MIB, 512 * MIB, 2 * GIB].map(largest), [32 * MIB, 86 * MIB, 420 * MIB]);

    // The added cache, full IMAPS and HTTPS listeners of idle clients, and a full MX listener of busy ones.
    for memory in (2..=64).map(|gib| gib * GIB) {
        let sizing = derived(resources(memory, TIB));
        let connections =
            (sizing.imap.total + sizing.https.total) * (30 << 10) + sizing.smtp.total * (100 << 10);
        let used = sizing.index_cache - DEFAULT_INDEX_CACHE + connections as u64;
        assert!(used <= Plan::new(memory).unassigned(), "{memory}: {used}");
    }
}

#[test]
fn configured_values_win_also_where_they_equal_the_fixed_defaults() {
    let limits = Limits {
        index_cache: Some(32 * MIB),
        smtp_connections: Some(1000),
        imap_connections_per_address: Some(7),
        https_connections: Some(5),
        ..Limits::default()
    };
    let rates = ConfiguredRates {
        scrub: Some(0),
        compaction: Some(16 * MIB),
        snapshots: Some(GIB),
        snapshots_at_once: None,
    };
    let sizing = Sizing::new(resources(8 * GIB, 4 * TIB), &limits, rates);
    assert_eq!((sizing.index_cache, sizing.smtp.total, sizing.https.total), (32 * MIB, 1000, 5));
    assert_eq!(sizing.imap, Connections { total: 40_000, per_address: 7 });
    assert_eq!([sizing.scrub_rate, sizing.compaction_rate, sizing.refill_rate], [0, 16 * MIB, GIB]);
    assert_eq!(sizing.snapshots_at_once, 8);
}
