//! The invitations, updates and cancellations that follow from a change of the organizer's copy. RFC 6638 3.2.1.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    EXCLUDED, Message, NEEDS_ACTION, People, REASON, REVISION, SENT, counterpart, is_internal, is_served,
    message, proposal, receive::by_organizer, timing,
};
use crate::{Component, Invalid, Property, Series, invalid};

/// With more changed occurrences, the whole series is sent instead of one message for each.
const MAX_SINGLE_MESSAGES: usize = 10;
/// Bytes of all copies of an event that one change may cause.
const MAX_MESSAGE_BYTES: usize = 8 << 20;
/// What attendees are told about, besides the times.
const SHARED: [&str; 8] =
    ["SUMMARY", "LOCATION", "DESCRIPTION", "URL", "RRULE", "ATTACH", "CONFERENCE", "CLASS"];

/// The entries that each attendee is invited to, by person: an address, and the keys.
type Invited = BTreeMap<String, (String, BTreeSet<Option<i64>>)>;

fn invited(calendar: Option<&Component>, organizer: &str, people: People<'_>) -> Invited {
    let mut all = Invited::new();
    for (key, entry) in calendar.map(|calendar| Series::new(calendar).by_key()).unwrap_or_default() {
        for address in
            entry.all("ATTENDEE").filter(|attendee| is_served(attendee)).filter_map(Property::address)
        {
            all.entry(people.0(&address)).or_insert_with(|| (address, BTreeSet::new())).1.insert(key);
        }
    }
    all.remove(organizer);
    if let Some(named) = calendar.and_then(|calendar| people.organizer(calendar)) {
        all.remove(&named);
    }
    all
}

/// Completes the organizer's `new` copy, and returns the messages. `None` stands for an event that does not exist.
///
/// Where the time has changed, the answers are reset and the SEQUENCE rises. A new `ORGANIZER` invites everybody again.
pub fn invitations(
    old: Option<&Component>,
    mut new: Option<&mut Component>,
    organizer: &str,
    people: People<'_>,
    now: i64,
) -> Result<Vec<Message>, Invalid> {
    if let Some((old, new)) = old.zip(new.as_deref_mut()) {
        reschedule(old, new, people);
    }
    let [former, current] = [old, new.as_deref()].map(|calendar| people.organizer(calendar?));
    let is_handed_over = former.zip(current).is_some_and(|(former, current)| former != current);
    let (before, mut after) = (invited(old, organizer, people), invited(new.as_deref(), organizer, people));
    // Attendees who are invited to the same occurrences, before and after, get the same messages.
    let mut audiences = BTreeMap::<_, Vec<String>>::new();
    for (person, (address, was)) in before {
        let (address, is) = after.remove(&person).unwrap_or((address, BTreeSet::new()));
        audiences.entry((was, is)).or_default().push(address);
    }
    for (address, is) in after.into_values() {
        audiences.entry((BTreeSet::new(), is)).or_default().push(address);
    }
    let bytes =
        old.into_iter().chain(new.as_deref()).map(|calendar| calendar.to_string().len()).max().unwrap_or(0);
    if audiences.len() * bytes > MAX_MESSAGE_BYTES {
        return invalid("its occurrences have too many different lists of attendees");
    }
    let mut messages = Vec::new();
    for ((was, is), recipients) in audiences {
        let (before, after) = (view(old, &was), view(new.as_deref(), &is));
        let known = before.as_ref().filter(|_| !is_handed_over || after.is_none());
        for mut calendar in difference(known, after.as_ref(), now) {
            if new.is_some() && after.is_none() {
                // RFC 5546 3.2.5: it names only those who are no longer invited.
                let is_meant =
                    |one: &Property| one.address().is_some_and(|address| recipients.contains(&address));
                calendar
                    .entries_mut()
                    .for_each(|entry| entry.properties.retain(|one| one.name != "ATTENDEE" || is_meant(one)));
            }
            messages.push(Message { calendar, recipients: recipients.clone(), is_update: before.is_some() });
        }
    }
    let told: BTreeSet<&String> = messages.iter().flat_map(|message| &message.recipients).collect();
    for attendee in
        new.into_iter().flat_map(Component::entries_mut).flat_map(|entry| entry.all_mut("ATTENDEE"))
    {
        if attendee.address().is_some_and(|address| told.contains(&address)) {
            attendee.set_parameter("SCHEDULE-STATUS", Some(SENT));
            attendee.set_parameter(REASON, None);
        }
    }
    Ok(messages)
}

