//! Counters for the overview and the monthly report. They change in the same batch as the tickets that they count.

use std::collections::BTreeMap;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use super::{State, Ticket, index, keys};
use crate::{
    Desk, DeskError,
    records::{Batch, Scan},
};

/// [`Counts::overdue`] stops at this number.
pub const MAX_OVERDUE: u64 = 100;
/// The monthly report's goal for a resolution, whatever the tier.
const DAY: SignedDuration = SignedDuration::from_hours(24);
/// The lowest score that counts as satisfied.
const SATISFIED: u8 = 4;
/// Hourly records in one read.
const SCAN_LIMIT: usize = 200;

/// A struct of counters that can be added and subtracted.
macro_rules! counters {
    ($(#[$doc:meta])* $name:ident { $($(#[$field_doc:meta])* $field:ident,)+ }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(rename_all = "camelCase", default)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: u64,)+
        }

        impl $name {
            fn plus(self, other: Self) -> Self {
                Self { $($field: self.$field.saturating_add(other.$field),)+ }
            }

            fn minus(self, other: Self) -> Self {
                Self { $($field: self.$field.saturating_sub(other.$field),)+ }
            }
        }
    };
}

counters! {
    /// How many tickets there are now.
    Counts {
        /// In [`State::New`].
        new,
        /// In [`State::Open`].
        open,
        /// In [`State::Waiting`].
        waiting,
        /// In [`State::Closed`].
        closed,
        /// Active, without an owner.
        unassigned,
        /// Active and past their deadline, up to [`MAX_OVERDUE`].
        overdue,
    }
}

counters! {
    /// What became of the tickets received in a period, and the ratings given in it. Dismissed tickets do not count.
    Figures {
        /// Tickets received.
        received,
        /// Still active and less than 24 hours old.
        undecided,
        /// Answered by a person.
        responded,
        /// Answered within their tier's promise.
        responded_in_time,
        /// Closed.
        resolved,
        /// Closed within 24 hours.
        resolved_within_day,
        /// Closed within their tier's promise.
        resolved_in_time,
        /// Ratings given.
        ratings,
        /// Ratings of 4 or 5.
        satisfied,
        /// Time that staff recorded.
        minutes_spent,
    }
}

impl Counts {
    /// Tickets that are not closed.
    pub fn active(&self) -> u64 {
        self.new + self.open + self.waiting
    }

    fn of(ticket: &Ticket) -> Self {
        let is = |state| u64::from(ticket.state == state);
        Self {
            new: is(State::New),
            open: is(State::Open),
            waiting: is(State::Waiting),
            closed: is(State::Closed),
            unassigned: (ticket.is_active() && ticket.owner.is_empty()).into(),
            overdue: 0,
        }
    }
}

impl Figures {
    /// The share of tickets resolved within 24 hours, of those that are closed or older. `None` without any.
    pub fn resolved_within_day_ratio(&self) -> Option<f64> {
        ratio(self.resolved_within_day, self.received.saturating_sub(self.undecided))
    }

    /// The share of ratings that are 4 or 5. `None` without any.
    pub fn satisfaction(&self) -> Option<f64> {
        ratio(self.satisfied, self.ratings)
    }

    /// What a ticket adds to which hour.
    fn of(ticket: &Ticket) -> Vec<(i64, Self)> {
        let resolved = ticket.resolved_at.filter(|_| !ticket.is_active());
        let work = Self {
            received: 1,
            responded: ticket.responded_at.is_some().into(),
            responded_in_time: ticket.responded_at.is_some_and(|at| at <= ticket.response_due).into(),
            resolved: resolved.is_some().into(),
            resolved_within_day: resolved
                .is_some_and(|at| at.duration_since(ticket.received_at) <= DAY)
                .into(),
            resolved_in_time: resolved.is_some_and(|at| at <= ticket.resolution_due).into(),
            minutes_spent: ticket.minutes_spent,
            ..Self::default()
        };
        let rating = ticket.rating.map(|rating| {
            (
                hour(rating.at),
                Self { ratings: 1, satisfied: (rating.score >= SATISFIED).into(), ..Self::default() },
            )
        });
        (!ticket.dismissed).then_some((hour(ticket.received_at), work)).into_iter().chain(rating).collect()
    }
}

fn ratio(part: u64, whole: u64) -> Option<f64> {
    (whole > 0).then(|| part as f64 / whole as f64)
}

fn hour(at: Timestamp) -> i64 {
    at.as_second().div_euclid(3600)
}

/// What some tickets add to the counters.
#[derive(Debug, Default)]
pub(super) struct Totals {
    counts: Counts,
    hours: BTreeMap<i64, Figures>,
}

