use proptest::prelude::*;
use quorumail_ical::{Series, Zone, event as editing, time::DAY};

use super::{at, calendar, event, starts};

#[test]
fn a_series_keeps_its_local_time_through_gaps_and_repeated_hours() {
    let nightly = event("DTSTART;TZID=Europe/Berlin:20100101T023000 RRULE:FREQ=DAILY");
    assert_eq!(starts(&nightly, "20260328", "20260331"), ["0328 0130", "0329 0130", "0330 0030"]);
    assert_eq!(starts(&nightly, "20261024", "20261027"), ["1024 0030", "1025 0030", "1026 0130"]);
}

#[test]
fn until_is_an_instant_and_includes_the_last_occurrence() {
    let rule = "DTSTART;TZID=Asia/Tokyo:20260105T090000 RRULE:FREQ=DAILY;UNTIL=";
    for until in ["20260106T000000Z", "20260106"] {
        assert_eq!(
            starts(&event(&format!("{rule}{until}")), "20260101", "20270101"),
            ["0105 0000", "0106 0000"]
        );
    }
}

#[test]
fn a_zone_with_an_unknown_name_follows_its_definition() {
    let outlook = calendar(
        "BEGIN:VTIMEZONE TZID:Customized_Time_Zone \
         BEGIN:STANDARD DTSTART:16010101T020000 TZOFFSETFROM:-0400 TZOFFSETTO:-0500 \
         RRULE:FREQ=YEARLY;INTERVAL=1;BYDAY=1SU;BYMONTH=11 END:STANDARD \
         BEGIN:DAYLIGHT DTSTART:16010101T020000 TZOFFSETFROM:-0500 TZOFFSETTO:-0400 \
         RRULE:FREQ=YEARLY;INTERVAL=1;BYDAY=2SU;BYMONTH=3 END:DAYLIGHT END:VTIMEZONE \
         BEGIN:VEVENT UID:u DTSTART;TZID=Customized_Time_Zone:20260302T090000 RRULE:FREQ=WEEKLY;COUNT=2 END:VEVENT",
    );
    assert_eq!(starts(&outlook, "20260101", "20270101"), ["0302 1400", "0309 1300"]);
}

#[test]
fn a_generated_definition_agrees_with_its_zone() {
    for name in ["Europe/Berlin", "America/Sao_Paulo", "Australia/Sydney", "Asia/Kolkata"] {
        let mut definition = Zone::definition(name, at("20260101")).unwrap();
        definition.set_text("TZID", "unknown");
        let (defined, named) = (Zone::of(&definition).unwrap(), Zone::named(name).unwrap());
        let mut days = (0..7000).map(|day| at("20260101") + day * DAY);
        assert!(days.all(|time| defined.to_local(time) == named.to_local(time)), "{name}");
    }
}

#[test]
fn an_override_replaces_its_occurrence_in_any_notation_and_with_any_sequence() {
    let moved = calendar(
        "BEGIN:VEVENT UID:u DTSTART;VALUE=DATE:20260105 RRULE:FREQ=DAILY;COUNT=3 EXDATE:20260107T000000Z END:VEVENT \
         BEGIN:VEVENT UID:u SEQUENCE:4 RECURRENCE-ID;TZID=Asia/Tokyo:20260106T000000 DTSTART:20260201T100000Z END:VEVENT",
    );
    assert_eq!(starts(&moved, "20260101", "20270101"), ["0105 0000", "0201 1000"]);
    assert!(Series::new(&moved).span().overlaps(&(at("20260201")..at("20260202"))));
}

#[test]
fn a_series_can_be_ended_before_an_occurrence() {
    for start in ["DTSTART;VALUE=DATE:20260105", "DTSTART:20260105T000000", "DTSTART:20260105T000000Z"] {
        let mut series = event(&format!("{start} RRULE:FREQ=DAILY;COUNT=9"));
        assert!(
            editing::end_before(&mut series, at("20260108")) && editing::exclude(&mut series, at("20260106"))
        );
        assert_eq!(starts(&series, "20260101", "20270101"), ["0105 0000", "0107 0000"]);
        assert!(!editing::end_before(&mut series, at("20260105")));
    }
}

#[test]
fn a_rule_that_would_take_long_is_refused_or_bounded() {
    let minutes = (0..60).map(|minute| minute.to_string()).collect::<Vec<_>>().join(",");
    for rule in ["FREQ=MINUTELY", "COUNT=3", &format!("FREQ=YEARLY;BYMINUTE={minutes};BYSECOND={minutes}")] {
        assert!(
            Series::new(&event(&format!("DTSTART:20260105T000000Z RRULE:{rule}"))).check().is_err(),
            "{rule}"
        );
    }
    let hourly = event("DTSTART:19700101T000000Z RRULE:FREQ=HOURLY;COUNT=4000000000");
    assert!(starts(&hourly, "00010101", "99991231").len() <= 10_001);
    assert_eq!(starts(&hourly, "20260105", "20260106").len(), 24);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// An expansion skips the periods before its range.
    #[test]
    fn a_late_range_has_the_occurrences_of_the_whole_series(
        rule in "FREQ=(DAILY|WEEKLY|MONTHLY);INTERVAL=[1-5](;BYDAY=(MO|TU,SA|SU,MO,FR)(;BYSETPOS=-?1)?)?(;WKST=SU)?",
        day in 0..900i64,
        length in "PT(0|1|30|200)H",
    ) {
        let series = event(&format!("DTSTART;TZID=America/Denver:20240131T230000 DURATION:{length} RRULE:{rule}"));
        let (series, from) = (Series::new(&series), at("20240101") + day * DAY);
        let periods = |start: i64| {
            let all = series.occurrences(&(start..from + 20 * DAY), &Zone::UTC).into_iter().map(|one| (one.start, one.end));
            all.filter(|(start, end)| *end > from || *start >= from).collect::<Vec<_>>()
        };
        prop_assert_eq!(periods(from), periods(0));
        prop_assert!(periods(from).is_empty() || series.span().overlaps(&(from..from + 20 * DAY)));
    }
}
