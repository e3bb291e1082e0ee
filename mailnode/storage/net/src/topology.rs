//! Which nodes there are: from the configuration, from what the node has kept, from other nodes, whichever is newest.
//!
//! Consensus carries it ([`quorumail_consensus::Topology`]); here it is read at start, kept on disk whenever it changes,
//! and taken up from the configuration file when that has a newer one.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::Context as _;
use quorumail_config::Config;
use quorumail_consensus::{Consensus, Peer, Topology};
use quorumail_polling::coarse_sleep;
use quorumail_proto::admin::{self, GetClusterStatusRequest, admin_client::AdminClient};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::{channels, tls::InternalTls};

/// In the data directory.
const FILE: &str = "topology.yaml";
/// Version of the file; another one is refused.
const VERSION: u32 = 1;
/// How often it is looked whether the configuration file has a newer topology.
const FILE_INTERVAL: Duration = Duration::from_secs(2);
/// For the others to name a new node: they are told of it at about the time when it is started.
const JOIN_TIMEOUT: Duration = Duration::from_secs(20);
/// Between two times that they are asked, and for their answers.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ASK_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct TopologyFile {
    version: u32,
    generation: u64,
    founders: Vec<u64>,
    nodes: Vec<KeptNode>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct KeptNode {
    node: u64,
    address: String,
    admin: String,
    zone: String,
    leaving: bool,
}

/// What the configuration says.
pub fn of_config(config: &Config) -> Topology {
    let node = |peer: &quorumail_config::Peer| Peer {
        id: peer.node,
        address: peer.address.clone(),
        admin: peer.admin.clone(),
        zone: peer.zone.clone(),
        leaving: peer.leaving,
    };
    let mut topology = Topology::from(config.peers.iter().map(node).collect::<Vec<_>>());
    topology.generation = config.generation;
    if !config.founders.is_empty() {
        topology.founders.clone_from(&config.founders);
    }
    topology
}

/// The newest that the node knows when it starts. Where that does not name it, the newest that others know: Kubernetes may give a new pod the
/// configuration as it was before there were so many nodes, when its API server was away a moment ago.
///
/// # Errors
/// When what is kept cannot be read, or nobody names this node in time.
pub async fn at_start(config: &Config, tls: &Arc<InternalTls>) -> anyhow::Result<Topology> {
    let (node, begun) = (config.node(), Instant::now());
    let mut newest = known(config)?;
    if newest.node(node).is_none() {
        let generation = newest.generation;
        tracing::warn!(generation, "this node is not in its stored node list; querying the other nodes");
    }
    while newest.node(node).is_none() {
        let generation = newest.generation;
        anyhow::ensure!(
            begun.elapsed() < JOIN_TIMEOUT,
            "node {node} is not in the node list (topology generation {generation}), and no other node has reported \
             a newer one"
        );
        let asked = newest.nodes.iter().map(|peer| ask(peer, tls));
        let told = futures::future::join_all(asked).await.into_iter().flatten();
        match told.max_by_key(|told| told.generation).filter(|told| told.generation > generation) {
            Some(newer) => newest = newer,
            None => tokio::time::sleep(ASK_INTERVAL).await,
        }
    }
    Ok(newest)
}

/// What another node knows, if it answers.
async fn ask(peer: &Peer, tls: &Arc<InternalTls>) -> Option<Topology> {
    let mut client = AdminClient::new(channels::channel(tls, &peer.admin).ok()?);
    // It asks others as well; what they say is not needed here.
    let request = GetClusterStatusRequest { within_milliseconds: 500 };
    let answer = tokio::time::timeout(ASK_TIMEOUT, client.get_cluster_status(request)).await;
    let told = from_admin(answer.ok()?.ok()?.into_inner().topology?);
    told.check().is_ok().then_some(told)
}

/// The newest of what the configuration says and what the node has kept.
fn known(config: &Config) -> anyhow::Result<Topology> {
    let configured = of_config(config);
    let Some(mut kept) = load(&config.data_dir)? else { return Ok(configured) };
    follow_namespace(&mut kept, &configured);
    if kept.generation == configured.generation && !kept.differences(&configured).is_empty() {
        let error = kept.refuse_other(&configured);
        tracing::warn!(%error, "ignoring the node list in the configuration");
    }
    Ok(if kept.generation >= configured.generation { kept } else { configured })
}

/// Rewrites the stored addresses if the volumes were moved to another Kubernetes namespace. All nodes do the same, so
/// the generation stays.
fn follow_namespace(stored: &mut Topology, configured: &Topology) {
    /// Splits `pod.service.namespace.svc:port`.
    fn parts(address: &str) -> Option<(&str, &str, &str)> {
        let (host, port) = address.rsplit_once(".svc:")?;
        host.rsplit_once('.').map(|(pod, namespace)| (pod, namespace, port))
    }
    let moved = configured.nodes.iter().find_map(|peer| {
        let (old, new) = (parts(&stored.node(peer.id)?.address)?, parts(&peer.address)?);
        (old.0 == new.0 && old.1 != new.1).then(|| (format!(".{}.svc:", old.1), format!(".{}.svc:", new.1)))
    });
    let Some((old, new)) = moved else { return };
    for address in stored.nodes.iter_mut().flat_map(|peer| [&mut peer.address, &mut peer.admin]) {
        *address = address.replace(&old, &new);
    }
}

