"""The mail log of a cluster (docs/reference/mail-log.md), read from the log files of `quorumail dev`."""

import json
import re
import smtplib

import pytest

import mail
from dev import ROOT, Dev, people
from test_forwarding import forwards
from test_lists import mailing_list
from test_remote import sink, with_relay

PASSWORD = "a password"
SENDER = "someone@elsewhere.example"
PAGE = (ROOT / "docs/reference/mail-log.md").read_text()
DOCUMENTED = {
    row[1]: set(re.findall(r"`(\w+)`", row[2]))
    for row in re.finditer(r"^\| `(\w+)` \|[^|\n]+\|([^|\n]+)\|$", PAGE, re.M)
}


def log_text(dev):
    return "".join(path.read_text() for path in sorted(dev.directory.glob("data/node-*/mailnode.log")))


def events(dev, **wanted):
    """The events of all nodes that have these values, in the order of their times."""
    lines = [json.loads(line) for line in log_text(dev).splitlines() if '"maillog"' in line and line.endswith("}")]
    found = [line["fields"] for line in sorted(lines, key=lambda line: line["timestamp"])]
    for fields in found:
        assert set(fields) - {"event", "message"} <= DOCUMENTED[fields["event"]], fields
    return [fields for fields in found if wanted.items() <= fields.items()]


def event(dev, **wanted):
    [only] = mail.wait_for(lambda: events(dev, **wanted), what=f"a log line with {wanted}")
    return only


@pytest.fixture(scope="module")
def relay():
    handler, controller = sink()
    yield handler, controller.port
    controller.stop()


@pytest.fixture(scope="module")
def dev(tmp_path_factory, relay):
    resources = {
        "people.yaml": people(["alice", "bob"]),
        "cluster.yaml": with_relay(relay[1]),
        "carol.yaml": forwards("carol", "friend@remote.example"),
        "team.yaml": mailing_list("team", ["member@remote.example"], posting="Anyone"),
    }
    with Dev(tmp_path_factory.mktemp("mail-log"), resources, nodes=3) as dev:
        yield dev


def test_the_id_of_the_reply_finds_the_acceptance_and_the_delivery(dev):
    msg = mail.message(SENDER, "bob@example.org", "a private subject")
    with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), local_hostname="client.test.example") as client:
        client.ehlo()
        client.mail(SENDER)
        assert client.rcpt("nobody@example.org")[0] == 550
        client.rcpt("bob@example.org")
        code, reply = client.data(msg.as_string())
    assert code == 250
    accepted = event(dev, event="accepted", message_id=msg["Message-ID"])
    assert accepted["id"] in reply.decode().split()
    assert {"helo": "client.test.example", "from": SENDER, "to": "bob@example.org"}.items() <= accepted.items()
    assert accepted["client"].startswith("127.") and accepted["size"] > 2000
    assert event(dev, event="delivery", id=accepted["id"], to="bob@example.org")["status"] == "delivered"
    refused = event(dev, event="refused", command="RCPT", to="nobody@example.org")
    assert refused["from"] == SENDER and refused["reply"].startswith("550 5.1.1")
    assert "a private subject" not in log_text(dev)


def test_each_attempt_is_logged_with_the_remote_reply_and_the_bounce_names_its_parent(dev, relay):
    relay[0].answers[:] = ["451 4.7.1 greylisted", "550 5.1.1 no such user"]
    msg = mail.message("alice@example.org", "gone@remote.example", "hello")
    mail.submit(dev.node(1)["submission"], "alice@example.org", PASSWORD, msg)
    accepted = event(dev, event="accepted", message_id=msg["Message-ID"], user="alice@example.org", tls=True)
    failed = event(dev, id=accepted["id"], status="failed")
    deferred = event(dev, id=accepted["id"], status="deferred")
    assert "greylisted" in deferred["reply"] and "no such user" in failed["reply"]
    assert (deferred["attempt"], failed["attempt"]) == (1, 2)
    assert "127.0.0.1" in failed["via"]
    bounce = event(dev, event="generated", parent=accepted["id"], cause="dsn")
    assert event(dev, id=bounce["id"], status="delivered")["to"] == "alice@example.org"


@pytest.mark.parametrize(
    ("recipient", "cause", "final"),
    [("carol@example.org", "forward", "friend@remote.example"), ("team@example.org", "list", "member@remote.example")],
)
def test_copies_are_joined_to_the_message_that_caused_them(dev, recipient, cause, final):
    msg = mail.message(SENDER, recipient, "hello")
    mail.send(dev.node(2)["smtp"], msg)
    accepted = event(dev, event="accepted", message_id=msg["Message-ID"])
    copy = event(dev, event="generated", parent=accepted["id"], cause=cause)
    assert event(dev, id=copy["id"], status="delivered")["to"] == final


def test_logins_are_logged_and_passwords_are_not(dev):
    imaps = dev.node(0)["imaps"]
    assert mail.opens(imaps, "bob@example.org", PASSWORD)
    assert not mail.opens(imaps, "bob@example.org", "a wrong guess")
    # The password, typed into the field for the name.
    assert not mail.opens(imaps, "s3cret@home.example", "bob@example.org")
    mail.wait_for(lambda: len(events(dev, event="login", protocol="imap")) == 3, what="three logins")
    assert [(login.get("user"), login["result"]) for login in events(dev, event="login", protocol="imap")] == [
        ("bob@example.org", "ok"),
        ("bob@example.org", "wrong_password"),
        (None, "unknown_user"),
    ]
    text = log_text(dev)
    assert [secret for secret in (PASSWORD, "a wrong guess", "s3cret") if secret in text] == []
