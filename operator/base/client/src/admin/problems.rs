//! Asks the mailnodes for their faults, and steers other calls away from a node that is not ready.

use std::{sync::atomic::Ordering, time::Duration};

use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use quorumail_opaque::boxed;
use quorumail_proto::admin::{
    ClusterStatus, GetClusterStatusRequest, ListProblemsRequest, NodeProblem, NodeReport,
    problems_client::ProblemsClient,
};
use tonic::Code;

use super::{AdminClient, AdminError, READ_DEADLINE, SOON, timed};

/// A node answers from memory.
const PROBLEMS_DEADLINE: Duration = Duration::from_secs(2);

/// The faults that the mailnodes have noticed.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct NodeProblems {
    /// In the order of the nodes.
    pub reported: Vec<NodeProblem>,
    /// Why nodes could not be asked, although their peers reach them.
    pub failures: Vec<String>,
}

fn report(status: &ClusterStatus, node: usize) -> Option<&NodeReport> {
    status.nodes.iter().find(|report| report.node == node as u64)
}

impl AdminClient {
    /// Asks each node that is reachable according to `status`. Mailnodes before version 0.5.0 report no problems. The
    /// others are asked briefly whether their volume is refused, because their peers take such a node for down.
    #[boxed]
    pub async fn node_problems(&self, status: &ClusterStatus) -> NodeProblems {
        let mut calls = Vec::new();
        for (number, node) in self.nodes.iter().enumerate() {
            let Some(is_reachable) = report(status, number).map(|report| report.reachable) else { continue };
            let mut client = ProblemsClient::new(node.channel.clone());
            let deadline = if is_reachable { PROBLEMS_DEADLINE } else { SOON };
            let call = self.one(number, deadline, move |_, deadline| async move {
                client.list_problems(timed(ListProblemsRequest::default(), deadline)).await
            });
            calls.push(async move { (is_reachable, call.await) });
        }
        let mut all = NodeProblems::default();
        for (is_reachable, answer) in join_all(calls).await {
            match answer {
                Ok(answer) if !is_reachable => {
                    all.reported.extend(answer.problems.into_iter().filter(NodeProblem::is_refused_volume));
                }
                Err(_) if !is_reachable => {}
                Ok(answer) => all.reported.extend(answer.problems),
                Err(AdminError::Refused { code: Code::Unimplemented, .. }) => {}
                Err(AdminError::Unreachable(why)) => all.failures.push(why),
                Err(error) => all.failures.push(error.to_string()),
            }
        }
        all
    }

    /// Returns the `status` that `node` has reported, unless that node is not ready and another one is. A node with
    /// broken links would report its healthy peers as down. Later calls go to the ready node first.
    #[boxed]
    pub(super) async fn second_opinion(
        &self,
        node: usize,
        status: ClusterStatus,
        request: GetClusterStatusRequest,
    ) -> ClusterStatus {
        if report(&status, node).and_then(|own| own.status.as_ref()).is_none_or(|own| own.ready) {
            return status;
        }
        let Ok(Some(ready)) = tokio::time::timeout(SOON, self.first_ready()).await else { return status };
        self.preferred.store(ready, Ordering::Relaxed);
        let answer = self.one(ready, READ_DEADLINE, move |mut node, deadline| async move {
            node.get_cluster_status(timed(request, deadline)).await
        });
        answer.await.unwrap_or(status)
    }

    #[boxed]
    async fn first_ready(&self) -> Option<usize> {
        let mut answers = FuturesUnordered::new();
        for node in 0..self.nodes.len() {
            answers
                .push(async move { self.node_status(node).await.is_ok_and(|own| own.ready).then_some(node) });
        }
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    }
}