fn reschedule(old: &Component, new: &mut Component, people: People<'_>) {
    let (copy, organizer) = (new.clone(), people.organizer(new));
    let (before, after) = (Series::new(old), Series::new(&copy));
    for entry in new.entries_mut() {
        let Some(previous) = counterpart(&before, &after, entry) else { continue };
        let has_moved = timing(&before, &previous) != timing(&after, entry);
        // It keeps up with a CANCEL, or else a later invitation would look outdated to its recipient.
        let staying: BTreeSet<String> = entry.all("ATTENDEE").filter_map(Property::address).collect();
        // The members of a list leave with it.
        let has_left = |list: &str| {
            !staying.contains(list)
                && previous.all("ATTENDEE").any(|one| one.address().as_deref() == Some(list))
        };
        entry.properties.retain(|one| {
            !one.parameter("MEMBER").and_then(|list| list.strip_prefix("mailto:")).is_some_and(has_left)
        });
        let cancels =
            previous.all("ATTENDEE").filter_map(Property::address).any(|one| !staying.contains(&one))
                || (entry.has("STATUS", "CANCELLED") && !previous.has("STATUS", "CANCELLED"));
        let sequence = previous.sequence().saturating_add((has_moved || cancels).into());
        if entry.sequence() < sequence {
            entry.set(Property::new("SEQUENCE", sequence));
        }
        for attendee in entry.all_mut("ATTENDEE").filter(|attendee| has_moved && is_served(attendee)) {
            proposal::PARAMETERS.into_iter().for_each(|name| attendee.set_parameter(name, None));
            if people.of(attendee) != organizer {
                attendee.set_parameter("PARTSTAT", Some(NEEDS_ACTION));
                attendee.set_parameter("RSVP", Some("TRUE"));
            }
        }
    }
}

/// Makes the user with this name and address the organizer, in place of the former one. RFC 5546 3.2.2.4.
pub fn hand_over(calendar: &mut Component, (name, address): (&str, &str), people: People<'_>) {
    let replaced = [people.organizer(calendar), Some(people.0(address))];
    let person = |role: &str| {
        let mut person = Property::new(role, format!("mailto:{address}"));
        person.set_parameter("CN", Some(name).filter(|name| !name.is_empty()));
        person
    };
    let series = Series::new(calendar);
    let excluded: Vec<_> =
        by_organizer(&series).into_iter().map(|key| series.naming("EXDATE", key)).collect();
    for entry in calendar.entries_mut().filter(|entry| entry.get("ORGANIZER").is_some()) {
        // The occurrences that the successor deleted as an attendee still take place.
        if entry.get(EXCLUDED).is_some() && entry.get("RECURRENCE-ID").is_none() {
            entry.remove(&["EXDATE"]);
            entry.properties.extend(excluded.iter().cloned());
        }
        entry.remove(&[REVISION, EXCLUDED]);
        entry.properties.retain(|one| one.name != "ATTENDEE" || !replaced.contains(&people.of(one)));
        entry.properties.push(person("ATTENDEE").with("ROLE", "CHAIR").with("PARTSTAT", "ACCEPTED"));
        entry.set(person("ORGANIZER"));
        entry.set(Property::new("SEQUENCE", entry.sequence().saturating_add(1)));
    }
}

