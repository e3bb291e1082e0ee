"""The echo probe leaves through a relay and returns to port 25. The relay is a stand-in for the outside world."""

import asyncio
import email
import json
import smtplib
import subprocess
from types import SimpleNamespace

import pytest

import mail
from dev import BIN, Dev, people
from postfix_server import free_port
from smtp_server import Controller

DSN = """\
From: MAILER-DAEMON@far.example
Content-Type: multipart/report; report-type=delivery-status; boundary=b

--b
Content-Type: message/delivery-status

Reporting-MTA: dns; far.example

Final-Recipient: rfc822; late@far.example
Action: failed
Status: 5.7.26
Diagnostic-Code: smtp; 550 5.7.26 unauthenticated

--b
Content-Type: text/rfc822-headers

Subject: {subject}

--b--
"""


class Outside:
    """The local part of the recipient says what becomes of a message."""

    def __init__(self):
        self.port25, self.senders = None, []

    async def handle_DATA(self, server, session, envelope):
        local, message = envelope.rcpt_tos[0].split("@")[0], email.message_from_bytes(envelope.content)
        self.senders.append((local, envelope.mail_from))
        if refusal := {"refuse": "550 5.7.1 blocked by a list", "defer": "451 4.7.0 slow down"}.get(local):
            return refusal
        if local == "forward":
            await asyncio.to_thread(self.send, "srs@far.example", envelope.mail_from, envelope.content)
        # RFC 3834 2: no automatic reply to automatic mail.
        elif local == "echo" and "Auto-Submitted" not in message:
            reply = f"From: echo@far.example\nSubject: Re: {message['Subject']}\n\nReceived.\n"
            await asyncio.to_thread(self.send, "", envelope.mail_from, reply)
        elif local == "late":
            await asyncio.to_thread(self.send, "", envelope.mail_from, DSN.format(subject=message["Subject"]))
        return "250 Ok"

    def send(self, sender, recipient, content):
        host, port = self.port25.rsplit(":", 1)
        with smtplib.SMTP(host, int(port), local_hostname="far.example", timeout=30) as client:
            client.sendmail(sender, [recipient], content)


def cluster(port, **spec):
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
                       "spec": {"smtp": {"relay": {"host": "127.0.0.1", "port": port}}, **spec}})


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    outside, port = Outside(), free_port()
    relay = Controller(outside, hostname="127.0.0.1", port=port)
    relay.start()
    try:
        with Dev(tmp_path_factory.mktemp("echo"), {"people.yaml": people(["alice"]), "mc.yaml": cluster(port)}) as dev:
            outside.port25 = dev.node(0)["smtp"]
            yield SimpleNamespace(dev=dev, outside=outside, port=port)
    finally:
        relay.stop()


def quorumail(site, *words):
    command = [BIN / "quorumail", "--dev", site.dev.directory / "data", "-o", "json", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, check=False)


def echo(site, *words):
    done = quorumail(site, "probe", "--echo", *words)
    assert done.stdout, done.stderr
    [row] = json.loads(done.stdout)
    assert done.returncode == (0 if row["passed"] else 1)
    return row


def queued(site):
    return json.loads(quorumail(site, "queue", "list").stdout)


@pytest.mark.parametrize("local", ["forward", "echo"])
def test_a_message_that_comes_back_passes_and_its_return_address_never_changes(site, local):
    rows = [echo(site, f"{local}@far.example", "--within", "30") for _ in range(2)]

    assert [row.get("error") for row in rows] == [None, None]
    assert [sender for to, sender in site.outside.senders if to == local] == [rows[0]["returnAddress"]] * 2
    with pytest.raises(smtplib.SMTPRecipientsRefused):
        site.outside.send("x@far.example", rows[0]["returnAddress"], "Subject: its mailbox is gone\n\n")
    mail.wait_for(lambda: not queued(site), what="an empty queue")


@pytest.mark.parametrize(("local", "within", "cause"), [
    ("refuse", 30, "blocked by a list"),
    ("late", 30, "bounced: 550 5.7.26 unauthenticated"),
    ("defer", 2, "slow down"),
    ("silent", 1, "did not come back within 1 s"),
])
def test_a_failure_names_its_cause_and_leaves_nothing_in_any_queue(site, local, within, cause):
    for _ in range(2):
        row = echo(site, f"{local}@far.example", "--within", str(within))
        assert row["failed"] == ["echo"] and cause in row["error"], row

    # What comes too late is still accepted, so that it causes no bounce.
    site.outside.send("", row["returnAddress"], "Subject: late\n\n")
    mail.wait_for(lambda: not queued(site), what="an empty queue")


def test_an_address_that_proves_nothing_is_refused(site):
    assert "not an outside address" in echo(site, "alice@example.org")["error"]
    assert quorumail(site, "probe", "--echo", "example.org").returncode == 2


def test_the_setting_starts_the_probe_and_is_the_default_of_the_command(site):
    assert quorumail(site, "probe", "--echo").returncode == 2
    setting = {"echoProbe": {"address": "forward@other.example", "domain": "example.org"}}

    site.dev.write("mc.yaml", cluster(site.port, monitoring=setting))

    log = site.dev.directory / "dev.log"
    mail.wait_for(lambda: "echo probe:" in log.read_text(), what="the first result")
    row = echo(site, "--within", "30")
    assert row["passed"] and f"forward@other.example and back to {row['returnAddress']} works" in log.read_text()
