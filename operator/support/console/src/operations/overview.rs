//! `/`: the health of the mail service. It answers within seconds also when the cluster is down.

use askama::Template;
use jiff::Timestamp;
use quorumail_desk::{
    Desk, Scope, approvals,
    deliverability::{Glance, Selection},
    health::{self, Problem, Resource, Severity},
    history::{self, History, Sample},
    incidents,
    platform::{DeskResources, ProbeResult},
    production::{self, Check},
    routine::checks,
    tickets,
};
use quorumail_proto::admin::{ClusterStatus, NodeReport};

use super::{
    badge::Badge,
    chart::{Axis, Chart, RANGES, Range, Series},
    counted, domains, extra, parameter,
};
use crate::{Page, PageResult, Staff, render, shell::table::UsageBar};

/// Problems that are listed.
const SHOWN_PROBLEMS: usize = 20;
/// Stands for a figure that cannot be read now.
const UNKNOWN: &str = "–";

#[derive(Template)]
#[template(path = "operations/overview.html")]
struct Overview {
    page: Page,
    /// Tone, headline and explanation.
    verdict: (&'static str, &'static str, &'static str),
    tiles: Vec<Tile>,
    problems: Vec<ProblemRow>,
    more_problems: usize,
    advice: Vec<Check>,
    range: Range,
    ranges: [Range; 3],
    charts: Vec<Chart>,
    nodes: Vec<NodeRow>,
}

struct Tile {
    path: &'static str,
    label: &'static str,
    value: String,
    hint: String,
    tone: &'static str,
}

struct ProblemRow {
    badge: Badge,
    text: String,
    runbook: Option<&'static str>,
    /// Path and name of the page with the details.
    link: Option<(&'static str, &'static str)>,
}

struct NodeRow {
    node: u64,
    badge: Badge,
    version: String,
    leads: usize,
    /// Percent used, and free space.
    disk: Option<(UsageBar, String)>,
}

pub(super) async fn show(staff: Staff) -> PageResult {
    let (desk, page, now) = (&staff.desk, staff.page.titled("Overview"), Timestamp::now());
    let cluster = async {
        let status = quorumail_desk::diagnose::status(&desk.admin).await.ok();
        let has_quorum = status.as_ref().is_some_and(history::has_quorum);
        let known = status.as_ref();
        let (tiles, faults, of_mail) =
            tokio::join!(work_tiles(desk, has_quorum, now), faults(desk, known), of_mail(desk, known));
        (tiles, status, has_quorum, [faults, of_mail.unwrap_or_default()].concat())
    };
    let ((mut tiles, status, has_quorum, faults), proofs, resources, probes, history) = tokio::join!(
        cluster,
        extra(desk.admin.current_proofs()),
        extra(desk.platform.desk_resources()),
        extra(desk.platform.probe()),
        extra(history::load(desk))
    );
    // The nodes and their queues serve other tenants too.
    let own_status = status.as_ref().filter(|_| desk.scope == Scope::Cluster);
    let mut problems = own_status.map(|status| health::of_cluster(status, now)).unwrap_or_default();
    problems.extend(faults);
    let own_proofs = proofs.filter(|_| desk.scope == Scope::Cluster);
    problems.extend(own_proofs.iter().flat_map(|proofs| health::copies::problems(&proofs.copies)));
    problems.extend(resources.iter().flat_map(|resources| of_resources(desk, resources)));
    if !problems.iter().any(|problem| problem.runbook == Some("ProbeFailing")) {
        problems.extend(probes.iter().flatten().filter_map(of_probe));
    }
    problems.sort();
    let advice = resources.as_deref().map(|all| production::desk_advice(&desk.scope, all, own_status, now));
    if desk.scope == Scope::Cluster {
        tiles.push(queue_tile(&page, own_status.filter(|_| has_quorum)));
    }
    let history = history.unwrap_or_default();
    let range = range(&page, &history, now);
    render(Overview {
        verdict: verdict(status.is_some(), has_quorum, &problems),
        tiles,
        more_problems: problems.len().saturating_sub(SHOWN_PROBLEMS),
        problems: problems.into_iter().take(SHOWN_PROBLEMS).map(ProblemRow::from).collect(),
        advice: advice.unwrap_or_default(),
        charts: charts(desk, &page, range, &history.periods(now, range.step, range.periods)),
        range,
        ranges: RANGES,
        nodes: own_status.map(|status| nodes(&page, status)).unwrap_or_default(),
        page,
    })
}

/// The faults that the nodes report. A tenant's desk does not see them.
async fn faults(desk: &Desk, status: Option<&ClusterStatus>) -> Vec<Problem> {
    let Some(status) = status.filter(|_| desk.scope == Scope::Cluster) else { return Vec::new() };
    health::nodes::problems(status, &desk.admin.node_problems(status).await)
}

/// The problems of the desk's outgoing mail, and its mass removals.
async fn of_mail(desk: &Desk, status: Option<&ClusterStatus>) -> Option<Vec<Problem>> {
    let selection = Selection::last_day().within(desk).await.ok()?;
    let removals = health::removals::problems(&desk.admin, status?, &desk.scope);
    let (outcomes, removals) = tokio::join!(Glance::take(&desk.admin, status?, &selection), removals);
    Some([outcomes.problems(), removals].concat())
}

fn verdict(
    answers: bool,
    has_quorum: bool,
    problems: &[Problem],
) -> (&'static str, &'static str, &'static str) {
    match problems.first().map(|worst| worst.severity) {
        _ if !answers => (
            "bad",
            "The mail service is down.",
            "No node answers. Users cannot read or send mail; other servers keep their mail and try again later.",
        ),
        _ if !has_quorum => (
            "bad",
            "The mail service has no quorum.",
            "Too few nodes agree to accept mail safely, so some or all users cannot read or send mail. Other \
             servers keep their mail and try again later. The incident pages still work.",
        ),
        Some(Severity::Critical) => {
            ("bad", "Users are affected, or mail is at risk.", "See the problems below.")
        }
        Some(Severity::Warning) => ("warn", "The mail service is running.", "Some things need attention."),
        None => (
            "ok",
            "The mail service is healthy.",
            "No problem was found in its nodes, queues, domains or accounts.",
        ),
    }
}

fn of_resources(desk: &Desk, resources: &DeskResources) -> Vec<Problem> {
    let DeskResources { cluster, domains, mailboxes, lists, policies, .. } = resources;
    let mut all = Vec::new();
    if desk.scope == Scope::Cluster {
        all.push(Resource::of(&**cluster, cluster.status.as_ref().map(|status| &status.conditions)));
    }
    all.extend(domains.iter().map(|one| Resource::of(&**one, one.status.as_ref().map(|s| &s.conditions))));
    all.extend(policies.iter().map(|one| Resource::of(&**one, one.status.as_ref().map(|s| &s.conditions))));
    // Of thousands of accounts, only the broken ones are copied.
    let is_broken = |conditions| Badge::unready(conditions).is_some_and(|(badge, _)| badge.is_bad());
    let mailboxes = mailboxes.iter().map(|one| (one, one.status.as_ref().map(|s| &s.conditions)));
    all.extend(mailboxes.filter(|(_, c)| is_broken(*c)).map(|(one, c)| Resource::of(&**one, c)));
    let lists = lists.iter().map(|one| (one, one.status.as_ref().map(|s| &s.conditions)));
    all.extend(lists.filter(|(_, c)| is_broken(*c)).map(|(one, c)| Resource::of(&**one, c)));
    let mut problems = health::of_resources(&all);
    let wrong: Vec<_> = domains.iter().filter(|domain| domains::wrong_records(domain) > 0).collect();
    if let [first, rest @ ..] = &wrong[..] {
        let rest = if rest.is_empty() {
            String::new()
        } else {
            format!(" and {}", counted(rest.len(), "other domain"))
        };
        let text = format!("DNS records of {}{rest} are missing or wrong", first.spec.domain);
        problems.push(Problem { severity: Severity::Warning, text, runbook: Some("DomainAuthBroken") });
    }
    problems
}

/// A single failure is often a restart, and passes.
fn of_probe(probe: &ProbeResult) -> Option<Problem> {
    let text = format!("test messages to {} fail: {}", probe.domain, probe.message);
    (probe.failures > 1).then_some(Problem {
        severity: Severity::Critical,
        text,
        runbook: Some("ProbeFailing"),
    })
}

impl From<Problem> for ProblemRow {
    fn from(Problem { severity, mut text, runbook }: Problem) -> Self {
        let badge = match severity {
            Severity::Critical => Badge("bad", "Critical"),
            Severity::Warning => Badge("warn", "Warning"),
        };
        let link = match runbook {
            Some("QueueStuck") => Some(("/queues/", "Queues")),
            Some("BadQueueNotEmpty") => Some(("/queues/?class=bad", "Queues")),
            Some("BackupOverdue" | "ArchiveLagging" | "RehearsalFailed" | "CopyDiffers") => {
                Some(("/backups/", "Backups"))
            }
            Some("DomainAuthBroken") => Some(("/domains/", "Domains")),
            Some("DeliverabilityBelowTarget" | "SuspectAccount" | "ComplaintRateHigh") => {
                Some(("/deliverability/", "Deliverability"))
            }
            Some("ProbeFailing") => Some(("/diagnose/", "Diagnose")),
            _ => None,
        };
        if let Some(first) = text.get_mut(..1) {
            first.make_ascii_uppercase();
        }
        Self { badge, text, runbook, link }
    }
}

/// Tickets, approvals and checks are in the mail cluster; incidents are not.
async fn work_tiles(desk: &Desk, has_quorum: bool, now: Timestamp) -> Vec<Tile> {
    let replicated = async {
        match has_quorum {
            true => tokio::join!(
                extra(tickets::counts(desk, now)),
                extra(approvals::waiting_count(desk)),
                extra(checks::schedule(desk, now))
            ),
            false => (None, None, None),
        }
    };
    let ((tickets, approvals, check), incidents) = tokio::join!(replicated, extra(incidents::list(desk)));
    let tickets = tickets.map(|counts| {
        let more = if counts.overdue >= tickets::MAX_OVERDUE { "+" } else { "" };
        let tone = if counts.overdue > 0 { "bad" } else { "" };
        (
            counts.active().to_string(),
            format!("{}{more} overdue, {} unassigned", counts.overdue, counts.unassigned),
            tone,
        )
    });
    let approvals = approvals.map(|count| (count.to_string(), "waiting for an approver".to_owned(), ""));
    let incidents = incidents.map(|all| {
        let open = all.iter().filter(|one| one.is_open());
        let (open, ongoing) = (open.clone().count(), open.filter(|one| one.is_ongoing()).count());
        (open.to_string(), format!("{ongoing} not resolved"), if ongoing > 0 { "bad" } else { "" })
    });
    let check = check.map(|schedule| {
        let (hint, tone) = if schedule.is_overdue() { ("overdue", "warn") } else { ("next due", "") };
        (schedule.due.strftime("%-d %b").to_string(), hint.to_owned(), tone)
    });
    vec![
        Tile::new("/desk/", "Open tickets", tickets),
        Tile::new("/approvals/", "Approvals", approvals),
        Tile::new("/incidents/", "Open incidents", incidents),
        Tile::new("/checks/", "Weekly check", check),
    ]
}

fn queue_tile(page: &Page, status: Option<&ClusterStatus>) -> Tile {
    let figures = status.map(health::queues).map(|queues| {
        let waiting = || queues.iter().filter(|queue| queue.recipients > 0);
        let oldest = waiting().filter_map(|queue| queue.oldest).min();
        let hint = oldest.map_or("nothing is waiting".to_owned(), |at| {
            format!("the oldest arrived {}", page.relative(at))
        });
        (page.count(waiting().map(|queue| queue.recipients).sum::<u64>()), hint, "")
    });
    Tile::new("/queues/", "Queued deliveries", figures)
}

impl Tile {
    fn new(path: &'static str, label: &'static str, figures: Option<(String, String, &'static str)>) -> Self {
        let (value, hint, tone) =
            figures.unwrap_or_else(|| (UNKNOWN.to_owned(), "not available now".to_owned(), ""));
        Self { path, label, value, hint, tone }
    }
}

/// The range that was asked for; otherwise the day, once there is more than an hour to show.
fn range(page: &Page, history: &History, now: Timestamp) -> Range {
    let ([hour, day, _], asked) = (RANGES, parameter(page, "range"));
    let is_young = history.start().is_none_or(|start| now.as_second() - start < hour.step * hour.periods);
    RANGES.into_iter().find(|range| range.key == asked).unwrap_or(if is_young { hour } else { day })
}

fn charts(desk: &Desk, page: &Page, range: Range, periods: &[Sample]) -> Vec<Chart> {
    let axis = Axis { range, periods, zone: desk.time_zone() };
    let values = |of: fn(&Sample) -> Option<u64>| periods.iter().map(of).collect::<Vec<_>>();
    let peak = |values: &[Option<u64>], before: &str, after: &str| match values.iter().flatten().max() {
        Some(peak) => format!("{before} {}{after}.", page.count(*peak)),
        None => "Not measured yet.".to_owned(),
    };
    let probes = values(|period| period.probe_millis);
    let probes = axis.line(
        "Round trip of a test message",
        peak(&probes, "The slowest took", " ms"),
        &probes,
        20,
        " ms",
    );
    let probes = axis.with_failed_probes(probes);
    if desk.scope != Scope::Cluster {
        return vec![probes];
    }
    let mail = [
        Series { name: "Received", tone: "info", values: values(|period| period.received) },
        Series { name: "Sent to other servers", tone: "ok", values: values(|period| period.sent) },
    ];
    let total = |series: &Series| page.count(series.values.iter().flatten().sum::<u64>());
    let summary = format!("{} received, {} sent to other servers.", total(&mail[0]), total(&mail[1]));
    let (queued, disk) = (values(|period| period.queued), values(|period| period.disk_percent));
    vec![
        axis.bars(format!("Mail per {}", range.step_name), summary, &mail),
        axis.line("Queue length", peak(&queued, "Deliveries waiting at the peak:", ""), &queued, 10, ""),
        probes,
        axis.line("Disk use", peak(&disk, "The fullest disk reached", " %"), &disk, 100, " %"),
    ]
}

fn nodes(page: &Page, status: &ClusterStatus) -> Vec<NodeRow> {
    let row = |report: &NodeReport| {
        let badge = match &report.status {
            None => Badge("bad", "Unreachable"),
            Some(node) if !node.ready => Badge("warn", "Not ready"),
            Some(_) if report.leaving => Badge("info", "Leaving"),
            Some(_) => Badge("ok", "Ready"),
        };
        let disk = report.status.as_ref().and_then(|node| node.health.as_ref()).and_then(|health| {
            let used = health.disk_size_bytes.saturating_sub(health.disk_free_bytes).saturating_mul(100);
            let percent = used.checked_div(health.disk_size_bytes)?;
            Some((
                UsageBar { percent, label: "Share of the disk in use" },
                page.bytes(health.disk_free_bytes),
            ))
        });
        let led = status.groups.iter().filter(|group| group.group != 0 && group.leader == Some(report.node));
        NodeRow {
            node: report.node,
            badge,
            version: report.status.as_ref().map_or(UNKNOWN, |node| &node.version).to_owned(),
            leads: if report.reachable { led.count() } else { 0 },
            disk,
        }
    };
    status.nodes.iter().map(row).collect()
}
