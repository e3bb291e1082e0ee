//! `quorumail domain`: the domains, the DNS records that they need, and what was found of those. `reports` is in
//! [`domain_reports`].

use std::{collections::BTreeMap, net::IpAddr};

use clap::{Args, Subcommand};
use kube::{Api, core::DeserializeGuard};
use quorumail_core::{dns, public_addresses::FIXED_ADDRESS_ANNOTATION};
use quorumail_crds::{
    MailCluster, MailDomain, MailDomainStatus,
    condition::{find, kind, reason},
    maildomain::{DnsRecord, DnsState},
};
use quorumail_dev::state;
use serde::Serialize;

use crate::{
    Failure,
    connect::Target,
    domain_reports::{self, ReportsArgs},
    members::Which,
    output::{self, Format},
};

/// Characters of a value in the table; the whole stands in the other forms.
const SHOWN: usize = 60;
/// Domains that are named with a remark that is the same for all of them.
const NAMED: usize = 3;

#[derive(Debug, Subcommand)]
pub(super) enum DomainCommand {
    /// List the domains. With --zone, --wrong or -o, print their records as `dns` does.
    List(DnsArgs),
    /// Print a MailDomain to apply. Changes nothing.
    #[command(visible_alias = "add")]
    Create(crate::create::DomainArgs),
    /// Show the required DNS records and the state of each.
    Dns(DnsArgs),
    /// Show who sends in a domain's name, TLS failures and complaints, from the reports of other mail systems.
    Reports(ReportsArgs),
    /// Give a domain another name, with all its mailboxes and mailing lists.
    Rename(crate::rename::RenameArgs),
}

#[derive(Debug, Args)]
pub(super) struct DnsArgs {
    /// Domain [default: all domains].
    domain: Option<String>,
    /// Print the records in zone file format, ready to paste.
    #[arg(long)]
    zone: bool,
    /// Omit records that are correct.
    #[arg(long)]
    wrong: bool,
}

#[derive(Debug, Serialize)]
struct Row {
    domain: String,
    #[serde(flatten)]
    record: DnsRecord,
}

/// A domain as it is found.
struct DomainRecords {
    domain: String,
    records: Vec<DnsRecord>,
    /// What is not well and does not show in the records.
    remark: Option<String>,
}

pub(super) async fn run(target: &Target, format: Format, command: &DomainCommand) -> Result<(), Failure> {
    match command {
        // It was released as an alias of `dns`, whose flags and JSON it keeps.
        DomainCommand::List(args) if format == Format::Table && !args.zone && !args.wrong => {
            output::line(overview(&find_domains(target, args).await?).trim_end())
        }
        DomainCommand::Create(args) => crate::create::domain(target, format, args),
        DomainCommand::List(args) | DomainCommand::Dns(args) => show_dns(target, format, args).await,
        DomainCommand::Rename(args) => crate::rename::domain(target, format, args).await,
        DomainCommand::Reports(args) => domain_reports::run(target, format, args).await,
    }
}

async fn find_domains(target: &Target, args: &DnsArgs) -> Result<Vec<DomainRecords>, Failure> {
    let wanted = args.domain.as_ref().map(|domain| domain.trim_end_matches('.').to_lowercase());
    let mut domains = match &target.dev {
        Some(dir) => {
            let kept = state::dns_records(dir).map_err(|error| Failure::Failed(error.to_string()))?;
            kept.into_iter().map(of_dev).collect()
        }
        None => from_kubernetes(target, args.wrong).await?,
    };
    domains.sort_by(|a: &DomainRecords, b| a.domain.cmp(&b.domain));
    if let Some(wanted) = &wanted {
        domains.retain(|found| found.domain == *wanted);
        if domains.is_empty() {
            return Err(Failure::Failed(format!("there is no MailDomain for {wanted}")));
        }
    }
    Ok(domains)
}

fn overview(domains: &[DomainRecords]) -> String {
    let rows = domains.iter().map(|DomainRecords { domain, records, .. }| {
        let count = |state: DnsState| records.iter().filter(|record| record.state == state).count();
        let dns = match count(DnsState::Unknown) {
            unknown if unknown == records.len() => "not looked up".to_owned(),
            _ => format!("{} of {} present", count(DnsState::Present), records.len()),
        };
        [domain.clone(), dns::host_of(records).unwrap_or_else(|| "-".to_owned()), dns]
    });
    output::table(["DOMAIN", "MAIL HOST", "DNS RECORDS"], rows)
}