/// Whether the time of an entry has changed that has attendees besides its organizer.
pub fn is_rescheduled(old: &Component, new: &Component, people: People<'_>) -> bool {
    let (before, after) = (Series::new(old), Series::new(new));
    let Some(organizer) = people.organizer(new) else { return false };
    new.entries().any(|entry| {
        entry.all("ATTENDEE").any(|one| is_served(one) && people.of(one).is_some_and(|one| one != organizer))
            && counterpart(&before, &after, entry)
                .is_some_and(|previous| timing(&before, &previous) != timing(&after, entry))
    })
}

/// Whether two versions differ in anything that attendees are notified of.
pub fn is_news(old: &Component, new: &Component) -> bool {
    !difference(Some(old), Some(new), 0).is_empty()
}

/// Whether the occurrences in a `REQUEST` are still the same in the organizer's copy. True for other methods.
pub fn is_current(stored: &Component, message: &Component) -> bool {
    let (own, sent) = (Series::new(stored), Series::new(message));
    let is_same = |entry: &Component| {
        counterpart(&own, &sent, entry).is_some_and(|current| {
            let (mut was, mut is) = (shared(entry), shared(&current));
            // A message lacks the large files.
            was.retain(|(name, _)| *name != "ATTACH");
            is.retain(|(name, _)| *name != "ATTACH");
            was == is
                && timing(&sent, entry) == timing(&own, &current)
                && entry.has("STATUS", "CANCELLED") == current.has("STATUS", "CANCELLED")
        })
    };
    !message.has("METHOD", "REQUEST") || message.entries().all(is_same)
}

/// What an attendee of the entries with these keys sees. The other occurrences are excluded.
fn view(calendar: Option<&Component>, keys: &BTreeSet<Option<i64>>) -> Option<Component> {
    let calendar = calendar.filter(|_| !keys.is_empty())?;
    let (series, mut view) = (Series::new(calendar), calendar.clone());
    view.children.retain(|child| !child.is_entry() || keys.contains(&series.key_of(child)));
    if let Some(master) = view.entries_mut().find(|entry| entry.get("RECURRENCE-ID").is_none()) {
        let others = series.by_key().into_keys().filter(|key| !keys.contains(key)).flatten();
        master.properties.extend(others.map(|key| series.naming("EXDATE", key)));
    }
    Some(view)
}

/// The messages that turn one view into another.
fn difference(old: Option<&Component>, new: Option<&Component>, now: i64) -> Vec<Component> {
    let is_live = |calendar: &&Component| !calendar.entries().all(|entry| entry.has("STATUS", "CANCELLED"));
    let whole = |new: &Component| vec![message("REQUEST", new, new.entries().cloned().collect(), now)];
    let (old, new) = match (old.filter(is_live), new.filter(is_live)) {
        (None, None) => return Vec::new(),
        (None, Some(new)) => return whole(new),
        (Some(old), None) => {
            let entries: Vec<&Component> =
                Series::new(old).master.map_or_else(|| old.entries().collect(), |master| vec![master]);
            let sequence = old.entries().map(Component::sequence).max().unwrap_or(0);
            return vec![message(
                "CANCEL",
                old,
                entries.into_iter().map(|entry| cancelled(entry.clone(), sequence)).collect(),
                now,
            )];
        }
        (Some(old), Some(new)) => (old, new),
    };
    let (before, after) = (Series::new(old), Series::new(new));
    let differs = |old: Option<&Component>, new: Option<&Component>| {
        old.map(|entry| (timing(&before, entry), shared(entry)))
            != new.map(|entry| (timing(&after, entry), shared(entry)))
    };
    if differs(before.master, after.master) {
        return whole(new);
    }
    let (was_excluded, is_excluded) = (before.excluded(), after.excluded());
    let overrides = before.by_key().into_keys().chain(after.by_key().into_keys()).flatten();
    let keys: BTreeSet<i64> = overrides.chain(&was_excluded ^ &is_excluded).collect();
    let mut messages = Vec::new();
    for key in keys {
        let instance = |series: &Series<'_>, excluded: &BTreeSet<i64>| {
            series.instance(key).filter(|entry| !excluded.contains(&key) && !entry.has("STATUS", "CANCELLED"))
        };
        match (instance(&before, &was_excluded), instance(&after, &is_excluded)) {
            _ if messages.len() > MAX_SINGLE_MESSAGES => return whole(new),
            (None, Some(_)) if after.master.is_some() => return whole(new),
            (Some(entry), None) => {
                let sequence = entry.sequence();
                messages.push(message("CANCEL", old, vec![cancelled(entry, sequence)], now));
            }
            (was, Some(is)) if differs(was.as_ref(), Some(&is)) => {
                messages.push(message("REQUEST", new, vec![is], now))
            }
            _ => {}
        }
    }
    messages
}

