"""Meetings under quick changes, splits, renames, reused addresses, limits and restores."""

import time

import pytest

import dav
from console import documents, eventually, mailbox, manifest, passwords
from dav import at, event, people
from repository import Directory
from test_invitations import answer, answers, subjects
from test_rename import addresses, apply, renamed, run
from test_scheduling import located, when

DOMAIN = "seams.example"
ANN, BEN, HALL, SHUT, STAFF = (f"{name}@{DOMAIN}" for name in "ann ben hall shut staff".split())
WEEKLY = "RRULE:FREQ=WEEKLY;COUNT=4"


@pytest.fixture(scope="module")
def dev(shared_cluster):
    resources = [
        manifest("MailDomain", "own", {"domain": DOMAIN}),
        passwords(),
        mailbox(ANN),
        mailbox(BEN),
        mailbox(HALL, room=True),
        mailbox(SHUT, room=True, permissions={"send": False}),
        manifest("MailingList", "staff", {"address": STAFF, "members": [{"address": ANN}, {"address": BEN}]}),
    ]
    with shared_cluster.join(DOMAIN, {"base.yaml": documents(resources)}) as running:
        yield running


@pytest.fixture(scope="module")
def users(dev):
    return [dav.connect(dev, address) for address in (ANN, BEN, HALL)]


def invite(organizer, uid, *attendees, lines=(), **options):
    path = f"{organizer.calendar}{uid}.ics"
    organizer.put(path, event(uid, *lines, *people(organizer.user, *attendees), **options))
    return path


def not_reached(client, uid):
    return {one["email"]: one["reason"] for one in client.call("Event/get", **located(client, uid))["notReached"]}


def test_a_meeting_that_is_deleted_at_once_is_cancelled_for_everybody(users):
    ann, ben, hall = users
    for hour in range(4):
        assert ann.http("DELETE", invite(ann, f"slip{hour}", BEN, HALL, hour=hour)).status == 204
    eventually(
        lambda: all("STATUS:CANCELLED" in one.copy_of(f"slip{hour}")[1] for one in (ben, hall) for hour in range(4))
    )


def test_the_later_part_of_a_split_series_keeps_what_an_attendee_has_set(users):
    ann, ben, _ = users
    invite(ann, "coaching", BEN, lines=[WEEKLY], day=1)
    copy = located(ben, "coaching")
    ben.call("Event/set", **copy, fields={"isPrivate": True, "reminders": [7]})
    ben.call("Event/set", **copy, key=when(22, 0)["start"], destroy="this")
    split = {"key": when(15, 0)["start"], "following": True}
    ann.call("Event/set", **located(ann, "coaching"), **split, fields={"location": "Annex"})
    (later,) = eventually(lambda: [text for text in ben.contents(ben.calendar).values() if "Annex" in text])
    assert "CLASS:PRIVATE" in later and "-PT7M" in later and f"EXDATE:{at(22)}" in later


@pytest.mark.long
def test_an_outdated_copy_of_an_attendee_does_not_undo_a_move(users):
    ann, ben, _ = users
    invite(ann, "review", BEN, day=2)
    located(ben, "review")
    path, cached = ben.copy_of("review")
    ann.call("Event/set", **located(ann, "review"), fields={"when": when(2, 3)})
    eventually(lambda: at(2, 3) in ben.get(path))
    ben.put(path, cached.replace("NEEDS-ACTION", "ACCEPTED"), (412,))


@pytest.mark.long
def test_a_taken_or_closed_room_is_reported_and_not_booked_twice(users):
    ann, ben, hall = users
    path = invite(ann, "first", HALL, SHUT, day=10)
    eventually(lambda: answers(ann.get(path), HALL) == ["ACCEPTED"])
    assert "takes no bookings" in not_reached(ann, "first")[SHUT]
    refusal = hall.http("PUT", f"{hall.calendar}direct.ics", event("direct", day=10).encode())
    assert refusal.status == 403 and not hall.copy_of("direct")[0]
    hall.put(f"{hall.calendar}direct.ics", event("direct", day=10, hour=1))

    invite(ben, "second", HALL, lines=[WEEKLY], day=3)
    period = {"ids": [ben.id_of(ben.calendar)], "start": when(3, 0)["start"], "end": when(3, 0)["end"]}
    eventually(lambda: ben.call("Event/query", **period)["list"][0]["isRoomDeclined"])
    taken = time.strftime("taken on:\\n%a %-d %b", time.gmtime(when(10, 0)["start"]))
    eventually(lambda: any(taken in dav.unfolded(text) for text in ben.contents(f"{ben.calendars}inbox/").values()))


