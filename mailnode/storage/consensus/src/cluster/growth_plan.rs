//! The coordinator's decisions about new partitions: pure functions from the layout and a survey to the next mark, or
//! to the reason for waiting.

use std::collections::BTreeMap;

use crate::cluster::layout::{GrowthMark, Layout};
use crate::cluster::placement::{self, Placement};
use crate::cluster::survey::Survey;
use crate::cluster::topology::Topology;
use crate::machine::{GroupId, NodeId};

/// Partitions founded at a time. It bounds the size of the layout, and the number of simultaneous elections.
const BATCH_PARTITIONS: u32 = 16;

/// Places the next batch. `settled` is the placement of the existing groups, once none of them moves any more.
pub(crate) fn place(
    layout: &Layout,
    topology: &Topology,
    survey: &Survey,
    settled: Option<&BTreeMap<GroupId, Placement>>,
    replicas: usize,
) -> Result<GrowthMark, String> {
    if let Some(node) = topology.staying().into_iter().find(|node| !survey.held.contains_key(node)) {
        return Err(format!("waiting for node {node}, which does not respond"));
    }
    let settled = settled.ok_or("waiting for the existing groups to have leaders and finish moving")?;
    let (first, last) = (layout.active + 1, layout.target.min(layout.active + BATCH_PARTITIONS));
    Ok(GrowthMark::Place { first, voters: placement::additional(topology, replicas, settled, first..=last) })
}

/// Starts or activates the batch that is being founded. `level` is the format level of the cluster.
pub(crate) fn advance(
    layout: &Layout,
    topology: &Topology,
    survey: &Survey,
    level: u32,
) -> Result<GrowthMark, String> {
    let first = layout.active + 1;
    if !layout.started {
        // A voter that misses the start can vote only after it has caught up from a leader. Waiting for all of them
        // lets the group survive the loss of a disk before its first election.
        let staying = topology.staying();
        for (group, voters) in layout.pending() {
            let founded = survey.proven(group);
            let missing: Vec<NodeId> =
                voters.iter().copied().filter(|node| !founded.contains(node)).collect();
            if missing.iter().any(|node| staying.contains(node)) || missing.len() * 2 >= voters.len() {
                return Err(format!("waiting for nodes {missing:?} to create partition {}", group.0));
            }
        }
        return Ok(GrowthMark::Start { first });
    }
    // A leader that has applied the level mark has had a quorum.
    let is_usable = |group: GroupId| survey.led.get(&group).is_some_and(|(_, led)| led.level >= level);
    match layout.pending().find(|(group, _)| !is_usable(*group)) {
        Some((group, _)) => Err(format!("waiting for partition {} to have a quorum", group.0)),
        None => Ok(GrowthMark::Activate { first }),
    }
}

#[cfg(test)]
mod tests {
    use quorumail_proto::peer::Led;

    use super::*;
    use crate::cluster::topology::Peer;

    const NEW: GroupId = GroupId(2);

    fn topology() -> Topology {
        Topology::from((0..3).map(|id| Peer::new(id, "")).collect::<Vec<_>>())
    }

    fn survey(responding: &[NodeId]) -> Survey {
        let held = responding.iter().map(|node| (*node, BTreeMap::from([(NEW, true)]))).collect();
        Survey { held, ..Survey::default() }
    }

    fn requested(target: u32) -> Layout {
        Layout::after(None, GrowthMark::Request { initial: 1, target }).unwrap()
    }

    fn placed() -> Layout {
        Layout::after(Some(&requested(2)), GrowthMark::Place { first: 2, voters: vec![vec![0, 1, 2]] })
            .unwrap()
    }

    #[test]
    fn a_bounded_batch_is_placed_once_all_nodes_respond_and_nothing_moves() {
        let (layout, settled) = (requested(100), placement::founding(&topology(), 1, 3));
        let next = |nodes: &[NodeId], settled| place(&layout, &topology(), &survey(nodes), settled, 3);
        assert!(next(&[0, 2], Some(&settled)).unwrap_err().contains("node 1"));
        assert!(next(&[0, 1, 2], None).unwrap_err().contains("finish moving"));
        let voters = vec![vec![0, 1, 2]; BATCH_PARTITIONS as usize];
        assert_eq!(next(&[0, 1, 2], Some(&settled)), Ok(GrowthMark::Place { first: 2, voters }));
    }

    #[test]
    fn elections_start_once_all_voters_are_founded_except_a_minority_that_is_leaving() {
        let mut topology = topology();
        let start = Ok(GrowthMark::Start { first: 2 });
        assert_eq!(advance(&placed(), &topology, &survey(&[0, 1, 2]), 3), start);
        assert!(advance(&placed(), &topology, &survey(&[0, 1]), 3).is_err());
        (topology.nodes[1].leaving, topology.nodes[2].leaving) = (true, true);
        assert_eq!(advance(&placed(), &topology, &survey(&[0, 1]), 3), start);
        assert!(advance(&placed(), &topology, &survey(&[0]), 3).is_err());
    }

    #[test]
    fn a_partition_is_activated_once_it_has_a_leader_at_the_level_of_the_cluster() {
        let layout = Layout::after(Some(&placed()), GrowthMark::Start { first: 2 }).unwrap();
        let mut survey = survey(&[0, 1]);
        assert!(advance(&layout, &topology(), &survey, 3).is_err());
        survey.led.insert(NEW, (0, Led { level: 1, ..Led::default() }));
        assert!(advance(&layout, &topology(), &survey, 3).is_err());
        survey.led.insert(NEW, (0, Led { level: 3, ..Led::default() }));
        assert_eq!(advance(&layout, &topology(), &survey, 3), Ok(GrowthMark::Activate { first: 2 }));
    }
}
