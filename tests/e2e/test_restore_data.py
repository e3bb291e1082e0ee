"""A restore brings back Sieve scripts, ACLs, annotations, subscriptions and ids, and overwrites nothing."""

import imaplib
import json
import re
import time

import pytest

import jmap
import mail
import managesieve
import repository
from console import manifest
from dev import Dev, people
from test_backup import archive, archiving, complete

PASSWORD = "a password"
ALICE, BOB, CAROL = (f"{name}@example.org" for name in ("alice", "bob", "carol"))
CLUSTER = {"cluster.yaml": json.dumps(manifest("MailCluster", "dev", {"nodes": 1, "partitions": 2}))}
REDIRECT = 'require "copy";\r\nredirect :copy "carol@example.org";\r\n'
imaplib.Commands.update(dict.fromkeys(("GETMETADATA", "SETMETADATA"), ("AUTH", "SELECTED")))


def sieve(dev, user, command, literal=None):
    with managesieve.login(dev.node(0)["managesieve"], user, PASSWORD) as client:
        return client.ok(command, literal)


def put_script(dev, user, name, text):
    sieve(dev, user, f'PUTSCRIPT "{name}"', text)


def scripts(dev, user):
    return sorted(sieve(dev, user, "LISTSCRIPTS"))


def ok(answer):
    assert answer[0] == "OK", answer
    return answer[1]


def imap(dev, user):
    return mail.login(dev.node(0)["imaps"], user, PASSWORD)


def annotate(client, folder, entry, value):
    ok(client._simple_command("SETMETADATA", f'"{folder}"', f'({entry} {value})'))


def annotations(client, folder):
    ok(client._simple_command("GETMETADATA", "(DEPTH infinity)", f'"{folder}"', "(/private /shared)"))
    text = b" ".join(line for line in client.response("METADATA")[1] if line).decode()
    return dict(re.findall(r'(/\w+/comment)"? "([^"]*)"', text))


def settings(dev):
    """Everything of Alice's that a restore must bring back."""
    with imap(dev, ALICE) as client:
        ok(client.select("Work", readonly=True))
        return {
            "scripts": scripts(dev, ALICE),
            "script": sieve(dev, ALICE, 'GETSCRIPT "forward"'),
            "ids": (ok(client.status("Work", "(MAILBOXID)")), ok(client.uid("FETCH", "1:*", "(EMAILID THREADID)"))),
            "acl": ok(client.getacl("Work")),
            "annotations": {folder: annotations(client, folder) for folder in ("", "Work")},
            "subscribed": mail.folders(client)[1],
            "order": jmap.connect(dev, ALICE).mailboxes()["sent"]["sortOrder"],
        }


@pytest.fixture(scope="module")
def source(tmp_path_factory):
    """A cluster, its repository, and Alice's settings, of which some are only in the archive."""
    directory = tmp_path_factory.mktemp("source")
    with Dev(directory / "dev", CLUSTER | {"people.yaml": people(["alice", "bob", "carol"])}, nodes=1) as dev:
        place = repository.Directory(directory / "backups")
        mail.wait_for(lambda: put_script(dev, ALICE, "forward", REDIRECT) or True, within=60)
        sieve(dev, ALICE, 'SETACTIVE "forward"')
        with imap(dev, ALICE) as client:
            # The folder's id is one that it will not get again.
            for command, folder in [(client.create, "Gone"), (client.delete, "Gone"), (client.create, "Work")]:
                ok(command(folder))
            ok(client.append("Work", None, None, bytes(mail.message(BOB, ALICE, "Plans"))))
            ok(client.setacl("Work", BOB, "lr"))
            annotate(client, "Work", "/shared/comment", '"for all"')
            annotate(client, "Work", "/private/comment", '"for me"')
            ok(client.subscribe("Elsewhere"))
            ok(client.unsubscribe("Junk"))
            webmail = jmap.connect(dev, ALICE)
            assert webmail.call("Mailbox/set", update={webmail.mailboxes()["sent"]["id"]: {"sortOrder": 77}})["updated"]
            place.backup(dev)
            archiving(place, dev)
            annotate(client, "", "/private/comment", '"archived"')
        put_script(dev, ALICE, "spare", "keep;\r\n")
        complete(dev, after=time.time())
        archive(dev, "stop")
        yield dev, place, settings(dev)


