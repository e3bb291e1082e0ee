//! One round of checks of the components: their ports, the cluster's quorum, and the latest mail probes.
//!
//! The texts name no host or node, because a tenant's staff read them too.

use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

use futures::future::{join_all, select_ok};
use jiff::{SignedDuration, Timestamp};
use quorumail_crds::mailincident::Component;
use quorumail_proto::admin::{ClusterStatus, GroupStatus};
use rustls::{ClientConfig, pki_types::ServerName};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::TlsConnector;

use crate::{
    Desk,
    platform::{self, Endpoints, ProbeResult, Service},
    webmail,
};

/// A probe result that is older says nothing about the present.
const PROBE_MAX_AGE: SignedDuration = SignedDuration::from_mins(15);
/// The components that every cluster offers, and that the mail probes try.
const MAIL: [Component; 3] = [Component::Receiving, Component::Sending, Component::Reading];

/// The results of one round.
#[derive(Debug, Clone, Default)]
pub(super) struct Round {
    /// For each component that has a port: whether any of its addresses answers, or why not.
    pub(super) ports: Vec<(Component, Result<(), String>)>,
    /// Whether every partition has a majority of its replicas; `None` if no mailnode reports it.
    pub(super) quorum: Option<bool>,
    /// Whether every partition has a leader.
    pub(super) has_leaders: bool,
    /// The latest probe of each domain.
    pub(super) probes: Vec<ProbeResult>,
}

/// Why a component does not work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    /// A sentence for staff.
    pub(super) text: String,
    /// For a probe, how often it has failed in a row. A probe's result is seen in several rounds.
    pub(super) probe_failures: Option<u32>,
}

impl Round {
    /// Runs the checks concurrently, for at most `limit`.
    pub(super) async fn run(desk: &Desk, limit: Duration) -> Self {
        let ports = async {
            match timeout(limit, desk.platform.endpoints()).await {
                Ok(Ok(endpoints)) => ports(&endpoints, limit).await,
                _ => Vec::new(),
            }
        };
        let (ports, status, probes) = tokio::join!(ports, status(desk, limit / 2), desk.platform.probe());
        let (mut probes, now) = (probes.unwrap_or_default(), Timestamp::now());
        probes.retain(|probe| now.duration_since(probe.at) < PROBE_MAX_AGE);
        Self {
            ports,
            quorum: status.as_ref().map(has_quorum),
            has_leaders: status
                .is_some_and(|status| status.groups.iter().all(|group| group.leader.is_some())),
            probes,
        }
    }

    /// What is wrong with a component; `None` if nothing was observed. A closed port counts only if it is in `reached`.
    pub(super) fn faults(&self, component: Component, reached: &BTreeSet<Component>) -> Option<Vec<Fault>> {
        let mut results: Vec<Option<Fault>> = Vec::new();
        let fault = |text: String| Fault { text, probe_failures: None };
        match self.ports.iter().find(|(one, _)| *one == component) {
            Some((_, Ok(()))) => results.push(None),
            Some((_, Err(why))) if reached.contains(&component) => {
                results.push(Some(fault(format!("{} does not answer: {why}.", protocol(component)))));
            }
            _ => {}
        }
        if MAIL.contains(&component) || !results.is_empty() {
            let no_quorum = || fault("The mail cluster has no quorum.".to_owned());
            results.extend(self.quorum.map(|has_quorum| (!has_quorum).then(no_quorum)));
        }
        if MAIL.contains(&component) {
            results.extend((!self.probes.is_empty()).then(|| self.probe_fault(component)));
        }
        (!results.is_empty()).then(|| results.into_iter().flatten().collect())
    }

    /// A component fails if it does for at least half of the domains.
    fn probe_fault(&self, component: Component) -> Option<Fault> {
        let probed = match component {
            Component::Receiving => platform::Component::Receiving,
            Component::Sending => platform::Component::Sending,
            Component::Reading => platform::Component::Reading,
            Component::Web => return None,
        };
        let mut failed: Vec<_> = self.probes.iter().filter(|probe| probe.failed.contains(&probed)).collect();
        failed.sort_by_key(|probe| std::cmp::Reverse(probe.failures));
        let median = failed.get(self.probes.len().div_ceil(2).checked_sub(1)?)?;
        let text = format!("The probe of {} fails: {}.", median.domain, median.message);
        Some(Fault { text, probe_failures: Some(median.failures) })
    }

