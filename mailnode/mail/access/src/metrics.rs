//! Metrics of the disk, of consensus and of the store, sampled at each scrape.

use quorumail_consensus::LATENCY_BUCKETS_US;
use quorumail_metrics::Exposition;
use quorumail_store::{QueueClass, Usage};

use crate::{
    disk::Disk,
    groups::{self, Groups, Waits},
    sealing::{self, KeyState},
};

/// Writes the metrics of the data's file system.
pub fn sample_disk(text: &mut Exposition, disk: &Disk) {
    text.gauge("disk_free_bytes", "Free bytes on the data file system.").value(disk.free());
    text.gauge(
        "disk_room",
        "Operations that free disk space allows: 2 all, 1 all except new mail, 0 reads only.",
    )
    .value(disk.room().allows());
    text.gauge("disk_size_bytes", "Size of the data file system.").value(disk.size());
}

/// Writes the metrics of proposals, queries and replication.
pub fn sample_consensus(text: &mut Exposition, groups: &Groups) {
    let (metrics, traffic) = (groups.consensus.metrics(), groups.consensus.peer_traffic());
    let mut proposals = text.counter("proposals_total", "Commands proposed through this node, by outcome.");
    proposals
        .labelled("outcome", "ok", metrics.proposals)
        .labelled("outcome", "timed_out", metrics.proposals_timed_out)
        .labelled("outcome", "overloaded", metrics.proposals_overloaded);
    let bounds = LATENCY_BUCKETS_US.map(|us| us as f64 / 1e6);
    text.histogram(
        "proposal_seconds",
        "Time from the proposal of a command to its acknowledgement.",
        &bounds,
        &metrics.latency_buckets,
        metrics.latency_seconds_sum,
    );
    text.gauge("proposal_pending_bytes", "Bytes of pending proposals.").value(metrics.pending_proposal_bytes);
    let mut queries = text.counter("queries_total", "Reads through consensus, by outcome.");
    queries.labelled("outcome", "ok", metrics.queries).labelled("outcome", "failed", metrics.queries_failed);
    for (name, help, value) in [
        ("proposal_retries_total", "Proposal retries.", metrics.proposal_retries),
        ("proposal_bytes_total", "Bytes of acknowledged commands.", metrics.proposal_bytes),
        ("forwarded_total", "Commands and reads forwarded to another node.", metrics.forwarded),
        ("applied_total", "Commands applied by local replicas.", metrics.applied),
        ("apply_batches_total", "Batches of commands applied by local replicas.", metrics.apply_batches),
        ("leads_won_total", "Times this node gained leadership of a group.", metrics.leads_won),
        ("leads_lost_total", "Times this node lost leadership of a group.", metrics.leads_lost),
        ("lead_transfers_total", "Planned leadership transfers.", metrics.transfers),
        ("append_sent_bytes_total", "Bytes of commands sent to followers.", metrics.append_bytes_sent),
        (
            "append_received_bytes_total",
            "Bytes of commands received from leaders.",
            metrics.append_bytes_received,
        ),
        (
            "peer_frames_sent_total",
            "Appends, heartbeats, forwarded requests and responses sent to peers.",
            traffic.peer_frames_sent,
        ),
        ("peer_batches_sent_total", "Batches of frames sent to peers.", traffic.peer_batches_sent),
        ("peer_connects_total", "Streams opened to peers.", metrics.peer_connects),
        ("peer_failures_total", "Failed calls to peers.", metrics.peer_failures),
        (
            "peer_processes_lost_total",
            "Times a peer process was detected as terminated.",
            metrics.processes_lost,
        ),
        ("snapshots_sent_total", "Snapshots sent.", metrics.snapshots_sent),
        (
            "snapshots_resumed_total",
            "Snapshot transfers resumed after a connection failure.",
            metrics.snapshots_resumed,
        ),
        (
            "snapshots_unreadable_total",
            "Snapshots not sent because the local replica is partly unreadable.",
            metrics.snapshots_unreadable,
        ),
        ("snapshots_installed_total", "Snapshots installed.", metrics.snapshots_installed),
        ("snapshot_sent_bytes_total", "Bytes of snapshots sent.", metrics.snapshot_bytes_sent),
        (
            "snapshot_skipped_bytes_total",
            "Bytes of message bodies that snapshots skipped because the receiver had them.",
            traffic.snapshot_bytes_skipped,
        ),
        ("checkpoints_total", "Index checkpoints.", metrics.checkpoints),
        ("log_disk_reads_total", "Log entries read back from disk.", metrics.log_disk_reads),
    ] {
        text.counter(name, help).value(value);
    }
    for (name, help, lanes) in [
        ("peer_lanes_opened_total", "Lanes opened to peers, by transport.", traffic.lanes_opened),
        ("peer_lanes_accepted_total", "Lanes accepted from peers, by transport.", traffic.lanes_accepted),
    ] {
        let mut family = text.counter(name, help);
        family.labelled("transport", "stream", lanes.stream).labelled("transport", "grpc", lanes.grpc);
    }
    text.gauge("unreadable_replicas", "Local replicas that are partly unreadable and should not be leader.")
        .value(metrics.unreadable_replicas);
    text.counter("apply_seconds_total", "Time spent applying commands.").value(metrics.apply_seconds_sum);
    text.gauge("append_in_flight_bytes", "Bytes of commands sent to followers and not yet acknowledged.")
        .value(metrics.append_in_flight_bytes);
    text.gauge("snapshot_in_flight_bytes", "Bytes held in memory for snapshots being sent.")
        .value(metrics.snapshot_in_flight_bytes);
    text.gauge("disk_slow", "Whether this node transfers leadership away because its disk is slow.")
        .value(u8::from(metrics.disk_is_slow));
    text.gauge("disk_sync_median_seconds", "Median duration of recent syncs, used to compare disks.")
        .value(metrics.disk_sync_seconds);
}

