//! Metrics that other crates keep, sampled at each scrape, and those of the process.

use std::sync::Arc;

use quorumail_access::{disk::Disk, groups::Groups, metrics as access};
use quorumail_admin::{backup::Backups, metrics as admin};
use quorumail_journal::Journal;
use quorumail_maintenance::{
    archiver::Archiver, compactor, metrics as maintenance, repairer::Repairer, scrubber,
};
use quorumail_memory::{Budget, Usage};
use quorumail_metrics::{Exposition, exposition::Family};
use quorumail_net::{
    metrics as net,
    tls::{InternalTls, PublicTls},
};
use rustix::process::{Resource, getrlimit};
use tikv_jemalloc_ctl::{epoch, stats};
use tokio::sync::watch;

use crate::http::Readiness;

/// Where the numbers come from.
pub struct Sources {
    /// Consensus and store.
    pub groups: Arc<Groups>,
    /// The log.
    pub journal: Journal,
    /// What compaction of it does.
    pub compaction: Arc<compactor::Totals>,
    /// What is found rotten in it.
    pub scrub: Arc<scrubber::Totals>,
    /// What is repaired.
    pub repairer: Arc<Repairer>,
    /// The disk of both.
    pub disk: Arc<Disk>,
    /// What is shipped between backups.
    pub archiver: Archiver,
    /// Backups that this node makes.
    pub backups: Arc<Backups>,
    /// Certificates of SMTP and IMAP.
    pub public_tls: Arc<PublicTls>,
    /// Certificates between nodes.
    pub internal_tls: Arc<InternalTls>,
    /// Whether the node is ready.
    pub ready: watch::Receiver<Readiness>,
}

impl Sources {
    /// All of them. May block on disk.
    pub(super) fn text(&self) -> String {
        let mut text = Exposition::default();
        text.gauge("ready", "Whether this node serves mail.").value(u8::from(self.ready.borrow().is_ok()));
        let consensus = &self.groups.consensus;
        super::problems::sample(&mut text, &consensus.problems(), |group| consensus.stopped_at(group));
        net::sample_certificates(&mut text, &self.public_tls, &self.internal_tls);
        maintenance::sample_journal(&mut text, &self.journal, &self.compaction);
        access::sample_disk(&mut text, &self.disk);
        sample_memory(&mut text, self.groups.memory());
        maintenance::sample_corruption(&mut text, &self.scrub, &self.repairer);
        maintenance::sample_search(&mut text, &self.groups.store);
        sample_attachments(&mut text);
        admin::sample_backups(&mut text, &self.backups);
        maintenance::sample_archive(&mut text, &self.archiver);
        access::sample_consensus(&mut text, &self.groups);
        access::sample_groups(&mut text, &self.groups);
        access::sample_store(&mut text, &self.groups);
        text.into_text()
    }
}

fn sample_attachments(text: &mut Exposition) {
    let mut family =
        text.counter("search_files_total", "Attached files whose text was to be extracted, by result.");
    for (result, count) in crate::attachments::file_counts() {
        family.labelled("result", result, count);
    }
}

fn sample_memory(text: &mut Exposition, budget: &Budget) {
    text.gauge("memory_limit_bytes", "Memory limit that the buffers are sized for.")
        .value(budget.plan().limit);
    let pools = budget.usage();
    let by_pool = |mut family: Family<'_>, value: fn(&Usage) -> u64| {
        for usage in &pools {
            family.labelled("pool", usage.pool, value(usage));
        }
    };
    by_pool(text.gauge("memory_capacity_bytes", "Size of each pool of the memory budget."), |pool| {
        pool.capacity
    });
    by_pool(text.gauge("memory_reserved_bytes", "Bytes reserved in each pool."), |pool| pool.used);
    by_pool(text.gauge("memory_waiting", "Requests waiting for each pool."), |pool| pool.waiting);
    by_pool(text.counter("memory_exhausted_total", "Requests that a pool could not serve."), |pool| {
        pool.exhausted
    });
}

/// The process itself. The names are those that Prometheus clients use everywhere, without our prefix.
pub(super) fn process() -> String {
    let mut text = Exposition::default();
    text.gauge("build_info", "Version of this mailnode.").labelled("version", env!("CARGO_PKG_VERSION"), 1);
    // The allocator's statistics are a snapshot, which a new epoch refreshes.
    if let Ok(allocated) = epoch::advance().and_then(|_| stats::allocated::read()) {
        text.gauge("memory_allocated_bytes", "Heap memory in use.").value(allocated);
    }
    let mut text = text.into_text();
    let resident = quorumail_os::resident_memory();
    let (descriptors, threads) = (quorumail_os::open_file_count(), quorumail_os::thread_count());
    let max_descriptors = getrlimit(Resource::Nofile).current.and_then(|n| i64::try_from(n).ok());
    for (name, help, value) in [
        ("process_resident_memory_bytes", "Resident memory.", resident),
        ("process_open_fds", "Open file descriptors.", descriptors.and_then(|n| i64::try_from(n).ok())),
        ("process_max_fds", "Limit on open file descriptors.", max_descriptors),
        ("process_threads", "Threads.", threads.and_then(|n| i64::try_from(n).ok())),
    ] {
        if let Some(value) = value {
            text.push_str(&format!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {value}\n"));
        }
    }
    text
}
