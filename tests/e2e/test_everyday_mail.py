"""One node between other people's software: a client with reverse DNS, rspamd, a strict relay, migrated scripts."""

import contextlib
import email
import email.policy
import json
import smtplib
import socket
import struct
import subprocess
import urllib.request
import uuid
from types import SimpleNamespace

import pytest

import mail
import managesieve
from dev import BIN, Dev, people
from filters import CREATE_CLASSIFIER, Rspamd, points
from haproxy import SERVICE, SOURCE
from test_backup import queue
from test_domain_auth import PASSWORD, Dns
from test_remote import sink

ALICE, SENDER, BOUNCES = "alice@example.org", "bob@sender.test", "bounces@example.org"
NAMED, IMPOSTOR, NAME = "192.0.2.7", "192.0.2.8", "out.sender.test"
REQUIRE = 'require ["fileinto", "include", "reject", "ereject", "vacation"];\n'
A, PTR = 1, 12


class ReverseZone(Dns):
    """Every address claims to be NAME, and every name has the address NAMED."""

    def _answer(self, query):
        end = query.index(0, 12) + 5
        (kind,) = struct.unpack("!H", query[end - 4 : end - 2])
        data = {A: socket.inet_aton(NAMED), PTR: b"\x03out\x06sender\x04test\0"}.get(kind)
        if data is None:
            return super()._answer(query)
        record = b"\xc0\x0c" + struct.pack("!HHIH", kind, 1, 60, len(data)) + data
        return query[:2] + struct.pack("!5H", 0x8180, 1, 1, 0, 0) + query[12:end] + record


class LearningRspamd(Rspamd):
    """Has the operator's rule for learning by itself, and logs clients' names."""

    RULES = Rspamd.RULES.replace("(%d+)", "(%-?%d+)").replace("helo=", "name=").replace("get_helo", "get_hostname")

    def __init__(self, directory):
        super().__init__(directory)
        shipped = CREATE_CLASSIFIER.with_name("classifier-bayes.conf").read_text()
        rule = shipped[shipped.index("autolearn =") :]
        config = (directory / "rspamd.conf").read_text()
        self.write("rspamd.conf", config.replace("min_learns = 1000;", f"min_learns = 200;\n{rule}"))


class Proxied(smtplib.SMTP):
    def __init__(self, address, client):
        self.client = client
        super().__init__(*mail.split(address), "helo.sender.test", 30, (SOURCE, 0))

    def _get_socket(self, *arguments):
        connection = super()._get_socket(*arguments)
        connection.sendall(f"PROXY TCP4 {self.client} 192.0.2.1 4000 25\r\n".encode())
        return connection


@pytest.fixture(scope="module")
def rspamd(tmp_path_factory):
    with LearningRspamd(tmp_path_factory.mktemp("rspamd")) as running:
        yield running


@pytest.fixture(scope="module")
def world(tmp_path_factory, rspamd):
    relay, controller = sink()
    with contextlib.ExitStack() as stack:
        stack.callback(controller.stop)
        dns = stack.enter_context(contextlib.closing(ReverseZone({"forged.test": "v=spf1 -all"})))
        learning, secret = rspamd.learning_spec(timeout="60s")
        smtp = {"relay": {"host": "127.0.0.1", "port": controller.port}, "relayBounceSender": BOUNCES}
        cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "mail"}}
        cluster["spec"] = {"partitions": 1, "service": SERVICE, "smtp": smtp, "filters": {"rspamd": learning}}
        files = {"all.yaml": "\n---\n".join([json.dumps(cluster), json.dumps(secret), people(["alice"])])}
        dev = stack.enter_context(
            Dev(tmp_path_factory.mktemp("dev"), files, nodes=1, extra=["--dns-server", dns.address])
        )
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 3, within=60, what="the format level for scripts")
        yield SimpleNamespace(dev=dev, node=dev.node(0), relay=relay)


def scored(score, sender=SENDER):
    message = mail.message(sender, ALICE, "hello")
    message.set_content("\n".join([points(score), *(uuid.uuid4().hex[:8] for _ in range(30))]))
    return message


def send(world, client=NAMED, score=0, sender=SENDER):
    with Proxied(world.node["smtp"], client) as smtp:
        smtp.send_message(message := scored(score, sender))
    return message