    /// The distinct faults of all components, as sentences.
    pub(super) fn problems(&self, reached: &BTreeSet<Component>) -> Vec<String> {
        let faults = Component::ALL.into_iter().filter_map(|one| self.faults(one, reached)).flatten();
        faults.map(|fault| fault.text).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

pub(super) fn protocol(component: Component) -> &'static str {
    match component {
        Component::Receiving => "SMTP",
        Component::Sending => "Submission",
        Component::Reading => "IMAP",
        Component::Web => "Webmail",
    }
}

/// The cluster's status. Takes at most twice `limit`.
async fn status(desk: &Desk, limit: Duration) -> Option<ClusterStatus> {
    let mut status = timeout(limit, desk.admin.cluster_status_soon()).await.ok()?.ok()?;
    if !has_quorum(&status) {
        // The node that answered may itself be the one that is cut off, or the others may only be slow.
        let missing = status.nodes.iter_mut().filter(|node| !node.reachable);
        join_all(missing.map(|node| async move {
            let own = timeout(limit, desk.admin.node_status(node.node as usize)).await;
            node.reachable = own.is_ok_and(|own| own.is_ok_and(|own| own.ready));
        }))
        .await;
    }
    (!status.groups.is_empty()).then_some(status)
}

fn has_quorum(status: &ClusterStatus) -> bool {
    let is_reachable = |voter: &&u64| status.nodes.iter().any(|node| node.node == **voter && node.reachable);
    let has_majority =
        |group: &GroupStatus| 2 * group.voters.iter().filter(is_reachable).count() > group.voters.len();
    status.groups.iter().all(|group| group.voters.is_empty() || has_majority(group))
}

async fn ports(endpoints: &Endpoints, limit: Duration) -> Vec<(Component, Result<(), String>)> {
    let tls = &TlsConnector::from(Arc::new(endpoints.tls()));
    let services = [&endpoints.smtp, &endpoints.submission, &endpoints.imaps, &endpoints.https];
    let offered = Component::ALL.into_iter().zip(services).filter(|(_, services)| !services.is_empty());
    let mut checks = Vec::new();
    for (component, services) in offered {
        let attempts: Vec<_> =
            services.iter().map(|service| Box::pin(greet(component, service, tls))).collect();
        checks.push(async move {
            let result = match timeout(limit, select_ok(attempts)).await {
                Ok(result) => result.map(drop).map_err(|error| error.to_string()),
                Err(_) => Err("timed out".to_owned()),
            };
            (component, result)
        });
    }
    join_all(checks).await
}

/// Connects, and checks how the server's first line begins.
async fn greet(component: Component, service: &Service, tls: &TlsConnector) -> io::Result<()> {
    if component == Component::Web {
        return webmail::probe(service, ClientConfig::clone(tls.config())).await.map_err(io::Error::other);
    }
    let stream = TcpStream::connect((service.host.as_str(), service.port)).await?;
    if matches!(component, Component::Receiving | Component::Sending) {
        return exchange(stream, "QUIT\r\n", "220").await;
    }
    let name = ServerName::try_from(service.name.clone()).map_err(io::Error::other)?;
    exchange(tls.connect(name, stream).await?, "a LOGOUT\r\n", "* OK").await
}

/// Sends `command` after the server's first line, and reads to the end so that the connection closes cleanly.
async fn exchange(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    command: &str,
    expected: &str,
) -> io::Result<()> {
    let mut first = vec![0; expected.len()];
    stream.read_exact(&mut first).await?;
    if first != expected.as_bytes() {
        return Err(io::Error::other("the server refused the connection in its greeting"));
    }
    let close = async {
        stream.write_all(command.as_bytes()).await?;
        stream.flush().await?;
        tokio::io::copy(&mut stream.take(4096), &mut tokio::io::sink()).await
    };
    let _ = timeout(Duration::from_millis(200), close).await;
    Ok(())
}