async fn show_dns(target: &Target, format: Format, args: &DnsArgs) -> Result<(), Failure> {
    let domains = find_domains(target, args).await?;
    // Not among the lines that are to be pasted.
    remarks(&domains).iter().for_each(|remark| eprintln!("{remark}"));
    let rows = domains.into_iter().flat_map(|DomainRecords { domain, records, .. }| {
        records.into_iter().map(move |record| Row { domain: domain.clone(), record })
    });
    let rows: Vec<Row> = rows.filter(|row| !args.wrong || row.record.state != DnsState::Present).collect();
    if args.zone {
        let lines: Vec<String> = rows.iter().map(|row| dns::zone_line(&row.record)).collect();
        return output::line(lines.join("\n").trim_end());
    }
    output::print(format, &rows, |rows| table(rows))?;
    if matches!(format, Format::Table) && rows.iter().any(|row| cut(&row.record.value) != row.record.value) {
        eprintln!("long values are shortened; --zone prints them whole");
    }
    Ok(())
}

/// The MailDomains of the MailCluster that is meant, or of a namespace that has none. With `with_host`, the domain of
/// the mail host also gets the address records that the host lacks.
async fn from_kubernetes(target: &Target, with_host: bool) -> Result<Vec<DomainRecords>, Failure> {
    if !target.admin.is_empty() {
        let text = "DNS records come from MailDomains: use --dev, or select a MailCluster";
        return Err(Failure::Usage(text.to_owned()));
    }
    let realm = target.realm().await?;
    let found = realm.members(Which::All, |domain: &MailDomain| domain.spec.cluster_ref.as_ref()).await?;
    found.warn();
    let mut domains: Vec<DomainRecords> = found
        .objects
        .into_iter()
        .map(|domain| {
            let status = domain.status.unwrap_or_default();
            let remark = remark(&status);
            DomainRecords { domain: domain.spec.domain.to_lowercase(), records: status.dns_records, remark }
        })
        .collect();
    if let Some(name) = realm.cluster.as_ref().filter(|_| with_host) {
        let api: Api<DeserializeGuard<MailCluster>> = Api::namespaced(realm.client.clone(), &realm.home);
        for record in api.get(name).await?.0.iter().flat_map(host_records) {
            let is_in =
                |found: &DomainRecords| format!(".{}", record.name).ends_with(&format!(".{}", found.domain));
            let position = domains.iter().position(is_in).unwrap_or_default();
            if let Some(found) = domains.get_mut(position) {
                found.records.insert(0, record);
            }
        }
    }
    Ok(domains)
}

/// The A and AAAA records of the mail host, unless it is known to lead to the Service. There are none for a load
/// balancer that has only a name, because an MX host must not be a CNAME (RFC 2181 10.3).
fn host_records(cluster: &MailCluster) -> Vec<DnsRecord> {
    let (Some(host), Some(status)) = (&cluster.spec.hostname, &cluster.status) else { return Vec::new() };
    let state = match find(&status.conditions, kind::HOSTNAME_VERIFIED).map(|found| found.reason.as_str()) {
        Some(reason::HOST_FOUND) => return Vec::new(),
        Some(reason::HOST_NOT_FOUND) => DnsState::Missing,
        Some(reason::RECORDS_WRONG) => DnsState::Mismatch,
        _ => DnsState::Unknown,
    };
    // Behind NAT, the Service's own addresses are private.
    let addresses: Vec<&str> = match cluster.spec.service.annotations.get(FIXED_ADDRESS_ANNOTATION) {
        Some(stated) => stated.split(',').collect(),
        None => {
            status.endpoints.iter().flat_map(|endpoints| &endpoints.external).map(String::as_str).collect()
        }
    };
    let record = |address: IpAddr| DnsRecord {
        name: host.clone(),
        type_: if address.is_ipv4() { "A" } else { "AAAA" }.to_owned(),
        value: address.to_string(),
        state,
        found: None,
        checked_at: None,
    };
    addresses.into_iter().filter_map(|text| text.trim().parse().ok()).map(record).collect()
}

/// Nothing is looked up there; that there is no hostname is seen all the same.
fn of_dev((domain, records): (String, Vec<DnsRecord>)) -> DomainRecords {
    let remark = dns::host_of(&records).is_none().then(|| dns::NO_HOSTNAME.to_owned());
    DomainRecords { domain, records, remark }
}

/// Why a domain is not verified, where its records do not say so themselves.
fn remark(status: &MailDomainStatus) -> Option<String> {
    let told = find(&status.conditions, kind::DNS_VERIFIED)?;
    match told.reason.as_str() {
        reason::HOSTNAME_NOT_SET => Some(dns::NO_HOSTNAME.to_owned()),
        reason::HOST_NOT_FOUND => dns::host_of(&status.dns_records).map(|host| dns::no_address(&host)),
        _ => {
            let policy = status.conditions.iter().find(|one| one.reason == reason::POLICY_NOT_SERVED);
            policy.map(|found| found.message.clone())
        }
    }
}

