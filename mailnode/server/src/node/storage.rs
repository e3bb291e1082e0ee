//! Opens a node's journal and index, starts consensus, and starts what watches or extends its volume.

use std::sync::Arc;

use anyhow::Context as _;
use quorumail_access::{
    disk::{Disk, Room},
    empty_volumes::RecordedUid,
    groups::Groups,
    sealing,
};
use quorumail_config::Config;
use quorumail_consensus::{Consensus, Problem, ProblemKind, Topology, Writes, open_log_with};
use quorumail_journal::{Journal, OnDamage, Options};
use quorumail_maintenance::{cold, mounted::Mounted, remote::RemoteBodies};
use quorumail_memory::Plan;
use quorumail_net::{
    channels::{self, PeerConnector},
    topology,
};
use quorumail_replica::{LEVELS, Machine};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{Shared, spawn};
use crate::{
    data_dir::DataDir,
    forks,
    http::Readiness,
    imap::ImapDigests,
    memory,
    rebuild::{self, IndexOpener},
    recovery,
    sizing::{Sizing, journal_space::JournalSpace, runtime::volume_size},
    standby,
    trace::Trace,
};

/// Where a node's mail is stored.
pub(super) struct Storage {
    pub(super) journal: Journal,
    pub(super) groups: Arc<Groups>,
    pub(super) disk: Arc<Disk>,
    pub(super) mounted: Mounted,
}

impl Storage {
    /// Watches the disk, and starts remote bodies, cold storage and the message trace.
    pub(super) fn start(
        shared: &Shared,
        journal: Journal,
        groups: Arc<Groups>,
    ) -> anyhow::Result<(Self, RemoteBodies, Trace)> {
        let Shared { config, sizing, metrics, rest, .. } = shared;
        let disk = Disk::watch(&config.data_dir, config.disk, rest.clone());
        let consensus = groups.consensus.clone();
        tokio::spawn(super::disk_pressure::follow(
            consensus,
            journal.clone(),
            Arc::clone(&disk),
            rest.clone(),
        ));
        let mounted = Mounted::new(&config.file);
        let remote = RemoteBodies::start(
            &groups,
            mounted.clone(),
            Arc::clone(&disk),
            metrics.remote.clone(),
            sizing.refill_rate,
            rest,
        );
        cold::start(&groups, &config.cluster, &mounted, &disk, metrics.cold.clone(), rest);
        let trace = Trace::start(config, Arc::clone(&disk), groups.consensus.clock(), metrics.trace.clone())?;
        memory::size_spool(Arc::clone(groups.memory()), Arc::clone(&disk), config.disk, rest.clone());
        tokio::spawn(follow_room(Arc::clone(&groups), Arc::clone(&disk), rest.clone()));
        Ok((Self { journal, groups, disk, mounted }, remote, trace))
    }
}

/// Starts the groups. On a standby it returns only after the promotion, and holds its `ports` until then.
pub(super) async fn open(
    shared: &Shared,
    data: &Arc<DataDir>,
    ready: &watch::Sender<Readiness>,
    peer: TcpListener,
    ports: DropGuard,
) -> anyhow::Result<(Journal, Arc<Groups>)> {
    let (journal, groups) = start_groups(shared, data, ready, peer).await?;
    sealing::start(Arc::clone(&groups), shared.config.tls.internal.key.clone(), shared.rest.clone()).await;
    recovery::open(&shared.recovery, &groups, &shared.rest).await?;
    let Shared { config, internal_tls: tls, recovery, rest, .. } = shared.clone();
    tokio::spawn(rest.run_until_cancelled_owned(forks::watch(Arc::clone(&groups), recovery, tls, config)));
    standby::open(&shared.standby, &groups, ports).await?;
    Ok((journal, groups))
}

