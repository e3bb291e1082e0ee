"""`quorumail queue` and `quorumail diagnose` name every cause for which mail waits (`quorumail dev`)."""

import json
import socket
import subprocess

import pytest

import mail
from console import ALICE, BOB, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import BIN, Dev

FAR, NEAR = "far@elsewhere.test", "near@example.org"
REVIEW = {"name": "review", "direction": "Outgoing", "when": {"subject": ["review"]}, "then": {"quarantine": True}}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    # A bound socket that does not listen refuses every connection.
    with socket.socket() as relay:
        relay.bind(("127.0.0.1", 0))
        smtp = {"relay": {"host": "127.0.0.1", "port": relay.getsockname()[1]}}
        resources = [
            manifest("MailCluster", "mail", {"partitions": 1, "smtp": smtp}),
            manifest("MailDomain", "example", {"domain": "example.org"}),
            manifest("MailPolicy", "all", {"rules": [REVIEW]}),
            passwords(),
            mailbox(ALICE, sendingLimits={"recipientsPerHour": 1}),
            mailbox(BOB),
            mailbox(NEAR),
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
    assert error.startswith("4.4.1 127.0.0.1 ")

    run(dev, "queue", "hold", queue_id)

    [row] = [line for line in run(dev, "queue", "list", "--class", "held").splitlines() if queue_id in line]
    assert row.endswith("held by an administrator")
    assert f"held by an administrator; last attempt: {error}" in run(dev, "queue", "show", queue_id)
    assert waiting(dev, BOB) == [(queue_id, error)]
    run(dev, "queue", "delete", queue_id)
