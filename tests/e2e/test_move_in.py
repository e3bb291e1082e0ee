"""An organisation moves in from Dovecot with its hashes and Maildirs, behind haproxy, and sends through a relay."""

import json
import re
import smtplib
import ssl
import subprocess

import pytest
from aiosmtpd.smtp import AuthResult

import haproxy
import mail
from dev import Dev
from dovecot import Dovecot
from smtp_server import Controller
from test_import import imported
from test_lists import resource
from test_mail_log import event, log_text
from test_remote import Sink, free_port

PASSWORD = "the old password"
SCHEMES = {"alice": "SHA512-CRYPT", "bob": "BLF-CRYPT", "carol": "SSHA512"}
RELAY_LOGIN = {"username": "customer", "password": "the relay's password"}
OUTSIDE = "127.0.0.77"


def run(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=60).stdout.strip()


def secret(name, values):
    return json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": values})


@pytest.fixture
def relay(tmp_path):
    """Takes mail only over implicit TLS and after AUTH LOGIN. Yields its handler, its port and its certificate."""
    certificate, key = tmp_path / "relay.crt", tmp_path / "relay.key"
    run(
        *"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj /CN=relay".split(),
        *("-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"),
        *("-keyout", key, "-out", certificate),
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)

    def authenticate(server, session, envelope, mechanism, data):
        given = {"username": data.login.decode(), "password": data.password.decode()}
        return AuthResult(success=given == RELAY_LOGIN, handled=False)

    handler = Sink()
    controller = Controller(
        handler,
        hostname="127.0.0.1",
        port=free_port(),
        ssl_context=context,
        authenticator=authenticate,
        auth_required=True,
        # aiosmtpd means STARTTLS by this.
        auth_require_tls=False,
        auth_exclude_mechanism=["PLAIN"],
    )
    controller.start()
    yield handler, controller.port, certificate
    controller.stop()


def old_server(directory):
    """Runs Dovecot long enough for each user to log in and store mail. Returns the hashes and the mail by user."""
    server = Dovecot(directory, SCHEMES, PASSWORD, separator=".")
    hashes = {name: run("doveadm", "pw", "-s", scheme, "-p", PASSWORD) for name, scheme in SCHEMES.items()}
    users = server.base / "users"
    users.write_text(
        re.sub(r"^(\w+)(@[^:]+):[^:]+", lambda m: f"{m[1]}{m[2]}:{hashes[m[1]]}", users.read_text(), flags=re.M)
    )
    stored = {}
    with server:
        for name in SCHEMES:
            with mail.wait_for(lambda name=name: server.login(f"{name}@example.org")) as client:
                client.create("Projects.2026")
                for folder, flags in [("INBOX", None), ("Projects.2026", r"(\Seen \Flagged)")]:
                    msg = mail.message("someone@elsewhere.example", f"{name}@example.org", folder)
                    assert client.append(folder, flags, None, msg.as_bytes())[0] == "OK"
                    stored[name, folder.replace(".", "/")] = msg["X-Token"]
    return hashes, stored


def resources(hashes, relay_port):
    relay = {"host": "127.0.0.1", "port": relay_port, "implicitTls": True, "secretRef": {"name": "relay"}}
    mailboxes = [
        resource(
            "Mailbox", name, {"address": f"{name}@example.org", "passwordSecretRef": {"name": "hashes", "key": name}}
        )
        for name in hashes
    ]
    cluster = resource("MailCluster", "dev", {"service": haproxy.SERVICE, "smtp": {"relay": relay}})
    domain = resource("MailDomain", "example-org", {"domain": "example.org"})
    secrets = [secret("hashes", hashes), secret("relay", RELAY_LOGIN)]
    return {"mail.yaml": "\n---\n".join([cluster, domain, *secrets, *mailboxes])}


@pytest.mark.long
def test_users_move_in_from_dovecot_behind_haproxy_and_send_through_a_relay(tmp_path, relay):
    received, relay_port, certificate = relay
    hashes, stored = old_server(tmp_path / "old")
    trust = ["env", f"SSL_CERT_FILE={certificate}"]
    with (
        Dev(tmp_path / "new", resources(hashes, relay_port), nodes=3, by=trust) as dev,
        haproxy.Haproxy(tmp_path / "haproxy", dev) as proxy,
    ):
        # The old password opens the old mail; the hash is not a password.
        for name in SCHEMES:
            address = f"{name}@example.org"
            assert imported(dev, address, "--from-maildir", tmp_path / "old/mail" / name / "Maildir")["messages"] == 2
            assert not mail.opens(proxy.address["imaps"], address, hashes[name])
            with mail.login(proxy.address["imaps"], address, PASSWORD) as client:
                for folder in ("INBOX", "Projects/2026"):
                    assert mail.tokens(client, folder) == {stored[name, folder]: 1}
                assert client.search(None, "SEEN", "FLAGGED")[1] == [b"1"]

        # A script writes to a subaddress with bare line feeds. Its own address is recorded, not haproxy's.
        with smtplib.SMTP(*mail.split(proxy.address["smtp"]), "script.test", 30, (OUTSIDE, 0)) as client:
            text = b"From: shop@elsewhere.example\nX-Token: order\nMessage-ID: <order@shop>\n\nThank you.\r\n"
            client.sendmail("shop@elsewhere.example", ["alice+shop@example.org"], text)
        with mail.login(proxy.address["imaps"], "alice@example.org", PASSWORD) as client:
            assert mail.tokens(client)["order"] == 1
        assert event(dev, event="accepted", message_id="<order@shop>")["client"] == OUTSIDE

        # The reply leaves through the relay, signed.
        reply = mail.message("alice@example.org", "shop@elsewhere.example", "Re: order")
        mail.submit(proxy.address["submission"], "alice@example.org", PASSWORD, reply)
        [relayed] = mail.wait_for(lambda: received.messages, what="the message at the relay")
        assert (relayed.mail_from, relayed.rcpt_tos) == ("alice@example.org", ["shop@elsewhere.example"])
        assert reply["X-Token"].encode() in relayed.content and b"DKIM-Signature:" in relayed.content
        accepted = event(dev, event="accepted", message_id=reply["Message-ID"])
        assert event(dev, event="delivery", id=accepted["id"])["status"] == "delivered"

        log = log_text(dev)
        assert [value for value in (PASSWORD, RELAY_LOGIN["password"], *hashes.values()) if value in log] == []
