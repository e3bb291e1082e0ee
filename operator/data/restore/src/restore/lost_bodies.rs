//! Repairs the messages that the cluster lists but that a mailnode cannot read, from a backup or an old volume.
//!
//! A restore or a salvage takes such a message for present, and so would not add it. The bodies are matched by their
//! hashes, because their ids change with a move and repeat after a fork.

use std::collections::{HashMap, HashSet};

use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::{admin::RepairBodyRequest, message};
use quorumail_store::{BodyHash, BodyId, Store, StoreError};
use tonic::Code;

use super::{RestoreError, Tally, retry::with_retries, walk::read};

/// The group and id of a body in the source.
type Place = (u32, BodyId);

/// A body in one replica.
struct Replica {
    node: usize,
    group: u32,
    body: u64,
}

/// The lost bodies that a source has.
pub(super) struct Repairs<'a> {
    admin: &'a AdminClient,
    source: &'a Store,
    /// Each with the replicas that lack it.
    bodies: Vec<(Place, Vec<Replica>)>,
}

impl<'a> Repairs<'a> {
    /// Asks the reachable mailnodes. The others later get the bodies from those.
    pub(super) async fn find(
        admin: &'a AdminClient,
        source: &'a Store,
        tally: &Tally<'_>,
    ) -> Result<Self, RestoreError> {
        let status = with_retries("the cluster's status", || admin.cluster_status()).await?;
        let mut lost: HashMap<BodyHash, Vec<Replica>> = HashMap::new();
        for node in status.nodes.iter().filter(|report| report.reachable).map(|report| report.node as usize) {
            let listed = match admin.lost_bodies(node).await {
                Ok(listed) => listed,
                Err(AdminError::Refused { code: Code::Unimplemented, .. }) => continue,
                Err(error) => {
                    tracing::warn!(node, %error, "a mailnode was not asked for its unreadable messages");
                    continue;
                }
            };
            if listed.has_more {
                tally.problem(format!(
                    "mailnode {node} has too many unreadable messages for one run; repeat it"
                ));
            }
            for one in listed.bodies {
                let Ok(hash) = one.hash.as_slice().try_into() else { continue };
                lost.entry(BodyHash(hash)).or_default().push(Replica {
                    node,
                    group: one.group,
                    body: one.body,
                });
            }
        }
        let wanted = lost.keys().copied().collect();
        let found = read(source, move |source| locate(source, wanted)).await?;
        let bodies =
            found.into_iter().filter_map(|(hash, place)| Some((place, lost.remove(&hash)?))).collect();
        Ok(Self { admin, source, bodies })
    }

    /// The number of bodies.
    pub(super) fn count(&self) -> u64 {
        self.bodies.len() as u64
    }

    /// Returns the number of repaired bodies. Each of the others is a problem.
    pub(super) async fn apply(self, tally: &Tally<'_>) -> u64 {
        let mut repaired = 0;
        for (place, replicas) in &self.bodies {
            match self.repair(*place, replicas).await {
                Ok(()) => repaired += 1,
                Err(reason) => tally.problem(format!("an unreadable message was not repaired: {reason}")),
            }
        }
        if repaired > 0 {
            tracing::warn!(repaired, "repaired messages that the cluster listed but could not read");
        }
        repaired
    }

    async fn repair(&self, (group, id): Place, replicas: &[Replica]) -> Result<(), String> {
        let content = read(self.source, move |source| source.body(group, id)).await;
        let content =
            content.map_err(|error| error.to_string())?.ok_or("the source keeps it in cold storage")?;
        for &Replica { node, group, body } in replicas {
            let request = message!(RepairBodyRequest { group, body, content: content.clone().into() });
            self.admin.repair_body(node, request).await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }
}

/// One body for each of the wanted hashes that the source has.
fn locate(source: &Store, mut wanted: HashSet<BodyHash>) -> Result<Vec<(BodyHash, Place)>, StoreError> {
    let mut found = Vec::new();
    for group in source.group_numbers() {
        let mut next = Some(BodyId(0));
        while let Some(from) = next.filter(|_| !wanted.is_empty()) {
            let page = source.body_hashes(group, from)?;
            next = page.next;
            for (id, _, hash) in page.bodies {
                found.extend(hash.filter(|hash| wanted.remove(hash)).map(|hash| (hash, (group, id))));
            }
        }
    }
    Ok(found)
}
