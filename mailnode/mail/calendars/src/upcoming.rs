//! The reminders that a user is about to get, and when a mailbox must next be checked for them. RFC 5545 3.6.6.
//!
//! Reminders are computed from the events at each [`Check`], so there is no queue that could become outdated. A mailbox
//! stores only the time of its next check, and nothing if no reminder is ahead. Each change of a calendar asks for a
//! check in its own commit. That check passes the request on to the *followers*: the users who have reminders of their
//! own in the mailbox's calendars.

use std::sync::Arc;

use quorumail_ical::{
    Component, Occurrence, Series, Zone,
    event::When,
    fingerprint,
    itip::{DECLINED, People},
    time::{self, DAY, LAST},
};
use quorumail_locale::Locale;
use quorumail_store::{MailboxRecord, RecordWrite, StoredRecord, mailbox_data::SETTINGS_KEY};
use serde::Serialize;

use crate::{
    Account, Collection, Error, Item, Kind, Properties, blocking, keys,
    reminders::{MAX_MINUTES, MAX_REMINDERS},
};

/// Seconds after which a reminder that was not sent is dropped.
pub const MAX_DELAY: i64 = 15 * 60;
/// The time of the next check, in decimal.
const DUE_KEY: &str = "state/dav/reminders/due";
/// Exists from a change of a calendar until the next check has ended.
const CHANGED_KEY: &str = "state/dav/reminders/changed";
/// The records for [`is_due`].
pub const KEYS: [&str; 2] = [DUE_KEY, CHANGED_KEY];
/// The follower's [account key](keys::account) follows.
const FOLLOWER_PREFIX: &str = "state/dav/reminders/follower/";
/// Reminders in one list. Those nearest to the present are kept.
const MAX_LISTED: usize = 500;

/// Which reminders to list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Scope {
    /// For an open client: those of the next two hours, and earlier ones until their event ends.
    Display,
    /// Those of the next week, and those that are less than [`MAX_DELAY`] late.
    All,
    /// Of these, the alarms with `ACTION:EMAIL`.
    Mail,
}

impl Scope {
    fn horizon(self) -> i64 {
        if self == Self::Display { 2 * 3600 } else { 7 * DAY }
    }
}

/// One reminder of one occurrence.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Reminder {
    /// Depends only on the event's UID, its start and `at`.
    pub id: String,
    /// When it is due.
    pub at: i64,
    /// When it is no longer worth showing.
    until: i64,
    /// `OWNER/KIND/ID`, as in JMAP.
    calendar_id: String,
    name: String,
    key: Option<i64>,
    when: When,
    /// The start of the event's title; may be empty.
    pub title: String,
    /// Likewise its location.
    pub location: String,
    /// Whether the alarm asks for mail. The addresses and texts in an alarm are never used.
    #[serde(skip)]
    pub is_mail: bool,
    /// Of the user's zone at the start, in seconds.
    #[serde(skip)]
    utc_offset: i64,
}

impl Reminder {
    /// The start of the event in the user's zone, in English.
    pub fn start_text(&self) -> String {
        self.start_in(&Locale::default())
    }

    /// The same, as the user's region writes it.
    pub fn start_in(&self, locale: &Locale) -> String {
        let layout = locale.appointment_layout(!self.when.is_all_day);
        if self.when.is_all_day {
            return time::strftime(self.when.start, &layout);
        }
        let local = time::strftime(self.when.start + self.utc_offset, &layout);
        let sign = if self.utc_offset < 0 { '-' } else { '+' };
        format!("{local} (UTC{sign}{})", time::strftime(self.utc_offset.abs(), "%H:%M"))
    }
}

/// The result of [`Account::upcoming`].
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Upcoming {
    /// Those nearest to the present come first.
    pub list: Vec<Reminder>,
    /// Whether there may be later ones.
    has_more: bool,
}

impl Upcoming {
    /// When to check again, if nothing changes.
    pub fn next(&self, now: i64) -> Option<i64> {
        let pause = if self.list.len() < MAX_LISTED { Scope::All.horizon() } else { MAX_DELAY / 2 };
        let later = self.list.iter().map(|one| one.at).filter(|at| *at > now);
        later.chain(self.has_more.then_some(now + pause)).min()
    }