/// Each remark once, with the domains that it is about.
fn remarks(found: &[DomainRecords]) -> Vec<String> {
    let mut about: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for one in found {
        if let Some(remark) = &one.remark {
            about.entry(remark).or_default().push(&one.domain);
        }
    }
    let words = |(remark, domains): (&str, Vec<&str>)| {
        let more = match domains.len().saturating_sub(NAMED) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!("{}{more}: {remark}", domains[..domains.len().min(NAMED)].join(", "))
    };
    about.into_iter().map(words).collect()
}

fn table(rows: &[Row]) -> String {
    let cells = rows.iter().map(|row| {
        let record = &row.record;
        let value = match &record.found {
            // It ends with the cause.
            Some(found) if dns::purpose(record) == "spf" => {
                format!("{} (found: {found})", cut(&record.value))
            }
            Some(found) => format!("{} (found: {})", cut(&record.value), cut(found)),
            None => cut(&record.value),
        };
        [format!("{:?}", record.state), record.type_.clone(), record.name.clone(), value]
    });
    output::table(["STATE", "TYPE", "NAME", "VALUE"], cells)
}

pub(super) fn cut(text: &str) -> String {
    match text.char_indices().nth(SHOWN) {
        Some((at, _)) => format!("{}…", &text[..at]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;
    use quorumail_crds::condition::merge;

    use super::*;

    #[test]
    fn the_table_tells_the_state_of_each_record_and_what_was_found() {
        let spec = serde_yaml::from_str("{domain: example.org, spf: {include: [relay.test]}}").unwrap();
        let mut records = dns::records(&spec, Some("mail.example.org"), &[]);
        records[1].state = DnsState::Mismatch;
        records[1].found = Some("v=spf1 -all".to_owned());
        let row = |record: DnsRecord| Row { domain: "example.org".to_owned(), record };
        let text = table(&records.into_iter().map(row).collect::<Vec<_>>());
        let line = text.lines().nth(2).unwrap();
        assert!(line.starts_with("Mismatch"), "{text}");
        assert!(line.ends_with("v=spf1 mx include:relay.test ~all (found: v=spf1 -all)"), "{text}");
    }

    #[test]
    fn the_mail_host_gets_address_records_until_it_leads_to_the_service() {
        for (annotations, external, found, expected) in [
            ("", "192.0.2.1, '2001:db8::1'", "HostNotFound", &["A 192.0.2.1", "AAAA 2001:db8::1"][..]),
            ("quorumail.io/fixed-address: 192.0.2.9", "10.0.0.1", "NotLookedUp", &["A 192.0.2.9"]),
            ("", "lb.example", "HostNotFound", &[]),
            ("", "192.0.2.1", "HostFound", &[]),
        ] {
            let cluster = format!(
                "{{metadata: {{name: mc}}, spec: {{hostname: mail.example.org, service: {{annotations: {{{annotations}}}}}}},
                  status: {{endpoints: {{smtp: a, submissions: b, imaps: c, external: [{external}]}}, conditions: [
                    {{type: HostnameVerified, status: s, reason: {found}, message: m, lastTransitionTime: '2026-01-01T00:00:00Z'}}]}}}}"
            );
            let records = host_records(&serde_yaml::from_str(&cluster).unwrap());
            let shown: Vec<String> =
                records.iter().map(|record| format!("{} {}", record.type_, record.value)).collect();
            assert_eq!(shown, expected, "{external}");
        }
    }

    #[test]
    fn what_the_records_do_not_show_is_told_beside_them_once() {
        let spec = serde_yaml::from_str("{domain: example.org}").unwrap();
        let of = |hostname, address| {
            let mut dns_records = dns::records(&spec, hostname, &[]);
            dns_records[0].state = DnsState::Missing;
            let told = dns::verified(&dns_records, address);
            let conditions = merge(&[], &[told], None, Timestamp::UNIX_EPOCH);
            remark(&MailDomainStatus { conditions, dns_records, ..MailDomainStatus::default() })
        };
        let host = Some("mail.example.org");
        assert_eq!(of(host, DnsState::Present), None, "the table has it all");
        assert!(of(host, DnsState::Missing).unwrap().starts_with("mail.example.org has no address"));
        let nowhere = of(None, DnsState::Missing);
        assert_eq!(nowhere, of_dev(("example.org".to_owned(), dns::records(&spec, None, &[]))).remark);
        let all = ["a.org", "b.org", "c.org", "d.org"].map(|domain| DomainRecords {
            domain: domain.to_owned(),
            records: Vec::new(),
            remark: nowhere.clone(),
        });
        let told = remarks(&all);
        assert_eq!(told, [format!("a.org, b.org, c.org and 1 more: {}", dns::NO_HOSTNAME)]);
    }
}
