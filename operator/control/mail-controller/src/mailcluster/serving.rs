//! Checks that clients reach the mailnodes through the Service. What the mailnodes report of themselves does not show
//! that.
//!
//! The Service must have a ready endpoint, and pass an SMTP dialogue. A NetworkPolicy or a service mesh may keep the
//! operator out while mail flows, so a failed dialogue counts only if every endpoint passes it when called directly.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    net::{IpAddr, SocketAddr},
    time::{Duration, Instant},
};

use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::{core::v1::Pod, discovery::v1::EndpointSlice};
use kube::{Api, ResourceExt as _, api::ListParams};
use parking_lot::Mutex;
use quorumail_core::{mailnode_config::port, names::client_host};
use quorumail_crds::{
    MailCluster, MailClusterStatus,
    condition::{find, kind, reason},
    mailcluster::PublicPort,
};
use tokio::{
    io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpStream,
    time::{sleep, timeout},
};

use super::{
    Error, LOOK, UNREADY_TIMEOUT, failed,
    standby_status::StatusEditor,
    status::{Observation, lost_volumes, reported, unready},
};
use crate::runtime::{context::Context, pod_problems};

/// With the PROXY protocol, a client in a trusted network that sends no header is greeted after 3 s.
const DIALOGUE_TIMEOUT: Duration = Duration::from_secs(6);
/// The number and interval of the attempts. Each Kubernetes node learns of a changed endpoint with a delay.
const ATTEMPTS: u32 = 4;
const ATTEMPT_INTERVAL: Duration = Duration::from_secs(1);
/// How long the result of a dialogue is reused. Updates reconcile every second.
const DIALOGUE_INTERVAL: Duration = Duration::from_secs(25);
/// The same if the operator reaches no pod, which takes two timeouts to find out.
const BLOCKED_INTERVAL: Duration = Duration::from_secs(120);
/// The most bytes that are read in one dialogue.
const MAX_REPLY_BYTES: u64 = 16 << 10;

/// Whether mail passes through the Service.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Verdict {
    /// It does, with the evidence.
    Serves(String),
    /// The operator cannot tell, because it does not reach the address.
    Unchecked(String),
    /// It does not, with the cause.
    Fails(String),
}

/// The verdict of the last dialogue, by the UID of the MailCluster, and until when it is reused.
#[derive(Debug, Default)]
pub(super) struct Dialogues(Mutex<HashMap<String, (Instant, Verdict)>>);

impl Dialogues {
    fn recent(&self, uid: &str) -> Option<Verdict> {
        let (mut all, now) = (self.0.lock(), Instant::now());
        all.retain(|_, (until, _)| *until > now);
        all.get(uid).map(|(_, verdict)| verdict.clone())
    }

    fn keep(&self, uid: String, verdict: Verdict, interval: Duration) -> Verdict {
        self.0.lock().insert(uid, (Instant::now() + interval, verdict.clone()));
        verdict
    }
}

pub(super) fn is_ready(status: &MailClusterStatus) -> bool {
    find(&status.conditions, kind::READY).is_some_and(|ready| ready.status == "True")
}

/// Confirms or revokes a condition Ready that is True according to the mailnodes.
pub(super) async fn confirm(
    status: &mut MailClusterStatus,
    cluster: &MailCluster,
    context: &Context,
    seen: &Observation,
    dialogues: &Dialogues,
) -> Result<(), Error> {
    if !is_ready(status) {
        return Ok(());
    }
    let (was_ready, begun) = (cluster.status.as_ref().is_some_and(is_ready), Instant::now());
    let mut addresses = endpoints(cluster, context, &seen.pods).await?;
    // After an election, the pods' readiness follows the mailnodes' by one probe.
    while addresses.is_empty() && was_ready && begun.elapsed() < UNREADY_TIMEOUT {
        sleep(LOOK).await;
        addresses = endpoints(cluster, context, &seen.pods).await?;
    }
    let name = cluster.name_any();
    let recent = dialogues.recent(&cluster.uid().unwrap_or_default()).filter(|_| was_ready);
    let verdict = match recent {
        _ if addresses.is_empty() => {
            // A survivor that has restarted still names the last leaders, so the cluster seems to have a majority.
            let loss = reported(seen).map(lost_volumes).unwrap_or_default();
            Verdict::Fails(format!(
                "Service {name} has no mailnode as a ready endpoint{loss}{}",
                unready(seen)
            ))
        }
        _ if context.settings.no_probes => Verdict::Serves(format!("Service {name} has ready endpoints")),
        Some(verdict) => verdict,
        None => converse(cluster, context, &addresses, dialogues).await,
    };
    amend(status, cluster, verdict, Timestamp::now());
    Ok(())
}

