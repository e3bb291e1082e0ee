//! Where a domain wants its DMARC aggregate reports (RFC 7489 6.3, 7.1) and TLS reports (RFC 8460 3).

use quorumail_message::{Address, percent};

use crate::{
    Checker, dmarc,
    lookup::{Lookup, LookupError, Query, is_within, normalize},
    tags::Tags,
};

/// Addresses of one record that get reports. RFC 7489 6.2 asks for at least two.
const MAX_DESTINATIONS: usize = 5;

/// A DNS lookup failed, and may succeed later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a DNS lookup failed")]
pub struct LookupFailed;

/// An address for reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Destination {
    /// The recipient.
    pub address: Address,
    /// The largest report that it takes, in bytes.
    pub max_bytes: u64,
}

/// A DMARC record that asks for aggregate reports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DmarcRequest {
    /// The domain that publishes the record.
    pub domain: String,
    /// The organizational domain of the author's domain.
    pub organization: String,
    /// `p`: `none`, `quarantine` or `reject`.
    pub policy: &'static str,
    /// `sp`.
    pub subdomain_policy: &'static str,
    /// `aspf=s`.
    pub strict_spf: bool,
    /// `adkim=s`.
    pub strict_dkim: bool,
    /// At least one. Those in another organization have agreed to get the reports.
    pub destinations: Vec<Destination>,
}

impl DmarcRequest {
    /// Whether a domain that SPF or DKIM authenticated is aligned with the author's. RFC 7489 3.1.
    pub fn aligns(&self, domain: &str, author: &str, is_strict: bool) -> bool {
        let domain = normalize(domain);
        domain == author || !is_strict && is_within(&domain, &self.organization)
    }
}

impl Checker {
    /// The DMARC record that applies to an author's domain; `None` unless it names an address that may get reports.
    pub async fn dmarc_request(&self, author: &str) -> Result<Option<DmarcRequest>, LookupFailed> {
        let dns = self.timed_resolver();
        let Some((domain, organization)) = dmarc::locate(&dns, author).await? else { return Ok(None) };
        let Some(record) = records(&dns, &format!("_dmarc.{domain}"), "DMARC1").await?.pop() else {
            return Ok(None);
        };
        let tags = Tags::parse(&record);
        let mut allowed: Vec<Destination> = Vec::new();
        let mut failure = None;
        for destination in destinations(&record) {
            let host = destination.address.domain().as_str();
            let found = if host == domain || is_within(host, organization) {
                Ok(vec![destination])
            } else {
                verify_external(&self.timed_resolver(), domain, destination).await
            };
            failure = failure.or(found.as_ref().err().copied());
            for found in found.into_iter().flatten() {
                if allowed.len() < MAX_DESTINATIONS
                    && !allowed.iter().any(|known| known.address == found.address)
                {
                    allowed.push(found);
                }
            }
        }
        if allowed.is_empty() {
            return failure.map_or(Ok(None), Err);
        }
        let is =
            |tag: &str, value: &str| tags.get(tag).is_some_and(|found| found.eq_ignore_ascii_case(value));
        let level = |tag| ["none", "quarantine", "reject"].into_iter().find(|value| is(tag, value));
        let policy = level("p").unwrap_or("none");
        Ok(Some(DmarcRequest {
            domain: domain.to_owned(),
            organization: organization.to_owned(),
            policy,
            subdomain_policy: level("sp").unwrap_or(policy),
            strict_spf: is("aspf", "s"),
            strict_dkim: is("adkim", "s"),
            destinations: allowed,
        }))
    }

    /// The `mailto` addresses in a domain's TLS-RPT record.
    pub async fn tls_report_destinations(&self, domain: &str) -> Result<Vec<Destination>, LookupFailed> {
        let records = records(&self.timed_resolver(), &format!("_smtp._tls.{domain}"), "TLSRPTv1").await?;
        // RFC 8460 3: several records count as none.
        Ok(if let [record] = &records[..] { destinations(record) } else { Vec::new() })
    }
}

/// The TXT records at `name` that begin with this version tag.
async fn records(dns: &impl Lookup, name: &str, version: &str) -> Result<Vec<String>, LookupFailed> {
    let mut records = match dns.lookup(name, Query::Txt).await {
        Err(LookupError::Temporary) => return Err(LookupFailed),
        found => found.unwrap_or_default(),
    };
    records.retain(|text| Tags::parse(text.split(';').next().unwrap_or_default()).get("v") == Some(version));
    Ok(records)
}

/// RFC 7489 7.1: another organization must agree to get a domain's reports, and may name other addresses at its host.
async fn verify_external(
    dns: &impl Lookup,
    domain: &str,
    destination: Destination,
) -> Result<Vec<Destination>, LookupFailed> {
    let host = destination.address.domain();
    let records = records(dns, &format!("{domain}._report._dmarc.{host}"), "DMARC1").await?;
    let overrides: Vec<_> = records.iter().flat_map(|record| destinations(record)).collect();
    if records.is_empty() || overrides.iter().any(|other| other.address.domain() != host) {
        return Ok(Vec::new());
    }
    Ok(if overrides.is_empty() { vec![destination] } else { overrides })
}

/// The valid `mailto` URIs of the `rua` tag.
fn destinations(record: &str) -> Vec<Destination> {
    let uris = Tags::parse(record).get("rua").unwrap_or_default().split(',');
    uris.filter_map(|uri| destination(uri.trim())).take(MAX_DESTINATIONS).collect()
}

/// RFC 7489 6.4: `mailto:a@example.org!10m`.
fn destination(uri: &str) -> Option<Destination> {
    let (_, rest) = uri.split_once(':').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("mailto"))?;
    let (address, max_bytes) = match rest.split_once('!') {
        Some((address, size)) => (address, parse_size(size)?),
        None => (rest, u64::MAX),
    };
    let address: Address = percent_decode(address.split('?').next()?)?.parse().ok()?;
    // An address literal would let a record choose any IP address.
    address.domain().literal().is_none().then_some(Destination { address, max_bytes })
}

fn parse_size(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let power = ["", "k", "m", "g", "t"].iter().position(|known| unit.eq_ignore_ascii_case(known))?;
    Some(digits.parse::<u64>().ok()?.saturating_mul(1 << (10 * power)))
}

/// RFC 3986 2.1, for printable ASCII.
fn percent_decode(text: &str) -> Option<String> {
    percent::decode(text).filter(|decoded| decoded.bytes().all(|byte| byte.is_ascii_graphic()))
}
