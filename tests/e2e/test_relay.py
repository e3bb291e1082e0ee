"""Outbound mail through a relay that speaks only implicit TLS and AUTH LOGIN, and its lines in the mail log."""

import json
import smtplib
import ssl
import subprocess
import urllib.request

import pytest
from aiosmtpd.smtp import AuthResult

import mail
from dev import BIN, Dev, people
from smtp_server import Controller
from test_domain_auth import records, verify_all
from test_mail_log import events
from test_remote import free_port

PASSWORD = "a password"
ALICE = "alice@example.org"


class Relay:
    """Refuses the user `nobody`, and keeps each message with the client's port. aiosmtpd refuses long lines."""

    def __init__(self):
        self.messages = []

    async def handle_RCPT(self, server, session, envelope, address, options):
        if session.auth_data != ("LOGIN", b"relay-user", b"relay-secret"):
            return "530 5.7.0 authentication required"
        if address.startswith("nobody@"):
            return "550 5.1.1 no such user"
        envelope.rcpt_tos.append(address)
        return "250 2.1.5 ok"

    async def handle_DATA(self, server, session, envelope):
        self.messages.append((session.peer[1], envelope))
        return "250 2.0.0 kept"

    def received(self, recipient):
        return [(port, envelope.content) for port, envelope in self.messages if recipient in envelope.rcpt_tos]


def authenticate(server, session, envelope, mechanism, login):
    return AuthResult(success=True, auth_data=(mechanism, login.login, login.password))


def resource(kind, name, spec):
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})


@pytest.fixture(scope="module")
def setup(tmp_path_factory):
    directory = tmp_path_factory.mktemp("relay")
    cert, key = directory / "relay.crt", directory / "relay.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                    "-keyout", key, "-out", cert, "-subj", "/CN=relay", "-addext", "subjectAltName=IP:127.0.0.1",
                    "-addext", "basicConstraints=critical,CA:FALSE"], check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(cert, key)
    relay = Relay()
    # aiosmtpd counts only STARTTLS as TLS.
    controller = Controller(relay, hostname="127.0.0.1", port=free_port(), ssl_context=tls, ready_timeout=30,
                            authenticator=authenticate, auth_require_tls=False, auth_exclude_mechanism=["PLAIN"])
    smtp = {"relay": {"host": "127.0.0.1", "port": controller.port, "implicitTls": True,
                      "secretRef": {"name": "relay"}},
            "maxConnectionsPerDestination": 1}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "relay"},
              "stringData": {"username": "relay-user", "password": "relay-secret"}}
    members = [{"address": ALICE}, {"address": "member@remote.example"}]
    resources = {
        "people.yaml": people(["alice"]),
        "secret.yaml": json.dumps(secret),
        "cluster.yaml": resource("MailCluster", "dev", {"nodes": 1, "partitions": 2, "smtp": smtp}),
        "away.yaml": resource("Mailbox", "away", {"address": "away@example.org",
                                                  "forwarding": {"to": ["home@remote.example"]}}),
        "list.yaml": resource("MailingList", "all", {"address": "all@example.org", "members": members}),
    }
    controller.start()
    try:
        with Dev(directory, resources, nodes=1, by=["env", f"SSL_CERT_FILE={cert}"]) as dev:
            yield dev, relay
    finally:
        controller.stop()


def submit(dev, recipients, rest=b"\r\ntext\r\n"):
    with smtplib.SMTP(*mail.split(dev.node(0)["submission"]), timeout=60) as client:
        client.starttls(context=mail.no_verification())
        client.login(ALICE, PASSWORD)
        client.sendmail(ALICE, recipients, f"From: {ALICE}\r\nSubject: hello\r\n".encode() + rest)


def test_transactions_share_the_one_connection_that_is_allowed(setup):
    dev, relay = setup
    submit(dev, [f"user{n}@remote.example" for n in range(201)])
    firsts = ["user0@remote.example", "user100@remote.example", "user200@remote.example"]
    mail.wait_for(lambda: all(map(relay.received, firsts)), within=60, what="three transactions")
    assert len({port for first in firsts for port, _ in relay.received(first)}) == 1


def test_long_lines_are_folded_and_the_signatures_still_verify(setup):
    dev, relay = setup
    references = b"References:" + b" <id@example.org>" * 600
    body = "<p>Grüße</p> ".encode() * 700 + b"\r\n" + b"x" * 9000 + b"\r\n"
    submit(dev, ["long@remote.example"], references + b"\r\n\r\n" + body)
    [(_, content)] = mail.wait_for(lambda: relay.received("long@remote.example"), within=60, what="the message")
    assert max(map(len, content.split(b"\r\n"))) <= 998
    assert references in content.replace(b"\r\n ", b" ")
    assert b"".join(content.split()).endswith(b"".join(body.split()))
    assert verify_all(content, records(dev)) == [True, True]


def test_the_mail_log_joins_forwards_list_copies_and_bounces_to_their_message(setup):
    dev, _ = setup
    submit(dev, ["away@example.org", "all@example.org", "nobody@remote.example"])
    [accepted] = [event for event in events(dev, event="accepted") if "away@" in event["to"]]

    def deliveries():
        causes = {accepted["id"]: "original"}
        generated = events(dev, event="generated")
        while new := [event for event in generated if event.get("parent") in causes and event["id"] not in causes]:
            causes.update({event["id"]: event["cause"] for event in new})
        return {(causes[event["id"]], event["to"], event["status"], event["via"], event["reply"])
                for event in events(dev, event="delivery") if event["id"] in causes}

    expected = {
        ("original", "away@example.org", "delivered", "local", ""),
        ("original", "nobody@remote.example", "failed", "127.0.0.1", "550 5.1.1 no such user"),
        ("forward", "home@remote.example", "delivered", "127.0.0.1", "250 2.0.0 kept"),
        ("list", "member@remote.example", "delivered", "127.0.0.1", "250 2.0.0 kept"),
        ("list", ALICE, "delivered", "local", ""),
        ("dsn", ALICE, "delivered", "local", ""),
    }
    mail.wait_for(lambda: deliveries() >= expected, within=60, what="a line for each delivery")
    assert "relay-secret" not in (dev.directory / "data" / "node-0" / "mailnode.log").read_text()


def test_the_submitted_message_of_a_probe_passes_through_the_queue(setup):
    dev, _ = setup

    def delivered_from_queue():
        page = urllib.request.urlopen(f"http://{dev.node(0)['http']}/metrics", timeout=30).read().decode()
        series = 'quorumail_delivery_recipients_total{class="local",outcome="delivered"'
        return sum(float(line.split()[-1]) for line in page.splitlines() if line.startswith(series))

    before = delivered_from_queue()
    subprocess.run([BIN / "quorumail", "--dev", dev.directory / "data", "probe"], check=True, capture_output=True,
                   timeout=120)
    mail.wait_for(lambda: delivered_from_queue() > before, what="a delivery from the queue")
