//! A mailnode whose volume is refused. It is never ready, and has neither mail ports nor a peer port.

use std::sync::Arc;

use quorumail_config::Config;
use quorumail_net::{channels, identity::Role, tls::InternalTls};
use quorumail_opaque::async_impl;
use quorumail_proto::{
    admin::{
        ListProblemsRequest, ListProblemsResponse, NodeProblem,
        problems_server::{Problems, ProblemsServer},
    },
    message,
};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, service::Routes};

use super::OldVolumeService;
use crate::{http, metrics::Metrics, node::spawn};

/// Why the volume of `node` is refused. `forked` has the groups that went on without its last entries.
pub(crate) fn reason(node: u64, forked: &[u32]) -> String {
    let cause = match forked.iter().map(u32::to_string).collect::<Vec<_>>().join(", ") {
        none if none.is_empty() => "the cluster was recovered without this volume".to_owned(),
        groups => format!(
            "the history of groups {groups} has forked, and went on without this volume's last entries"
        ),
    };
    format!(
        "the volume is refused, because {cause}. It may hold acknowledged mail that the cluster lacks: run `quorumail \
         node salvage {node}` before you replace it. See docs/how-to/salvage.md"
    )
}

/// Serves the probes and the admin port until the process ends.
pub(crate) async fn serve(
    config: &Config,
    reason: String,
    (http, admin): (TcpListener, TcpListener),
    tls: &Arc<InternalTls>,
) -> anyhow::Error {
    tracing::error!(reason, "not serving mail");
    let (never, (_ready, is_ready)) = (CancellationToken::new(), watch::channel(Err(reason.clone())));
    spawn(
        "http",
        http::serve(http, is_ready, Arc::new(Metrics::default()), axum::Router::new(), never.clone()),
    );
    let (node, kind) = (config.node(), NodeProblem::REFUSED_VOLUME.to_owned());
    let problem = message!(NodeProblem { node, kind, message: reason.clone() });
    // Nodes and clients of every version then take this node for one that is down, and never for an empty one.
    let others = axum::Router::<()>::new()
        .fallback(move || async move { Status::unavailable(reason).into_http::<axum::body::Body>() });
    let routes = Routes::from(others).add_service(ProblemsServer::new(Refusal(problem)));
    let routes = routes.add_service(OldVolumeService::server(&config.data_dir));
    let callers = channels::incoming(admin, Arc::clone(tls), &[Role::Node, Role::Operator], never);
    let ended = channels::server().add_routes(routes).serve_with_incoming(callers).await;
    ended.map_or_else(anyhow::Error::new, |()| anyhow::anyhow!("the admin port was closed"))
}

struct Refusal(NodeProblem);

#[async_impl]
impl Problems for Refusal {
    async fn list_problems(
        &self,
        _: Request<ListProblemsRequest>,
    ) -> Result<Response<ListProblemsResponse>, Status> {
        Ok(Response::new(message!(ListProblemsResponse { problems: vec![self.0.clone()] })))
    }
}