fn amend(status: &mut MailClusterStatus, cluster: &MailCluster, verdict: Verdict, now: Timestamp) {
    let mut editor = StatusEditor { status, cluster, now };
    match verdict {
        Verdict::Serves(evidence) => editor.append(kind::READY, &evidence),
        Verdict::Unchecked(address) => {
            let text =
                format!("the Service has ready endpoints, but the operator cannot check SMTP at {address}");
            editor.append(kind::READY, &text);
            if find(&editor.status.conditions, kind::DEGRADED).is_some_and(|found| found.status == "False") {
                let text = format!(
                    "{text}, so clients may be kept out too; let NetworkPolicies and service meshes admit the \
                     operator to that port"
                );
                editor.set(kind::DEGRADED, None, reason::SERVICE_NOT_READY, &text);
            }
        }
        // Without Stalled: every new cluster passes through this state.
        Verdict::Fails(cause) => editor.set(kind::READY, Some(false), reason::SERVICE_NOT_READY, &cause),
    }
}

/// The addresses of the mailnodes that the Service routes to.
async fn endpoints(cluster: &MailCluster, context: &Context, pods: &[Pod]) -> Result<Vec<IpAddr>, Error> {
    let name = cluster.name_any();
    let slices: Api<EndpointSlice> =
        Api::namespaced(context.client.clone(), &cluster.namespace().unwrap_or_default());
    let params = ListParams::default().labels(&format!("kubernetes.io/service-name={name}"));
    match slices.list(&params).await {
        Ok(found) => Ok(ready_endpoints(&found.items, pods)),
        // The operator was upgraded without its RBAC rules.
        Err(kube::Error::Api(status)) if status.code == 403 => {
            let ready = pods.iter().filter(|pod| pod_problems::is_ready(pod));
            Ok(ready.filter_map(|pod| pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok()).collect())
        }
        Err(error) => Err(failed("list the endpoints of Service", name)(error)),
    }
}

/// One address of each of `pods` that is a ready endpoint. With two IP families, it is the IPv4 address.
fn ready_endpoints(slices: &[EndpointSlice], pods: &[Pod]) -> Vec<IpAddr> {
    let mut found: BTreeMap<String, IpAddr> = BTreeMap::new();
    for endpoint in slices.iter().flat_map(|slice| &slice.endpoints) {
        // The API defines an absent `ready` as true.
        let is_ready = endpoint.conditions.as_ref().and_then(|conditions| conditions.ready) != Some(false);
        if let Some(name) = endpoint.target_ref.as_ref().and_then(|target| target.name.clone())
            && let Some(address) = endpoint.addresses.first().and_then(|text| text.parse::<IpAddr>().ok())
            && is_ready
            && pods.iter().any(|pod| pod.name_any() == name)
        {
            found.entry(name).and_modify(|known| *known = address.min(*known)).or_insert(address);
        }
    }
    found.into_values().collect()
}

/// Holds the dialogue through the Service and, if that fails, with each endpoint.
async fn converse(
    cluster: &MailCluster,
    context: &Context,
    addresses: &[IpAddr],
    dialogues: &Dialogues,
) -> Verdict {
    let (public, listener) = match context.settings.no_incoming_probes {
        true => (PublicPort::Submission, port::SUBMISSION),
        false => (PublicPort::Smtp, port::SMTP),
    };
    let service = format!("{}:{}", client_host(cluster, public), public.number());
    let uid = cluster.uid().unwrap_or_default();
    let unchecked = Verdict::Unchecked(service.clone());
    let mut attempt = 0;
    loop {
        let Err(error) = dialogue(service.clone()).await else {
            return dialogues.keep(
                uid,
                Verdict::Serves(format!("{service} answers SMTP")),
                DIALOGUE_INTERVAL,
            );
        };
        let mut direct = Vec::new();
        for address in addresses {
            direct.push(dialogue(SocketAddr::new(*address, listener).to_string()));
        }
        let results = join_all(direct).await;
        let passed = results.iter().filter(|result| result.is_ok()).count();
        attempt += 1;
        if passed == 0 && results.iter().filter_map(|result| result.as_ref().err()).all(is_timeout) {
            return dialogues.keep(uid, unchecked, BLOCKED_INTERVAL);
        }
        if attempt < ATTEMPTS {
            sleep(ATTEMPT_INTERVAL).await;
        } else if passed < addresses.len() {
            return dialogues.keep(uid, unchecked, DIALOGUE_INTERVAL);
        } else {
            return Verdict::Fails(format!(
                "the mailnodes answer SMTP, but not through {service}: {error}; check the Service and kube-proxy"
            ));
        }
    }
}

