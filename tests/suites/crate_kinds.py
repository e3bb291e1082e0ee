"""Decides which suite runs a crate test. Each list holds parts of test names."""

from typing import Literal, get_args

# `make test` runs the plain tests, `make ci` adds the system tests, and `make test-all` the long ones.
Kind = Literal["plain", "system", "long"]
KINDS: tuple[Kind, ...] = get_args(Kind)

LONG = [
    "bad_index::a_damaged_index_is_mended",
    "corruption::a_reader_that_meets_rot",
    "corruption::the_scrub_repairs_a_segment",
    "node_recovery::a_fence_is_void",
    "node_recovery::a_second_recovery_continues_from_a_fenced",
    "node_recovery::without_a_fence",
    "rebuild::of_two_damaged_nodes",
    "huge_and_deeply_nested_mail",
    "a_network_that_fails_slows_and_cuts",
    "what_is_long_on_a_slow_line",
    "many_addresses_share_one_rate",
]

# These need more than a newcomer has.
SYSTEM = [
    # versitygw, an S3 server
    "s3::versitygw::",
    "immutable::",
    "stores::",
    # a mount, and so root
    "a_bucket_that_fills_fails_the_backup",
    "a_full_volume_is_told",
    # 3 GiB in /dev/shm
    "disk::nodes_with_full_disks",
    "clients::mbsync_",
]

# The tests of this program measure time. They run one at a time, so only a sample is short.
CONSENSUS = "quorumail-consensus::promises"
CONSENSUS_SAMPLE = [
    "cluster::every_node_proposes",
    "cluster::a_single_node_acknowledges",
    "cluster::nodes_without_a_replica_forward",
    "cluster::hand_over_leaves_no_lead",
    "cluster::a_broken_state_machine",
    "committed::the_committed_log_is_read_whole",
    "faults::acknowledged_commands_survive",
    "faults::nothing_acknowledged_is_lost",
    "faults::a_minority_acknowledges",
    "faults::a_repeated_command",
    "faults::a_restarted_node_catches_up",
    "faults::replicas_that_are_far_behind",
    "faults::an_emptied_replica_does_not_help_to_elect",
    "faults::groups_stay_quiet_for_writes",
    "growth::new_partitions_take_commands",
    "half_dead::a_leader_whose_large_packets_vanish",
    "leadership::a_leader_with_a_slow_disk",
    "levels::a_rolling_update_raises_the_level",
    "load::a_follower_of_a_busy_group_reads",
    "membership::grow_and_shrink_while_writing",
    "rebuild::a_replica_that_is_being_rebuilt_elects_nobody",
    "repair::a_body_comes_from_any_other_replica",
    "snapshots::a_snapshot_whose_connection_breaks",
    "stopped::a_skipped_command_reaches_no_replay",
    "transport::nodes_with_and_without_peer_streams",
]

PATTERNS = [*LONG, *SYSTEM, *CONSENSUS_SAMPLE]


def is_serial(program: str) -> bool:
    return program == CONSENSUS


def kind_of(program: str, name: str) -> Kind:
    def is_in(patterns: list[str]) -> bool:
        return any(pattern in name for pattern in patterns)

    if is_in(LONG) or (program == CONSENSUS and not is_in(CONSENSUS_SAMPLE)):
        return "long"
    return "system" if is_in(SYSTEM) else "plain"
