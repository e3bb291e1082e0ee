"""Calendars and contacts move in and out as files and by migration, and follow their account through its life."""

import email
import json
import mailbox as mailboxes
import re

import pytest

import dav
import radicale_server
from console import ALICE, BOB, documents, eventually, mailbox, manifest, passwords
from dav import card, entry, event
from dev import Dev
from old_system import OldImap, rows
from repository import Directory
from test_deleted import asked, quorumail

CLUSTER = manifest("MailCluster", "mail", {"nodes": 1, "partitions": 2})
BASE = [CLUSTER, manifest("MailDomain", "example-org", {"domain": "example.org"}), passwords(), mailbox(BOB)]
OUTLOOK = (
    '"First Name","Last Name","Company","Mobile Phone","E-mail Address","Birthday","Gender","Hobby","Notes"\r\n'
    '"Jürgen","Groß","=cmd()","+49 170 1","jg@example.net","3/14/1970","Unspecified","Chess","two\r\nlines"\r\n'
).encode("cp1252")


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    files = {"base.yaml": documents(BASE), "alice.yaml": documents([mailbox(ALICE)])}
    with Dev(tmp_path_factory.mktemp("collections"), files, nodes=1) as cluster:
        dav.connect(cluster, ALICE)
        yield cluster


def test_files_are_imported_once_without_invitations_and_exported_whole(dev, tmp_path):
    many = [line for number in range(450) for line in entry(f"e{number}", *dav.people(BOB, ALICE), day=number)]
    bad = entry("bad", "RRULE:FREQ=SECONDLY", title="Every second")
    (tmp_path / "in.ics").write_text(dav.calendar(*many, *bad))
    (tmp_path / "in.csv").write_bytes(OUTLOOK)
    for expected in [(450, 0), (0, 450)]:
        done = quorumail(dev, "collection", "import", BOB, str(tmp_path / "in.ics"), "--into", "Old")
        result = json.loads(done.stdout)
        assert (done.returncode, result["added"], result["existing"]) == (1, *expected)
        assert result["problems"] == ["Every second: an event may repeat at most hourly"]
    assert asked(dev, "collection", "import", BOB, str(tmp_path / "in.csv"))["added"] == 1
    listed = {one["name"]: one["items"] for one in asked(dev, "collection", "list", BOB)}
    assert listed == {"Calendar": 0, "Contacts": 1, "Old": 450}

    for name, options in [("out.ics", ["--from", "Old"]), ("out.vcf", []), ("out.csv", [])]:
        asked(dev, "collection", "export", BOB, str(tmp_path / name), *options)
    assert len(set(re.findall(r"UID:e\d+", (tmp_path / "out.ics").read_text()))) == 450
    contact = (tmp_path / "out.vcf").read_text()
    assert {"FN:Jürgen Groß", "TEL;TYPE=CELL:+49 170 1", "BDAY:1970-03-14"} <= set(contact.splitlines())
    assert "NOTE:two\\nlines\\nHobby: Chess" in contact and ",'=cmd()," in (tmp_path / "out.csv").read_text()
    assert "exists" in quorumail(dev, "collection", "export", BOB, str(tmp_path / "out.vcf")).stderr
    assert dav.connect(dev, ALICE).copy_of("e1") == ("", "")