fn is_timeout(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::TimedOut
}

/// RFC 5321 3.1 and 3.2: the greeting and EHLO. No message is sent.
async fn dialogue(address: String) -> io::Result<()> {
    let exchange = async {
        let (reader, mut writer) = TcpStream::connect(address).await?.into_split();
        let mut reader = BufReader::new(reader.take(MAX_REPLY_BYTES));
        expect_reply(&mut reader, "220").await?;
        writer.write_all(b"EHLO probe.invalid\r\n").await?;
        expect_reply(&mut reader, "250").await?;
        writer.write_all(b"QUIT\r\n").await?;
        expect_reply(&mut reader, "221").await
    };
    timeout(DIALOGUE_TIMEOUT, exchange).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// RFC 5321 4.2.1: a hyphen after the code announces another line.
async fn expect_reply(reader: &mut (impl AsyncBufRead + Unpin), code: &str) -> io::Result<()> {
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match line.strip_prefix(code) {
            Some(rest) if rest.starts_with('-') => {}
            Some(_) => return Ok(()),
            None => return Err(io::Error::other(format!("unexpected reply: {:.100}", line.trim_end()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn only_ready_mailnodes_count_as_endpoints() {
        let endpoint = |name: &str, address: &str, ready: bool| {
            let target = json!({"name": name});
            json!({"addresses": [address], "conditions": {"ready": ready}, "targetRef": target})
        };
        let slices: Vec<EndpointSlice> = serde_json::from_value(json!([
            {"addressType": "IPv6", "endpoints": [endpoint("mc-0", "fd00::1", true)]},
            {"addressType": "IPv4", "endpoints": [
                endpoint("mc-0", "10.0.0.1", true),
                endpoint("mc-1", "10.0.0.2", false),
                endpoint("postfix-0", "10.0.0.3", true),
            ]},
        ]))
        .unwrap();
        let pods: Vec<Pod> =
            serde_yaml::from_str("[{metadata: {name: mc-0}}, {metadata: {name: mc-1}}]").unwrap();
        assert_eq!(ready_endpoints(&slices, &pods), [IpAddr::from([10, 0, 0, 1])]);
        assert!(ready_endpoints(&slices, &pods[1..]).is_empty());
    }

    #[test]
    fn a_service_that_cannot_be_checked_is_not_called_healthy() {
        let cluster: MailCluster = serde_yaml::from_str("{metadata: {name: mc}, spec: {}}").unwrap();
        let (mut status, now) = (MailClusterStatus::default(), Timestamp::now());
        let mut editor = StatusEditor { status: &mut status, cluster: &cluster, now };
        editor.set(kind::READY, Some(true), reason::QUORUM, "");
        editor.set(kind::DEGRADED, Some(false), reason::ALL_HEALTHY, "");
        amend(&mut status, &cluster, Verdict::Unchecked("mc:25".to_owned()), now);
        assert!(is_ready(&status));
        assert_eq!(find(&status.conditions, kind::DEGRADED).unwrap().status, "Unknown");
    }

    #[tokio::test]
    async fn a_dialogue_passes_only_with_a_server_that_greets_and_accepts_ehlo() {
        for (replies, passes) in [
            ("220 mx\r\n250-mx\r\n250 SIZE\r\n221 bye\r\n", true),
            ("421 busy\r\n", false),
            ("220 mx\r\n250-mx\r\n", false),
            ("", false),
        ] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let server = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.write_all(replies.as_bytes()).await.unwrap();
                stream.shutdown().await.unwrap();
                stream
            };
            let (result, _stream) = tokio::join!(dialogue(address), server);
            assert_eq!(result.is_ok(), passes, "{replies:?}: {result:?}");
        }
    }
}
