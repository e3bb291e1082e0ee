"""`Mailbox.spec.shares` from a resource file to IMAP and submission, and ACLs through a restore (`quorumail dev`)."""

import imaplib
import json
import smtplib
import subprocess

import pytest

import mail
import repository
from dev import BIN, people
from test_lists import PASSWORD, resource

DOMAIN = "sharing.example"
ALICE, BOB, CAROL, TEAM = (f"{name}@{DOMAIN}" for name in ("alice", "bob", "carol", "team"))
SHARES = [
    {"selector": {"matchLabels": {"team": "support"}}, "role": "Editor", "sendAs": True},
    {"address": CAROL, "folder": "Archive", "role": "Reader"},
    {"address": f"nobody@{DOMAIN}", "role": "Reader"},
]


def bob(**labels):
    spec = {"address": BOB, "passwordSecretRef": {"name": "people", "key": "alice"}}
    return json.dumps(json.loads(resource("Mailbox", "bob", spec)) | {"metadata": {"name": "bob", "labels": labels}})


def ok(answer):
    assert answer[0] == "OK", answer
    return answer[1]


def login(dev, user):
    return mail.login(dev.node(0)["imaps"], user, PASSWORD)


def grants(dev, address):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "mailbox", "shares", address, "-o", "json"]
    return json.loads(subprocess.run(command, capture_output=True, timeout=60, check=True).stdout)


@pytest.fixture(scope="module")
def dev(shared_cluster):
    team = resource("Mailbox", "team", {"address": TEAM, "permissions": {"login": False}, "shares": SHARES})
    resources = {
        "people.yaml": people(["alice", "carol"], DOMAIN),
        "bob.yaml": bob(),
        "team.yaml": team,
    }
    with shared_cluster.join(DOMAIN, resources) as dev:
        mail.wait_for(lambda: grants(dev, TEAM), within=60, what="the shares")
        yield dev


def test_a_label_gives_access_to_a_team_mailbox_and_its_removal_ends_it(dev):
    def answer():
        try:
            mail.submit(dev.node(0)["submission"], BOB, PASSWORD, mail.message(TEAM, ALICE, "answer"))
        except smtplib.SMTPResponseException as refusal:
            return refusal.smtp_code
        return 250

    inbox = f'"#users/{TEAM}/INBOX"'
    mail.send(dev.node(0)["smtp"], mail.message("customer@example.net", TEAM, "question"))
    client = login(dev, BOB)
    assert (client.select(inbox)[0], answer()) == ("NO", 553)

    dev.write("bob.yaml", bob(team="support"))
    mail.wait_for(lambda: client.select(inbox) == ("OK", [b"1"]), what="the access")
    assert answer() == 250
    ok(client.copy("1", f'"#users/{TEAM}/Archive"'))
    with login(dev, CAROL) as carol:
        assert ok(carol.select(f'"#users/{TEAM}/Archive"', readonly=True)) == [b"1"]
        assert carol.select(inbox)[0] == "NO"
    listed = [(one["user"], one["folder"], one["role"], one["source"], one["problem"]) for one in grants(dev, TEAM)]
    assert listed == [
        (BOB, None, "Editor", "selector", None),
        (CAROL, "Archive", "Reader", "address", None),
        (f"nobody@{DOMAIN}", None, "Reader", "address", "no such user"),
    ]
    assert "shares[2] grants nothing" in (dev.directory / "dev.log").read_text()

    dev.write("bob.yaml", bob(team="sales"))
    mail.wait_for(lambda: answer() == 553, what="the end of the permission")
    with pytest.raises(imaplib.IMAP4.abort, match="no longer shared"):
        client.noop()
    client.shutdown()


def test_a_restore_brings_back_the_acl_of_a_deleted_folder_but_undoes_no_revocation(dev, tmp_path):
    place = repository.Directory(tmp_path / "backups")
    with login(dev, ALICE) as alice:
        for folder in ("Deleted", "Revoked"):
            ok(alice.create(folder))
            ok(alice.append(folder, None, None, bytes(mail.message(BOB, ALICE, folder))))
            ok(alice.setacl(folder, CAROL, "lrs"))
        place.backup(dev)
        ok(alice.delete("Deleted"))
        ok(alice.deleteacl("Revoked", CAROL))
    assert grants(dev, ALICE) == []

    assert place.run("restore", "--mailbox", ALICE, "--in-place", dev=dev)["problems"] == []
    restored = [(one["folder"], one["user"], one["rights"], one["source"]) for one in grants(dev, ALICE)]
    assert restored == [("Deleted", CAROL, "lrs", "user")]
    with login(dev, CAROL) as carol:
        assert ok(carol.select(f'"#users/{ALICE}/Deleted"')) == [b"1"]
