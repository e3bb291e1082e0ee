"""`quorumail trace` on three nodes whose mail log is off (docs/how-to/trace.md)."""

import json
import smtplib
import subprocess

import pytest

import mail
from dev import BIN, Dev, people
from filters import Rspamd, points
from test_forwarding import forwards
from test_lists import mailing_list
from test_remote import sink, with_relay

PASSWORD = "a password"
SENDER = "someone@elsewhere.example"


def run(dev, *words, status=0):
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == status, done.stderr
    return done.stdout + done.stderr


def trace(dev, *words):
    return json.loads(run(dev, "trace", *words, "-o", "json"))


def having(events, **wanted):
    return [event for event in events if wanted.items() <= event.items()]


def timeline(dev, msg, *awaited):
    """The events of a message, once there is one with the values of each of `awaited`."""

    def events():
        found = [e for one in trace(dev, "--message-id", msg["Message-ID"])["messages"] for e in one["events"]]
        return all(having(found, **wanted) for wanted in awaited) and found

    return mail.wait_for(events, every=0.3, what=f"events with {awaited}")


def send(dev, node, recipient, sender=SENDER):
    msg = mail.message(sender, recipient, "a private subject")
    mail.send(dev.node(node)["smtp"], msg)
    return msg


@pytest.fixture(scope="module")
def relay():
    handler, controller = sink()
    yield handler, controller.port
    controller.stop()


@pytest.fixture(scope="module")
def rspamd(tmp_path_factory):
    with Rspamd(tmp_path_factory.mktemp("rspamd")) as rspamd:
        yield rspamd


def start(directory, relay, rspamd):
    cluster = json.loads(with_relay(relay[1]))
    cluster["spec"]["trace"] = {"keep": "2d", "maxSize": "8Mi"}
    cluster["spec"]["filters"] = {"rspamd": rspamd.spec()}
    resources = {
        "people.yaml": people(["alice", "bob"]),
        "cluster.yaml": json.dumps(cluster),
        "carol.yaml": forwards("carol", "friend@remote.example"),
        "team.yaml": mailing_list("team", ["bob@example.org", "carol@example.org"], posting="Anyone"),
    }
    return Dev(directory, resources, nodes=3, restart=False, by=["env", "RUST_LOG=info,openraft=warn,maillog=off"])


@pytest.fixture(scope="module")
def dev(tmp_path_factory, relay, rspamd):
    with start(tmp_path_factory.mktemp("trace"), relay, rspamd) as dev:
        yield dev


def test_a_post_is_followed_through_the_list_and_a_forward(dev):
    msg = send(dev, 2, "team@example.org", sender="poster@elsewhere.example")
    remote = {"kind": "delivery", "to": ["friend@remote.example"], "result": "delivered"}
    events = timeline(dev, msg, remote, {"kind": "stored", "to": ["bob@example.org"], "place": "INBOX"})
    assert {"kind": "accepted", "node": 2, "to": ["team@example.org"]}.items() <= events[0].items()
    [copy] = having(events, cause="list", to=["carol@example.org"], parent=events[0]["id"])
    [forward] = having(events, cause="forward", parent=copy["id"])
    assert "kept" in having(events, id=forward["id"], **remote)[0]["detail"]

    text = run(dev, "trace", "--from", "Poster@Elsewhere.example", "--to", "remote.example")
    assert text.startswith(f"Message {events[0]['id']} from poster@elsewhere.example")
    assert "forwarded to friend@remote.example" in text
    assert "bob@example.org" not in text and "incomplete" not in text and "private" not in text
    assert '"maillog"' not in (dev.directory / "data/node-2/mailnode.log").read_text()