fn load(dir: &Path) -> anyhow::Result<Option<Topology>> {
    let path = dir.join(FILE);
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error).with_context(|| format!("failed to read {}", path.display())),
    };
    let kept: TopologyFile =
        serde_yaml::from_str(&text).with_context(|| format!("failed to parse {}", path.display()))?;
    anyhow::ensure!(
        kept.version == VERSION,
        "{} has version {}, and this mailnode supports version {VERSION}; run the version that wrote it",
        path.display(),
        kept.version
    );
    let node = |node: KeptNode| Peer {
        id: node.node,
        address: node.address,
        admin: node.admin,
        zone: node.zone,
        leaving: node.leaving,
    };
    let topology = Topology {
        generation: kept.generation,
        founders: kept.founders,
        nodes: kept.nodes.into_iter().map(node).collect(),
    };
    topology.check().with_context(|| format!("in {}", path.display()))?;
    Ok(Some(topology))
}

/// Writes it, so that the file is the old or the new one whatever happens.
fn save(dir: &Path, topology: &Topology) -> io::Result<()> {
    let node = |peer: &Peer| KeptNode {
        node: peer.id,
        address: peer.address.clone(),
        admin: peer.admin.clone(),
        zone: peer.zone.clone(),
        leaving: peer.leaving,
    };
    let kept = TopologyFile {
        version: VERSION,
        generation: topology.generation,
        founders: topology.founders.clone(),
        nodes: topology.nodes.iter().map(node).collect(),
    };
    let text = serde_yaml::to_string(&kept).map_err(io::Error::other)?;
    let new = dir.join(format!("{FILE}.new"));
    let mut file = File::create(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, dir.join(FILE))?;
    File::open(dir)?.sync_all()
}

/// Keeps every topology that consensus takes up, until cancelled.
pub async fn keep(consensus: Consensus, dir: PathBuf, stop: CancellationToken) {
    let mut changes = consensus.watch_topology();
    loop {
        let topology = changes.borrow_and_update().clone();
        let to = dir.clone();
        let saved = tokio::task::spawn_blocking(move || save(&to, &topology)).await;
        if let Err(error) = saved.unwrap_or_else(|error| Err(io::Error::other(error))) {
            // The other nodes tell it again after a restart.
            tracing::error!(%error, "failed to save the topology");
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = changes.changed() => if changed.is_err() { return },
        }
    }
}

/// Takes up newer topologies from the configuration file, until cancelled.
pub async fn watch_file(consensus: Consensus, path: PathBuf, node: u64, stop: CancellationToken) {
    let mut seen = modified(&path);
    while stop.run_until_cancelled(coarse_sleep(FILE_INTERVAL)).await.is_some() {
        let now = modified(&path);
        if now == seen {
            continue;
        }
        seen = now;
        let topology = match Config::load(&path, Some(node)) {
            Ok(config) => of_config(&config),
            Err(error) => {
                tracing::warn!(%error, "the changed configuration cannot be read");
                continue;
            }
        };
        if let Err(error) = consensus.reconfigure(topology) {
            tracing::warn!(%error, "the changed configuration was not applied");
        }
    }
}

fn modified(path: &Path) -> Option<std::time::SystemTime> {
    fs::metadata(path).and_then(|metadata| metadata.modified()).ok()
}

/// From the admin API.
pub fn from_admin(topology: admin::Topology) -> Topology {
    let node = |node: admin::TopologyNode| Peer {
        id: node.node,
        address: node.address,
        admin: node.admin,
        zone: node.zone,
        leaving: node.leaving,
    };
    Topology {
        generation: topology.generation,
        founders: topology.founders,
        nodes: topology.nodes.into_iter().map(node).collect(),
    }
}

/// For the admin API.
pub fn to_admin(topology: &Topology) -> admin::Topology {
    let node = |peer: &Peer| admin::TopologyNode {
        node: peer.id,
        address: peer.address.clone(),
        admin: peer.admin.clone(),
        zone: peer.zone.clone(),
        leaving: peer.leaving,
    };
    admin::Topology {
        generation: topology.generation,
        founders: topology.founders.clone(),
        nodes: topology.nodes.iter().map(node).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_addresses_follow_the_volumes_to_another_namespace() {
        let topology = |nodes: u64, service: &str| {
            let peer = |id: u64| Peer {
                admin: format!("mail-{id}.{service}.svc:2"),
                ..Peer::new(id, format!("mail-{id}.{service}.svc:1"))
            };
            Topology::from((0..nodes).map(peer).collect::<Vec<_>>())
        };
        let mut stored = topology(5, "mail-nodes.old");
        follow_namespace(&mut stored, &topology(3, "other-nodes.new"));
        assert_eq!(stored, topology(5, "mail-nodes.old"));
        follow_namespace(&mut stored, &topology(3, "mail-nodes.new"));
        assert_eq!(stored, topology(5, "mail-nodes.new"));
    }

    #[test]
    fn a_kept_topology_comes_back_and_one_of_another_version_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        assert!(load(dir.path()).unwrap().is_none());
        let mut topology = Topology::from(vec![Peer::new(0, "a:1"), Peer::new(1, "b:1")]);
        topology.generation = 4;
        topology.nodes[1].leaving = true;
        save(dir.path(), &topology).unwrap();
        assert_eq!(load(dir.path()).unwrap(), Some(topology));
        let text = fs::read_to_string(dir.path().join(FILE)).unwrap();
        fs::write(dir.path().join(FILE), text.replace("version: 1", "version: 2")).unwrap();
        assert!(load(dir.path()).unwrap_err().to_string().contains("version 2"));
    }
}
