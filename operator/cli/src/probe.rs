//! `quorumail probe`: sends messages in each domain and reads them back, now.
//!
//! The mailbox that they are sent to is made for them and removed again, with what is in it. `--echo` sends one message
//! through an outside address instead.

use std::{cell::Cell, time::Duration};

use clap::Args;
use futures::StreamExt as _;
use quorumail_client::admin::AdminClient;
use quorumail_core::{
    mailnode_config::port,
    probe_account::{self, Account},
    secret_keys::CERT_KEY,
};
use quorumail_crds::{MailCluster, extension::Extended, mailcluster::monitoring::EchoProbe};
use quorumail_dev::{overlay, state};
use quorumail_reconcile::{echo, probes::Route};
use quorumail_transfer::probe::{self, Probe, Service, Way, trusted};
use rustls::RootCertStore;
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    progress,
};

/// Domains at a time.
const AT_ONCE: usize = 4;
/// The default of `--within`.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub(super) struct ProbeArgs {
    /// Domains [default: all domains].
    domains: Vec<String>,
    /// Seconds to wait for a message to arrive after it is sent [default: 30; with --echo, 600].
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=600))]
    within: Option<u64>,
    /// Send one message to an outside address that returns it, and wait for it. The address and the domain default to
    /// those of spec.monitoring.echoProbe.
    #[arg(long, value_name = "ADDRESS", num_args = 0..=1, default_missing_value = "")]
    echo: Option<String>,
}

/// What came of it in one domain. Times are in milliseconds.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Row {
    domain: String,
    passed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    sent_millis: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    read_millis: Option<u64>,
    /// The ways that failed: `submission`, `incoming`, `echo`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    failed: Vec<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
    /// With `--echo`: the address that the message is sent from, and must return to.
    #[serde(skip_serializing_if = "Option::is_none")]
    return_address: Option<String>,
}