    /// A meeting that is in several of the user's calendars reminds once.
    fn tidy(&mut self, now: i64) {
        self.list.sort_by_cached_key(|one| (one.at.abs_diff(now), one.id.clone(), !one.is_mail));
        self.list.dedup_by(|next, first| next.id == first.id);
        self.list.truncate(MAX_LISTED);
    }
}

/// A trigger, as an offset from an occurrence. RFC 5545 3.8.6.3.
#[derive(Default)]
struct Alarm {
    /// Seconds on the user's clock, where a day may have 23 or 25 hours.
    nominal: i64,
    exact: i64,
    is_from_end: bool,
    is_mail: bool,
}

impl Alarm {
    fn relative(first: &Occurrence<'_>, (days, seconds): (i64, i64)) -> Self {
        let exact = if first.is_all_day { 0 } else { seconds };
        Self { nominal: days * DAY + seconds - exact, exact, ..Self::default() }
    }

    /// A trigger at a fixed time counts only if `first` is the only occurrence of its entry.
    fn of(alarm: &Component, first: &Occurrence<'_>, is_single: bool) -> Option<Self> {
        let trigger = alarm.get("TRIGGER").filter(|_| !alarm.has("ACTION", "NONE"))?;
        let offset = match time::duration(&trigger.value) {
            Some(duration) => {
                Self { is_from_end: trigger.has("RELATED", "END"), ..Self::relative(first, duration) }
            }
            None if is_single => {
                Self { exact: time::parse(&trigger.value)?.0 - first.start, ..Self::default() }
            }
            None => return None,
        };
        let is_near = (offset.nominal + offset.exact).unsigned_abs() <= MAX_MINUTES * 60;
        is_near.then_some(Self { is_mail: alarm.has("ACTION", "EMAIL"), ..offset })
    }

    fn at(&self, occurrence: &Occurrence<'_>, zone: &Zone) -> i64 {
        let base = if self.is_from_end { occurrence.end } else { occurrence.start };
        self.exact + if self.nominal == 0 { base } else { zone.to_utc(zone.to_local(base) + self.nominal) }
    }
}

/// Finds one user's reminders in one calendar.
struct Finder {
    calendar_id: String,
    is_own: bool,
    /// The user and the calendar's owner. An event that either has declined reminds of nothing.
    persons: [String; 2],
    /// The default reminders of timed and of all-day events.
    defaults: [Vec<i64>; 2],
    zone: Zone,
    scope: Scope,
    now: i64,
}

impl Finder {
    fn alarms(&self, item: &Item, series: &Series<'_>, entry: &Component, people: People<'_>) -> Vec<Alarm> {
        let Some(first) = series.first_of(entry, &self.zone) else { return Vec::new() };
        let has_declined = |person: &String| people.status(entry, person).as_deref() == Some(DECLINED);
        if item.entry.is_concealed
            || entry.has("STATUS", "CANCELLED")
            || self.persons.iter().any(has_declined)
        {
            return Vec::new();
        }
        let written: Vec<_> = entry.children.iter().filter(|child| child.name == "VALARM").collect();
        // The owner's alarms never remind a sharee.
        let mut alarms: Vec<Alarm> = if item.entry.alarms.is_some() || (self.is_own && !written.is_empty()) {
            let is_single = first.key.is_some() || !series.recurs();
            let valid = written.into_iter().filter_map(|alarm| Alarm::of(alarm, &first, is_single));
            valid.take(MAX_REMINDERS).collect()
        } else {
            let defaults = self.defaults[usize::from(first.is_all_day)].iter();
            let valid = defaults.filter(|minutes| minutes.unsigned_abs() <= MAX_MINUTES);
            valid.map(|minutes| Alarm::relative(&first, (0, -minutes * 60))).collect()
        };
        alarms.retain(|alarm| alarm.is_mail || self.scope != Scope::Mail);
        alarms
    }

