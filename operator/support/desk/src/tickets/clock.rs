//! Service levels: which tier a requester has, and when the first response and the resolution are due.
//!
//! Business hours only select the promise. The clock then runs in elapsed time, through nights, holidays and changes of
//! daylight saving time.

use jiff::{Timestamp, tz::TimeZone};
use quorumail_crds::{
    Span, SupportDeskSpec,
    supportdesk::{BusinessHours, Tier},
};

/// The tier that names the address, or else its domain, or else the default.
pub(super) fn tier_of(spec: &SupportDeskSpec, requester: &str) -> Tier {
    let naming =
        |name: &str| spec.tiers.iter().find(|tier| tier.requesters.iter().any(|entry| entry == name));
    naming(requester)
        .or_else(|| naming(&requester[requester.rfind('@')?..]))
        .or_else(|| spec.tiers.iter().find(|tier| tier.requesters.is_empty()))
        .cloned()
        .unwrap_or_default()
}

/// The tiers that a ticket can have, including the built-in one if the desk has no default of its own.
pub fn tiers(spec: &SupportDeskSpec) -> Vec<Tier> {
    let (mut tiers, default) = (spec.tiers.clone(), tier_of(spec, ""));
    if tiers.iter().all(|tier| tier.name != default.name) {
        tiers.push(default);
    }
    tiers
}

/// Whether the desk is staffed at this time. A day includes its start and excludes its end.
fn is_business_time(hours: &BusinessHours, at: Timestamp) -> bool {
    let local = TimeZone::get(&hours.time_zone).unwrap_or(TimeZone::UTC).to_datetime(at);
    // `HH:MM` sorts as text, including `24:00`.
    let time = format!("{:02}:{:02}", local.hour(), local.minute());
    hours.days.iter().any(|day| local.weekday() == (*day).into())
        && !hours.holidays.contains(&local.date().to_string())
        && (&hours.start..&hours.end).contains(&&time)
}

/// When the first response and the resolution of a request are due.
pub(super) fn deadlines(hours: &BusinessHours, tier: &Tier, received: Timestamp) -> (Timestamp, Timestamp) {
    let after = |span: &Span| received.checked_add(span.duration()).unwrap_or(Timestamp::MAX);
    let first = &tier.first_response;
    let response = if is_business_time(hours, received) { &first.business_hours } else { &first.otherwise };
    (after(response), after(&tier.resolution))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(yaml: &str) -> SupportDeskSpec {
        serde_yaml::from_str(&format!("address: support@example.org\n{yaml}")).unwrap()
    }

    fn due(spec: &SupportDeskSpec, received: &str) -> (Timestamp, Timestamp) {
        deadlines(&spec.business_hours, &tier_of(spec, "bob@example.net"), time(received))
    }

    fn time(text: &str) -> Timestamp {
        text.parse().unwrap()
    }

    const TIER: &str = "tiers: [{name: Gold, firstResponse: {businessHours: 2h, otherwise: 4h}}]";

    #[test]
    fn the_time_of_receipt_selects_the_promise_and_the_clock_never_pauses() {
        let spec =
            spec(&format!("businessHours: {{timeZone: America/New_York, holidays: ['2026-12-25']}}\n{TIER}"));
        for (case, received, response) in [
            ("before opening", "2026-01-14T07:59:59-05", "2026-01-14T11:59:59-05"),
            ("at opening", "2026-01-14T08:00-05", "2026-01-14T10:00-05"),
            ("just before closing", "2026-01-16T17:59:59-05", "2026-01-16T19:59:59-05"),
            ("at closing", "2026-01-16T18:00-05", "2026-01-16T22:00-05"),
            ("Saturday", "2026-01-17T12:00-05", "2026-01-17T16:00-05"),
            ("a holiday", "2026-12-25T12:00-05", "2026-12-25T16:00-05"),
            ("the day before a holiday", "2026-12-24T17:00-05", "2026-12-24T19:00-05"),
            ("12:30 UTC is 07:30 in winter", "2026-03-06T12:30Z", "2026-03-06T16:30Z"),
            ("12:30 UTC is 08:30 in summer", "2026-03-09T12:30Z", "2026-03-09T14:30Z"),
            ("22:30 UTC is 18:30 in summer", "2026-10-30T22:30Z", "2026-10-31T02:30Z"),
            ("22:30 UTC is 17:30 in winter", "2026-11-02T22:30Z", "2026-11-03T00:30Z"),
            ("across the skipped hour", "2026-03-08T01:00-05", "2026-03-08T06:00-04"),
            ("across the repeated hour", "2026-11-01T00:30-04", "2026-11-01T03:30-05"),
        ] {
            assert_eq!(due(&spec, received).0, time(response), "{case}");
        }
        assert_eq!(due(&spec, "2026-03-07T12:00-05").1, time("2026-03-08T13:00-04"));
    }

    #[test]
    fn days_and_holidays_are_those_of_the_desks_time_zone() {
        let hours = "{timeZone: Pacific/Auckland, start: '00:00', end: '24:00', holidays: ['2026-12-25']}";
        let spec = spec(&format!("businessHours: {hours}\n{TIER}"));
        for (case, received, hours) in [
            ("Monday there, Sunday in UTC", "2026-12-20T11:00Z", 2),
            ("the last second before the holiday", "2026-12-24T10:59:59Z", 2),
            ("the holiday there, not yet in UTC", "2026-12-24T11:00Z", 4),
        ] {
            assert_eq!(due(&spec, received).0.duration_since(time(received)).as_hours(), hours, "{case}");
        }
    }

    #[test]
    fn the_default_is_24_hours_for_both() {
        let next_day = time("2026-01-17T12:00Z");
        assert_eq!(due(&spec(""), "2026-01-16T12:00Z"), (next_day, next_day));
    }

    #[test]
    fn an_address_outranks_its_domain_and_the_default() {
        let spec = spec(
            "tiers: [{name: Basic}, {name: Domain, requesters: ['@example.net']}, \
             {name: Personal, requesters: [bob@example.net]}]",
        );
        for (requester, tier) in [
            ("bob@example.net", "Personal"),
            ("alice@example.net", "Domain"),
            ("bob@sub.example.net", "Basic"),
            ("", "Basic"),
        ] {
            assert_eq!(tier_of(&spec, requester).name, tier);
        }
        assert_eq!(tiers(&spec).len(), 3);
    }
}
