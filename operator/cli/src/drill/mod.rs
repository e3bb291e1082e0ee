//! `quorumail drill`: stops the leader of a partition while mail arrives there, and checks that none is lost.
//!
//! The drill never starts a node. `quorumail dev` or the StatefulSet does, so it may be interrupted at any time.

mod platform;
mod redundancy;

use std::{
    cell::{Cell, RefCell},
    io::{self, IsTerminal as _},
    time::Duration,
};

use clap::Args;
use quorumail_client::admin::AdminClient;
use quorumail_core::probe_account::{self, Account};
use quorumail_proto::admin::ClusterStatus;
use quorumail_transfer::probe::{
    Probe,
    drill::{Ledger, Tally},
};
use serde::Serialize;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep, timeout},
};

use self::platform::Platform;
use crate::{
    Failure,
    connect::Target,
    output::{self, Format},
    partition::confirm,
    probe, progress,
};

/// From one message to the next, unless the server takes longer.
const SEND_INTERVAL: Duration = Duration::from_millis(10);
/// For how long mail is sent before the node is stopped, and after the failover.
const MARGIN: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// For a replica that is a moment behind, before the cluster is refused.
const REDUNDANCY_TIMEOUT: Duration = Duration::from_secs(3);
/// For the node to end and another to lead. It also bounds the number of messages.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(120);
/// For a message to be acknowledged again, and for all to be in the mailbox.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);
/// Leadership may move before the node is stopped; the drill then starts again.
const ATTEMPTS: usize = 3;
/// Numbers of messages that an error names.
const NAMED: usize = 10;

#[derive(Debug, Args)]
pub(super) struct DrillArgs {
    /// Evict the pod without asking.
    #[arg(short, long)]
    yes: bool,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Report {
    passed: bool,
    /// `kill` or `eviction`.
    method: &'static str,
    node: u64,
    partition: u32,
    sent: usize,
    acknowledged: usize,
    lost: Vec<usize>,
    doubled: Vec<usize>,
    longest_pause_millis: u128,
    timeline: Vec<Event>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Debug, Serialize)]
struct Event {
    /// Since the start.
    millis: u128,
    text: String,
}

/// The leader that is stopped.
struct Leader {
    node: u64,
    term: u64,
    /// Its process or pod.
    instance: String,
}

/// A leader was stopped while mail was sent.
struct Failover {
    leader: Leader,
    probe: Probe,
    ledger: Ledger,
    /// Whether the service went on.
    outcome: Result<(), String>,
}

struct Drill<'a> {
    target: &'a Target,
    format: Format,
    platform: &'a Platform,
    admin: &'a AdminClient,
    account: &'a Account,
    partition: u32,
    begun: Instant,
    timeline: RefCell<Vec<Event>>,
}

pub(super) async fn run(target: &Target, format: Format, args: &DrillArgs) -> Result<(), Failure> {
    let platform = Platform::open(target).await?;
    let admin = target.connect().await?;
    require_redundancy(&platform, &admin).await?;
    let domain = admin.list_directory().await?.domains.into_keys().next();
    let domain = domain.ok_or_else(|| refused("no domain is served; create a MailDomain"))?;
    if let Some(question) = platform.question().filter(|_| !args.yes) {
        if !io::stdin().is_terminal() {
            return Err(Failure::Usage("a drill evicts a pod; confirm that with --yes".to_owned()));
        }
        if !confirm(&question)? {
            return Err(refused("the eviction was not confirmed"));
        }
    }
    let listen = |kind| {
        signal(kind).map_err(|error| Failure::Failed(format!("failed to listen for signals: {error}")))
    };
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let account = probe_account::make(&admin, &domain, None).await.map_err(refused)?;
    let work = async {
        let state = admin.addresses(&[account.address.to_string()]).await?.addresses.pop();
        let drill = Drill {
            target,
            format,
            platform: &platform,
            admin: &admin,
            account: &account,
            partition: state.unwrap_or_default().partition,
            begun: Instant::now(),
            timeline: RefCell::default(),
        };
        drill.run().await
    };
    let interrupted =
        || Failure::Failed("interrupted; a node that was stopped restarts by itself".to_owned());
    let report = tokio::select! {
        report = Box::pin(work) => report,
        _ = interrupt.recv() => Err(interrupted()),
        _ = terminate.recv() => Err(interrupted()),
    };
    if let Err(error) = probe_account::remove(&admin, &account).await {
        eprintln!("failed to remove the probe mailbox {}: {error}", account.address);
    }
    let report = report?;
    if report.passed || format != Format::Table {
        output::print(format, &report, |_| "passed: no acknowledged mail was lost".to_owned())?;
    }
    report.error.map_or(Ok(()), |error| Err(Failure::Failed(format!("the drill failed: {error}"))))
}