    /// `item` is as the user sees it.
    fn add(&self, item: &Item, people: People<'_>, found: &mut Upcoming) {
        let Ok(event) = item.parse() else { return };
        let (series, now, end) = (Series::new(&event), self.now, self.now + self.scope.horizon());
        let entries: Vec<_> =
            event.entries().map(|entry| (entry, self.alarms(item, &series, entry, people))).collect();
        let offsets = entries.iter().flat_map(|(_, alarms)| alarms).map(|alarm| alarm.nominal + alarm.exact);
        let Some(earliest) = offsets.min() else { return };
        found.has_more = true;
        for occurrence in series.occurrences(&(now - DAY..end - earliest.min(0) + DAY), &self.zone) {
            let Occurrence { entry, key, start, .. } = occurrence;
            let Some((_, alarms)) = entries.iter().find(|(one, _)| std::ptr::eq(*one, entry)) else {
                continue;
            };
            for alarm in alarms {
                let at = alarm.at(&occurrence, &self.zone);
                let until =
                    (at + MAX_DELAY).max(if self.scope == Scope::Display { occurrence.end } else { 0 });
                if at > end || until <= now {
                    continue;
                }
                let when = When::of(&occurrence, &self.zone);
                found.list.push(Reminder {
                    id: fingerprint(&format!("{} {} {at}", item.entry.uid, when.start)),
                    at,
                    until,
                    calendar_id: self.calendar_id.clone(),
                    name: item.entry.name.clone(),
                    key,
                    when,
                    title: format!("{:.200}", entry.text("SUMMARY")),
                    location: format!("{:.200}", entry.text("LOCATION")),
                    is_mail: alarm.is_mail,
                    utc_offset: self.zone.to_local(start) - start,
                });
            }
            if found.list.len() > 4 * MAX_LISTED {
                found.tidy(now);
            }
        }
    }
}

impl Account {
    /// The user's reminders around the time `now`, in own and shared calendars.
    pub async fn upcoming(&self, scope: Scope, now: i64) -> Result<Upcoming, Error> {
        let mut calendars = self.collections_of(&self.user).await?;
        for owner in self.followed().await? {
            calendars.extend(self.collections_of(&owner).await?);
        }
        calendars.retain(|one| one.kind == Kind::Calendar && !one.is_hidden && one.usage().0 > 0);
        let (home, zone) = (self.home_properties().await?, self.zone().await?.unwrap_or(Zone::UTC));
        let mut found = Upcoming::default();
        for calendar in calendars {
            found = calendar.add_upcoming(self.finder(&calendar, &home, &zone, scope, now), found).await?;
        }
        found.tidy(now);
        Ok(found)
    }

    fn finder(
        &self,
        calendar: &Collection,
        home: &Properties,
        zone: &Zone,
        scope: Scope,
        now: i64,
    ) -> Finder {
        Finder {
            calendar_id: format!("{}/{}", calendar.owner.id.0, calendar.path()),
            is_own: calendar.is_own(),
            persons: [self.person(), self.of(&calendar.owner).person()],
            defaults: [false, true]
                .map(|is_all_day| calendar.default_reminders(home, is_all_day).unwrap_or_default()),
            zone: calendar.zone_or(zone),
            scope,
            now,
        }
    }
}

impl Collection {
    async fn add_upcoming(&self, finder: Finder, mut found: Upcoming) -> Result<Upcoming, Error> {
        let mut entries = self.events_in(&(finder.now - DAY..LAST)).await?;
        if !finder.is_own && finder.defaults.iter().all(Vec::is_empty) {
            entries.retain(|entry| entry.alarms.is_some());
        }
        let (mut left, finder) = (entries.as_slice(), Arc::new(finder));
        while let (batch @ [_, ..], rest) = left.split_at(Self::batch_length(left)) {
            let (items, account, finder) =
                (self.read(batch).await?, self.account.clone(), Arc::clone(&finder));
            left = rest;
            found = blocking(move || {
                let canonical = |address: &str| account.canonical(address);
                for item in &items {
                    finder.add(item, People(&canonical), &mut found);
                }
                Ok(found)
            })
            .await?;
        }
        Ok(found)
    }
}

