//! The uptime history of the components. It is a state document outside the mail cluster, so it can be read and written
//! during an outage.
//!
//! The history is a list of intervals for each component. Time between intervals was not observed: it is unknown, and
//! counts neither as up nor as down.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use jiff::{Timestamp, civil::Date, tz::TimeZone};
pub use quorumail_crds::mailincident::Component;
use serde::{Deserialize, Serialize};

use crate::{Desk, DeskError, platform::Version};

/// Name of the state document.
const DOCUMENT: &str = "uptime";
/// How long intervals are kept, in seconds.
const RETENTION: i64 = 100 * 24 * 3600;
/// Most intervals of one component. The oldest are dropped, and their time becomes unknown.
const MAX_INTERVALS: usize = 2000;
/// Observations that are more seconds apart leave the time between them unknown.
const MAX_GAP: i64 = 90;
/// The same between two failures: the observer is often down together with the service.
const MAX_OUTAGE_GAP: i64 = 24 * 3600;
/// Seconds between two writes while nothing changes. A crash loses at most this much history.
pub(crate) const SAVE_INTERVAL: i64 = 300;
/// An observation that is more seconds old says nothing about the present.
const STALE_AFTER: i64 = 2 * SAVE_INTERVAL + MAX_GAP;

/// What was observed of a component. Ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum State {
    /// It worked.
    Up,
    /// It failed during planned maintenance.
    Maintenance,
    /// It failed.
    Down,
}

/// Start and end in Unix seconds, and the state between them.
type Interval = (i64, i64, State);

/// How a period divides into states, in seconds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Availability {
    /// Observed to work.
    pub up: u64,
    /// Observed to fail.
    pub down: u64,
    /// Observed to fail during planned maintenance.
    pub maintenance: u64,
    /// Not observed.
    pub unknown: u64,
}

impl Availability {
    /// Uptime from 0 to 1, without maintenance and unknown time. `None` if nothing was observed.
    pub fn ratio(&self) -> Option<f64> {
        let observed = self.up + self.down;
        (observed > 0).then(|| self.up as f64 / observed as f64)
    }

    /// The ratio as text, such as `99.95 %`. Rounded down, so that only a period without downtime shows 100 %.
    pub fn percent(&self) -> Option<String> {
        let hundredths = (self.up * 10_000).checked_div(self.up + self.down)?;
        Some(match hundredths {
            10_000 => "100 %".to_owned(),
            _ => format!("{}.{:02} %", hundredths / 100, hundredths % 100),
        })
    }
}

/// The uptime of a period.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    /// The whole service, which is down while any component is.
    pub overall: Availability,
    /// Each component that has a history.
    pub components: Vec<(Component, Availability)>,
}

/// The uptime between two instants, at most 100 days back. Needs no quorum.
pub async fn summary(desk: &Desk, from: Timestamp, until: Timestamp) -> Result<Summary, DeskError> {
    Ok(History::load(desk).await?.summary(from, until))
}

/// What the monitor has observed.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct History {
    components: BTreeMap<Component, Vec<Interval>>,
    overall: Vec<Interval>,
    /// Components whose port has answered at least once. Until then, a closed port is not a failure.
    pub(crate) reached: BTreeSet<Component>,
    /// Components that have failed repeatedly and not passed since.
    pub(crate) down: BTreeSet<Component>,
    /// The incident of the current outage.
    pub(crate) outage: Option<String>,
}

impl History {
    /// The saved history, which is at most a few minutes behind.
    pub async fn load(desk: &Desk) -> Result<Self, DeskError> {
        Ok(Self::load_versioned(desk).await?.0)
    }

    pub(crate) async fn load_versioned(desk: &Desk) -> Result<(Self, Option<Version>), DeskError> {
        let Some((text, version)) = desk.platform.load_state(DOCUMENT).await? else {
            return Ok((Self::default(), None));
        };
        let history = serde_json::from_str(&text)
            .map_err(|error| DeskError::Failed(format!("the uptime history is unreadable: {error}")))?;
        Ok((history, Some(version)))
    }