fn refused(reason: impl std::fmt::Display) -> Failure {
    Failure::Failed(format!("no node was stopped: {reason}"))
}

/// The status of a cluster that can spare any node.
async fn require_redundancy(platform: &Platform, admin: &AdminClient) -> Result<ClusterStatus, Failure> {
    let deadline = Instant::now() + REDUNDANCY_TIMEOUT;
    platform.require_settled().await?;
    loop {
        let status = admin.cluster_status().await?;
        match redundancy::check(&status) {
            Ok(()) => return Ok(status),
            Err(obstacle) if Instant::now() >= deadline => return Err(refused(obstacle)),
            Err(_) => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Polls until `check` returns a value. The caller sets the timeout.
async fn until<T>(mut check: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(value) = check().await {
            return value;
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Drill<'_> {
    async fn run(self) -> Result<Report, Failure> {
        let Failover { leader, probe, ledger, outcome } = self.fail_over().await?;
        let tally = self.waiting("reading the mail back", DELIVERY_TIMEOUT, ledger.read_back(&probe)).await;
        let tally =
            tally.map_err(|error| Failure::Failed(format!("failed to read the mail back: {error}")))?;
        self.note(format!(
            "read back: {} acknowledged, {} lost, {} doubled; longest pause {:.2} s",
            tally.acknowledged,
            tally.lost.len(),
            tally.doubled.len(),
            tally.longest_pause.as_secs_f64()
        ));
        let caught_up = self.waiting("waiting for the node", CATCH_UP_TIMEOUT, self.catch_up(&leader)).await;
        let faults: Vec<String> = faults(&tally).chain(outcome.err()).chain(caught_up.err()).collect();
        Ok(Report {
            passed: faults.is_empty(),
            method: self.platform.method(),
            node: leader.node,
            partition: self.partition,
            sent: tally.sent,
            acknowledged: tally.acknowledged,
            lost: tally.lost,
            doubled: tally.doubled,
            longest_pause_millis: tally.longest_pause.as_millis(),
            timeline: self.timeline.into_inner(),
            error: (!faults.is_empty()).then(|| faults.join("; ")),
        })
    }

    async fn fail_over(&self) -> Result<Failover, Failure> {
        for _ in 0..ATTEMPTS {
            if let Some(failover) = self.try_to_fail_over().await? {
                return Ok(failover);
            }
            self.note(format!("the leader of partition {} has changed; starting again", self.partition));
        }
        Err(refused("leadership keeps moving; try again in a minute"))
    }

    /// Sends mail through another node, and stops the leader meanwhile. `None` if it no longer led by then.
    async fn try_to_fail_over(&self) -> Result<Option<Failover>, Failure> {
        let partition = self.partition;
        let status = require_redundancy(self.platform, self.admin).await?;
        let Some((node, term)) = self.leadership(&status) else { return Ok(None) };
        let instance = self.platform.instance(node).await?;
        let instance = instance.ok_or_else(|| refused(format!("node {node} is not running")))?;
        let leader = Leader { node, term, instance };
        let gateway = status.nodes.iter().map(|report| report.node).find(|other| *other != node);
        let (_, services) = probe::services(self.target, gateway).await?;
        let probe = services.probe(self.account, DELIVERY_TIMEOUT);
        let mut ledger = Ledger::default();
        ledger.send_next(&probe).await.map_err(refused)?;
        self.note(format!("sending numbered mail to a mailbox in partition {partition}, led by node {node}"));

        let end = Cell::new(None);
        let stop = async {
            let outcome = self.stop(&leader).await;
            let margin = if matches!(outcome, Ok(Some(_))) { MARGIN } else { Duration::ZERO };
            end.set(Some(Instant::now() + margin));
            outcome
        };
        let (resumed, stopped) = tokio::join!(keep_sending(&mut ledger, &probe, &end), stop);
        Ok(stopped?.map(|outcome| Failover { leader, probe, ledger, outcome: outcome.and(resumed) }))
    }

    /// Stops the node if it still leads, and returns whether another took over.
    async fn stop(&self, leader: &Leader) -> Result<Option<Result<(), String>>, Failure> {
        sleep(MARGIN).await;
        let status = require_redundancy(self.platform, self.admin).await?;
        if self.leadership(&status) != Some((leader.node, leader.term)) {
            return Ok(None);
        }
        self.note(self.platform.stop(leader.node).await?);
        let failover = async {
            let successor = until(async || {
                let (node, term) = self.leadership(&self.admin.cluster_status_soon().await.ok()?)?;
                (term > leader.term).then_some(node)
            });
            let successor = successor.await;
            self.note(format!("node {successor} leads partition {}", self.partition));
            // An evicted node hands its leadership over before it ends.
            until(async || {
                let instance = self.platform.instance(leader.node).await.ok()?;
                (instance.as_ref() != Some(&leader.instance)).then_some(())
            })
            .await;
        };
        let late = |_| format!("the failover did not finish within {} s", FAILOVER_TIMEOUT.as_secs());
        Ok(Some(timeout(FAILOVER_TIMEOUT, failover).await.map_err(late)))
    }

    async fn catch_up(&self, leader: &Leader) -> Result<(), String> {
        let node = leader.node;
        let redundant = until(async || {
            self.platform.instance(node).await.ok()?.filter(|instance| *instance != leader.instance)?;
            redundancy::check(&self.admin.cluster_status().await.ok()?).ok()
        });
        timeout(CATCH_UP_TIMEOUT, redundant).await.map_err(|_| {
            let seconds = CATCH_UP_TIMEOUT.as_secs();
            format!("node {node} has not caught up within {seconds} s; see `quorumail status`")
        })?;
        self.note(format!("node {node} is back and has caught up"));
        Ok(())
    }

    /// The leader of the partition, and its term.
    fn leadership(&self, status: &ClusterStatus) -> Option<(u64, u64)> {
        let group = status.groups.iter().find(|group| group.group == self.partition)?;
        Some((group.leader?, group.term))
    }

    /// Adds an event to the timeline. A table shows it at once.
    fn note(&self, text: String) {
        let elapsed = self.begun.elapsed();
        if self.format == Format::Table {
            // The drill goes on without its reader.
            let _ = output::line(&format!("{:5.1} s  {text}", elapsed.as_secs_f64()));
        }
        self.timeline.borrow_mut().push(Event { millis: elapsed.as_millis(), text });
    }

    async fn waiting<T>(&self, what: &str, limit: Duration, work: impl Future<Output = T>) -> T {
        let begun = Instant::now();
        let look = async || (begun.elapsed().as_secs(), limit.as_secs(), what.to_owned());
        progress::follow(self.format, work, look).await
    }
}

/// Sends until a message is acknowledged after `end`, so that the last pause is measured too.
async fn keep_sending(ledger: &mut Ledger, probe: &Probe, end: &Cell<Option<Instant>>) -> Result<(), String> {
    loop {
        let (result, ()) = tokio::join!(ledger.send_next(probe), sleep(SEND_INTERVAL));
        let is_past = |delay| end.get().is_some_and(|end| Instant::now() >= end + delay);
        match result {
            Ok(()) if is_past(Duration::ZERO) => return Ok(()),
            Err(error) if is_past(DELIVERY_TIMEOUT) => {
                return Err(format!("mail is no longer accepted: {error}"));
            }
            _ => {}
        }
    }
}

fn faults(tally: &Tally) -> impl Iterator<Item = String> {
    let describe = |(what, numbers): (&str, &Vec<usize>)| {
        let named: Vec<String> = numbers.iter().take(NAMED).map(ToString::to_string).collect();
        let more = if numbers.len() > NAMED { ", …" } else { "" };
        (!named.is_empty()).then(|| format!("{what}: {}{more}", named.join(", ")))
    };
    [("acknowledged messages were lost", &tally.lost), ("messages were stored twice", &tally.doubled)]
        .into_iter()
        .filter_map(describe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_or_a_doubled_message_is_a_fault() {
        let mut tally = Tally::default();
        assert_eq!(faults(&tally).count(), 0);
        (tally.lost, tally.doubled) = (vec![4], (1..20).collect());
        let expected = [
            "acknowledged messages were lost: 4",
            "messages were stored twice: 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, …",
        ];
        assert_eq!(faults(&tally).collect::<Vec<_>>(), expected);
    }
}
