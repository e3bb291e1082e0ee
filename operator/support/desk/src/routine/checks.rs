//! The weekly check: when it is due, signing it off, its history, and the reminder when it is overdue.

use jiff::{
    SignedDuration, Timestamp, ToSpan as _,
    civil::{Date, Weekday},
};
use serde::{Deserialize, Serialize};

use super::{
    counted, date_of, has_opened,
    log::{self, Log},
    observations::{self, Item, State},
    samples,
};
use crate::{
    Desk, DeskError, Role,
    audit::{self, Entry},
    outbox::{self, Mail},
    records::{Batch, Scan},
};

const SIGNED: &str = "check/signed/";
/// The date of the last reminder.
const REMINDED: &str = "check/reminded";
/// A check that is signed off up to this many days early counts for the coming due day.
const EARLY_DAYS: i32 = 3;
/// Days between two reminders of the same check.
const REMINDER_DAYS: i32 = 7;
/// How far back the first check looks.
const FIRST_PERIOD: SignedDuration = SignedDuration::from_hours(7 * 24);
/// Lines of the log in the mail to the Admins.
const MAILED_LINES: usize = 30;
/// Characters of the notes.
pub const MAX_NOTES: usize = 5000;

/// A check that was signed off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Check {
    /// From 1.
    pub number: u64,
    /// When it was signed off.
    pub at: Timestamp,
    /// By which member of staff.
    pub by: String,
    /// The day on which it was due.
    pub due: Date,
    /// What they wrote.
    pub notes: String,
    /// What was observed at that moment.
    pub items: Vec<Item>,
}

/// The next check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Schedule {
    /// The number that it will have.
    pub number: u64,
    /// The day on which it is due.
    pub due: Date,
    /// The current date in the desk's time zone.
    pub today: Date,
    /// The start of the period that it covers.
    pub since: Timestamp,
}

impl Check {
    /// The number of items in this state.
    pub fn count(&self, state: State) -> u64 {
        self.items.iter().filter(|item| item.state == state).count() as u64
    }
}

impl Schedule {
    /// Whether the due day is over.
    pub fn is_overdue(&self) -> bool {
        self.today > self.due
    }
}

fn key(number: u64) -> String {
    format!("{SIGNED}{number:010}")
}

/// The due day that follows a check on `last`.
fn due_after(last: Date, day: Weekday) -> Date {
    last.saturating_add(EARLY_DAYS.days()).nth_weekday(1, day).unwrap_or(Date::MAX)
}

/// When the next check is due. The first one is due as if there had been one on the desk's first day.
pub async fn schedule(desk: &Desk, now: Timestamp) -> Result<Schedule, DeskError> {
    let today = date_of(desk, now);
    let (number, last, since) = match history(desk, None, 1).await?.pop() {
        Some(check) => (check.number + 1, date_of(desk, check.at), check.at),
        None => (1, samples::first_day(desk).await?.unwrap_or(today), now - FIRST_PERIOD),
    };
    Ok(Schedule { number, due: due_after(last, desk.spec().weekly_check.day.into()), today, since })
}

/// Checks with numbers below `before`, newest first.
pub async fn history(desk: &Desk, before: Option<u64>, limit: usize) -> Result<Vec<Check>, DeskError> {
    let scan = Scan { after: before.map(key), ..Scan::prefix(SIGNED).reverse().limit(limit) };
    Ok(desk.records().scan(scan).await?.into_iter().map(|(_, check)| check.value).collect())
}

/// One check.
pub async fn get(desk: &Desk, number: u64) -> Result<Check, DeskError> {
    let check = desk.records().get(&key(number)).await?;
    Ok(check.ok_or_else(|| DeskError::NotFound(format!("There is no weekly check number {number}.")))?.value)
}

