"""ManageSieve (RFC 5804) on a real mailnode."""

import contextlib
import json
import os
import signal
import socket

import pytest

import mail
from dev import Dev, people
from haproxy import SERVICE, SOURCE
from managesieve import Client, login, plain
from test_deleted import asked
from test_mail_log import event

PASSWORD = "a password"
NAMES = ["alice", "bob", "carol", "dave", "erin"]
ALICE, BOB, CAROL, DAVE, ERIN = (f"{name}@example.org" for name in NAMES)
SCRIPT = """require ["fileinto", "mailbox"];\r
# für "Rechnungen"\r
if header :contains "subject" "invoice" { fileinto :create "Bills"; }\r
"""


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    cluster = {
        "apiVersion": "quorumail.io/v1alpha1",
        "kind": "MailCluster",
        "metadata": {"name": "mail"},
        "spec": {"partitions": 1, "service": SERVICE},
    }
    with Dev(
        tmp_path_factory.mktemp("dev"), {"cluster.yaml": json.dumps(cluster), "people.yaml": people(NAMES)}, nodes=1
    ) as dev:
        with session(dev, ERIN) as client:
            mail.wait_for(lambda: client.ok('PUTSCRIPT "first"', "keep;") == [], what="the format level for scripts")
        yield dev


def session(dev, user, **connection):
    return login(dev.node(0)["managesieve"], user, PASSWORD, **connection)


def test_passwords_and_scripts_need_tls_and_a_login(dev):
    authenticate = f'AUTHENTICATE "PLAIN" "{plain(ALICE, PASSWORD)}"'
    with Client(dev.node(0)["managesieve"]) as client:
        assert client.capabilities["SASL"] == "" and "STARTTLS" in client.capabilities
        assert client.command(authenticate)[0].startswith("NO (ENCRYPT-NEEDED)")
        # Plaintext that was sent behind STARTTLS is dropped.
        client.starttls(pipelined=f"\r\n{authenticate}")
        assert client.capabilities["SASL"] == "PLAIN" and "STARTTLS" not in client.capabilities
        assert {"fileinto", "vacation"} <= set(client.capabilities["SIEVE"].split())
        assert client.command("LISTSCRIPTS")[0] == 'NO "log in first"'
        assert client.command('AUTHENTICATE "PLAIN"', plain(ALICE, "wrong"))[0] == 'NO "authentication failed"'
        for answer, status in [
            ('"*"', 'NO "authentication cancelled"'),
            (f'"{plain(ALICE, PASSWORD)}"', 'OK "logged in"'),
        ]:
            client.socket.sendall(b'authenticate "plain"\r\n')
            assert client.line() == '""'
            assert client.command(answer)[0] == status
        assert f'"OWNER" "{ALICE}"' in client.ok("CAPABILITY")
        assert client.command('NOOP "a \\"tag\\""')[0].startswith('OK (TAG "a \\"tag\\"")')
        client.ok("LOGOUT")
        assert client.file.read() == b""
    assert event(dev, event="login", protocol="managesieve", result="wrong_password")["user"] == ALICE


def test_an_uploaded_script_is_managed_and_filters_mail(dev):
    with session(dev, BOB) as client:
        client.ok('HAVESPACE "Größe" 1000')
        client.ok("CHECKSCRIPT", SCRIPT)
        assert client.ok("LISTSCRIPTS") == []
        client.ok('PUTSCRIPT "Größe"', SCRIPT)
        client.ok('PUTSCRIPT "other" "keep;"')
        client.ok("SETACTIVE", "Größe")
        client.ok('RENAMESCRIPT "Größe" "my \\"rules\\""')
        assert client.ok("LISTSCRIPTS") == ['"my \\"rules\\"" ACTIVE', '"other"']
        assert client.ok("GETSCRIPT", 'my "rules"') == [SCRIPT]
        for command, code in [
            ('GETSCRIPT "gone"', "NONEXISTENT"),
            ('SETACTIVE "gone"', "NONEXISTENT"),
            ('DELETESCRIPT "my \\"rules\\""', "ACTIVE"),
            ('RENAMESCRIPT "other" "my \\"rules\\""', "ALREADYEXISTS"),
            ('HAVESPACE "large" 100000000', "QUOTA/MAXSIZE"),
        ]:
            assert client.command(command)[0].startswith(f"NO ({code})"), command
        with session(dev, CAROL) as other_user:
            assert other_user.command('GETSCRIPT "other"')[0].startswith("NO (NONEXISTENT)")

        invoice = mail.message("shop@elsewhere.example", BOB, "Your invoice")
        mail.send(dev.node(0)["smtp"], invoice)
        with mail.login(dev.node(0)["imaps"], BOB, PASSWORD) as imap:
            mail.wait_for(lambda: invoice["X-Token"] in mail.tokens(imap, "Bills"), what="the filtered message")
        client.ok('SETACTIVE ""')
        client.ok("DELETESCRIPT", 'my "rules"')
        assert client.ok("LISTSCRIPTS") == ['"other"']