/// Writes the metrics of each group; their number is bounded by the number of partitions.
pub fn sample_groups(text: &mut Exposition, groups: &Groups) {
    let node = groups.consensus.metrics();
    let status = groups.consensus.status();
    let partitions = groups.consensus.partition_count();
    text.gauge("partitions_pending", "Partitions that were requested and are not in use yet.")
        .value(partitions.target.saturating_sub(partitions.active));
    let mut family = text.gauge(
        "group_has_leader",
        "Whether this node is the leader of the group or has heard from one in the last few seconds.",
    );
    for group in &status {
        family.labelled("group", group.group.0, u8::from(group.leader.is_some()));
    }
    let led: Vec<_> = status.iter().filter(|group| groups.consensus.leads(group.group)).collect();
    let mut kept = Usage::default();
    for group in &led {
        // One that cannot be read has alerts of its own.
        let of_group = groups.store.kept_deleted(group.group.0).unwrap_or_default();
        kept.messages += of_group.messages;
        kept.bytes += of_group.bytes;
    }
    text.gauge("deleted_mail_messages", "Recoverable deleted messages in groups led by this node.")
        .value(kept.messages);
    text.gauge("deleted_mail_bytes", "Bytes of recoverable deleted messages in groups led by this node.")
        .value(kept.bytes);
    let mut family = text.gauge("group_leads", "Whether this node is the leader of the group.");
    for group in &status {
        let leads = led.iter().any(|led| led.group == group.group);
        family.labelled("group", group.group.0, u8::from(leads));
    }
    let mut family =
        text.gauge("group_voters", "Replicas that the group should have, reported by its leader.");
    for group in &led {
        family.labelled("group", group.group.0, group.voters.len());
    }
    let mut family =
        text.gauge("group_voters_in_sync", "In-sync replicas of the group, reported by its leader.");
    for group in &led {
        let in_sync = group.in_sync.as_deref().unwrap_or_default();
        let voters = in_sync.iter().filter(|node| group.voters.contains(node)).count();
        family.labelled("group", group.group.0, voters);
    }
    let progress = groups.consensus.progress();
    let moving =
        progress.as_ref().map_or(0, |progress| progress.groups.iter().filter(|group| !group.done).count());
    text.gauge(
        "groups_moving",
        "Groups with a pending membership change, reported by the node that plans the changes.",
    )
    .value(moving);
    let paused = progress.is_some_and(|progress| progress.paused.is_some());
    text.gauge(
        "groups_moving_paused",
        "Whether membership changes are paused because a group is missing a replica.",
    )
    .value(u8::from(paused));
    let generation = groups.consensus.watch_topology().borrow().generation;
    text.gauge("topology_generation", "Generation of the topology that this node follows.").value(generation);
    let consensus = &groups.consensus;
    text.gauge("format_level", "Format level at which this node writes.").value(consensus.level());
    text.gauge("format_level_known", "Highest format level that this version supports.")
        .value(consensus.levels().max);
    text.gauge("format_level_held", "Whether this node holds the format level back to allow a rollback.")
        .value(u8::from(consensus.is_level_held()));
    let mut family = text.gauge("group_applied_index", "Last log index applied by the local replica.");
    for (group, metrics) in &node.groups {
        family.labelled("group", group.0, metrics.applied_index);
    }
    let mut family =
        text.gauge("group_quiet", "Whether the group is quiescent (healthy and sending no heartbeats).");
    for (group, metrics) in &node.groups {
        family.labelled("group", group.0, u8::from(metrics.quiet));
    }
    let mut family = text.gauge("group_may_vote", "Whether the local replica has enough state to vote.");
    for (group, metrics) in &node.groups {
        family.labelled("group", group.0, u8::from(metrics.may_vote));
    }
    let mut family = text.gauge("group_term", "Raft term.");
    for (group, metrics) in &node.groups {
        family.labelled("group", group.0, metrics.term);
    }
}

