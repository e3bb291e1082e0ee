//! Sets up the node's memory budget, and keeps the size of its spool in step with the free disk space.

use std::{sync::Arc, time::Duration};

use quorumail_access::disk::{Disk, Marks};
use quorumail_config::{Config, DiskMarks};
use quorumail_memory::{Budget, DEFAULT_LIMIT, Plan, cgroup_limit};
use quorumail_polling::poll_pause;
use tokio_util::sync::CancellationToken;

/// How often the spool is resized.
const RESIZE_INTERVAL: Duration = Duration::from_millis(500);

/// The configured limit, else that of the cgroup, else the default; and which of them it is.
pub(crate) fn limit(config: &Config) -> (u64, &'static str) {
    let configured = config.limits.memory.map(|limit| (limit, "limits.memory"));
    let found = configured.or_else(|| cgroup_limit().map(|limit| (limit, "cgroup")));
    found.unwrap_or((DEFAULT_LIMIT, "default"))
}

/// The budget for the [`limit`].
pub(crate) fn budget(config: &Config) -> Arc<Budget> {
    let (limit, source) = limit(config);
    tracing::info!(limit, source, "sizing buffers for the memory limit");
    Budget::with_spool(Plan::new(limit), &config.data_dir)
}

/// Sizes the spool now, and then in the background until `stop`.
pub(crate) fn size_spool(budget: Arc<Budget>, disk: Arc<Disk>, marks: DiskMarks, stop: CancellationToken) {
    let resize =
        move || budget.set_free_disk(disk.free().saturating_sub(Marks::new(marks, disk.size()).no_new_mail));
    resize();
    tokio::spawn(async move {
        while stop.run_until_cancelled(poll_pause(RESIZE_INTERVAL)).await.is_some() {
            resize();
        }
    });
}
