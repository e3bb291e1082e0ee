"""What nodes do for users who are not connected: push and snooze, across changes of the cluster and the account."""

import time
from datetime import UTC, datetime, timedelta

import pytest

import jmap
import mail
from composer import stored
from console import ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import Dev
from push_service import PushService
from test_trace import run

CAROL = "carol@example.org"
RESOURCES = [
    manifest("MailCluster", "mail", {"partitions": 2}),
    manifest("MailDomain", "example-org", {"domain": "example.org"}),
    passwords(),
    mailbox(ALICE),
    mailbox(BOB),
]


@pytest.fixture(scope="module")
def service(tmp_path_factory):
    with PushService(tmp_path_factory.mktemp("push")) as service:
        yield service


@pytest.fixture(scope="module")
def dev(tmp_path_factory, service):
    files = {"all.yaml": documents(RESOURCES), "carol.yaml": documents([mailbox(CAROL)])}
    with Dev(tmp_path_factory.mktemp("background"), files, nodes=3, by=service.launcher) as dev:
        eventually(lambda: dev.status()["formatLevel"] >= 4)
        yield dev


def subscribe(client, service, path, is_verified=True, **properties):
    new = {"deviceClientId": path, "url": service.url + path, "keys": service.keys, **properties}
    created = client.call("PushSubscription/set", create={"new": new})["created"]["new"]["id"]
    code = eventually(lambda: service.pushed(path, client))[0]["verificationCode"]
    result = client.call("PushSubscription/set", update={created: {"verificationCode": code if is_verified else "x"}})
    assert bool(result["updated"]) == is_verified


def deliver(dev, user, subject="Hello"):
    mail.send(dev.node(0)["smtp"], mail.message("ann@example.net", user, subject))


def test_a_verified_subscription_gets_changes_until_it_is_gone(dev, service):
    bob = jmap.connect(dev, BOB)
    subscribe(bob, service, "/unverified", is_verified=False)
    subscribe(bob, service, "/bob")
    service.statuses["/bob"] = [503, 307]
    deliver(dev, BOB)
    changed = eventually(lambda: service.pushed("/bob", bob)[3:])[-1]["changed"][bob.account]
    assert changed["Email"] == bob.call("Email/get", ids=[])["state"]
    assert jmap.connect(dev, ALICE).call("PushSubscription/get")["list"] == []
    assert bob.error("PushSubscription/get", properties=["url"]) == "forbidden"
    service.statuses["/bob"] = [410]
    deliver(dev, BOB)
    eventually(lambda: len(bob.call("PushSubscription/get")["list"]) == 1)
    assert {each["@type"] for each in service.pushed("/unverified", bob)} == {"PushVerification"}
    assert not service.requests["/redirected"]


def test_every_invalid_property_is_named(dev):
    bob = jmap.connect(dev, BOB)
    for kind, invalid in {
        "PushSubscription": {"deviceClientId": "", "url": f"https://{dev.node(0)['https']}/", "keys": {}, "types": 1},
        "Mailbox": {"name": "a/b", "parentId": "none", "role": "inbox", "sortOrder": -1, "id": "a"},
        "Email": {"mailboxIds": {}, "keywords": 1, "receivedAt": "now", "to": 1, "size": 1, "textBody": 1},
        "Identity": {"email": "", "name": 1, "bcc": 1},
        "EmailSubmission": {"emailId": "none", "identityId": "none", "sendAt": 1},
    }.items():
        assert bob.call(f"{kind}/set", create={"new": invalid})["notCreated"]["new"]["properties"] == sorted(invalid)


def test_roles_move_between_folders(dev):
    bob = jmap.connect(dev, BOB)
    created = bob.call("Mailbox/set", create={"new": {"name": "Old", "role": "important"}})["created"]["new"]["id"]
    ids = {folder["role"]: folder["id"] for folder in bob.mailboxes().values()}
    assert ids["important"] == created
    refused = bob.call("Mailbox/set", update={created: {"role": "archive"}, ids["inbox"]: {"role": None}})
    assert len(refused["notUpdated"]) == 2
    done = bob.call("Mailbox/set", update={created: {"role": "archive"}, ids["archive"]: {"role": None}})
    assert len(bob.call("Mailbox/changes", sinceState=done["oldState"])["updated"]) == 2
    with mail.login(dev.node(1)["imaps"], BOB, PASSWORD) as imap:
        assert [b"Old" in line for line in imap.list()[1] if b"\\Archive" in line] == [True]


def test_a_suspension_ends_subscriptions_permanently(dev, service):
    carol = jmap.connect(dev, CAROL)
    subscribe(carol, service, "/carol")
    for is_suspended in (True, False):
        dev.write("carol.yaml", documents([mailbox(CAROL, suspended=is_suspended)]))
        eventually(lambda locked=is_suspended: (carol.http("GET", "/.well-known/jmap").status != 200) == locked)
    deliver(dev, CAROL)
    subscribe(carol, service, "/again")
    assert len(carol.call("PushSubscription/get")["list"]) == 1
    assert {each["@type"] for each in service.pushed("/carol", carol)} == {"PushVerification"}


def test_snoozed_mail_returns_and_is_announced_after_a_move_a_rename_and_a_restart(dev, service):
    alice = jmap.connect(dev, ALICE)
    for subject in ["Snoozed", "Withdrawn", "Newer"]:
        deliver(dev, ALICE, subject)
    _, withdrawn, snoozed = alice.call("Email/query")["ids"]
    subscribe(alice, service, "/alice", types=["InboxDelivery"])
    folder = alice.call("Mailbox/set", create={"new": {"name": "Snoozed"}})["created"]["new"]["id"]
    alice.call("Email/set", update={snoozed: {"mailboxIds": {folder: True}, "keywords/$seen": True}})
    until = datetime.now(UTC) + timedelta(seconds=12)
    alice.call("Snooze/set", emailIds=[snoozed, withdrawn], until=f"{until:%FT%TZ}")
    run(dev, "mailbox", "move", ALICE)
    run(dev, "mailbox", "rename", ALICE, "alicia@example.org")
    assert not stored(dev, "alicia@example.org", "INBOX", "Snoozed") or time.time() >= int(until.timestamp())
    for node in range(3):
        dev.kill(node)
    eventually(lambda: service.pushed("/alice", alice)[-1]["@type"] == "StateChange", within=120)
    alice = jmap.connect(dev, "alicia@example.org")
    ids = alice.call("Email/query")["ids"]
    first = alice.call("Email/get", ids=ids[:1])["list"][0]
    assert (first["subject"], first["keywords"], ids[2:]) == ("Snoozed", {}, [withdrawn])
    eventually(lambda: alice.call("Snooze/get")["until"] == {})