fn shared(entry: &Component) -> Vec<(&str, String)> {
    SHARED.into_iter().flat_map(|name| entry.all(name).map(move |property| (name, property.text()))).collect()
}

fn cancelled(mut entry: Component, sequence: u32) -> Component {
    entry.set(Property::new("STATUS", "CANCELLED"));
    entry.set(Property::new("SEQUENCE", sequence.saturating_add(1)));
    entry
}

/// Copies the answers of everybody but `person` from the stored copy into one that a client has sent without knowing
/// them. RFC 6638 3.2.10.
pub fn keep_answers(stored: &Component, new: &mut Component, person: &str, people: People<'_>) {
    let copy = new.clone();
    let (before, after) = (Series::new(stored), Series::new(&copy));
    // A reply to one occurrence may have added an override.
    let (known, excluded) = (after.by_key(), after.excluded());
    for (key, entry) in before.by_key() {
        let is_answer =
            entry.all("ATTENDEE").flat_map(|one| &one.parameters).any(|(name, _)| is_internal(name));
        let is_missing =
            |key: &i64| !known.contains_key(&Some(*key)) && !excluded.contains(key) && after.generates(*key);
        new.children.extend(
            key.filter(|key| is_answer && is_missing(key)).and_then(|key| after.unchanged_instance(key)),
        );
    }
    for entry in new.entries_mut() {
        let Some(previous) = counterpart(&before, &after, entry) else { continue };
        let answers: BTreeMap<_, _> =
            previous.all("ATTENDEE").filter_map(|one| Some((people.of(one)?, one))).collect();
        for attendee in entry.all_mut("ATTENDEE").filter(|attendee| is_served(attendee)) {
            let answer =
                people.of(attendee).filter(|other| other != person).and_then(|other| answers.get(&other));
            let names =
                ["PARTSTAT", "SCHEDULE-STATUS", REVISION, REASON].into_iter().chain(proposal::PARAMETERS);
            for name in names.filter(|_| answer.is_some()) {
                attendee.set_parameter(name, answer.and_then(|answer| answer.parameter(name)));
            }
        }
    }
}

/// Shows the other attendees of the organizer's copy, and their answers, in that of the attendee `person`.
pub fn copy_attendees(organizers: &Component, copy: &mut Component, person: &str, people: People<'_>) {
    let before = copy.clone();
    let (source, target) = (Series::new(organizers), Series::new(&before));
    let is_other =
        |property: &Property| property.name == "ATTENDEE" && people.of(property).as_deref() != Some(person);
    for entry in copy.entries_mut() {
        let current =
            counterpart(&source, &target, entry).filter(|current| people.attendee(current, person).is_some());
        let Some(mut others) = current.map(|current| current.properties) else { continue };
        others.retain(is_other);
        others.iter_mut().for_each(|other| {
            other.parameters.retain(|(name, _)| name != "SCHEDULE-STATUS" && !is_internal(name))
        });
        if !entry.properties.iter().filter(|property| is_other(property)).eq(&others) {
            entry.properties.retain(|property| !is_other(property));
            entry.properties.append(&mut others);
        }
    }
}
