//! Controls a cluster's continuous archive: configures each mailnode to ship the groups that it leads, and collects
//! their progress.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorumail_backup::RepositoryConfig;
use quorumail_client::admin::{AdminClient, AdminError};
use quorumail_proto::admin::{ArchiveRequest, ArchiveStatus};
use quorumail_store::Timestamp;

use crate::take::{now, wire};

/// The request that is sent to the mailnodes.
#[derive(Debug, Clone, Copy)]
pub enum Wish<'a> {
    /// Only report the status.
    Tell,
    /// Start or continue shipping.
    Start {
        /// The repository, which must exist.
        to: &'a RepositoryConfig,
        /// The longest delay between committing a command and shipping it.
        max_lag: Duration,
        /// The mailnodes stop unless the request is repeated within this time. With `None`, they ship until they exit.
        keep: Option<Duration>,
        /// The UID of the requesting BackupPolicy; empty for a manual request.
        policy: &'a str,
    },
    /// Stop shipping.
    Stop {
        /// Stops only the archive of the BackupPolicy with this UID. If empty, stops any archive.
        policy: &'a str,
    },
}

/// The combined archive status of all mailnodes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Archiving {
    /// Mailnodes that run the archive.
    pub running: u32,
    /// All mailnodes.
    pub nodes: u32,
    /// Groups that their leader is shipping.
    pub shipped: u32,
    /// All groups.
    pub groups: u32,
    /// Everything acknowledged up to this instant is in the repository. `None` unless that is known of every group.
    pub through: Option<Timestamp>,
    /// How long the oldest unshipped command has been waiting.
    pub lag: Duration,
    /// The UIDs of the BackupPolicies that the mailnodes ship for.
    pub policies: BTreeSet<String>,
    /// Messages about stalled shipping, and about mailnodes that did not respond.
    pub troubles: Vec<String>,
}

impl Archiving {
    /// Whether every group is shipped, and nothing is wrong.
    pub fn is_whole(&self) -> bool {
        self.troubles.is_empty() && self.shipped == self.groups && self.running == self.nodes
    }

    /// The age of the last instant that is known to be archived: how much would be lost with the cluster.
    pub fn age(&self) -> Option<Duration> {
        let millis = now().0.saturating_sub(self.through?.0);
        Some(Duration::from_millis(u64::try_from(millis).unwrap_or(0)))
    }
}

/// Sends the request to every mailnode, and combines their statuses. A node that does not respond is listed in
/// `troubles`.
///
/// # Errors
/// When no mailnode returns the cluster's status.
pub async fn archive(admin: &AdminClient, wish: Wish<'_>) -> Result<Archiving, AdminError> {
    let cluster = admin.cluster_status().await?;
    let groups = u32::try_from(cluster.groups.len()).unwrap_or(u32::MAX);
    let request = match wish {
        Wish::Tell => ArchiveRequest::default(),
        Wish::Stop { policy } => {
            ArchiveRequest { stop: true, policy: policy.to_owned(), ..Default::default() }
        }
        Wish::Start { to, max_lag, keep, policy } => ArchiveRequest {
            repository: Some(wire(to, to.limits.bytes_per_second.unwrap_or(0))),
            cluster: cluster.cluster,
            max_lag_seconds: seconds(max_lag),
            stop: false,
            keep_seconds: keep.map_or(0, seconds),
            policy: policy.to_owned(),
        },
    };
    let asked = (0..admin.nodes()).map(|node| {
        let request = request.clone();
        async move { (node, admin.archive(node, request).await) }
    });
    Ok(together(groups, futures::future::join_all(asked).await))
}

fn seconds(time: Duration) -> u32 {
    u32::try_from(time.as_secs()).unwrap_or(u32::MAX).max(1)
}

fn together(groups: u32, answers: Vec<(usize, Result<ArchiveStatus, AdminError>)>) -> Archiving {
    let nodes = u32::try_from(answers.len()).unwrap_or(u32::MAX);
    let mut all = Archiving { nodes, groups, ..Archiving::default() };
    // If two nodes both claim to lead a group, the one that is further ahead counts.
    let mut through: BTreeMap<u32, i64> = BTreeMap::new();
    for (node, answer) in answers {
        let status = match answer {
            Ok(status) => status,
            Err(error) => {
                all.troubles.push(format!("mailnode {node}: {error}"));
                continue;
            }
        };
        all.running += u32::from(status.running);
        all.policies.extend(Some(status.policy).filter(|policy| !policy.is_empty()));
        if !status.error.is_empty() {
            all.troubles.push(format!("mailnode {node}: {}", status.error));
        }
        for group in status.groups {
            all.lag = all.lag.max(Duration::from_millis(group.lag_ms));
            let known = through.entry(group.group).or_default();
            *known = group.through_unix_ms.max(*known);
            if !group.trouble.is_empty() {
                all.troubles.push(format!("group {} on mailnode {node}: {}", group.group, group.trouble));
            }
        }
    }
    all.shipped = u32::try_from(through.len()).unwrap_or(u32::MAX);
    let earliest = through.values().copied().min().filter(|at| *at > 0);
    all.through = earliest.filter(|_| all.shipped == groups).map(Timestamp);
    all
}

#[cfg(test)]
mod tests {
    use quorumail_proto::admin::ArchivedGroup;

    use super::*;

    fn status(groups: &[(u32, i64, u64, &str)]) -> Result<ArchiveStatus, AdminError> {
        let group = |&(group, through_unix_ms, lag_ms, trouble): &(u32, i64, u64, &str)| ArchivedGroup {
            group,
            through_unix_ms,
            lag_ms,
            next_index: 7,
            trouble: trouble.to_owned(),
        };
        let (groups, policy) = (groups.iter().map(group).collect(), "uid-1".to_owned());
        Ok(ArchiveStatus { running: true, groups, error: String::new(), policy })
    }

    #[test]
    fn what_is_surely_archived_is_what_the_last_group_is() {
        let all = together(
            3,
            vec![(0, status(&[(0, 90, 0, ""), (1, 50, 700, "")])), (1, status(&[(2, 80, 0, "")]))],
        );
        assert!(all.is_whole());
        assert_eq!((all.through, all.lag), (Some(Timestamp(50)), Duration::from_millis(700)));
        assert_eq!(all.policies, BTreeSet::from(["uid-1".to_owned()]));
    }

    #[test]
    fn a_group_that_nobody_ships_or_nothing_is_known_of_leaves_it_open() {
        let nobody = together(3, vec![(0, status(&[(0, 90, 0, ""), (1, 50, 0, "")])), (1, status(&[]))]);
        assert!(!nobody.is_whole() && nobody.through.is_none());
        let unknown = together(2, vec![(0, status(&[(0, 90, 0, ""), (1, 0, 0, "")]))]);
        assert!(unknown.is_whole() && unknown.through.is_none());
    }

    #[test]
    fn troubles_and_silent_mailnodes_are_named() {
        let silent = AdminError::Contract { node: "n1".to_owned(), message: "silent".to_owned() };
        let all = together(2, vec![(0, status(&[(0, 9, 0, ""), (1, 9, 0, "a gap")])), (1, Err(silent))]);
        assert!(!all.is_whole());
        assert!(
            all.troubles[0].contains("group 1") && all.troubles[1].contains("mailnode 1"),
            "{:?}",
            all.troubles
        );
    }
}
