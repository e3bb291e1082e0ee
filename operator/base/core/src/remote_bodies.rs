//! The mail that a cluster reads from its backup repository, from the statuses of its nodes.

use quorumail_proto::admin::RemoteStatus;

/// The combined status of the nodes. Bytes count each replica.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RemoteSummary {
    /// Whether every node responded with valid figures.
    pub is_counted: bool,
    /// Bytes that are not on the volumes.
    pub remote_bytes: u64,
    /// The part of them that is still to be copied back.
    pub pending_bytes: u64,
    /// Bytes copied back since the nodes started.
    pub copied_bytes: u64,
    /// The reason and the message of a node that cannot fetch or copy bodies.
    pub problem: Option<(String, String)>,
    repositories: Vec<String>,
}

impl RemoteSummary {
    /// Combines the responses of all nodes.
    pub fn of<E>(responses: &[Result<RemoteStatus, E>]) -> Self {
        let nodes = || responses.iter().flatten();
        let failing = nodes().find(|node| !node.reason.is_empty());
        Self {
            is_counted: !responses.is_empty()
                && nodes().filter(|node| node.counted).count() == responses.len(),
            remote_bytes: nodes().map(|node| node.remote_bytes).sum(),
            pending_bytes: nodes().map(|node| node.pending_bytes).sum(),
            copied_bytes: nodes().map(|node| node.copied_bytes).sum(),
            problem: failing.map(|node| (node.reason.clone(), node.message.clone())),
            repositories: nodes().flat_map(|node| node.repositories.clone()).collect(),
        }
    }

    /// Whether the repository with this id may hold mail that a node lacks.
    pub fn may_need(&self, repository: &str) -> bool {
        !self.is_counted || (self.remote_bytes > 0 && self.repositories.iter().any(|id| id == repository))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repository_is_needed_until_every_node_reports_otherwise() {
        let node = |counted, remote_bytes| -> Result<RemoteStatus, ()> {
            Ok(RemoteStatus {
                counted,
                remote_bytes,
                repositories: vec!["a".to_owned()],
                ..Default::default()
            })
        };
        for (other, needed) in [
            (node(true, 0), [false, false]),
            (node(true, 1), [true, false]),
            (node(false, 0), [true, true]),
            (Err(()), [true, true]),
        ] {
            let summary = RemoteSummary::of(&[node(true, 0), other]);
            assert_eq!(["a", "b"].map(|id| summary.may_need(id)), needed);
        }
    }
}