/// Belongs in each commit that changes a calendar.
pub(crate) fn changed() -> RecordWrite {
    keys::put(CHANGED_KEY.to_owned(), Vec::<u8>::new())
}

/// Asks for a check of a mailbox whose user's settings or devices have changed.
pub fn recheck() -> RecordWrite {
    due_at(0)
}

fn due_at(time: i64) -> RecordWrite {
    keys::put(DUE_KEY.to_owned(), time.to_string())
}

/// Whether the record with this key has settings that need a [`recheck`] when they change.
pub fn is_setting(key: &str) -> bool {
    [SETTINGS_KEY, keys::PREFERENCES].contains(&key)
}

/// Whether a record of this user asks for a check. That of a suspended user waits, unless followers need it.
pub fn is_due(record: &StoredRecord, user: &MailboxRecord, now: i64) -> bool {
    let time = || String::from_utf8_lossy(&record.value).parse::<i64>().unwrap_or_default();
    record.key == CHANGED_KEY || (record.key == DUE_KEY && !user.suspended && time() <= now)
}

/// One check of a mailbox. A change between its beginning and its end leaves the mailbox due.
pub struct Check {
    account: Account,
    /// Of the [`KEYS`].
    versions: [u64; 2],
}

impl Check {
    /// Call it before reading anything that decides about reminders.
    pub async fn begin(account: &Account) -> Result<Self, Error> {
        let records = account.data_of(&account.user).get(&KEYS).await?;
        let versions = KEYS.map(|key| records.iter().find(|one| one.key == key).map_or(0, |one| one.version));
        let key = format!("{FOLLOWER_PREFIX}{}", keys::account(account.user.id));
        for owner in account.followed().await? {
            let data = account.data_of(&owner);
            if data.get(&[&key]).await?.is_empty() {
                data.commit(Vec::new(), vec![keys::put(key.clone(), Vec::<u8>::new())]).await?;
            }
        }
        Ok(Self { account: account.clone(), versions })
    }

    /// Stores the time of the next check; `None` if only a change needs one.
    pub async fn finish(self, next: Option<i64>) -> Result<(), Error> {
        let Self { account, versions: [due, changed] } = self;
        let data = account.data_of(&account.user);
        let followers = if changed == 0 { Vec::new() } else { data.scan(FOLLOWER_PREFIX).await? };
        for record in followers {
            let id = keys::account_of(&record.key[FOLLOWER_PREFIX.len()..]);
            let follower = id.and_then(|id| account.groups.directory().mailbox(id));
            if let Some(follower) = follower {
                account.data_of(&follower).commit(Vec::new(), vec![recheck()]).await?;
            }
        }
        let next = next.map_or_else(|| keys::delete(DUE_KEY.to_owned()), due_at);
        let conditions =
            vec![keys::unchanged(DUE_KEY.to_owned(), due), keys::unchanged(CHANGED_KEY.to_owned(), changed)];
        data.commit(conditions, vec![next, keys::delete(CHANGED_KEY.to_owned())]).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        reminders::Alarms,
        samples::{PEOPLE, event},
    };

    /// Of the sample event: 5 January 2026, 10:00 UTC.
    const START: i64 = 1_767_607_200;

    fn finder(scope: Scope, now: i64) -> Finder {
        Finder {
            calendar_id: String::new(),
            is_own: true,
            persons: ["a@x", "owner@x"].map(str::to_owned),
            defaults: [vec![10], vec![-540]],
            zone: Zone::named("Europe/Berlin").unwrap(),
            scope,
            now,
        }
    }

    fn alarm(action: &str, trigger: &str) -> String {
        format!("BEGIN:VALARM\nACTION:{action}\nTRIGGER{trigger}\nEND:VALARM")
    }

    fn item(lines: &str) -> Item {
        Item::new(Kind::Calendar, "a.ics", event(lines)).unwrap().0
    }