    /// Returns the new version.
    pub(crate) async fn save(
        &self,
        desk: &Desk,
        expected: Option<Version>,
    ) -> Result<Option<Version>, DeskError> {
        let text = serde_json::to_string(self).map_err(|error| DeskError::Failed(error.to_string()))?;
        desk.platform.save_state(DOCUMENT, &text, expected).await?;
        Ok(desk.platform.load_state(DOCUMENT).await?.map(|(_, version)| version))
    }

    /// Whether the cluster has ever been seen working.
    pub(crate) fn has_started(&self) -> bool {
        !self.overall.is_empty()
    }

    /// Adds an observation. It stands for the time since the previous one, unless that is long ago.
    pub(crate) fn record(&mut self, states: &BTreeMap<Component, State>, now: Timestamp) {
        for (component, state) in states {
            extend(self.components.entry(*component).or_default(), *state, now.as_second());
        }
        if let Some(worst) = states.values().max() {
            extend(&mut self.overall, *worst, now.as_second());
        }
    }

    /// The components that have ever been observed.
    pub fn components(&self) -> impl Iterator<Item = Component> {
        self.components.keys().copied()
    }

    /// Whether a component works now; `None` without a recent observation. An isolated failure is not reported.
    pub fn is_up(&self, component: Component, now: Timestamp) -> Option<bool> {
        let (_, end, _) = self.components.get(&component)?.last()?;
        (now.as_second() - end <= STALE_AFTER).then(|| !self.down.contains(&component))
    }

    /// The uptime between two instants.
    pub fn summary(&self, from: Timestamp, until: Timestamp) -> Summary {
        let of = |intervals: &[Interval]| availability(intervals, from.as_second(), until.as_second());
        Summary {
            overall: of(&self.overall),
            components: self.components.iter().map(|(component, all)| (*component, of(all))).collect(),
        }
    }

    /// The last `count` calendar days of a component, today last.
    pub fn days(
        &self,
        component: Component,
        count: usize,
        zone: &TimeZone,
        now: Timestamp,
    ) -> Vec<(Date, Availability)> {
        let intervals = self.components.get(&component).map_or(&[][..], Vec::as_slice);
        let today = now.to_zoned(zone.clone()).date();
        let mut end = now.as_second();
        let mut days = Vec::new();
        for date in std::iter::successors(Some(today), |date| date.yesterday().ok()).take(count) {
            let start = date.to_zoned(zone.clone()).map_or(end, |start| start.timestamp().as_second());
            days.push((date, availability(intervals, start, end)));
            end = start;
        }
        days.reverse();
        days
    }
}

fn extend(intervals: &mut Vec<Interval>, state: State, now: i64) {
    match intervals.last_mut() {
        // The clock went back, and this time is accounted for.
        Some((_, end, _)) if now <= *end => {}
        Some((_, end, last)) if now - *end <= MAX_GAP && *last == state => *end = now,
        Some((_, end, State::Down)) if now - *end <= MAX_OUTAGE_GAP && state == State::Down => *end = now,
        Some(&mut (_, end, _)) if now - end <= MAX_GAP => intervals.push((end, now, state)),
        _ => intervals.push((now, now, state)),
    }
    let expired = intervals.partition_point(|(_, end, _)| *end < now - RETENTION);
    intervals.drain(..expired.max(intervals.len().saturating_sub(MAX_INTERVALS)));
}

fn availability(intervals: &[Interval], from: i64, until: i64) -> Availability {
    let seconds = |start: i64, end: i64| u64::try_from(end.min(until) - start.max(from)).unwrap_or(0);
    let mut sum = Availability::default();
    let first = intervals.partition_point(|(_, end, _)| *end <= from);
    for &(start, end, state) in intervals[first..].iter().take_while(|(start, ..)| *start < until) {
        *match state {
            State::Up => &mut sum.up,
            State::Maintenance => &mut sum.maintenance,
            State::Down => &mut sum.down,
        } += seconds(start, end);
    }
    sum.unknown = seconds(from, until).saturating_sub(sum.up + sum.down + sum.maintenance);
    sum
}