def test_each_attempt_has_the_remote_reply_and_the_bounce_follows(dev, relay):
    relay[0].answers[:] = ["451 4.7.1 greylisted", "550 5.1.1 no such user"]
    msg = mail.message("alice@example.org", "gone@remote.example", "hello")
    mail.submit(dev.node(1)["submission"], "alice@example.org", PASSWORD, msg)
    events = timeline(dev, msg, {"kind": "stored", "to": ["alice@example.org"]})
    accepted, deferred, failed, bounce = [event for event in events if event["kind"] != "filtered"][:4]
    assert accepted["user"] == "alice@example.org"
    assert [(one["result"], one["attempt"]) for one in (deferred, failed)] == [("deferred", 1), ("failed", 2)]
    assert "greylisted" in deferred["description"] and "no such user" in failed["description"]
    assert (bounce["cause"], bounce["parent"]) == ("dsn", accepted["id"])
    assert [one["id"] for one in trace(dev, "--id", bounce["id"])["messages"]] == [accepted["id"]]


def test_refusals_say_why_and_cannot_write_to_the_terminal(dev):
    loop = "Received: from a by b; Thu, 1 Jan 2026 00:00:00 +0000\r\n" * 200
    with smtplib.SMTP(*mail.split(dev.node(0)["smtp"])) as client:
        client.ehlo()
        client.mail("refused@bad.example")
        assert client.rcpt("nobody@example.org")[0] == 550
        client.rcpt("bob@example.org")
        assert client.data(f"Message-ID: <a\x1b[2Jb@bad.example>\r\n{loop}\r\ntext\r\n")[0] == 554
    recipient, message = trace(dev, "--from", "bad.example", "--since", "1h")["messages"]
    [refusal] = recipient["events"]
    assert (recipient["id"], refusal["command"], refusal["to"]) == (None, "RCPT", ["nobody@example.org"])
    assert refusal["detail"].startswith("550 5.1.1")
    assert [event["kind"] for event in message["events"]] == ["received", "refused"]
    text = run(dev, "trace", "--from", "bad.example")
    assert "554 5.4.6" in text and "\x1b" not in text and "[2Jb@bad.example" in text


def test_filter_scores_explain_the_junk_folder_and_a_refusal(dev):
    junk, spam = (mail.message("spammer@spam.example", "bob@example.org", "an offer") for _ in range(2))
    junk.set_content(points(7))
    spam.set_content(points(20))
    mail.send(dev.node(1)["smtp"], junk)
    with pytest.raises(smtplib.SMTPDataError):
        mail.send(dev.node(2)["smtp"], spam)
    timeline(dev, junk, {"filter": "rspamd", "score": 7}, {"kind": "stored", "place": "Junk"})
    received, checked, refused = timeline(dev, spam, {"kind": "refused"})
    assert (received["kind"], checked["score"], refused["detail"][0]) == ("received", 20, "5")
    assert len(trace(dev, "--from", "spam.example")["messages"]) == 2


def test_a_listing_leaves_out_probes_and_says_how_far_back_it_goes(dev):
    msg = send(dev, 0, "bob@example.org")
    run(dev, "probe")
    found = trace(dev, "--since", "1d", "--limit", "1")
    assert [one["messageId"] for one in found["messages"]] == [msg["Message-ID"]]
    assert [(gap["node"], gap["reason"]) for gap in found["gaps"]] == [(node, "ShortHistory") for node in range(3)]
    assert run(dev, "trace", "--until", "1d").startswith("no messages found")
    assert "32 hexadecimal digits" in run(dev, "trace", "--id", "nonsense", status=2)


def test_a_node_that_is_down_is_named_and_has_its_events_after_a_restart(dev, relay, rspamd):
    # Last in this file: it ends the shared cluster.
    first, second = send(dev, 0, "alice@example.org"), send(dev, 1, "alice@example.org")
    before = timeline(dev, first, {"kind": "stored"})
    dev.kill(0)
    found = mail.wait_for(lambda: (one := trace(dev, "--to", "alice@example.org"))["gaps"] and one, what="a gap")
    assert [(gap["node"], gap["reason"]) for gap in found["gaps"]] == [(0, "Unreachable")]
    listed = [one["messageId"] for one in found["messages"]]
    assert second["Message-ID"] in listed and first["Message-ID"] not in listed
    assert "incomplete: node 0 did not return its events" in run(dev, "trace")

    dev.stop()
    with start(dev.directory, relay, rspamd) as again:
        found = trace(again, "--message-id", first["Message-ID"].strip("<>"))
        assert found["messages"][0]["events"] == before and found["gaps"] == []
