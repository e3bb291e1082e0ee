use quorumail_ical::{
    Component, event as editing,
    itip::{self, Message, People},
};

use super::{at, calendar, event, starts};

const PEOPLE: People<'static> = People(&|address| address.to_owned());
const WEEKLY: &str =
    "DTSTART:20260105T090000Z RRULE:FREQ=WEEKLY;COUNT=3 ORGANIZER:mailto:o@x ATTENDEE:mailto:a@x";

fn invite(old: Option<&Component>, new: &mut Component, now: i64) -> Vec<Message> {
    itip::invitations(old, Some(new), "o@x", PEOPLE, now).unwrap()
}

fn receive(copy: Option<Component>, message: &Component) -> Option<Component> {
    itip::apply_from_organizer(copy.as_ref(), message, "a@x", PEOPLE).or(copy)
}

fn all_starts(calendar: &Component) -> Vec<String> {
    starts(calendar, "20260101", "20270101")
}

#[test]
fn messages_that_arrive_twice_or_late_do_not_undo_a_later_change() {
    let mut first = event(WEEKLY);
    let mut messages = invite(None, &mut first, 100);
    let mut second = first.clone();
    editing::exclude(&mut second, at("20260112T090000Z"));
    messages.extend(invite(Some(&first), &mut second, 200));
    let mut third = second.clone();
    third.entries_mut().for_each(|entry| entry.set_text("SUMMARY", "new"));
    messages.extend(invite(Some(&second), &mut third, 300));
    assert_eq!(
        messages.iter().map(|one| one.calendar.text("METHOD")).collect::<Vec<_>>(),
        ["REQUEST", "CANCEL", "REQUEST"]
    );
    for order in [&[0, 1, 2][..], &[0, 1, 0, 2], &[0, 2, 1, 0], &[2, 0, 1, 2]] {
        let copy = order.iter().fold(None, |copy, at| receive(copy, &messages[*at].calendar)).unwrap();
        assert_eq!(all_starts(&copy), ["0105 0900", "0119 0900"], "{order:?}");
        assert_eq!(copy.entries().next().unwrap().text("SUMMARY"), "new", "{order:?}");
    }
}

#[test]
fn an_attendee_who_was_removed_or_whose_event_was_deleted_can_be_invited_again() {
    let (mut first, mut without, mut again) =
        (event(WEEKLY), event(&WEEKLY.replace("a@x", "b@x")), event(WEEKLY));
    let copy = receive(None, &invite(None, &mut first, 100)[0].calendar);
    let for_a =
        |messages: Vec<Message>| messages.into_iter().find(|one| one.recipients == ["a@x"]).unwrap().calendar;
    let cancel = for_a(invite(Some(&first), &mut without, 200));
    let cancelled = receive(copy, &cancel);
    assert!(all_starts(cancelled.as_ref().unwrap()).is_empty());
    let request = for_a(invite(Some(&without), &mut again, 300));
    assert!(request.entries().all(|new| cancel.entries().all(|old| new.sequence() >= old.sequence())));
    for request in [request, for_a(invite(None, &mut event(WEEKLY), 300))] {
        assert_eq!(all_starts(&receive(cancelled.clone(), &request).unwrap()).len(), 3);
    }
}

#[test]
fn a_guest_of_one_occurrence_learns_nothing_of_the_others() {
    let mut series = calendar(&format!(
        "BEGIN:VEVENT UID:u {WEEKLY} BEGIN:VALARM TRIGGER:-PT5M END:VALARM END:VEVENT BEGIN:VEVENT UID:u \
         RECURRENCE-ID:20260112T090000Z DTSTART:20260112T090000Z ORGANIZER:mailto:o@x ATTENDEE:mailto:guest@x \
         ATTENDEE;SCHEDULE-AGENT=CLIENT:mailto:other@x END:VEVENT"
    ));
    let messages = invite(None, &mut series, 0);
    let seen: Vec<_> =
        messages.iter().map(|one| (one.recipients.concat(), all_starts(&one.calendar).join(", "))).collect();
    assert_eq!(seen, [("a@x".into(), "0105 0900, 0119 0900".into()), ("guest@x".into(), "0112 0900".into())]);
    assert!(!messages[0].calendar.to_string().contains("VALARM"));
    assert!(invite(Some(&series.clone()), &mut series, 1).is_empty());
}

#[test]
fn the_exceptions_of_outlook_survive_an_update_of_the_master_unless_it_moves() {
    let request = |lines: &str| calendar(&format!("METHOD:REQUEST BEGIN:VEVENT UID:u {lines} END:VEVENT"));
    let exception =
        "RECURRENCE-ID:20260112T090000Z DTSTART:20260113T090000Z ORGANIZER:mailto:o@x ATTENDEE:mailto:a@x";
    let copy = [WEEKLY, exception, &format!("{WEEKLY} SEQUENCE:1 SUMMARY:new")]
        .into_iter()
        .fold(None, |copy, lines| receive(copy, &request(lines)));
    assert_eq!(all_starts(copy.as_ref().unwrap()), ["0105 0900", "0113 0900", "0119 0900"]);
    let moved = receive(copy, &request(&format!("{} SEQUENCE:2", WEEKLY.replace("T09", "T10")))).unwrap();
    assert_eq!(all_starts(&moved), ["0105 1000", "0112 1000", "0119 1000"]);
}

#[test]
fn a_reply_counts_only_for_its_sender_the_current_time_and_an_existing_occurrence() {
    let stored = event(&format!("{WEEKLY} SEQUENCE:2"));
    let applies = |sender: &str, lines: &str| {
        let reply = event(&format!(
            "ATTENDEE;PARTSTAT=ACCEPTED:mailto:a@x ATTENDEE;PARTSTAT=ACCEPTED:mailto:b@x {lines}"
        ));
        itip::apply_reply(&stored, &reply, (sender, false), PEOPLE).is_some()
    };
    assert!(applies("a@x", "SEQUENCE:2") && applies("a@x", "SEQUENCE:2 RECURRENCE-ID:20260112T090000Z"));
    assert!(!applies("b@x", "SEQUENCE:2") && !applies("a@x", "SEQUENCE:1 DTSTART:20260105T080000Z"));
    assert!(!applies("a@x", "SEQUENCE:2 RECURRENCE-ID:20260113T090000Z"));
}

#[test]
fn the_sender_of_an_invitation_cannot_accept_it_for_the_recipient() {
    let request = event(&WEEKLY.replace("ATTENDEE", "ATTENDEE;PARTSTAT=ACCEPTED"));
    let copy = receive(None, &request).unwrap();
    assert_eq!(PEOPLE.status(copy.entries().next().unwrap(), "a@x").unwrap(), "NEEDS-ACTION");
    assert_eq!(itip::replies(Some(&copy), None, "a@x", PEOPLE, 0)[0].recipients, ["o@x"]);
}
