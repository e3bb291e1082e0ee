"""A salvage brings over what the old primary created after the cut, and names every other change."""

import json

import pytest

import dav
import mail
from console import documents, manifest
from dev import people
from imap_wire import PASSWORD
from sites import ALICE, BOB, TIMEOUT
from test_jmap_email import User, envelope
from test_restore_data import annotate, annotations, ok, put_script, scripts, sieve

CAROL, DAN, DESK, NEWS = (f"{name}@example.org" for name in ["carol", "dan", "help", "news"])
SUPPORT = manifest("SupportDesk", "support", {"address": DESK, "staff": [{"address": BOB, "role": "Admin"}]})
LIST = manifest("MailingList", "news", {"address": NEWS, "subscription": "Open", "members": [{"address": ALICE}]})


def accounts(*names):
    return documents([people(["alice", "bob", "help", *names]), SUPPORT, LIST])


def salvage(sites, standby):
    """The exit status and the result."""
    process = sites.bucket.start(["standby", "salvage"], standby)
    out, err = process.communicate(timeout=TIMEOUT)
    assert out, err
    return process.returncode, json.loads(out)


def open_ticket(site, subject):
    return site.command("ticket", "open", "--subject", subject, "-m", "Please help.", "--requester", BOB)["number"]


def notes(site, number):
    history = site.command("ticket", "show", str(number))["history"]
    return [entry["text"] for entry in history if entry.get("text", "").startswith("note")]


@pytest.mark.long
def test_new_records_are_brought_over_once_and_other_changes_are_named(sites):
    primary = sites.primary(accounts("carol"))
    primary.start_archive()
    sites.bucket.backup(primary)
    old, sender = dav.connect(primary, ALICE, PASSWORD), User(primary, BOB)
    for name in ["edited", "both", "deleted"]:
        old.put(f"{old.calendar}{name}.ics", dav.event(name))
    primary.deliver("flagged")
    primary.deliver("expunged")
    mail.wait_for(lambda: len(primary.tokens()) == 2, what="the deliveries")
    scheduled = sender.send(sender.draft(ALICE), envelope(BOB, ALICE, HOLDFOR="3600"))["id"]
    edited, both = mail.wait_for(lambda: open_ticket(primary, "edited"), TIMEOUT), open_ticket(primary, "both")
    standby = sites.standby(files={"people.yaml": accounts("carol")})
    standby.wait_until("following")
    standby.catch_up()
    # Without its archive, the primary does not notice the promotion.
    primary.command("backup", "archive", "stop")
    standby.promote().wait_ready(TIMEOUT)

    old.put(f"{old.calendar}new.ics", dav.event("new"))
    old.put(f"{old.book}new.vcf", dav.card("new"))
    assert old.create(f"{old.calendars}trips/", "Trips") == 201
    old.put(f"{old.calendars}trips/rome.ics", dav.event("rome"))
    for name in ["edited", "both"]:
        old.put(f"{old.calendar}{name}.ics", dav.event(name, title="on the primary"))
    assert old.http("DELETE", f"{old.calendar}deleted.ics").status == 204
    put_script(primary, ALICE, "new", "keep;\r\n")
    sieve(primary, ALICE, 'SETACTIVE "new"')
    with primary.login() as client:
        ok(client.create("Empty"))
        annotate(client, "Empty", "/private/comment", '"for later"')
        ok(client.setacl("INBOX", BOB, "lr"))
        ok(client.select("INBOX"))
        ok(client.store("1", "+FLAGS", r"\Flagged"))
        ok(client.store("2", "+FLAGS", r"\Deleted"))
        ok(client.expunge())
    for address in [CAROL, ALICE]:
        primary.deliver("stray", to=address)
    mail.wait_for(lambda: "stray" in primary.tokens(), what="the delivery")
    primary.write("people.yaml", accounts("dan"))
    mail.wait_for(lambda: CAROL in str(primary.command("mailbox", "deleted")), what="the deletion")
    mail.wait_for(lambda: mail.opens(primary.node(0)["imaps"], DAN, PASSWORD), what="the new account")
    mail.submit(primary.node(0)["submission"], BOB, PASSWORD, mail.message(BOB, "news-join@example.org", "join"))
    mail.wait_for(lambda: BOB in str(primary.command("list", "members", NEWS)), what="the new member")
    [usage] = primary.command("mailbox", "usage", BOB)
    primary.command("mailbox", "move", BOB, "--to", str(3 - usage["partition"]))
    assert sender.update("EmailSubmission/set", scheduled, {"undoStatus": "canceled"}) is None
    created = open_ticket(primary, "created")
    for number in [edited, both]:
        primary.command("ticket", "note", str(number), "-m", "note on the primary")
    # The desk mails its staff in the background. A notice that waits in the outbox at the fence is left behind too.
    notice = f"[#{created}] New ticket"
    mail.wait_for(lambda: notice in str(primary.contents(BOB)), TIMEOUT, 0.5, "the notice of the new ticket")

    new = dav.connect(standby, ALICE, PASSWORD)
    new.put(f"{new.calendar}both.ics", dav.event("both", title="on the standby"))
    standby.command("ticket", "note", str(both), "-m", "note on the standby")
    primary.start_archive()
    mail.wait_for(primary.is_closed, TIMEOUT, 0.5, "the fence")
    mail.wait_for(lambda: salvage(sites, standby)[1]["stopped"], TIMEOUT, 1, "the old primary's last changes")

    events = new.contents(new.calendar)
    assert sorted(events) == ["both.ics", "deleted.ics", "edited.ics", "new.ics"]
    assert "on the primary" in events["edited.ics"] and "on the standby" in events["both.ics"]
    assert (list(new.contents(new.book)), list(new.contents(f"{new.calendars}trips/"))) == (["new.vcf"], ["rome.ics"])
    assert scripts(standby, ALICE) == ['"new" ACTIVE']
    with standby.login() as client:
        assert annotations(client, "Empty") == {"/private/comment": "for later"}
    assert standby.tokens() == ["expunged", "flagged", "stray"]
    with standby.login(CAROL) as client:
        assert list(mail.tokens(client)) == ["stray"]
    assert BOB in str(standby.command("list", "members", NEWS))
    assert [ticket["number"] for ticket in standby.command("ticket", "list", "--search", "created")] == [created]
    assert (notes(standby, edited), notes(standby, both)) == (["note on the primary"], ["note on the standby"])

    assert new.http("DELETE", f"{new.book}new.vcf").status == 204
    standby.command("ticket", "close", str(created), "--silent")
    status, result = salvage(sites, standby)
    assert (status, result["complete"], result["problems"]) == (1, False, [])
    assert (result["messages"], result["settings"], result["deskRecords"], new.contents(new.book)) == (0, 0, 0, {})
    assert {(left["owner"], left["kind"]): (left["count"], left["examples"]) for left in result["leftBehind"]} == {
        (ALICE, "deleted events"): (1, ["calendars/default/deleted.ics"]),
        (ALICE, "events"): (1, ["calendars/default/both.ics"]),
        (ALICE, "flags"): (1, ["INBOX"]),
        (ALICE, "folder permissions"): (1, []),
        (ALICE, "messages deleted or moved out of a folder"): (1, ["INBOX"]),
        (BOB, "scheduled mail sent or cancelled"): (1, [scheduled[1:]]),
        (CAROL, "account"): (1, []),
        (CAROL, "ended sessions"): (1, []),
        (DAN, "account"): (1, []),
        (DAN, "folders"): (6, []),
        (DESK, "tickets"): (1, [f"#{both}"]),
    }
