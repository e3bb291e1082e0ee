"""Invitations between our users, with rooms, and by mail with other systems."""

import email
import email.policy
import re
import smtplib
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from email.message import EmailMessage

import pytest

import dav
import managesieve
from console import PASSWORD, documents, eventually, mailbox, manifest, passwords
from dav import at, calendar, entry, event, people
from dev import Dev
from mail import split
from test_deleted import asked
from test_domain_auth import Dns
from test_remote import sink

NAMES = "alice bob carol dora room team".split()
ALICE, BOB, CAROL, DORA, ROOM, TEAM = (f"{name}@example.org" for name in NAMES)
# SPF proves the first two, but not the third.
PARTNER, COLLEAGUE, UNPROVEN = "pat@partner.example", "sam@partner.example", "una@unproven.example"
CREW = "crew@example.org"
SPECS = {
    BOB: {"aliases": ["robert@example.org"]},
    ROOM: {"room": True},
    TEAM: {"shares": [{"address": ALICE, "role": "Editor"}, {"address": CAROL, "role": "Editor"}]},
}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    (handler, relay), dns = sink(), Dns({"partner.example": "v=spf1 ip4:127.0.0.0/8 -all"})
    smtp = {"relay": {"host": "127.0.0.1", "port": relay.port}}
    filters = {"blockedAttachments": {"extensions": ["exe"], "action": "Quarantine"}}
    resources = [
        manifest("MailCluster", "mail", {"nodes": 1, "partitions": 2, "smtp": smtp, "filters": filters}),
        manifest("MailDomain", "example-org", {"domain": "example.org"}),
        passwords(),
        *(mailbox(f"{name}@example.org", **SPECS.get(f"{name}@example.org", {})) for name in NAMES),
    ]
    crew = {"address": CREW, "posting": "Anyone", "members": [{"address": DORA}]}
    resources.append(manifest("MailingList", "crew", crew))
    directory, extra = tmp_path_factory.mktemp("invitations"), ["--dns-server", dns.address]
    try:
        with Dev(directory, {"all.yaml": documents(resources)}, nodes=1, extra=extra) as cluster:
            cluster.relayed = handler
            yield cluster
    finally:
        relay.stop()
        dns.close()


@pytest.fixture(scope="module")
def users(dev):
    return [dav.connect(dev, address) for address in (ALICE, BOB, CAROL, DORA)]


def answers(text, address):
    """The PARTSTAT of an attendee in each entry."""
    return re.findall(rf"ATTENDEE.*PARTSTAT=([\w-]+).*:mailto:{address}", dav.unfolded(text))


def answer(client, uid, status):
    """Answers as a CalDAV client does, for the whole event."""
    path, text = eventually(lambda: (found := client.copy_of(uid))[0] and found)
    client.put(path, re.sub(rf"PARTSTAT=[\w-]+(?=.*:mailto:({client.user}|robert))", f"PARTSTAT={status}", text))


def subjects(client, word):
    found = client.call("Email/get", ids=client.call("Email/query")["ids"], properties=["subject"])["list"]
    return sorted(one["subject"] for one in found if word in one["subject"])


def send(dev, author, to, method, *lines, attachment=None):
    """Delivers a scheduling message as Outlook and Google build it."""
    message = EmailMessage()
    message["From"], message["To"], message["Subject"] = author, to, f"{method} {lines[1]}"
    message.set_content("See the invitation.")
    message.add_alternative(calendar(f"METHOD:{method}", *lines), "calendar", params={"method": method}, cte="base64")
    if attachment:
        message.add_attachment(b"MZ", "application", "octet-stream", filename=attachment)
    with smtplib.SMTP(*split(dev.node(0)["smtp"])) as client:
        client.send_message(message)