/// Opens the data, starts consensus and the service that peers call.
async fn start_groups(
    shared: &Shared,
    data: &Arc<DataDir>,
    ready: &watch::Sender<Readiness>,
    peer: TcpListener,
) -> anyhow::Result<(Journal, Arc<Groups>)> {
    let Shared { config, internal_tls: tls, standby, rest, .. } = shared;
    let sizing = shared.sizing;
    // Before anything is opened: what it refuses must be left as it is.
    let topology = topology::at_start(config, tls).await?;
    let (opening, space) = (Arc::clone(data), JournalSpace::new(volume_size(&config.data_dir)));
    let has_peers = config.replicas.min(topology.nodes.len()) > 1;
    let on_damage = if has_peers { OnDamage::Truncate } else { OnDamage::Refuse };
    let opened = tokio::task::spawn_blocking(move || open_journal(&opening, on_damage, sizing, space))
        .await
        .context("failed to open the data directory")?;
    let (journal, mut recovered) = opened?;
    let connector = Arc::new(PeerConnector(Arc::clone(tls)));
    let identity = Arc::clone(data);
    let note_level = Box::new(move |level| identity.reach_level(level));
    let budget = memory::budget(config);
    let settings = consensus_config(config, topology, data.level(), budget.plan(), space);
    let opener = IndexOpener {
        data_dir: &config.data_dir,
        index: data.index(),
        cache_bytes: sizing.index_cache,
        journal: &journal,
        settings: &settings,
        connector: &*connector,
        ready,
    };
    let store = opener.open(&mut recovered).await?;
    store.digest_with(Arc::new(ImapDigests));
    if let Some(reader) = crate::attachments::ChildReader::new(budget.plan()) {
        store.read_files_with(Box::new(reader));
    }
    let machine = Arc::new(Machine { store: store.clone(), note_level });
    standby::load(standby, (&journal, &mut recovered, &store), &settings, tls).await?;
    recovery::prepare(&shared.recovery, (&journal, &mut recovered, &store)).await?;
    let limit = crate::level_limit::read(&config.file);
    let consensus =
        Consensus::start_with_level_limit(settings, journal.clone(), recovered, machine, connector, limit)
            .await
            .context("failed to start consensus")?;
    tls.set_clock(consensus.clock());
    tokio::spawn(crate::level_limit::follow(consensus.clone(), config.file.clone(), rest.clone()));
    let acceptor = consensus.clone();
    let peers = channels::incoming_peers(peer, Arc::clone(tls), rest.clone(), move |connection| {
        acceptor.accept_stream(connection);
    });
    let service = channels::server().add_routes(consensus.peer_routes());
    spawn("peer", service.serve_with_incoming_shutdown(peers, rest.clone().cancelled_owned()));
    tokio::spawn(topology::keep(consensus.clone(), config.data_dir.clone(), rest.clone()));
    let watched = topology::watch_file(consensus.clone(), config.file.clone(), config.node(), rest.clone());
    tokio::spawn(watched);
    let index_watch = rebuild::watch(consensus.clone(), store.clone(), config.data_dir.clone());
    tokio::spawn(rest.clone().run_until_cancelled_owned(index_watch));
    let groups = Groups::new(consensus, store, config.partitions).with_memory(budget);
    Ok((journal, Arc::new(groups.with_recorded_uid(RecordedUid::beside(&config.file)))))
}

/// Opens the journal and replays the logs.
fn open_journal(
    data: &DataDir,
    on_damage: OnDamage,
    sizing: Sizing,
    space: JournalSpace,
) -> anyhow::Result<(Journal, quorumail_consensus::RecoveredLog)> {
    // After a failure of the disk all of it is read back first, and the node is not ready before.
    let options = Options { verify_after_failure: true, ..Options::new(data.journal()) };
    let (journal, recovered) = open_log_with(options, on_damage).context("failed to open the journal")?;
    journal.set_read_caches(quorumail_journal::ReadCaches {
        open_segments: sizing.open_segments,
        checksummed_bytes: sizing.checksummed_bytes,
    });
    journal.limit_spare_segments(space.spare_segments).context("failed to delete a spare journal segment")?;
    Ok((journal, recovered))
}

fn consensus_config(
    config: &Config,
    topology: Topology,
    level: u32,
    plan: Plan,
    space: JournalSpace,
) -> quorumail_consensus::Config {
    let defaults = quorumail_consensus::Config::new(
        config.node(),
        config.cluster.clone(),
        topology,
        config.partitions,
        config.replicas,
    );
    quorumail_consensus::Config {
        snapshots_at_once: config.snapshots.at_once,
        snapshot_bytes_per_second: config.snapshots.bytes_per_second,
        cache_bytes: plan.log_cache as u64,
        proposal_bytes: plan.proposals,
        log_retention: quorumail_consensus::LogRetention { bytes: space.log_bytes, ..defaults.log_retention },
        levels: LEVELS,
        level,
        ..defaults
    }
}

/// Tells consensus when the log here may not grow any more, and when it may again, and reports a full disk.
async fn follow_room(groups: Arc<Groups>, disk: Arc<Disk>, stop: CancellationToken) {
    let mut room = disk.changes();
    loop {
        let current = *room.borrow_and_update();
        let writes = match current {
            Room::Enough | Room::NoNewMail => Writes::All,
            Room::ReadOnly => Writes::OfOtherLeaders,
            Room::Full => Writes::Nothing,
        };
        groups.consensus.set_writes(writes);
        let full = (current >= Room::NoNewMail)
            .then(|| Problem::new(ProblemKind::FullDisk, "its disk has too little space for new mail"));
        groups.consensus.set_problems(ProblemKind::FullDisk, full.into_iter().collect());
        tokio::select! {
            () = stop.cancelled() => return,
            changed = room.changed() => if changed.is_err() { return },
        }
    }
}
