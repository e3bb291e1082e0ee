//! A cluster of one node inside the test's process, for tests that must stop an operation at an exact step.

use std::{fs, sync::Arc};

use quorumail_access::{disk::Disk, mailbox::Mailboxes, watch::Watchers};
use quorumail_server::{config::Config, node::Node};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use super::Cluster;

pub struct EmbeddedNode {
    /// Its sockets and files. It has no processes.
    pub cluster: Cluster,
    pub mailboxes: Mailboxes,
    stop: CancellationToken,
    running: JoinHandle<anyhow::Result<()>>,
}

impl EmbeddedNode {
    pub async fn start(partitions: u32) -> Self {
        Self::start_after(partitions, |_| {}).await
    }

    /// The same after `prepare`, which may add files.
    pub async fn start_after(partitions: u32, prepare: impl FnOnce(&Cluster)) -> Self {
        let cluster = Cluster::prepare(tempfile::tempdir().unwrap(), 1);
        prepare(&cluster);
        fs::write(cluster.config_path(0), cluster.config(0, partitions, "")).unwrap();
        let config = Arc::new(Config::load(&cluster.config_path(0), Some(0)).unwrap());
        let node = Node::start(Arc::clone(&config)).await.unwrap();
        let (groups, stop) = (Arc::clone(node.groups()), CancellationToken::new());
        let mailboxes = Mailboxes {
            watchers: Watchers::start(&groups.store, stop.clone()),
            disk: Disk::watch(&config.data_dir, config.disk, stop.clone()),
            groups,
            copy_observer: None,
        };
        let running = tokio::spawn(node.run(stop.clone()));
        cluster.wait_ready(0).await;
        Self { cluster, mailboxes, stop, running }
    }

    /// Close all sessions first, or it waits for them.
    pub async fn stop(self) {
        self.stop.cancel();
        self.running.await.unwrap().unwrap();
    }
}