def relayed(dev, uid, count):
    """The calendars of the first `count` messages about an event that have left the cluster."""

    def calendars():
        messages = [email.message_from_bytes(one.content, policy=email.policy.default) for one in dev.relayed.messages]
        assert all(message["DKIM-Signature"] for message in messages)
        parts = [part for message in messages for part in message.walk() if part.get_content_type() == "text/calendar"]
        assert all(f"METHOD:{part.get_param('method')}" in part.get_content() for part in parts)
        return [text for part in parts if f"UID:{uid}" in (text := dav.unfolded(part.get_content()))]

    return eventually(lambda: len(found := calendars()) >= count and found)


def test_colleagues_are_invited_answer_and_follow_an_update_and_a_cancellation(users):
    alice, bob, carol, _ = users
    path, invited = f"{alice.calendar}plan.ics", people(ALICE, "robert@example.org", CAROL)
    tag = alice.put(path, event("plan", *invited)).headers["Schedule-Tag"]
    answer(bob, "plan", "ACCEPTED")
    answer(carol, "plan", "DECLINED")
    eventually(lambda: answers(alice.get(path), "robert") + answers(alice.get(path), CAROL) == ["ACCEPTED", "DECLINED"])
    eventually(lambda: answers(bob.copy_of("plan")[1], CAROL) == ["DECLINED"])
    assert subjects(alice, "plan") == ["Accepted: plan", "Declined: plan"]
    assert "METHOD:REQUEST" in "".join(bob.contents(f"{bob.calendars}inbox/").values())

    # Bob's reminder, and the answers that Alice's client has not seen, survive a new title.
    own, text = bob.copy_of("plan")
    bob.put(own, text.replace("END:VEVENT", "BEGIN:VALARM\r\nTRIGGER:-PT7M\r\nEND:VALARM\r\nEND:VEVENT"))
    alice.put(path, event("plan", *invited, title="plan B"), If_Schedule_Tag_Match=tag)
    text = eventually(lambda: "plan B" in (text := bob.get(own)) and text)
    assert (answers(text, "robert"), answers(alice.get(path), "robert"), "-PT7M" in text) == (["ACCEPTED"],) * 2 + (
        True,
    )
    alice.put(path, event("plan", *invited), 412, If_Schedule_Tag_Match=tag)

    alice.put(path, alice.get(path).replace(at(0, 1), at(0, 3)))
    eventually(lambda: at(0, 3) in (text := bob.get(own)) and answers(text, "robert") == ["NEEDS-ACTION"])
    alice.put(path, event("plan", *invited[:2], "SEQUENCE:1", title="plan B").replace(at(0, 1), at(0, 3)))
    eventually(lambda: "STATUS:CANCELLED" in carol.copy_of("plan")[1])
    assert "CANCELLED" not in bob.get(own)
    assert alice.http("DELETE", path).status == 204
    eventually(lambda: "STATUS:CANCELLED" in bob.get(own))
    assert subjects(bob, "plan") == ["Cancelled: plan B", "Invitation: plan", *["Updated invitation: plan B"] * 2]