def test_they_follow_a_move_a_rename_and_a_restore_and_a_hold_keeps_what_is_deleted(dev, tmp_path):
    old, new = "old@example.org", "new@example.org"

    def declare(address, **spec):
        resource = mailbox(address, **spec)
        resource["metadata"]["name"] = "person"
        dev.write("person.yaml", documents([resource]))

    def status(address):
        client = dav.Client(dev.node(0)["https"], address)
        return client.http("GET", client.calendar).status

    declare(old, legalHold=True)
    user, bob = dav.connect(dev, old), dav.connect(dev, BOB)
    work = f"{user.calendars}work/"
    user.create(work, "Work")
    user.share(work, BOB, "Reader")
    for version in ["first", "second"]:
        user.put(f"{work}gone.ics", event("gone", title=version))
    user.http("DELETE", f"{work}gone.ics")
    user.put(f"{work}stays.ics", event("stays"))
    # Their parts lie on different pages of a backup.
    for name in "abc":
        user.put(f"{user.book}{name}.vcf", card(name, "NOTE:" + name * 700_000))
    contents, token = (user.contents(work), user.contents(user.book)), user.sync(work)[1]
    assert 'Calendar \\"Work\\"' in json.dumps(
        [asked(dev, "mailbox", command, old) for command in ["access", "shares"]]
    )

    asked(dev, "mailbox", "move", old)
    declare(new, previousAddresses=[old], legalHold=True)
    user = dav.connect(dev, new)
    assert (user.contents(work), user.contents(user.book), user.sync(work, token)) == (*contents, ({}, token))
    assert bob.contents(f"{bob.calendars}{new}~work/") == contents[0]
    asked(dev, "mailbox", "export", new, "--include-deleted", "--to-mbox", str(tmp_path / "held"))
    (held,) = (tmp_path / "held").rglob("Recoverable.Calendars.mbox")
    messages = [email.message_from_bytes(one.as_bytes()) for one in mailboxes.mbox(held)]
    kept = [message.get_payload(1).get_payload(decode=True).decode() for message in messages]
    assert [re.search(r"SUMMARY:(\w+)", text)[1] for text in kept] == ["first", "second"]

    place = Directory(tmp_path / "backups")
    place.backup(dev)
    user.http("DELETE", f"{user.book}a.vcf")
    user.put(f"{user.book}b.vcf", card("b"))
    token = user.sync(user.book)[1]
    assert place.run("restore", "--mailbox", new, "--in-place", dev=dev)["problems"] == []
    assert user.contents(user.book) == contents[1] | {"b.vcf": card("b")}
    assert list(user.sync(user.book, token)[0]) == ["a.vcf"]
    with Dev(tmp_path / "rebuilt", {"cluster.yaml": documents([CLUSTER])}, nodes=1) as rebuilt:
        assert place.run("restore", "--all", dev=rebuilt)["problems"] == []
        again = dav.connect(rebuilt, new)
        assert (again.contents(f"{again.calendars}work/"), again.contents(again.book)) == contents
        assert dav.connect(rebuilt, BOB).contents(f"{bob.calendars}{new}~work/") == contents[0]

    declare(new, previousAddresses=[old], suspended=True)
    eventually(lambda: status(new) == 401)
    dev.write("person.yaml", documents([mailbox("other@example.org")]))
    eventually(lambda: bob.http("GET", f"{bob.calendars}{new}~work/").status == 404)
    declare(new, holder="next")
    user = dav.connect(dev, new)
    assert (user.contents(user.book), user.http("GET", f"{user.calendars}work/").status) == ({}, 404)


def test_a_migration_follows_radicale_and_keeps_what_the_user_changes(dev, tmp_path):
    alice = dav.connect(dev, ALICE)

    def titles():
        return sorted(re.findall(r"SUMMARY:(.*)\r", "".join(alice.contents(alice.calendar).values())))

    with OldImap(tmp_path / "old", ["alice"]) as old, radicale_server.running(tmp_path / "radicale") as source:
        home = f"/{ALICE}/"
        assert source.http("MKCOL", home).status == 201
        for name in ["a", "b"]:
            source.xml(
                "MKCALENDAR",
                f"{home}{name}/",
                "c:mkcalendar",
                "<d:set><d:prop><d:displayname>Sport</d:displayname></d:prop></d:set>",
            )
        kind = "<d:set><d:prop><d:resourcetype><d:collection/><r:addressbook/></d:resourcetype></d:prop></d:set>"
        assert source.xml("MKCOL", f"{home}people/", "d:mkcol", kind).status == 201
        for name in ["changed", "deleted", "mine", "dropped"]:
            source.put(f"{home}a/{name}.ics", event(name))
        source.put(f"{home}b/run.ics", event("run"))
        source.put(f"{home}people/z.vcf", card("z", name="Zoë"))
        migration = old.migration(davUrls=[f"http://{source.address}/{{user}}/"])
        dev.write("migration.yaml", documents([migration]))
        eventually(lambda: rows(dev).get("alice", {}).get("phase") == "Synced")
        assert titles() == ["changed", "deleted", "dropped", "mine"]
        listed = {one["name"]: one["items"] for one in asked(dev, "collection", "list", ALICE)}
        assert listed == {"Calendar": 4, "Contacts": 1, "Sport": 1}

        path, text = alice.copy_of("mine")
        alice.put(path, text.replace("SUMMARY:mine", "SUMMARY:edited here"))
        alice.http("DELETE", alice.copy_of("dropped")[0])
        source.http("DELETE", f"{home}a/deleted.ics")
        for name in ["mine", "dropped", "changed"]:
            source.put(f"{home}a/{name}.ics", event(name, title=f"{name} there"))
        eventually(lambda: titles() == ["changed there", "edited here"])
        dev.write("migration.yaml", documents([mailbox("spare@example.org")]))
