"""Planning meetings in webmail, in Chromium. The long variant also audits and captures each screen."""

import re
from email.message import EmailMessage

import pytest

import dav
import mail
from console import PASSWORD, documents, eventually, mailbox, manifest, passwords
from dav import at, entry, event, people
from test_invitations import UNPROVEN, answers, send
from test_scheduling import located, when
from test_webmail_calendar import Page, local

DOMAIN = "planning.example"
ALICE, BOB, CARL, TEAM, LEA, HALL, LOFT = (f"{name}@{DOMAIN}" for name in "alice bob carl team lea hall loft".split())
GUEST = f"nobody@{DOMAIN}"
EDITOR = [{"address": ALICE, "role": "Editor", "sendAs": True}]
HTML = 'DESCRIPTION:<b>Agenda</b><br><a href="https://meet.example/x">Join</a>'


def resources(**lea):
    return documents(
        [
            manifest("MailDomain", "own", {"domain": DOMAIN}),
            passwords(),
            *(mailbox(address, displayName=address.partition("@")[0].title()) for address in (ALICE, BOB, CARL)),
            mailbox(TEAM, shares=EDITOR),
            mailbox(LEA, **lea),
            mailbox(HALL, displayName="Hall", room=True),
            mailbox(LOFT, displayName="Loft", room=True),
        ]
    )