    fn find(finder: &Finder, item: &Item) -> Upcoming {
        let mut found = Upcoming::default();
        finder.add(item, PEOPLE, &mut found);
        found.tidy(finder.now);
        found
    }

    /// Before [`START`].
    fn minutes(finder: &Finder, item: &Item) -> Vec<i64> {
        find(finder, item).list.iter().map(|one| (START - one.at) / 60).collect()
    }

    #[test]
    fn defaults_apply_to_live_events_without_alarms() {
        let twice = format!("{}\n{}", alarm("DISPLAY", ":-PT5M"), alarm("EMAIL", ":-PT5M"));
        for (lines, expected) in [
            ("", vec![10]),
            ("ATTENDEE;PARTSTAT=NEEDS-ACTION:mailto:a@x", vec![10]),
            ("ATTENDEE;PARTSTAT=DECLINED:mailto:a@x", vec![]),
            ("STATUS:CANCELLED", vec![]),
            ("RRULE:FREQ=DAILY;COUNT=3\nEXDATE:20260106T100000Z", vec![10, 10 - 2 * 1440]),
            (twice.as_str(), vec![5]),
            (alarm("NONE", ":-PT5M").as_str(), vec![]),
            (alarm("DISPLAY", ":-P4000000000W").as_str(), vec![]),
            (alarm("AUDIO", ";RELATED=END:-PT5M").as_str(), vec![-55]),
            (alarm("DISPLAY", ";VALUE=DATE-TIME:20260105T093000Z").as_str(), vec![30]),
        ] {
            assert_eq!(minutes(&finder(Scope::All, START - DAY), &item(lines)), expected, "{lines}");
        }
        let mail = finder(Scope::Mail, START - DAY);
        assert_eq!(minutes(&mail, &item(&twice)), [5]);
        assert_eq!(find(&mail, &item("")).next(mail.now), None);
    }

    #[test]
    fn a_late_reminder_is_shown_until_its_event_ends_but_not_sent() {
        for (now, sent, shown) in [(START, 1, 1), (START + 300, 0, 1), (START + 3600, 0, 0)] {
            let count = |scope| find(&finder(scope, now), &item("")).list.len();
            assert_eq!((count(Scope::All), count(Scope::Display)), (sent, shown), "{now}");
        }
    }

    #[test]
    fn no_check_is_later_than_the_next_reminder() {
        let (item, mut now) = (item(&alarm("DISPLAY", ":-P30D")), START - 100 * DAY);
        while now < START - 30 * DAY {
            now = find(&finder(Scope::All, now), &item).next(now).unwrap();
        }
        assert_eq!(now, START - 30 * DAY);
    }

    #[test]
    fn an_all_day_reminder_follows_the_users_clock_on_the_day_that_it_changes() {
        let content = event("").replace(":20260105T100000Z", ";VALUE=DATE:20260329");
        let content = content.replace(":20260105T110000Z", ";VALUE=DATE:20260330");
        let (item, _) = Item::new(Kind::Calendar, "a.ics", content).unwrap();
        let nine_in_berlin = time::parse("20260329T070000Z").unwrap().0;
        let found = find(&finder(Scope::All, nine_in_berlin - DAY), &item);
        assert_eq!(
            (found.list[0].at, found.list[0].start_text().as_str()),
            (nine_in_berlin, "Sun 29 Mar 2026")
        );
    }

    #[test]
    fn a_sharee_gets_only_own_reminders_and_none_of_a_private_event() {
        let sharee = Finder { is_own: false, ..finder(Scope::All, START - DAY) };
        let mut item = item(&alarm("EMAIL", ":-PT5M"));
        assert_eq!(minutes(&sharee, &item), [10]);
        item.entry.alarms = Some(Alarms::default());
        assert_eq!(minutes(&sharee, &item), [5]);
        assert_eq!(find(&sharee, &item).list[0].start_text(), "Mon 5 Jan 2026, 11:00 (UTC+01:00)");
        item.entry.is_concealed = true;
        assert!(minutes(&sharee, &item).is_empty());
    }
}
