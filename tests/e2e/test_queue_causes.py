"""`quorumail queue` and `quorumail diagnose` name every cause for which mail waits (`quorumail dev`)."""

import json
import subprocess

import pytest

import mail
from console import ADMIN, ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import BIN, Dev
from scripted_hosts import Host, refuse

FAR, NEAR, STOLEN = "far@elsewhere.test", "near@example.org", "stolen@example.org"
DESK = {"address": "help@example.org", "staff": [{"address": ADMIN, "role": "Admin"}], "investigators": [ADMIN]}
DEFERRAL = "450 4.2.0 later"
REVIEW = {"name": "review", "direction": "Outgoing", "when": {"subject": ["review"]}, "then": {"quarantine": True}}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Host() as relay:
        relay.script = refuse("RCPT", DEFERRAL)
        smtp = {"relay": {"host": "127.0.0.1", "port": relay.port}}
        resources = [
            manifest("MailCluster", "mail", {"partitions": 1, "smtp": smtp}),
            manifest("MailDomain", "example", {"domain": "example.org"}),
            manifest("MailPolicy", "all", {"rules": [REVIEW]}),
            passwords(),
            mailbox(ALICE, sendingLimits={"recipientsPerHour": 1}),
            mailbox(BOB),
            mailbox(NEAR),
            mailbox(STOLEN),
            mailbox(ADMIN),
            manifest("SupportDesk", "desk", DESK),
            mailbox("help@example.org"),
        ]
        with Dev(tmp_path_factory.mktemp("dev"), {"all.yaml": documents(resources)}) as running:
            yield running


def run(dev, *words, status=0):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == status, done
    return done.stdout


def submit(dev, sender, recipient, subject):
    mail.submit(dev.node(0)["submission"], sender, PASSWORD, mail.message(sender, recipient, subject))


def waiting(dev, sender):
    """The id and the last error of each of the sender's entries that has one."""
    entries = [entry for entry in json.loads(run(dev, "queue", "list", "-o", "json")) if entry["reversePath"] == sender]
    return [(entry["id"], to["lastError"]) for entry in entries for to in entry["recipients"] if "lastError" in to]


def test_a_sending_limit_is_a_fault_although_a_rule_holds_the_same_message(dev):
    submit(dev, ALICE, NEAR, "within the limit")
    assert "sending limit" not in run(dev, "diagnose", ALICE)

    submit(dev, ALICE, NEAR, "for review")

    [(_, reason)] = waiting(dev, ALICE)
    assert reason == f"rule default/all/review; sending limit exceeded by {ALICE} (1 recipients per hour)"
    assert f"{ALICE} has exceeded its sending limit" in run(dev, "diagnose", ALICE, status=1)


def test_mail_that_an_administrator_holds_does_not_show_an_old_error_as_its_cause(dev):
    submit(dev, BOB, FAR, "hello")
    [(queue_id, error)] = eventually(lambda: waiting(dev, BOB))
    assert error == DEFERRAL

    run(dev, "queue", "hold", queue_id)

    [row] = [line for line in run(dev, "queue", "list", "--class", "held").splitlines() if queue_id in line]
    assert row.endswith("held by an administrator")
    assert f"held by an administrator; last attempt: {error}" in run(dev, "queue", "show", queue_id)
    assert waiting(dev, BOB) == [(queue_id, error)]
    assert f"holds 1 message from {BOB}; the cause of the oldest: held by an administrator" in run(dev, "diagnose", BOB)
    run(dev, "queue", "delete", queue_id)


def test_an_administrators_hold_is_added_to_that_of_a_rule(dev):
    submit(dev, NEAR, FAR, "for review")

    assert [run(dev, "queue", "hold", "--sender", NEAR) for _ in range(2)] == ["1 changed\n", "0 changed\n"]

    [(queue_id, reason)] = waiting(dev, NEAR)
    assert reason == "rule default/all/review; held by an administrator"
    run(dev, "queue", "delete", queue_id)


def test_a_secured_accounts_mail_stays_held_when_a_recall_or_the_hold_of_a_domain_ends(dev):
    def reasons():
        return sorted(reason for _, reason in waiting(dev, STOLEN))

    staff = ("--as", ADMIN, "--reason", "a test")
    submit(dev, STOLEN, "one@partner.test", "invoice")
    submit(dev, STOLEN, FAR, "wrong file")
    eventually(lambda: len(reasons()) == 2)
    run(dev, "queue", "hold", "--domain", "partner.test")
    recall = json.loads(run(dev, "-o", "json", "recall", *staff, "--subject", "wrong file"))["id"]
    run(dev, "queue", "retry", "--sender", STOLEN)
    eventually(lambda: f"recalled: {recall}" in reasons())

    assert "Messages held: 2\n" in run(dev, "mailbox", "secure", STOLEN)
    run(dev, "recall", *staff, "--undo", recall)
    run(dev, "queue", "release", "--domain", "partner.test", status=1)

    assert reasons() == ["the account was secured"] * 2
    assert run(dev, "queue", "delete", "--sender", STOLEN) == "2 changed\n"