impl Row {
    fn new(domain: String, result: Result<probe::Passed, (Vec<&'static str>, String)>) -> Self {
        let millis = |time: Duration| u64::try_from(time.as_millis()).ok();
        let passed = result.as_ref().ok().copied();
        let (failed, error) = result.err().unzip();
        Self {
            domain,
            passed: passed.is_some(),
            sent_millis: passed.and_then(|passed| millis(passed.sent)),
            read_millis: passed.and_then(|passed| millis(passed.read)),
            failed: failed.unwrap_or_default(),
            error,
            return_address: None,
        }
    }
}

/// Where mail comes in and is read.
pub(super) struct Services {
    submission: Service,
    smtp: Service,
    imaps: Service,
    roots: RootCertStore,
}

impl Services {
    pub(super) fn probe(&self, account: &Account, within: Duration) -> Probe {
        Probe {
            submission: self.submission.clone(),
            smtp: Some(self.smtp.clone()),
            imaps: self.imaps.clone(),
            roots: self.roots.clone(),
            address: account.address.clone(),
            password: account.password.clone(),
            within,
        }
    }
}

pub(super) async fn run(target: &Target, format: Format, args: &ProbeArgs) -> Result<(), Failure> {
    let (client, services) = services(target, None).await?;
    let served = client.list_directory().await?.domains;
    let wanted: Vec<String> = match args.domains.as_slice() {
        [] => served.keys().cloned().collect(),
        some => some.iter().map(|domain| domain.trim_end_matches('.').to_lowercase()).collect(),
    };
    if let Some(unknown) = wanted.iter().find(|domain| !served.contains_key(*domain)) {
        return Err(Failure::Failed(format!("the domain {unknown} is not served")));
    }
    let within = args.within.map(Duration::from_secs);
    if let Some(given) = &args.echo {
        let (outside, domain) = echo_target(target, given, &args.domains, wanted).await?;
        let Services { submission, imaps, roots, .. } = services;
        let delivery_timeout = within.unwrap_or(echo::RETURN_TIMEOUT);
        let route = Route { submission, smtp: None, imaps, roots, delivery_timeout };
        return run_echo(&client, format, route, domain, &outside).await;
    }
    let within = within.unwrap_or(DELIVERY_TIMEOUT);
    let (done, total) = (Cell::new(0_u64), wanted.len() as u64);
    let rows = futures::stream::iter(wanted).map(async |domain| {
        let result = once(&client, &services, &domain, within).await;
        done.set(done.get() + 1);
        Row::new(domain, result.map_err(|(ways, error)| (ways.into_iter().map(Way::as_str).collect(), error)))
    });
    let look = async || (done.get(), total, "domains probed".to_owned());
    let rows: Vec<Row> = progress::follow(format, rows.buffered(AT_ONCE).collect(), look).await;
    output::print(format, &rows, |rows| table(rows))?;
    let failed = rows.iter().filter(|row| !row.passed).count();
    match (failed, rows.len()) {
        (_, 0) => Err(Failure::Failed("no domain to probe; create a MailDomain".to_owned())),
        (0, _) => Ok(()),
        (failed, all) => Err(Failure::Failed(format!("{failed} of {all} domains failed"))),
    }
}

/// The outside address and the domain of `--echo`. `wanted` has the `named` domains, or else all.
async fn echo_target(
    target: &Target,
    given: &str,
    named: &[String],
    wanted: Vec<String>,
) -> Result<(String, String), Failure> {
    let usage = |text: &str| Failure::Usage(text.to_owned());
    let configured = configured_echo(target).await?;
    let outside = match (given, &configured) {
        ("", Some(spec)) => spec.address.clone(),
        ("", None) => return Err(usage("give --echo an address, or set spec.monitoring.echoProbe")),
        (given, _) if given.parse::<quorumail_message::Address>().is_ok() => given.to_lowercase(),
        (given, _) => return Err(usage(&format!("--echo: {given:?} is not a mail address"))),
    };
    match (configured, wanted.as_slice()) {
        (Some(spec), _) if named.is_empty() => Ok((outside, spec.domain)),
        (_, [domain]) => Ok((outside, domain.clone())),
        _ => Err(usage("name one domain, as in `quorumail probe example.org --echo ADDRESS`")),
    }
}

async fn configured_echo(target: &Target) -> Result<Option<EchoProbe>, Failure> {
    let cluster = match &target.dev {
        Some(dir) => {
            let manifests = overlay::manifests(dir).map_err(|error| Failure::Failed(error.to_string()))?;
            manifests.clusters.into_iter().next()
        }
        None => {
            let found = target.kubernetes().await?;
            let api: kube::Api<Extended<MailCluster>> = kube::Api::namespaced(found.client, &found.namespace);
            let failed = |error| Failure::Failed(format!("failed to read the MailCluster: {error}"));
            Some(api.get(&found.cluster).await.map_err(failed)?)
        }
    };
    Ok(cluster.and_then(|cluster| cluster.spec_extension.echo_probe().cloned()))
}

async fn run_echo(
    client: &AdminClient,
    format: Format,
    route: Route,
    domain: String,
    outside: &str,
) -> Result<(), Failure> {
    let back = probe_account::echo_address(&domain, outside);
    eprintln!("sending to {outside}, which must return the message to {back}");
    let (begun, limit) = (std::time::Instant::now(), route.delivery_timeout.as_secs());
    let look = async || (begun.elapsed().as_secs().min(limit), limit, "seconds waited".to_owned());
    let result = progress::follow(format, echo::probe(client, route, &domain, outside), look).await;
    let row = Row::new(domain, result.map_err(|error| (vec!["echo"], error)));
    let rows = vec![Row { return_address: Some(back), ..row }];
    output::print(format, &rows, |rows| table(rows))?;
    rows[0].passed.then_some(()).ok_or_else(|| Failure::Failed("the echo probe failed".to_owned()))
}

/// The listeners of one ready node: the `wanted` one, or any.
pub(super) async fn services(
    target: &Target,
    wanted: Option<u64>,
) -> Result<(AdminClient, Services), Failure> {
    if target.tls_dir.is_some() {
        let text = "the SMTP and IMAP addresses cannot be derived from --admin: omit it, or use --dev";
        return Err(Failure::Usage(text.to_owned()));
    }
    match &target.dev {
        Some(dir) => {
            let client = target.connect().await?;
            let nodes = client.cluster_status().await?.nodes;
            let mut nodes = nodes.iter().filter(|node| wanted.is_none_or(|wanted| wanted == node.node));
            let ready = nodes.find(|node| node.status.as_ref().is_some_and(|status| status.ready));
            let node = ready.ok_or_else(|| Failure::Failed("no mailnode is ready".to_owned()))?;
            let cluster = state::cluster(dir).map_err(|error| Failure::Failed(error.to_string()))?;
            let admin =
                cluster.and_then(|cluster| cluster.admin.get(usize::try_from(node.node).ok()?).cloned());
            let admin = admin
                .ok_or_else(|| Failure::Failed("the addresses of the mailnodes are unknown".to_owned()))?;
            let path = state::pki_dir(dir, "public").join(CERT_KEY);
            let certificate = std::fs::read_to_string(&path)
                .map_err(|error| Failure::Failed(format!("failed to read {}: {error}", path.display())))?;
            let roots = trusted(&certificate, None).map_err(Failure::Failed)?;
            let beside = |wanted: u16| beside(&admin, wanted);
            let [submission, smtp, imaps] = [port::SUBMISSION, port::SMTP, port::IMAPS].map(beside);
            Ok((client, Services { submission: submission?, smtp: smtp?, imaps: imaps?, roots }))
        }
        None => {
            let kubernetes = target.kubernetes().await?;
            let client = kubernetes.connect().await?;
            let (name, certificate, authority) = kubernetes.public_tls().await?;
            let roots = trusted(&certificate, authority.as_deref()).map_err(Failure::Failed)?;
            let ports = [port::SUBMISSION, port::SMTP, port::IMAPS];
            let forwarded = kubernetes.forward_to_one(wanted, ports).await?;
            let [submission, smtp, imaps] =
                forwarded.map(|(host, port)| Service { name: name.clone(), host, port });
            Ok((client, Services { submission, smtp, imaps, roots }))
        }
    }
}

/// Another port of the node whose admin service is at `admin`: all ports of a node are moved by the same number.
fn beside(admin: &str, wanted: u16) -> Result<Service, Failure> {
    let found = admin.rsplit_once(':').and_then(|(host, found)| {
        let moved = found.parse::<u16>().ok()?.checked_sub(port::ADMIN)?;
        Some((host.to_owned(), wanted.checked_add(moved)?))
    });
    let (host, port) = found.ok_or_else(|| Failure::Failed(format!("{admin} is not a mailnode address")))?;
    // Its certificate is good for where it listens.
    Ok(Service { name: host.clone(), host, port })
}

/// Answers the ways that failed, and why.
async fn once(
    client: &AdminClient,
    services: &Services,
    domain: &str,
    within: Duration,
) -> Result<probe::Passed, (Vec<Way>, String)> {
    let made = probe_account::make(client, domain, None).await;
    let account = made.map_err(|error| (Vec::new(), error.to_string()))?;
    let result = probe::probe(&services.probe(&account, within)).await;
    if let Err(error) = probe_account::remove(client, &account).await {
        eprintln!("failed to remove the probe mailbox {}: {error}", account.address);
    }
    result.map_err(|failed| (failed.ways(), failed.to_string()))
}

fn table(rows: &[Row]) -> String {
    let rows = rows.iter().map(|row| {
        let time =
            |millis: Option<u64>| millis.map_or_else(|| "-".to_owned(), |millis| format!("{millis} ms"));
        let result = row.error.clone().unwrap_or_else(|| "passed".to_owned());
        [row.domain.clone(), time(row.sent_millis), time(row.read_millis), result]
    });
    output::table(["DOMAIN", "SENT IN", "READ IN", "RESULT"], rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_a_node_lie_beside_each_other() {
        let service = beside("127.0.0.2:9543", port::IMAPS).unwrap();
        assert_eq!(
            (service.host.as_str(), service.name.as_str(), service.port),
            ("127.0.0.2", "127.0.0.2", 3093)
        );
        for wrong in ["127.0.0.1", "127.0.0.1:1", "127.0.0.1:x"] {
            assert!(beside(wrong, port::IMAPS).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_failed_is_told_in_words() {
        let row = |passed: bool| Row {
            domain: "example.org".to_owned(),
            passed,
            sent_millis: passed.then_some(12),
            read_millis: passed.then_some(3),
            failed: if passed { Vec::new() } else { vec!["incoming"] },
            error: (!passed).then(|| "it was not taken".to_owned()),
            return_address: None,
        };
        let text = table(&[row(true), row(false)]);
        assert!(
            text.contains("12 ms") && text.contains("passed") && text.contains("it was not taken"),
            "{text}"
        );
    }
}
