//! The rules of a SupportDesk that are patterns or CEL in its CustomResourceDefinition.

use std::collections::BTreeSet;

use quorumail_crds::SupportDeskSpec;
use quorumail_desk::assessment::calendar_problems;

use crate::check::{ADDRESS, advice, is_address, is_host_name};

/// What is wrong with the values of a SupportDesk.
pub(crate) fn problems(spec: &SupportDeskSpec) -> Vec<String> {
    let mut problems = calendar_problems(spec);
    let staff: Vec<String> = spec.staff.iter().map(|member| member.address.clone()).collect();
    for (field, addresses) in [
        ("address", std::slice::from_ref(&spec.address)),
        ("staff", &staff),
        ("approvers.mailboxes", &spec.approvers.mailboxes),
        ("approvers.lists", &spec.approvers.lists),
        ("approvers.permissions", &spec.approvers.permissions),
        ("notifications.mail", &spec.notifications.mail),
        ("monthlyReport.recipients", &spec.monthly_report.recipients),
    ] {
        let invalid = addresses.iter().filter(|address| !is_address(address));
        problems
            .extend(invalid.map(|address| format!("spec.{field}: {address:?} {}", advice(address, ADDRESS))));
    }
    let tiers: Vec<String> = spec.tiers.iter().map(|tier| tier.name.clone()).collect();
    for (field, names) in [("staff", &staff), ("tiers", &tiers)] {
        let mut seen = BTreeSet::new();
        let repeated = names.iter().filter(|name| !seen.insert(*name));
        problems
            .extend(repeated.map(|name| format!("spec.{field} has two entries for {name:?}; remove one")));
    }
    for (field, texts) in
        [("displayName", spec.display_name.as_slice()), ("tiers", &tiers), ("categories", &spec.categories)]
    {
        let invalid = texts.iter().filter(|text| text.contains(|c: char| c.is_ascii_control()));
        problems.extend(invalid.map(|text| format!("spec.{field}: {text:?} must be a single line of text")));
    }
    if spec.url.as_deref().is_some_and(|url| !is_url(url)) {
        let rule =
            "https:// and a host name in lower case, without a path, as in https://support.example.org";
        problems.push(format!("spec.url must be {rule}"));
    }
    let hours = &spec.business_hours;
    if !is_time(&hours.start) || !is_time(&hours.end) {
        problems.push("spec.businessHours.start and end must be times of day, as in 08:00".to_owned());
    } else if hours.start >= hours.end {
        problems.push(
            "spec.businessHours.start must be before businessHours.end, as in 08:00 and 18:00".to_owned(),
        );
    }
    for tier in &spec.tiers {
        let (name, first) = (&tier.name, &tier.first_response);
        for (field, span) in [
            ("firstResponse.businessHours", &first.business_hours),
            ("firstResponse.otherwise", &first.otherwise),
            ("resolution", &tier.resolution),
        ] {
            if span.duration().is_zero() {
                problems.push(format!("tier {name:?}: {field} must be greater than zero, as in 4h"));
            }
        }
        let is_requester = |text: &str| text.strip_prefix('@').map_or_else(|| is_address(text), is_host_name);
        problems.extend(tier.requesters.iter().filter(|text| !is_requester(text)).map(|text| {
            format!("tier {name:?}: requester {text:?} must be an address or a domain as @example.org, in lower case")
        }));
    }
    problems
}

fn is_url(url: &str) -> bool {
    let Some(rest) = url.strip_prefix("https://") else { return false };
    let rest = rest.strip_suffix('/').unwrap_or(rest);
    let (host, port) = rest.split_once(':').unwrap_or((rest, "443"));
    (is_host_name(host) || host.parse::<std::net::Ipv4Addr>().is_ok())
        && port.bytes().all(|byte| byte.is_ascii_digit())
        && port.parse::<u16>().is_ok()
}

fn is_time(text: &str) -> bool {
    text == "24:00"
        || matches!(text.as_bytes(), [b'0'..=b'2', b'0'..=b'9', b':', b'0'..=b'5', b'0'..=b'9'])
            && text < "24"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(fields: &str) -> Vec<String> {
        problems(&serde_yaml::from_str(&format!("{{address: help@example.org, {fields}}}")).unwrap())
    }

    #[test]
    fn each_mistake_is_reported_once() {
        for valid in [
            "url: 'https://127.0.0.1:8090/'",
            "businessHours: {timeZone: Europe/Berlin, start: '00:00', end: '24:00', holidays: ['2028-02-29']}",
            "tiers: [{name: Gold, requesters: ['@example.org', a@example.net]}]",
        ] {
            assert_eq!(check(valid), Vec::<String>::new(), "{valid}");
        }
        for invalid in [
            "url: 'http://example.org'",
            "url: 'https://example.org/desk'",
            "displayName: \"a\\nb\"",
            "staff: [{address: Alice}]",
            "staff: [{address: a@example.org}, {address: a@example.org}]",
            "approvers: {lists: [nobody]}",
            "businessHours: {timeZone: Berlin}",
            "businessHours: {start: '8:00'}",
            "businessHours: {end: '24:30'}",
            "businessHours: {start: '18:00'}",
            "businessHours: {holidays: ['2027-02-29']}",
            "tiers: [{name: Gold, resolution: 0h}]",
            "tiers: [{name: Gold, requesters: [example.org]}]",
        ] {
            assert_eq!(check(invalid).len(), 1, "{invalid}: {:?}", check(invalid));
        }
    }
}
