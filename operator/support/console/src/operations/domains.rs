//! The domains, the DNS records that they need, and what DNS has of them.

use std::sync::Arc;

use askama::Template;
use axum::extract::Path;
use quorumail_core::dns;
use quorumail_crds::{
    MailDomain,
    condition::{find, kind, reason},
    extension::Extended,
    maildomain::{DnsRecord, DnsState},
};

use super::{PAGE_ROWS, badge::Badge, parameter};
use crate::{
    Page, PageError, PageResult, Pager, Staff, render,
    shell::table::{Column, Order},
};

const COLUMNS: [Column; 4] =
    [Column::Text("Domain"), Column::Text("State"), Column::Text("DNS"), Column::Number("Mailboxes")];

#[derive(Template)]
#[template(path = "operations/domains.html")]
struct List {
    page: Page,
    search: String,
    order: Order<4>,
    rows: Vec<Row>,
    pager: Pager,
}

#[derive(Template)]
#[template(path = "operations/domain.html")]
struct Detail<'a> {
    page: Page,
    row: Row,
    /// The messages of the conditions that are False, except the one that repeats the table of records.
    problems: Vec<&'a str>,
    records: Vec<Record<'a>>,
    zone: String,
}

struct Row {
    domain: Arc<Extended<MailDomain>>,
    badge: Badge,
    dns: Badge,
    mailboxes: u64,
}

struct Record<'a> {
    record: &'a DnsRecord,
    purpose: &'static str,
    badge: Badge,
    checked: Option<String>,
}

pub(super) async fn list(staff: Staff) -> PageResult {
    let resources = staff.desk.platform.desk_resources().await?;
    let page = staff.page.titled("Domains");
    let search = parameter(&page, "q").to_lowercase();
    let has_name = |domain: &&Arc<Extended<MailDomain>>| {
        domain.spec.aliases.iter().chain([&domain.spec.domain]).any(|name| name.contains(&search))
    };
    let mut rows: Vec<_> = resources.domains.iter().filter(has_name).map(Row::new).collect();
    let order = Order::new(&page, COLUMNS);
    order.sort(&mut rows, |row| {
        [row.domain.spec.domain.as_str().into(), row.badge.1.into(), row.dns.1.into(), row.mailboxes.into()]
    });
    let (rows, pager) = Pager::slice(&page, rows, PAGE_ROWS);
    render(List { page, search, order, rows, pager })
}

pub(super) async fn show(staff: Staff, Path(name): Path<String>) -> PageResult {
    let resources = staff.desk.platform.desk_resources().await?;
    let claims = resources.domains.iter().filter(|domain| domain.spec.domain.eq_ignore_ascii_case(&name));
    let domain = claims.min_by_key(|domain| unready(domain).is_some());
    let domain = domain.ok_or_else(|| PageError::not_found(format!("There is no domain {name}.")))?;
    let page = staff.page.titled(domain.spec.domain.clone());
    let conditions = domain.status.as_ref().map_or(&[][..], |status| &status.conditions);
    let watched = [kind::READY, kind::OWNERSHIP_VERIFIED, kind::DNS_VERIFIED, kind::PROBED];
    let failing = watched
        .iter()
        .filter_map(|kind| find(conditions, kind))
        .filter(|one| one.status == "False" && one.reason != reason::RECORDS_WRONG);
    let record = |record| Record::new(&page, record);
    render(Detail {
        row: Row::new(domain),
        problems: failing.map(|condition| condition.message.as_str()).collect(),
        records: records(domain).iter().map(record).collect(),
        zone: records(domain).iter().map(dns::zone_line).collect::<Vec<_>>().join("\n"),
        page,
    })
}

/// The number of records that were looked up and are missing or differ.
pub(super) fn wrong_records(domain: &MailDomain) -> usize {
    records(domain)
        .iter()
        .filter(|record| matches!(record.state, DnsState::Missing | DnsState::Mismatch))
        .count()
}

fn records(domain: &MailDomain) -> &[DnsRecord] {
    domain.status.as_ref().map_or(&[], |status| &status.dns_records)
}

fn unready(domain: &MailDomain) -> Option<Badge> {
    Badge::unready(domain.status.as_ref().map(|status| &status.conditions)).map(|(badge, _)| badge)
}

impl Row {
    fn new(domain: &Arc<Extended<MailDomain>>) -> Self {
        let all = records(domain);
        let dns = match wrong_records(domain) {
            0 if !all.is_empty() && all.iter().all(|one| one.state == DnsState::Present) => {
                Badge("ok", "Published")
            }
            0 => Badge("muted", "Not checked"),
            _ => Badge("warn", "Records to publish"),
        };
        let badge = match unready(domain) {
            Some(badge) => badge,
            None if domain.status.as_ref().is_some_and(|status| !status.unverified_domains.is_empty()) => {
                Badge("warn", "Ownership not verified")
            }
            None => Badge::ACTIVE,
        };
        let mailboxes = domain.status.as_ref().map_or(0, |status| u64::from(status.mailboxes));
        Self { domain: Arc::clone(domain), badge, dns, mailboxes }
    }
}

impl<'a> Record<'a> {
    fn new(page: &Page, record: &'a DnsRecord) -> Self {
        let purpose = match dns::purpose(record) {
            "mx" => "Where mail goes",
            "spf" => "Who may send (SPF)",
            "dkim" => "Signing key (DKIM)",
            "dmarc" => "Forged mail (DMARC)",
            _ if record.name.starts_with("_smtp._tls.") => "TLS reports",
            _ if record.name.trim_start_matches('_').starts_with(dns::STS_HOST) => "Encryption (MTA-STS)",
            _ if record.type_ == "SRV" || dns::is_settings_host(record) => "Setup of mail programs",
            _ => "Other",
        };
        let badge = match record.state {
            DnsState::Present => Badge("ok", "Published"),
            DnsState::Missing => Badge("bad", "Missing"),
            DnsState::Mismatch => Badge("bad", "Different"),
            DnsState::Unknown => Badge("muted", "Not checked"),
        };
        Self { record, purpose, badge, checked: record.checked_at.as_ref().map(|at| page.relative(at.0)) }
    }
}