def upload(world, script):
    """Replaces Alice's active script, and returns the server's response."""
    with managesieve.login(world.node["managesieve"], ALICE, PASSWORD) as client:
        response, _ = client.command('PUTSCRIPT "main"', REQUIRE + script)
        client.command('SETACTIVE "main"')
    return response


def quorumail(world, *arguments):
    command = [BIN / "quorumail", "--dev", world.dev.directory / "data", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def relayed(world, message):
    def answers():
        return [got for got in world.relay.messages if message["Message-ID"].encode() in got.content]

    return mail.wait_for(answers, within=30, what="mail at the relay")[0]


def test_bayes_learns_clear_cases_by_itself_up_to_a_limit(rspamd):
    for scores, learned in [([0, 7, -1, 12], {"spam": 1, "ham": 1}), ([-1, 12], {"spam": 2, "ham": 1})]:
        for score in scores:
            request = urllib.request.Request(
                f"http://{rspamd.address}/checkv2", scored(score).as_bytes(), {"Queue-Id": "1"}
            )
            urllib.request.urlopen(request, timeout=30).close()
        assert rspamd.learned() == learned
        with (rspamd.directory / "bayes.ham.sqlite").open("wb") as measured:
            measured.truncate(128 << 20)


def test_a_release_from_the_quarantine_teaches_bayes(world, rspamd):
    before = rspamd.learned()["ham"]
    send(world, score=12)
    assert quorumail(world, "quarantine", "release", "--all", "--mailbox", ALICE).returncode == 0
    mail.wait_for(lambda: rspamd.learned()["ham"] == before + 1, what="training")


def test_received_and_filters_get_only_a_confirmed_name(world, rspamd):
    upload(world, "keep;")
    for client, comment in [(NAMED, f"({NAME} [{NAMED}])"), (IMPOSTOR, f"([{IMPOSTOR}])")]:
        send(world, client)
        with mail.login(world.node["imaps"], ALICE, PASSWORD) as imap:
            imap.select("INBOX")
            header = imap.fetch("*", "(BODY.PEEK[HEADER])")[1][0][1].decode()
        assert f"Received: from helo.sender.test {comment}" in header
    assert {scan["ip"] for scan in rspamd.envelopes() if scan["name"] == NAME} == {NAMED}


def test_a_migrated_script_files_mail_or_its_upload_names_the_cause(world):
    for script, start, cause in [
        ('include :global "spam";', "NO", "no global scripts"),
        ('fileinto "#users/bob@example.org/INBOX";', "NO", "own folders"),
        ('fileinto "INBOX.Work";', "OK (WARNINGS)", "line 2: you have no folder"),
    ]:
        response = upload(world, script)
        assert response.startswith(start) and cause in response, response
    with mail.login(world.node["imaps"], ALICE, PASSWORD) as imap:
        imap.create("Work")
        assert upload(world, 'fileinto "INBOX.Work";') == 'OK "done"'
        assert send(world)["X-Token"] in mail.tokens(imap, "Work")


def test_the_sender_reads_a_reason_that_is_not_ascii(world):
    for action, sender in [("ereject", SENDER), ("reject", "bob@forged.test")]:
        upload(world, f'{action} "Grüße";')
        with pytest.raises(smtplib.SMTPDataError, match="Gruesse"):
            send(world, sender=sender)
    bounce = relayed(world, send(world)).content
    assert "Grüße" in email.message_from_bytes(bounce, policy=email.policy.default).get_payload(0).get_content()
    assert b"Gr??e" not in bounce


def test_an_automatic_reply_that_the_relay_refuses_is_reported_and_can_be_sent_again(world):
    upload(world, 'vacation "away";')
    world.relay.answers.append("554 5.7.1 Sender address rejected")
    message = send(world)
    mail.wait_for(lambda: "BadQueueNotEmpty" in quorumail(world, "status").stdout, within=30, what="a problem")
    assert "Sender address rejected" in json.dumps(queue(world.dev))
    assert quorumail(world, "queue", "release", "--all", "--class", "bad").returncode == 0
    assert relayed(world, message).mail_from == BOUNCES