def test_one_occurrence_is_moved_declined_and_cancelled(users):
    alice, bob, *_ = users
    start, book = int(dav.MONDAY.timestamp()) + 86_400, {"calendarId": alice.id_of(alice.calendar), "name": "daily.ics"}
    alice.put(f"{alice.calendar}daily.ics", event("daily", "RRULE:FREQ=DAILY;COUNT=4", *people(ALICE, BOB), day=1))
    answer(bob, "daily", "ACCEPTED")
    eventually(lambda: answers(alice.copy_of("daily")[1], BOB) == ["ACCEPTED"])

    def week():
        listed = bob.call("Event/query", ids=[bob.id_of(bob.calendar)], start=start, end=start + 6 * 86_400)["list"]
        listed = [one for one in listed if one["title"] == "daily" and not one["isCancelled"]]
        return [((one["when"]["start"] - start) // 3600, one["answer"]) for one in listed]

    when = {"start": start + 26 * 3600, "end": start + 27 * 3600, "isAllDay": False}
    alice.call("Event/set", **book, key=start + 86_400, fields={"when": when})
    alice.call("Event/set", **book, key=start + 2 * 86_400, destroy="this")
    eventually(lambda: week() == [(0, "ACCEPTED"), (26, "NEEDS-ACTION"), (72, "ACCEPTED")])
    own = {"calendarId": bob.id_of(bob.calendar), "name": bob.copy_of("daily")[0].rpartition("/")[2]}
    bob.call("Event/set", **own, key=start + 3 * 86_400, answer="DECLINED")
    eventually(lambda: answers(alice.copy_of("daily")[1], BOB) == ["ACCEPTED", "NEEDS-ACTION", "DECLINED"])
    alice.call("Event/set", **book, fields={"location": "Hall"})
    eventually(lambda: "LOCATION:Hall" in bob.copy_of("daily")[1])
    assert week() == [(0, "ACCEPTED"), (26, "NEEDS-ACTION"), (72, "DECLINED")]


def test_a_room_accepts_one_of_those_who_ask_at_once_and_nobody_from_outside(dev, users):
    def book(client):
        client.put(f"{client.calendar}room.ics", event(f"room-{client.user}", *people(client.user, ROOM), day=7))
        return eventually(
            lambda: (got := answers(client.get(f"{client.calendar}room.ics"), ROOM)) != ["NEEDS-ACTION"] and got
        )

    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(book, users))
    assert sorted(results) == [["ACCEPTED"], *[["DECLINED"]] * 3]
    alice, winner = users[0], users[results.index(["ACCEPTED"])]
    request = [*people(ALICE, ROOM, PARTNER), f"DTSTART:{at(7, -9)}", f"DTEND:{at(8)}"]
    body = calendar("METHOD:REQUEST", "BEGIN:VFREEBUSY", *request, "END:VFREEBUSY")
    reply = alice.http("POST", f"{alice.calendars}outbox/", body.encode()).body.decode()
    assert (
        re.findall(r"FBTYPE=(.*Z)", reply) == [f"BUSY:{at(7)}/{at(7, 1)}"] and "3.7;" in reply and "room-" not in reply
    )

    series = event("series", "RRULE:FREQ=WEEKLY", *people(ALICE, ROOM))
    alice.put(f"{alice.calendar}series.ics", series)
    eventually(lambda: answers(alice.copy_of("series")[1], ROOM) == ["DECLINED"])
    winner.http("DELETE", f"{winner.calendar}room.ics")
    room = dav.connect(dev, ROOM)
    eventually(lambda: "CANCELLED" in room.copy_of(f"room-{winner.user}")[1])
    alice.put(f"{alice.calendar}again.ics", series.replace("series", "again"))
    eventually(lambda: answers(alice.copy_of("again")[1], ROOM) == ["ACCEPTED"])
    send(dev, PARTNER, ROOM, "REQUEST", *entry("outside", *people(PARTNER, ROOM), day=3))
    assert room.copy_of("outside") == ("", "")


def test_a_series_is_split_or_moved_with_its_exceptions_and_keeps_its_room(dev, users):
    (alice, bob), room, hour = users[:2], dav.connect(dev, ROOM), 3600
    lines = ["RRULE:FREQ=DAILY;COUNT=5", f"EXDATE:{at(25)}", *people(ALICE, BOB, ROOM)]
    alice.put(f"{alice.calendar}split.ics", event("split", *lines, day=22))
    answer(bob, "split", "ACCEPTED")
    eventually(lambda: [answers(alice.copy_of("split")[1], one) for one in (BOB, ROOM)] == [["ACCEPTED"]] * 2)
    first = int(datetime.strptime(at(22), "%Y%m%dT%H%M%S%z").timestamp())

    def listed(client):
        ids = [one["id"] for one in client.call("Collection/get")["list"] if one["kind"] == "calendar"][:1]
        found = client.call("Event/query", ids=ids, start=first - hour, end=first + 120 * hour)["list"]
        return sorted((one for one in found if one["title"] == "split"), key=lambda one: one["when"]["start"])

    def hours(client):
        return [((one["when"]["start"] - first) / hour, one["answer"]) for one in listed(client)]

    third = {name: listed(alice)[2][name] for name in ["calendarId", "name", "key"]}
    shown = alice.call("Event/get", **third, following=True)
    assert shown["fields"]["rule"] == "FREQ=DAILY;COUNT=3"
    when = {"start": first + 48 * hour + 1800, "end": first + 50 * hour, "isAllDay": False}
    alice.call("Event/set", **third, following=True, etag=shown["etag"], fields={"when": when})
    earlier = [(0, "ACCEPTED"), (24, "ACCEPTED")]
    eventually(lambda: hours(bob) == [*earlier, (48.5, "NEEDS-ACTION"), (96.5, "NEEDS-ACTION")])
    eventually(lambda: hours(room) == [*earlier, (48.5, "ACCEPTED"), (96.5, "ACCEPTED")])


def test_an_answer_does_not_get_in_the_way_of_an_edit(users):
    alice, bob, carol, _ = users
    path, book = f"{alice.calendar}busy.ics", {"calendarId": alice.id_of(alice.calendar), "name": "busy.ics"}
    alice.put(path, event("busy", "RRULE:FREQ=DAILY;COUNT=3", *people(ALICE, BOB, CAROL), day=30))
    last = int(datetime.strptime(at(32), "%Y%m%dT%H%M%S%z").timestamp())
    for attendee, scope in [(bob, {}), (carol, {"key": last, "following": True})]:
        etag = alice.call("Event/get", **book, **scope)["etag"]
        answer(attendee, "busy", "ACCEPTED")
        eventually(lambda attendee=attendee: answers(alice.get(path), attendee.user) == ["ACCEPTED"])
        alice.call("Event/set", **book, **scope, etag=etag, fields={"location": attendee.user})
        assert answers(alice.get(path), attendee.user) == ["ACCEPTED"]
        assert alice.error("Event/set", **book, etag=etag, fields={"title": "stale"}) == "stateMismatch"


def test_a_meeting_moves_to_another_calendar_while_its_room_answers(users):
    alice, paths = users[0], [users[0].calendar, f"{users[0].calendars}spare/"]
    assert alice.create(paths[1]) == 201
    alice.put(f"{paths[0]}mobile.ics", event("mobile", *people(ALICE, ROOM), day=40))
    start, ids = int(datetime.strptime(at(40), "%Y%m%dT%H%M%S%z").timestamp()), [alice.id_of(one) for one in paths]

    def move_until_answered():
        for _ in range(5):
            alice.call("Event/set", calendarId=ids[0], name="mobile.ics", moveTo=ids[1])
            alice.call("Event/set", calendarId=ids[1], name="mobile.ics", moveTo=ids[0])
        return answers(alice.get(f"{paths[0]}mobile.ics"), ROOM) == ["ACCEPTED"]

    for turn in range(1, 6):
        when = {"start": start + turn * 60, "end": start + 3600, "isAllDay": False}
        alice.call("Event/set", calendarId=ids[0], name="mobile.ics", fields={"when": when})
        eventually(move_until_answered)
    assert alice.get(f"{paths[1]}mobile.ics") is None


def test_an_outside_attendee_gets_signed_mail_and_only_that_attendee_answers(dev, users):
    alice, path = users[0], f"{users[0].calendar}out.ics"
    berlin = event("out", *people(ALICE, PARTNER), day=2).replace(
        f"DTSTART:{at(2)}", f"DTSTART;TZID=Europe/Berlin:{at(2)[:-1]}"
    )
    alice.put(path, berlin)
    (request,) = relayed(dev, "out", 1)
    assert "BEGIN:VTIMEZONE\r\nTZID:Europe/Berlin" in request and "SCHEDULE-" not in request
    reply = entry("out", f"ORGANIZER:mailto:{ALICE}", f"ATTENDEE;PARTSTAT=TENTATIVE:MAILTO:{PARTNER.upper()}", day=2)
    for author, expected in [(COLLEAGUE, "NEEDS-ACTION"), (PARTNER, "TENTATIVE")]:
        send(dev, author, ALICE, "REPLY", *reply)
        assert answers(alice.get(path), PARTNER) == [expected]
    alice.http("DELETE", path)
    assert "METHOD:CANCEL" in relayed(dev, "out", 2)[1]


def test_only_the_authenticated_organizer_changes_or_cancels_an_event(dev, users):
    dora, invited = users[3], people(PARTNER, DORA)
    send(dev, PARTNER, DORA, "REQUEST", *entry("visit", *invited, "SEQUENCE:2", day=4))
    answer(dora, "visit", "ACCEPTED")
    assert answers(relayed(dev, "visit", 1)[0], DORA) == ["ACCEPTED"]
    before = dora.copy_of("visit")
    for author, method, lines in [
        (COLLEAGUE, "CANCEL", [*invited, "SEQUENCE:3"]),
        (COLLEAGUE, "REQUEST", [*people(COLLEAGUE, DORA), "SEQUENCE:3"]),
        (PARTNER, "REQUEST", [*invited, "SEQUENCE:1"]),
    ]:
        send(dev, author, DORA, method, *entry("visit", *lines, day=5))
    assert dora.copy_of("visit") == before
    send(dev, PARTNER, DORA, "CANCEL", *entry("visit", *invited, "SEQUENCE:3", day=4))
    assert "STATUS:CANCELLED" in dora.copy_of("visit")[1]


def test_a_proven_outside_organizer_invites_and_cancels_through_a_list(dev, users):
    dora, invited = users[3], people(PARTNER, CREW)
    send(dev, PARTNER, CREW, "REQUEST", *entry("fair", *invited, day=6))
    eventually(lambda: dora.copy_of("fair")[0])
    send(dev, UNPROVEN, CREW, "REQUEST", *entry("unproven-fair", *people(UNPROVEN, CREW), day=6))
    send(dev, COLLEAGUE, CREW, "CANCEL", *entry("fair", *invited, "SEQUENCE:1", day=6))
    eventually(lambda: len(subjects(dora, "fair")) == 3)
    assert "STATUS:CANCELLED" not in dora.copy_of("fair")[1] and not dora.copy_of("unproven-fair")[0]
    send(dev, PARTNER, CREW, "CANCEL", *entry("fair", *invited, "SEQUENCE:1", day=6))
    eventually(lambda: "STATUS:CANCELLED" in dora.copy_of("fair")[1])


def part_of(client, subject):
    found = client.call("Email/get", ids=client.call("Email/query")["ids"], properties=["subject", "attachments"])
    return next(one for one in found["list"] if one["subject"] == subject)["attachments"][0]["blobId"]


def test_an_unproven_invitation_waits_for_the_user_and_spam_changes_nothing(dev, users):
    dora = users[3]
    send(dev, UNPROVEN, DORA, "REQUEST", *entry("unproven", *people(UNPROVEN, DORA), day=6))
    assert dora.copy_of("unproven") == ("", "")
    dora.call("Invitation/set", blobId=part_of(dora, "REQUEST UID:unproven"), answer="ACCEPTED")
    before = dora.copy_of("unproven")
    assert answers(before[1], DORA) == answers(relayed(dev, "unproven", 1)[0], DORA) == ["ACCEPTED"]
    send(dev, UNPROVEN, DORA, "CANCEL", *entry("unproven", *people(UNPROVEN, DORA), "SEQUENCE:9", day=6))
    assert dora.copy_of("unproven") == before

    with managesieve.login(dev.node(0)["managesieve"], DORA, PASSWORD) as sieve:
        sieve.ok('PUTSCRIPT "s"', 'require "fileinto"; if header :contains "subject" "filed" { fileinto "Junk"; }')
        sieve.ok('SETACTIVE "s"')
    send(dev, PARTNER, DORA, "REQUEST", *entry("filed", *people(PARTNER, DORA)))
    send(dev, PARTNER, DORA, "REQUEST", *entry("held", *people(PARTNER, DORA)), attachment="agenda.exe")
    assert dora.error("Invitation/set", blobId=part_of(dora, "REQUEST UID:filed"), answer="ACCEPTED") == "forbidden"
    assert dora.copy_of("filed") == dora.copy_of("held") == ("", "")
    assert "UID:held" in str(asked(dev, "quarantine", "list"))


def test_nobody_is_notified_of_history_or_of_a_move_or_in_the_name_of_another(users):
    alice, bob, carol, _ = users
    alice.put(f"{alice.calendar}past.ics", event("quiet-past", *people(ALICE, BOB), day=-400))
    assert (
        b"send as"
        in alice.put(f"{alice.calendars}{TEAM}~default/a.ics", event("quiet-a", *people(TEAM, BOB)), 403).body
    )
    # In a team's calendar, Alice invites in her own name, and gets the answer there.
    path = f"{alice.calendars}{TEAM}~default/b.ics"
    alice.put(path, event("quiet-b", *people(ALICE, BOB), day=9))
    answer(bob, "quiet-b", "ACCEPTED")
    eventually(lambda: answers(alice.get(path), BOB) == ["ACCEPTED"])
    assert carol.http("DELETE", f"/dav/calendars/{TEAM}/default/b.ics").status == 403

    (own, text), other = bob.copy_of("quiet-b"), f"{bob.calendars}other/"
    assert (bob.create(other), bob.put(f"{other}b.ics", text).status, bob.http("DELETE", own).status) == (201, 201, 204)
    alice.put(path, alice.get(path).replace("SUMMARY:quiet-b", "SUMMARY:quiet-c"))
    eventually(lambda: "quiet-c" in bob.get(f"{other}b.ics"))
    assert subjects(bob, "quiet") == ["Invitation: quiet-b", "Updated invitation: quiet-c"]
    assert subjects(alice, "quiet") == ["Accepted: quiet-b"]


def from_thunderbird(uid, status, *lines, sequence=0, **options):
    """What Thunderbird stores when the user answers in the mail: that content with its own marks, not our copy."""
    own = [f"SEQUENCE:{sequence}", f"X-MOZ-RECEIVED-SEQUENCE:{sequence}", f"X-MOZ-RECEIVED-DTSTAMP:{at(-30)}"]
    text = event(uid, *lines, *own, **options).replace("ORGANIZER:", "ORGANIZER;SCHEDULE-AGENT=CLIENT:")
    return text.replace("NEEDS-ACTION", status).replace("-//Test//", "-//Mozilla.org/NONSGML Mozilla Calendar V1.1//")


def fetched(client, path):
    """The item as Thunderbird fetches it after each PUT."""
    parent, _, name = path.rpartition("/")
    wanted = f"<d:prop><d:getetag/><c:calendar-data/></d:prop><d:href>{path}</d:href>"
    return dav.resources(client.xml("REPORT", f"{parent}/", "c:calendar-multiget", wanted))[name]


def test_thunderbird_answers_once_whatever_it_has_fetched(users):
    alice, _, carol, _ = users
    path, own, invited = f"{alice.calendar}early.ics", f"{carol.calendar}early.ics", people(ALICE, CAROL)
    _, token = carol.sync(carol.calendar)
    alice.put(path, event("early", *invited, day=50))
    delivered = eventually(lambda: carol.copy_of("early")[0])
    carol.put(own, from_thunderbird("early", "ACCEPTED", *invited, day=50), 201, If_None_Match="*")
    cached, changes = fetched(carol, own), carol.sync(carol.calendar, token)[0]
    assert answers(cached["calendar-data"], CAROL) == ["ACCEPTED"] and "SCHEDULE-AGENT" not in cached["calendar-data"]
    assert changes["early.ics"] and changes[delivered.rpartition("/")[2]] is None
    eventually(lambda: answers(alice.get(path), CAROL) == ["ACCEPTED"])

    alice.call("Event/set", calendarId=alice.id_of(alice.calendar), name="early.ics", fields={"location": "Hall"})
    alice.put(path, alice.get(path).replace(at(50, 1), at(50, 3)).replace(at(50), at(50, 2)))
    eventually(lambda: at(50, 3) in carol.get(own))
    carol.put(own, from_thunderbird("early", "ACCEPTED", *invited, day=50), 412)
    moved = from_thunderbird("early", "ACCEPTED", *invited, sequence=1, day=50, hour=2)
    carol.put(own, moved, 204, If_Match=cached["getetag"])
    carol.put(own, moved, 204)
    assert "LOCATION:Hall" in carol.get(own)

    # It replaces an answer that it has not seen only after "Submit my changes anyway".
    declined = moved.replace("ACCEPTED", "DECLINED")
    carol.put(own, declined, 412, If_Match=cached["getetag"])
    carol.put(own, declined, 204)
    eventually(lambda: answers(alice.get(path), CAROL) == ["DECLINED"])
    assert subjects(alice, "early") == ["Accepted: early", "Accepted: early", "Declined: early"]


def test_an_answer_in_another_calendar_takes_the_invitation_there(dev, users):
    carol, invited = users[2], people(PARTNER, CAROL)
    own = f"{carol.calendars}chosen/elsewhere.ics"
    assert carol.create(f"{carol.calendars}chosen/") == 201
    send(dev, PARTNER, CAROL, "REQUEST", *entry("elsewhere", *invited, day=51))
    assert carol.copy_of("elsewhere")[0]
    carol.put(own, from_thunderbird("elsewhere", "ACCEPTED", *invited, day=51), 201, If_None_Match="*")
    assert answers(fetched(carol, own)["calendar-data"], CAROL) == ["ACCEPTED"] and not carol.copy_of("elsewhere")[0]
    assert [answers(text, CAROL) for text in relayed(dev, "elsewhere", 1)] == [["ACCEPTED"]]


def test_an_unproven_invitation_is_answered_in_thunderbird_and_then_in_webmail(dev, users):
    carol, invited = users[2], people(UNPROVEN, CAROL)
    send(dev, UNPROVEN, CAROL, "REQUEST", *entry("both", *invited, day=52))
    carol.put(f"{carol.calendar}both.ics", from_thunderbird("both", "ACCEPTED", *invited, day=52), If_None_Match="*")
    carol.call("Event/set", calendarId=carol.id_of(carol.calendar), name="both.ics", answer="DECLINED")
    assert sorted(answers(text, CAROL) for text in relayed(dev, "both", 2)) == [["ACCEPTED"], ["DECLINED"]]


def test_a_cancellation_of_this_and_future_occurrences_ends_the_series(dev, users):
    carol, invited = users[2], people(PARTNER, CAROL)
    send(dev, PARTNER, CAROL, "REQUEST", *entry("course", "RRULE:FREQ=DAILY;COUNT=5", *invited, day=60))
    rest = f"RECURRENCE-ID;RANGE=THISANDFUTURE:{at(62)}"
    send(dev, PARTNER, CAROL, "CANCEL", *entry("course", rest, "SEQUENCE:1", *invited, day=62))
    assert [len(carol.query(carol.calendar, at(day), at(day, 1))) for day in range(60, 65)] == [1, 1, 0, 0, 0]


def test_a_series_with_ten_guests_and_110_exceptions_is_changed(users):
    alice, bob, *_ = users
    invited = people(ALICE, BOB, *(f"guest{number}@partner.example" for number in range(9)))
    lines = [*invited, "DESCRIPTION:" + "Agenda " * 300]
    entries = entry("weekly", "RRULE:FREQ=WEEKLY", *lines, day=70)
    for day in range(77, 77 + 110 * 7, 7):
        entries += entry("weekly", f"RECURRENCE-ID:{at(day)}", *lines, day=day, hour=1)
    assert len(calendar(*entries)) > 256 << 10
    alice.put(f"{alice.calendar}weekly.ics", calendar(*entries))
    alice.call("Event/set", calendarId=alice.id_of(alice.calendar), name="weekly.ics", fields={"location": "Annex"})
    eventually(lambda: bob.copy_of("weekly")[1].count("LOCATION:Annex") == 111)
    assert subjects(bob, "weekly") == ["Invitation: weekly", "Updated invitation: weekly"]
