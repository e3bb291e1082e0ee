use super::{
    Component::{Reading, Web},
    State::{Down, Maintenance, Up},
    *,
};

const START: i64 = 1_800_000_000;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(START + second).unwrap()
}

/// Observes every ten seconds, both ends included.
fn observe(history: &mut History, from: i64, until: i64, states: &[(Component, State)]) {
    for second in (from..=until).step_by(10) {
        history.record(&states.iter().copied().collect(), at(second));
    }
}

#[test]
fn time_without_observations_is_unknown_and_maintenance_is_not_downtime() {
    let mut history = History::default();
    observe(&mut history, 0, 600, &[(Reading, Up)]);
    observe(&mut history, 610, 700, &[(Reading, Down)]);
    observe(&mut history, 2000, 2300, &[(Reading, Up)]);
    observe(&mut history, 2310, 2500, &[(Reading, Maintenance)]);
    let overall = history.summary(at(-100), at(3000)).overall;
    assert_eq!(overall, Availability { up: 900, down: 100, maintenance: 200, unknown: 1900 });
    assert_eq!(overall.ratio(), Some(0.9));
    let part = history.summary(at(550), at(650)).overall;
    assert_eq!(part, Availability { up: 50, down: 50, maintenance: 0, unknown: 0 });
    assert_eq!(history.summary(at(800), at(1900)).overall.ratio(), None);
    assert_eq!(history.summary(at(600), at(0)).overall, Availability::default());
}

#[test]
fn the_service_is_down_while_any_component_is() {
    let mut history = History::default();
    observe(&mut history, 0, 100, &[(Reading, Down), (Web, Up)]);
    observe(&mut history, 110, 200, &[(Reading, Up), (Web, Down)]);
    observe(&mut history, 210, 400, &[(Reading, Up), (Web, Up)]);
    let summary = history.summary(at(0), at(400));
    assert_eq!(summary.overall.ratio(), Some(0.5));
    assert!(summary.components.iter().all(|(_, one)| one.ratio() == Some(0.75)), "{summary:?}");
}

#[test]
fn a_percentage_is_never_rounded_up() {
    let percent = |up, down| Availability { up, down, ..Default::default() }.percent();
    assert_eq!(percent(7_776_000, 1).as_deref(), Some("99.99 %"));
    assert_eq!(percent(999, 1).as_deref(), Some("99.90 %"));
    assert_eq!(percent(5, 0).as_deref(), Some("100 %"));
    assert_eq!(percent(0, 0), None);
}

#[test]
fn days_follow_the_time_zone_across_daylight_saving() {
    let instant = |text: &str| text.parse::<Timestamp>().unwrap();
    let (from, now) = (instant("2027-03-13T12:00:00Z"), instant("2027-03-15T05:00:00Z"));
    let mut history = History::default();
    observe(&mut history, from.as_second() - START, now.as_second() - START, &[(Web, Up)]);
    let days = history.days(Web, 4, &TimeZone::get("America/New_York").unwrap(), now);
    let hours: Vec<_> =
        days.iter().map(|(date, day)| (date.day(), day.up / 3600, day.unknown / 3600)).collect();
    assert_eq!(hours, [(12, 0, 24), (13, 17, 7), (14, 23, 0), (15, 1, 0)]);
}

#[test]
fn a_clock_that_goes_back_counts_no_time_twice() {
    let mut history = History::default();
    observe(&mut history, 0, 100, &[(Web, Up)]);
    observe(&mut history, 50, 150, &[(Web, Down)]);
    let overall = history.summary(at(0), at(150)).overall;
    assert_eq!((overall.up, overall.down, overall.unknown), (100, 50, 0));
}

#[test]
fn an_old_observation_says_nothing_about_now() {
    let mut history = History::default();
    observe(&mut history, 0, 100, &[(Web, Up)]);
    assert_eq!(history.is_up(Web, at(100 + SAVE_INTERVAL)), Some(true));
    assert_eq!(history.is_up(Web, at(3600)), None);
    assert_eq!(history.is_up(Reading, at(100)), None);
}

#[test]
fn the_history_stays_within_a_state_document() {
    let mut history = History::default();
    for step in 0..3 * MAX_INTERVALS as i64 {
        let state = if step % 2 == 0 { Maintenance } else { Down };
        history.record(&Component::ALL.map(|component| (component, state)).into(), at(step * 10));
    }
    let text = serde_json::to_string(&history).unwrap();
    assert!(text.len() < crate::platform::MAX_STATE / 2, "{}", text.len());
    assert_eq!(serde_json::from_str::<History>(&text).unwrap(), history);
    history.record(&[(Web, Up)].into(), at(2 * RETENTION));
    assert_eq!(history.overall.len(), 1);
}

#[test]
fn a_restart_of_the_observer_during_an_outage_loses_no_downtime() {
    let mut history = History::default();
    observe(&mut history, 0, 100, &[(Reading, Down)]);
    observe(&mut history, 900, 1000, &[(Reading, Down)]);
    assert_eq!(history.summary(at(0), at(1000)).overall.down, 1000);
}