/// Writes the metrics of the directory and of the queues. May block on disk.
pub fn sample_store(text: &mut Exposition, groups: &Groups) {
    let directory = groups.directory();
    text.gauge("directory_domains", "Domains served.").value(directory.domains().len());
    text.gauge("directory_mailboxes", "Mailboxes, excluding deleted ones.").value(directory.mailbox_count());
    text.gauge("directory_lists", "Mailing lists.").value(directory.lists().len());
    let states = sealing::states(groups);
    let count = |wanted: KeyState| states.iter().filter(|(_, state)| *state == wanted).count();
    text.gauge("totp_keys", "Keys of second factors, by how they are stored.")
        .labelled("state", "encrypted", count(KeyState::Encrypted))
        .labelled("state", "outdated", count(KeyState::Outdated))
        .labelled("state", "plain", count(KeyState::Plain))
        .labelled("state", "unreadable", count(KeyState::Unreadable));
    let (held, expanding) = groups.list_totals();
    text.gauge("list_waiting", "Pending mailing list posts in partitions led by this node.")
        .labelled("state", "held", held)
        .labelled("state", "expanding", expanding);
    let classes = groups.queue_totals();
    let label = |waits: &Waits| match waits {
        Waits::In(class) => class_name(*class),
        Waits::ForRoom => "full",
    };
    let mut family = text.gauge("queue_recipients", "Queued recipients in partitions led by this node.");
    for (class, (recipients, _)) in &classes {
        family.labelled("class", label(class), recipients);
    }
    let now = groups::now().0;
    let mut family =
        text.gauge("queue_oldest_seconds", "Age of the oldest queue entry in partitions led by this node.");
    for (class, (_, oldest)) in &classes {
        let age = oldest.map_or(0.0, |at| now.saturating_sub(at.0).max(0) as f64 / 1e3);
        family.labelled("class", label(class), age);
    }
}

/// A class of the queue as a label.
pub fn class_name(class: QueueClass) -> &'static str {
    match class {
        QueueClass::Local => "local",
        QueueClass::Remote => "remote",
        QueueClass::Bad => "bad",
        QueueClass::Held => "held",
    }
}
