//! Starts the background work on a node's stored data: compaction, indexing, moves, repair, scrubbing and archiving.

use std::{sync::Arc, time::Duration};

use quorumail_admin::backup::Backups;
use quorumail_consensus::command_index;
use quorumail_maintenance::{
    archiver::Archiver,
    compactor::Compaction,
    history, index_scrubber, indexer,
    mail_load::MailLoad,
    missing_bodies, mover, read_failures,
    repairer::Repairer,
    scrubber::{self, Scrubbing},
};
use quorumail_replica::Mender;
use quorumail_store::{JournalBodies, Repair};

use super::{Shared, storage::Storage};
use crate::{metrics::sampled::Sources, sizing::runtime::Sizer};

/// How long compaction waits for the node to become ready. A node with a full disk may need it to get there.
const READY_TIMEOUT: Duration = Duration::from_secs(10);

/// The parts of that work that the admin API reports on or controls.
pub(super) struct Maintenance {
    pub(super) archiver: Archiver,
    pub(super) backups: Arc<Backups>,
    pub(super) repairer: Arc<Repairer>,
    pub(super) scrub: Arc<scrubber::Totals>,
}

impl Maintenance {
    pub(super) fn start(shared: &Shared, storage: &Storage, sizer: Sizer) -> Self {
        let Shared { config, metrics, rest, .. } = shared;
        let Storage { journal, groups, disk, mounted } = storage;
        let (store, consensus) = (&groups.store, &groups.consensus);
        let bodies = JournalBodies::new(journal.clone(), command_index);
        let compaction = Compaction {
            store: store.clone(),
            bodies: bodies.clone(),
            journal: journal.clone(),
            disk: Arc::clone(disk),
            options: config.compaction,
            totals: Arc::default(),
        };
        let mender = Mender { store: store.clone(), consensus: consensus.clone(), bodies: bodies.clone() };
        let (repairer, repairs) = Repairer::new(mender);
        store.repair_with(Arc::clone(&repairer) as Arc<dyn Repair>);
        let scrubbing = Scrubbing {
            store: store.clone(),
            consensus: consensus.clone(),
            bodies,
            journal: journal.clone(),
            repairer: Arc::clone(&repairer),
            options: config.scrub,
            dir: config.data_dir.clone(),
            totals: Arc::default(),
        };
        let backups = Arc::new(Backups::new(MailLoad::new(journal.clone())).with_mounted(mounted.clone()));
        let archiver = Archiver::with_keyring(consensus.clone(), config.node(), Arc::clone(&groups.keyring));
        archiver.follow_history(Arc::clone(groups));
        let maintenance = Self { archiver, backups, repairer, scrub: Arc::clone(&scrubbing.totals) };
        metrics.sample(maintenance.sources(shared, storage, &compaction));

        let compacting = compaction.run_at(sizer.rate(|sizing| sizing.compaction_rate), rest.clone());
        let (mut is_ready, stop) = (shared.is_ready.clone(), rest.clone());
        tokio::spawn(async move {
            // Its first step reads the whole table of bodies, which would take the disk from a node that catches up.
            let ready = async { is_ready.wait_for(Result::is_ok).await.is_ok() };
            stop.run_until_cancelled(tokio::time::timeout(READY_TIMEOUT, ready)).await;
            compacting.await;
        });
        tokio::spawn(indexer::run(store.clone(), Arc::clone(disk), rest.clone()));
        // Outlives the listeners: a mailbox may be frozen for as long as this node leads the directory.
        tokio::spawn(mover::run(Arc::clone(groups), Arc::clone(disk), metrics.moves.clone(), rest.clone()));
        tokio::spawn(history::run(Arc::clone(groups), rest.clone()));
        tokio::spawn(repairs.run(rest.clone()));
        // The journal does not know of every loss, for example that all its files were gone.
        let doubted_from = groups.consensus.has_lost_writes().then(|| journal.stats().floor);
        let (dir, lost_from) = (config.data_dir.clone(), journal.lost_from().or(doubted_from));
        let search = missing_bodies::run(
            store.clone(),
            journal.clone(),
            groups.consensus.clone(),
            dir,
            lost_from,
            rest.clone(),
        );
        tokio::spawn(rest.clone().run_until_cancelled_owned(search));
        tokio::spawn(scrubbing.run_at(sizer.rate(|sizing| sizing.scrub_rate), rest.clone()));
        let scrub_rate = sizer.rate(|sizing| sizing.scrub_rate);
        let (dir, totals) = (config.data_dir.clone(), Arc::clone(&maintenance.scrub));
        let index_scrub = index_scrubber::run(store.clone(), dir, totals, config.scrub.every, scrub_rate);
        tokio::spawn(rest.clone().run_until_cancelled_owned(index_scrub));
        let failures =
            read_failures::watch(consensus.clone(), store.clone(), Arc::clone(&maintenance.repairer));
        tokio::spawn(rest.clone().run_until_cancelled_owned(failures));
        tokio::spawn(sizer.follow_volume(Arc::clone(disk), consensus.clone(), rest.clone()));
        tokio::spawn(maintenance.archiver.clone().run(rest.clone()));
        maintenance
    }

    fn sources(&self, shared: &Shared, storage: &Storage, compaction: &Compaction) -> Sources {
        Sources {
            groups: Arc::clone(&storage.groups),
            journal: storage.journal.clone(),
            scrub: Arc::clone(&self.scrub),
            repairer: Arc::clone(&self.repairer),
            compaction: Arc::clone(&compaction.totals),
            disk: Arc::clone(&storage.disk),
            archiver: self.archiver.clone(),
            backups: Arc::clone(&self.backups),
            public_tls: Arc::clone(&shared.public_tls),
            internal_tls: Arc::clone(&shared.internal_tls),
            ready: shared.is_ready.clone(),
        }
    }
}