/// Observes the items once more and records them with the notes, which are required if any is a problem or unknown.
/// `Conflict` unless `number` is that of the next check, so that a form counts once.
pub async fn sign_off(
    desk: &Desk,
    actor: &str,
    number: u64,
    notes: &str,
    now: Timestamp,
) -> Result<Check, DeskError> {
    let notes = notes.trim().replace("\r\n", "\n");
    if notes.chars().count() > MAX_NOTES {
        return Err(DeskError::Invalid(format!("The notes may have at most {MAX_NOTES} characters.")));
    }
    let schedule = schedule(desk, now).await?;
    if schedule.number != number {
        let text = "This check has been signed off in the meantime. Sign off again to record another one.";
        return Err(DeskError::Conflict(text.to_owned()));
    }
    let items = observations::observe(desk, schedule.since, now).await;
    let open = items.iter().filter(|item| matches!(item.state, State::Problem | State::Unknown));
    let open = open.map(|item| item.name.as_str()).collect::<Vec<_>>().join(", ");
    if notes.is_empty() && !open.is_empty() {
        return Err(DeskError::Invalid(format!("Write in the notes what you found or did about: {open}.")));
    }
    let check = Check { number, at: now, by: actor.to_owned(), due: schedule.due, notes, items };
    let detail = format!(
        "{}, {} unknown",
        counted(check.count(State::Problem), "problem"),
        check.count(State::Unknown)
    );
    let mut batch = Batch::new();
    batch.expect(key(number), None).put(key(number), &check);
    audit::record(
        &mut batch,
        Entry::new(actor, "check.sign", format!("weekly check {number}")).detail(&detail),
    );
    let text = result(desk, &check, &log::read(desk, schedule.since).await);
    for admin in crate::holders::staff(desk, Role::Admin).await? {
        outbox::enqueue(
            &mut batch,
            desk,
            Mail::automatic(admin, format!("Weekly check {number}: {detail}"), &text),
        );
    }
    desk.records().commit(batch).await?;
    Ok(check)
}

/// The mail to the Admins.
fn result(desk: &Desk, check: &Check, log: &Log) -> String {
    let mut text = format!("{} has signed off the weekly check.\n\n", check.by);
    if !check.notes.is_empty() {
        text += &format!("Notes:\n{}\n\n", check.notes);
    }
    for Item { name, state, finding, details, .. } in &check.items {
        text += &format!("{name}: {state:?}. {finding}\n");
        text.extend(details.iter().map(|line| format!("    {line}\n")));
    }
    if !log.lines.is_empty() {
        text += &format!("\nWarnings and errors (all are at {}):\n", desk.url("/checks/log?all=1"));
        text.extend(log.lines.iter().take(MAILED_LINES).map(|line| {
            format!("    node {}: {} ({})\n", line.node, line.message, counted(line.count, "time"))
        }));
    }
    text + &format!("\n{}\n", desk.url(&format!("/checks/{}", check.number)))
}

/// Whether a reminder is due, if the last one was sent on `reminded`.
fn needs_reminder(schedule: &Schedule, reminded: Option<Date>) -> bool {
    schedule.is_overdue()
        && reminded.is_none_or(|last| {
            last <= schedule.due || schedule.today >= last.saturating_add(REMINDER_DAYS.days())
        })
}

/// Mails the agents and administrators on the day after the due day, and then weekly.
pub(super) async fn remind(desk: &Desk, now: Timestamp) -> Result<(), DeskError> {
    let schedule = schedule(desk, now).await?;
    if !schedule.is_overdue() || !has_opened(desk, schedule.today, now) {
        return Ok(());
    }
    let reminded = desk.records().get::<Date>(REMINDED).await?;
    if !needs_reminder(&schedule, reminded.as_ref().map(|date| date.value)) {
        return Ok(());
    }
    let mut batch = Batch::new();
    batch.expect(REMINDED, reminded.map(|date| date.version)).expect(key(schedule.number), None);
    batch.put(REMINDED, &schedule.today);
    let text = format!(
        "The weekly check of the mail service was due on {}, and nobody has signed it off yet.\n\n\
         The page is already filled in. Please read it and sign it off:\n{}\n",
        schedule.due.strftime("%A, %-d %B %Y"),
        desk.url("/checks/"),
    );
    for agent in crate::holders::staff(desk, Role::Agent).await? {
        outbox::enqueue(&mut batch, desk, Mail::automatic(agent, "The weekly check is overdue", &text));
    }
    desk.records().commit(batch).await
}

#[cfg(test)]
mod tests {
    use jiff::civil::date;

    use super::*;

    #[test]
    fn a_check_counts_for_the_nearest_due_day() {
        // 7 and 14 December 2026 are Mondays.
        for (signed, due) in [(3, 7), (4, 14), (6, 14), (7, 14), (10, 14), (11, 21)] {
            assert_eq!(due_after(date(2026, 12, signed), Weekday::Monday), date(2026, 12, due), "{signed}");
        }
    }

    #[test]
    fn a_reminder_follows_the_due_day_and_repeats_weekly() {
        let day = |day| date(2026, 12, day);
        for (today, reminded, expected) in [
            (14, None, false),
            (15, None, true),
            (15, Some(10), true),
            (15, Some(15), false),
            (21, Some(15), false),
            (22, Some(15), true),
        ] {
            let schedule =
                Schedule { number: 1, due: day(14), today: day(today), since: Timestamp::UNIX_EPOCH };
            assert_eq!(needs_reminder(&schedule, reminded.map(day)), expected, "{today} {reminded:?}");
        }
    }
}