def test_bad_input_is_refused_and_keeps_the_stored_script(dev):
    with session(dev, CAROL) as client:
        client.ok('PUTSCRIPT "rules"', SCRIPT)
        lines_like_commands = 'DELETESCRIPT "rules"\r\n'
        for command, literal, words in [
            ('PUTSCRIPT "rules"', "keep;\r\nnonsense;\r\n", "line 2: "),
            ("CHECKSCRIPT", 'fileinto "x";', "line 1: "),
            ('PUTSCRIPT "rules"', b"# \xff\r\n", "UTF-8"),
            ('PUTSCRIPT "rules"', lines_like_commands * 20_000, "(QUOTA/MAXSIZE)"),
            ('PUTSCRIPT "rules', lines_like_commands, "not closed"),
            ('PUTSCRIPT "a" "b" "c"', lines_like_commands, "too many arguments"),
            ('UPLOAD "rules"', lines_like_commands, "unknown command"),
            ('PUTSCRIPT ""', "keep;", "name"),
            ("GETSCRIPT", None, "arguments"),
        ]:
            status, _ = client.command(command, literal)
            assert status.startswith("NO ") and words in status, (command, status)
        assert client.ok('GETSCRIPT "rules"') == [SCRIPT]
    for request in ["x" * 100_000, 'AUTHENTICATE "PLAIN" {1000000+}']:
        with Client(dev.node(0)["managesieve"]) as client:
            assert client.command(request)[0] == 'BYE "command too long"'


def test_the_proxy_header_names_the_client_for_the_log_and_the_limit(dev):
    header = b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 4190\r\n"
    address = dev.node(0)["managesieve"]
    with contextlib.ExitStack() as stack:
        stack.enter_context(session(dev, DAVE, source=SOURCE, preamble=header))
        assert event(dev, event="login", protocol="managesieve", user=DAVE)["client"] == "192.0.2.7"

        def greeting(header):
            connection = stack.enter_context(socket.create_connection(mail.split(address), 30, (SOURCE, 0)))
            connection.sendall(header)
            return connection.recv(14)

        assert [greeting(header) for _ in range(500)] == [b'"IMPLEMENTATIO'] * 499 + [b"BYE (TRYLATER)"]
        assert greeting(header.replace(b"192.0.2.7", b"192.0.2.8")) == b'"IMPLEMENTATIO'


def test_a_suspended_user_cannot_change_scripts_in_an_open_session(dev):
    with session(dev, BOB) as client:
        dev.write("people.yaml", people(NAMES).replace(f'"address": "{BOB}"', f'"address": "{BOB}", "suspended": true'))
        assert client.response()[0] == 'BYE "the account or its password was changed; log in again"'


def test_a_password_reset_and_a_shutdown_end_sessions_with_their_reason(dev):
    with session(dev, ALICE) as alice, session(dev, ERIN) as erin:
        asked(dev, "mailbox", "reset", ALICE)
        assert alice.response()[0] == 'BYE "the account or its password was changed; log in again"'
        assert erin.ok("LISTSCRIPTS") == ['"first"']
        os.kill(dev.node(0)["pid"], signal.SIGTERM)
        assert erin.response()[0].startswith("BYE (TRYLATER)")