def test_a_lost_cluster_gets_scripts_acls_annotations_and_ids_back(source, tmp_path):
    _, place, before = source
    assert before["scripts"] == ['"forward" ACTIVE', '"spare"'] and BOB.encode() in before["acl"][0], before
    assert before["annotations"][""] and "Elsewhere" in before["subscribed"], before
    assert b"EMAILID (" in before["ids"][1][0] and b"MAILBOXID (" in before["ids"][0][0], before
    # Its mailboxes take the ids that those in the backup have.
    others = people(["xavier", "yvonne", "zoe"], domain="other.example")
    with Dev(tmp_path, CLUSTER | {"others.yaml": others}, nodes=1) as new:
        restore = ["restore", "--all", "--until", "latest"]
        restored = place.run(*restore, dev=new)
        assert (restored["problems"], restored["deskRecords"]) == ([], 0) and restored["settings"] >= 6, restored
        assert settings(new) == before
        with imap(new, BOB) as client:
            assert ok(client.select(f'"#users/{ALICE}/Work"', readonly=True)) == [b"1"]

        sieve(new, ALICE, 'DELETESCRIPT "spare"')
        assert place.run(*restore, dev=new)["settings"] == 0
        assert scripts(new, ALICE) == ['"forward" ACTIVE']


@pytest.mark.long
def test_an_empty_cluster_gets_the_jmap_account_ids_back(tmp_path):
    place = repository.Directory(tmp_path / "backups")

    def account_ids(dev):
        return [mail.wait_for(lambda user=user: jmap.connect(dev, user).account) for user in (ALICE, CAROL)]

    with Dev(tmp_path / "old", CLUSTER | {"people.yaml": people(["bob", "carol"])}, nodes=1) as old:
        # Alice comes last, and Bob leaves a gap.
        old.write("people.yaml", people(["alice", "carol"]))
        before = account_ids(old)
        place.backup(old)
    with Dev(tmp_path / "new", CLUSTER, nodes=1) as new:
        assert place.run("restore", "--all", dev=new)["problems"] == []
        assert account_ids(new) == before


def test_another_mailbox_gets_shared_annotations_but_no_script_and_no_acl(source):
    dev, place, _ = source
    place.run("restore", "--mailbox", ALICE, "--into", CAROL, "--in-place", dev=dev)
    assert scripts(dev, CAROL) == []
    with imap(dev, CAROL) as client:
        assert annotations(client, "Work") == {"/shared/comment": "for all"}
        assert BOB.encode() not in ok(client.getacl("Work"))[0] and "Elsewhere" not in mail.folders(client)[1]


def test_a_live_mailbox_keeps_what_its_user_has_set_since(source):
    dev, place, _ = source
    sieve(dev, ALICE, 'SETACTIVE ""')
    sieve(dev, ALICE, 'DELETESCRIPT "spare"')
    restore = ["restore", "--mailbox", ALICE, "--in-place", "--until", "latest"]
    with imap(dev, ALICE) as client:
        annotate(client, "Work", "/shared/comment", '"newer"')
        annotate(client, "Work", "/private/comment", "NIL")
        ok(client.rename("Work", "Job"))

        restored = place.run(*restore, "--folder", "Work", dev=dev)
        assert (restored["settings"], restored["settingsKept"]) == (1, 1), restored
        assert annotations(client, "Job") == {"/shared/comment": "newer", "/private/comment": "for me"}
    assert scripts(dev, ALICE) == ['"forward"']

    assert [place.run(*restore, dev=dev)["settings"] for _ in range(2)] == [1, 0]
    assert scripts(dev, ALICE) == ['"forward"', '"spare"']