@pytest.mark.long
def test_a_member_of_an_invited_list_stays_invited_without_their_own_entry(users):
    ann, ben, _ = users
    path = invite(ann, "all-hands", STAFF, BEN, day=4)
    located(ben, "all-hands")
    ann.put(path, event("all-hands", *people(ANN, STAFF), day=4, title="Everybody"))
    eventually(lambda: "Everybody" in ben.copy_of("all-hands")[1])
    assert answers(ann.get(path), BEN) and not subjects(ben, "Cancelled: all-hands")


@pytest.mark.long
def test_the_new_holder_of_an_address_gets_none_of_the_leavers_meetings(dev, users):
    ann, ben, _ = users
    apply(dev, "lea.yaml", mailbox(address := f"lea@{DOMAIN}"))
    path = invite(ann, "salary", address, BEN, day=5)
    invite(dav.connect(dev, address), "project", ANN, BEN, lines=[WEEKLY], day=5, hour=1)
    ben.call("Event/set", **located(ben, "project"), key=when(12, 1)["start"], destroy="this")
    # Meetings are dated to the second.
    time.sleep(2)
    dev.write("lea.yaml", documents([mailbox(f"other@{DOMAIN}")]))
    eventually(lambda: address not in addresses(dev))
    answer(ben, "salary", "ACCEPTED")
    eventually(lambda: answers(ann.get(path), BEN) == ["ACCEPTED"])
    apply(dev, "lea.yaml", mailbox(address, holder="2"))
    joiner = dav.connect(dev, address)

    ann.call("Event/set", **located(ann, "salary"), fields={"location": "Office"})
    assert list(not_reached(ann, "salary").values()) == ["this mailbox no longer exists"]
    invite(joiner, "project", ANN, BEN, lines=["SEQUENCE:5"], day=5, title="Mine")
    eventually(lambda: subjects(ben, "Mine") and "Office" in ben.copy_of("salary")[1])
    ben.call("Event/set", **located(ben, "project"), takeOver=True)
    eventually(lambda: f"ORGANIZER:mailto:{BEN}" in ann.copy_of("project")[1])
    assert not any(word in ann.copy_of("project")[1] for word in ("Mine", "EXDATE"))
    assert not subjects(joiner, "salary") and not subjects(joiner, "project")


@pytest.mark.long
def test_an_answer_reaches_an_organizer_who_has_released_their_address(dev, users):
    _, ben, _ = users
    old, new = f"maiden@{DOMAIN}", f"married@{DOMAIN}"
    apply(dev, "name.yaml", mailbox(old))
    invite(dav.connect(dev, old), "wedding", BEN, day=6)
    copy = located(ben, "wedding")
    time.sleep(2)
    apply(dev, "name.yaml", resource := renamed(old, new))
    del resource["spec"]["previousAddresses"]
    apply(dev, "name.yaml", resource)
    eventually(lambda: ben.call("Event/get", **copy)["organizer"]["email"] == new)

    assert not ben.call("Event/get", **copy)["mayTakeOver"]
    answer(ben, "wedding", "DECLINED")
    organizer = dav.connect(dev, new)
    eventually(lambda: answers(organizer.copy_of("wedding")[1], BEN) == ["DECLINED"])


@pytest.mark.long
def test_an_invitation_that_a_sending_limit_holds_is_shown_as_not_reached_until_its_delivery(dev):
    apply(dev, "limit.yaml", mailbox(address := f"limited@{DOMAIN}", sendingLimits={"recipientsPerHour": 1}))
    organizer = dav.connect(dev, address)
    invite(organizer, "crowd", ANN, BEN, day=7)
    eventually(lambda: set(not_reached(organizer, "crowd")) == {ANN, BEN} and subjects(organizer, "Not sent yet"))
    run(dev, "queue", "release", "--sender", address)
    eventually(lambda: not not_reached(organizer, "crowd"))


@pytest.mark.long
def test_a_meeting_that_is_restored_after_its_cancellation_does_not_claim_its_room(dev, users, tmp_path):
    ann, _, hall = users
    path = invite(ann, "retreat", HALL, day=9)
    eventually(lambda: answers(ann.get(path), HALL) == ["ACCEPTED"])
    place = Directory(tmp_path / "backups")
    place.backup(dev)
    assert ann.http("DELETE", path).status == 204
    eventually(lambda: "STATUS:CANCELLED" in hall.copy_of("retreat")[1])

    place.run("restore", "--mailbox", ANN, "--in-place", dev=dev)
    assert answers(ann.get(path), HALL) == ["NEEDS-ACTION"] and "restored" in not_reached(ann, "retreat")[HALL]
    ann.call("Event/set", **located(ann, "retreat"), fields={"title": "Again"})
    eventually(lambda: answers(ann.get(path), HALL) == ["ACCEPTED"])