impl Totals {
    pub(super) fn add(&mut self, ticket: &Ticket) {
        self.counts = self.counts.plus(Counts::of(ticket));
        for (hour, figures) in Figures::of(ticket) {
            let sum = self.hours.entry(hour).or_default();
            *sum = sum.plus(figures);
        }
    }

    /// Replaces `old` with `self` in the stored counters. Those that do not change are neither read nor written.
    pub(super) async fn replace(&self, old: &Self, desk: &Desk, batch: &mut Batch) -> Result<(), DeskError> {
        let records = desk.records();
        if self.counts != old.counts {
            let stored = records.get::<Counts>(keys::COUNTS).await?;
            batch.expect(keys::COUNTS, stored.as_ref().map(|stored| stored.version));
            let counts = stored.map(|stored| stored.value).unwrap_or_default();
            batch.put(keys::COUNTS, &counts.plus(self.counts).minus(old.counts));
        }
        let at = |totals: &Self, hour: &i64| totals.hours.get(hour).copied().unwrap_or_default();
        let hours = self.hours.keys().chain(old.hours.keys().filter(|hour| !self.hours.contains_key(hour)));
        let hours: Vec<i64> = hours.filter(|hour| at(self, hour) != at(old, hour)).copied().collect();
        if hours.is_empty() {
            return Ok(());
        }
        let keys: Vec<String> = hours.iter().copied().map(keys::hour).collect();
        for ((hour, key), stored) in hours.iter().zip(&keys).zip(records.get_many::<Figures>(&keys).await?) {
            batch.expect(key, stored.as_ref().map(|stored| stored.version));
            let figures = stored.map(|stored| stored.value).unwrap_or_default();
            batch.put(key, &figures.plus(at(self, hour)).minus(at(old, hour)));
        }
        Ok(())
    }
}

/// How many tickets are in each state, unassigned and overdue.
pub async fn counts(desk: &Desk, now: Timestamp) -> Result<Counts, DeskError> {
    let records = desk.records();
    let (stored, overdue) = futures::try_join!(
        records.get::<Counts>(keys::COUNTS),
        index::overdue(desk, now, MAX_OVERDUE as usize)
    )?;
    Ok(Counts { overdue, ..stored.map(|stored| stored.value).unwrap_or_default() })
}

/// The figures of a period. Both ends are rounded up to a full hour of UTC, so adjacent periods never overlap.
pub async fn figures(desk: &Desk, from: Timestamp, until: Timestamp) -> Result<Figures, DeskError> {
    let last_hour_before = |at: Timestamp| (at.as_second() - 1).div_euclid(3600);
    let (mut after, last) = (keys::hour(last_hour_before(from)), keys::hour(last_hour_before(until)));
    let yesterday = keys::hour(hour(Timestamp::now()) - 24);
    let mut sum = Figures::default();
    loop {
        let scan = Scan::prefix(keys::HOURS).after(after).limit(SCAN_LIMIT);
        let hours = desk.records().scan::<Figures>(scan).await?;
        for (key, stored) in hours.iter().filter(|(key, _)| *key <= last) {
            let active = stored.value.received.saturating_sub(stored.value.resolved);
            sum = sum.plus(Figures { undecided: if *key > yesterday { active } else { 0 }, ..stored.value });
        }
        match hours.get(SCAN_LIMIT - 1) {
            Some((key, _)) if *key < last => after = key.clone(),
            _ => return Ok(sum),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            Rating,
            model::tests::{hour, ticket},
        },
        *,
    };

    #[test]
    fn work_counts_in_the_hour_of_receipt_and_a_rating_when_it_is_given() {
        let (mut quick, mut late, mut spam) = (ticket(), ticket(), Ticket { dismissed: true, ..ticket() });
        quick.respond(hour(102));
        quick.close(hour(124));
        quick.rating = Some(Rating { score: 4, at: hour(900) });
        late.respond(hour(103));
        late.close(hour(125));
        late.rating = Some(Rating { score: 3, at: hour(900) });
        spam.close(hour(101));

        let mut totals = Totals::default();
        [quick, late, spam, ticket()].iter().for_each(|ticket| totals.add(ticket));

        let work = totals.hours[&100];
        assert_eq!((work.received, work.responded, work.responded_in_time, work.resolved), (3, 2, 1, 2));
        assert_eq!((work.resolved_within_day_ratio(), work.satisfaction()), (Some(1.0 / 3.0), None));
        assert_eq!(totals.hours[&900].satisfaction(), Some(0.5));
        assert_eq!(totals.counts, Counts { new: 1, closed: 3, unassigned: 1, ..Counts::default() });
    }
}