@pytest.fixture(scope="module", params=["quick", pytest.param("thorough", marks=pytest.mark.long)])
def dev(request, shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": resources()}) as dev:
        dev.alice, dev.bob, dev.carl = (dav.connect(dev, address) for address in (ALICE, BOB, CARL))
        dev.alice.call("Settings/set", settings={"timeZone": "UTC"})
        with Page(f"https://{dev.node(0)['https']}") as dev.page:
            dev.page.is_thorough = request.param == "thorough"
            dev.page.sign_in(ALICE)
            yield dev


def stored(client, title):
    return next((dav.unfolded(text) for text in client.contents(client.calendar).values() if title in text), "")


def wait_for_states(page, *states):
    page.until(lambda: page.texts(".plan-state") == list(states), f"the states {states}")


def test_a_meeting_gets_a_time_that_suits_everybody_and_a_free_room(dev):
    page, alice, bob, carl = dev.page, dev.alice, dev.bob, dev.carl
    bob.put(f"{bob.calendar}first.ics", event("first"))
    carl.put(f"{carl.calendar}second.ics", event("second", *people(CARL, HALL), hour=1))
    eventually(lambda: answers(carl.copy_of("second")[1], HALL) == ["ACCEPTED"])
    page.show("week")
    page.press("New event")
    page.set(Title="Kick-off", Start=local(0, "09:30"))
    page.field("Attendees").send_keys(f"{BOB}\n{CARL}\n{GUEST}\n")
    page.until(lambda: {"Hall · Busy", "Loft · Free"} <= set(page.texts("option")), "the rooms")
    page.set(Room="Loft · Free")
    wait_for_states(page, "Free", "Busy", "Busy", "Unknown", "Free")
    page.script("document.querySelector('.planner').scrollIntoView({block: 'center'})")
    page.click_on(lambda: page.all(".plan-control input")[1], "Optional")
    page.look("planner")
    page.script("document.querySelector('.planner').scrollIntoView({block: 'center'})")
    # The middle of the hours from 8 to 18, give or take a pixel.
    page.click_on(lambda: page.all(".plan-track")[0], "the grid")
    page.until(lambda: page.field("Start").get_property("value")[11:] in ("12:30", "13:00"), "the clicked time")
    page.click_on(lambda: page.all(".plan-slots button")[0], "the first suggestion")
    wait_for_states(page, "Free", "Free", "Free", "Unknown", "Free")
    page.submit("Save and notify")
    eventually(lambda: answers(stored(alice, "Kick-off"), LOFT) == ["ACCEPTED"])
    text = stored(alice, "Kick-off")
    assert f"DTSTART:{at(0, 2)}" in text and "LOCATION:Loft" in text
    assert re.findall(r"OPT-PARTICIPANT.*mailto:(\S+)", text) == [CARL]

    eventually(lambda: stored(bob, "Kick-off") and "SCHEDULE-STATUS=3.7" in stored(alice, "Kick-off"))
    copy = located(bob, re.search(r"UID:(\S+)", text)[1])
    bob.call("Event/set", **copy, propose={"when": when(1, 0), "comment": "Tuesday is quieter"})
    eventually(lambda: "Tuesday is quieter" in stored(alice, "Kick-off"))
    page.open_event("Kick-off")
    page.wait_for_text("Not reached: ")
    page.look("proposal")
    page.submit("Accept this time")
    eventually(lambda: f"DTSTART:{at(1, 0)}" in stored(bob, "Kick-off"))


def test_an_edit_keeps_an_html_description_and_a_rule_and_a_deletion_is_undone(dev):
    page, alice = dev.page, dev.alice
    day = next(day for day in range(14, 56, 7) if int(at(day)[6:8]) <= 7)
    rule = "RRULE:FREQ=MONTHLY;BYDAY=MO;BYSETPOS=1"
    alice.put(f"{alice.calendar}board.ics", event("Board", HTML, rule, day=day))
    page.show("week", day)
    page.open_event("Board")
    page.wait_for_text("Monthly, on the first Monday")
    assert page.texts(".event-text a") == ["https://meet.example/x"] and "<b>" not in page.page_text
    page.set(**{"Apply to": "All events of the series"})
    page.press("Edit")
    page.set(Title="Council", **{"Time zone": "Asia/Tokyo"})
    page.wait_for_text("In your time zone: ")
    assert page.field("Day of the month").get_property("value") == "1"
    page.look("series")
    page.submit()
    lines = alice.copy_of("Board")[1].splitlines()
    assert {HTML, rule, f"DTSTART;TZID=Asia/Tokyo:{at(day)[:-1]}"} <= set(lines)

    page.open_event("Council")
    page.set(**{"Apply to": "All events of the series"})
    page.submit("Delete")
    page.wait_for_events([])
    page.press("Undo")
    page.wait_for_events(["Council"])


@pytest.mark.long
def test_a_clash_is_shown_and_a_form_keeps_an_attendee_who_was_added_meanwhile(dev):
    page, alice, bob = dev.page, dev.alice, dev.bob
    alice.put(f"{alice.calendar}one.ics", event("One", *people(ALICE, HALL), day=86))
    eventually(lambda: answers(alice.copy_of("One")[1], HALL) == ["ACCEPTED"])
    alice.put(f"{alice.calendar}two.ics", event("Two", *people(ALICE, BOB, HALL), day=86))
    eventually(lambda: answers(alice.copy_of("Two")[1], HALL) == ["DECLINED"] and bob.copy_of("Two")[0])
    page.show("week", 86)
    page.until(lambda: len(page.all(".chip[title*='The room has declined'] .icon")) == 1, "the warning sign")
    page.look("room-sign")
    page.open_event("Two")
    page.until(lambda: page.all(".event-details .warning-text .icon"), "the warning")
    page.look("room-declined")
    page.press("Edit")
    wait_for_states(page, "Busy", "Free", "Busy")
    page.set(Description="Agenda", Room="Loft · Free")
    own = located(alice, "Two")
    alice.call("Event/set", **own, fields={"title": "2", "attendees": [{"email": one} for one in (BOB, HALL, CARL)]})
    page.submit("Save and notify")
    fields = alice.call("Event/get", **own)["fields"]
    assert (fields["title"], fields["description"]) == ("2", "Agenda")
    assert {one["email"] for one in fields["attendees"]} == {BOB, CARL, LOFT}


@pytest.mark.long
def test_an_answer_that_cannot_be_sent_is_shown_at_the_organizer(dev):
    page, alice = dev.page, dev.alice
    alice.put(f"{alice.calendar}gone.ics", event("Gone", *people(GUEST, ALICE), day=93))
    own = located(alice, "Gone")
    alice.call("Event/set", **own, answer="ACCEPTED")
    eventually(lambda: alice.call("Event/get", **own)["notReached"])
    page.show("week", 93)
    page.open_event("Gone")
    page.until(lambda: any(GUEST in text and "Not reached: " in text for text in page.texts("dd")), "the reason")
    page.look("answer-not-sent")
    page.submit("Close")


@pytest.mark.long
def test_an_attendee_proposes_a_time_and_sees_it_declined(dev):
    page, bob = dev.page, dev.bob
    bob.put(f"{bob.calendar}audit.ics", event("Audit", *people(BOB, ALICE), day=7))
    eventually(lambda: dev.alice.copy_of("Audit")[0])
    page.show("week", 7)
    page.open_event("Audit")
    page.wait_for_text("Propose a new time")
    page.look("invited")
    page.press("Propose a new time")
    wait_for_states(page, "Free", "Free")
    page.press("A day later")
    page.look("proposing")
    page.submit("Send the proposal")
    own = located(bob, "Audit")
    assert eventually(lambda: bob.call("Event/get", **own)["proposals"])[0]["when"] == when(8, 0)
    bob.call("Event/set", **own, declineProposal=ALICE)
    copy = located(dev.alice, "Audit")
    eventually(lambda: dev.alice.call("Event/get", **copy)["proposals"][0]["isDeclined"])
    page.open_event("Audit")
    page.until(lambda: "(declined)" in "".join(page.texts(".event-note")), "the declined proposal")
    page.submit("Close")


@pytest.mark.long
def test_an_invitation_in_a_shared_mailbox_is_accepted_and_its_unverified_cancellation_applied(dev):
    page, team = dev.page, dav.connect(dev, TEAM)
    page.open("/mail/#")
    page.open_folder("Inbox", TEAM)
    for sequence, method, label, line in [
        (0, "REQUEST", "Accept", "PARTSTAT=ACCEPTED"),
        (1, "CANCEL", "Apply the cancellation", "STATUS:CANCELLED"),
    ]:
        lines = entry("Fair", HTML, *people("desk@fair.example", TEAM), f"SEQUENCE:{sequence}", day=60)
        send(dev, UNPROVEN, TEAM, method, *lines)
        page.open_conversation(f"{method} UID:Fair")
        page.until(lambda: page.texts(".event details p") == ["Agenda\nJoin <https://meet.example/x>"], "plain text")
        page.wait_for_text(label)
        page.look(f"unverified-{sequence}")
        page.press(label)
        eventually(lambda line=line: line in team.copy_of("Fair")[1])
    assert dev.alice.copy_of("Fair") == ("", "")


@pytest.mark.long
def test_an_attached_event_and_the_sender_of_its_message_are_added(dev):
    page, alice, message = dev.page, dev.alice, EmailMessage()
    message["From"], message["To"], message["Subject"] = f"Bob Baker <{BOB}>", ALICE, "Tickets"
    message.set_content("Enjoy.")
    message.add_attachment(event("Opera", day=65), "calendar", filename="opera.ics")
    mail.submit(dev.node(0)["submission"], BOB, PASSWORD, message, sender=BOB)
    page.open("/mail/#")
    page.open_folder("Inbox")
    page.open_conversation("Tickets")
    page.press("Add to calendar")
    page.wait_for_text("Added: 1.")
    assert alice.copy_of("Opera")[0]
    page.look("file")
    page.click_on(lambda: page.all(".message-actions [aria-haspopup]")[0], "the message's menu")
    page.press("Add sender to contacts")
    page.field("Name")
    page.look("sender")
    page.submit()
    (card,) = alice.contents(alice.book).values()
    assert "FN:Bob Baker" in card and BOB in card


@pytest.mark.long
def test_a_reader_sets_their_own_reminders(dev):
    page, carl = dev.page, dev.carl
    carl.put(f"{carl.calendar}demo.ics", event("Demo", day=70))
    carl.share(carl.calendar, ALICE, "Reader")
    page.show("week", 70)
    page.open_event("Demo")
    page.press("Set my reminders")
    page.press("Add a reminder")
    page.look("own-reminders")
    page.submit()
    assert "TRIGGER:-PT10M" in dev.alice.get(f"{dev.alice.calendars}{CARL}~default/demo.ics")
    assert "TRIGGER" not in carl.copy_of("Demo")[1]


@pytest.mark.long
def test_a_leavers_meeting_is_taken_over(dev):
    page, alice, lea = dev.page, dev.alice, dav.connect(dev, LEA)
    lea.put(f"{lea.calendar}sales.ics", event("Sales", *people(LEA, BOB), day=77))
    eventually(lambda: dev.bob.copy_of("Sales")[0])
    dev.write("all.yaml", resources(suspended=True, shares=[{"address": ALICE, "role": "Editor"}]))
    shared = f"{alice.calendars}{LEA}~default/"
    eventually(lambda: alice.http("GET", f"{shared}sales.ics").status == 200)
    sales = {"calendarId": alice.id_of(lea.calendar), "name": "sales.ics"}
    eventually(lambda: alice.call("Event/get", **sales)["mayTakeOver"])
    page.open("/help/")
    page.show("week", 77)
    page.open_event("Sales")
    page.wait_for_text("The organiser has left")
    page.look("leaver")
    page.press("Take over the meeting")
    page.click_on(lambda: page.all(".button.danger")[0], "the confirmation")
    eventually(lambda: re.search(f"ORGANIZER.*{ALICE}", dev.bob.copy_of("Sales")[1]))
    eventually(lambda: alice.copy_of("Sales")[0])
