"""POP3 on three mailnodes, with Python's poplib."""

import base64
import contextlib
import json
import poplib
import urllib.request

import pytest

import mail
from dev import Dev, people
from imap_wire import metric
from test_deleted import asked, cluster
from test_mail_log import event

PASSWORD = "a password"
NAMES = ["alice", "bob", "carol", "dave", "erin", "frank", "grace"]
ALICE, BOB, CAROL, DAVE, ERIN, FRANK, GRACE = (f"{name}@example.org" for name in NAMES)
NO_LOGIN = {
    "apiVersion": "quorumail.io/v1alpha1",
    "kind": "Mailbox",
    "metadata": {"name": "team"},
    "spec": {
        "address": "team@example.org",
        "permissions": {"login": False},
        "passwordSecretRef": {"name": "people", "key": "alice"},
    },
}


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    resources = {
        "cluster.yaml": cluster(3, partitions=1, service={"pop3": True}),
        "people.yaml": people(NAMES),
        "team.yaml": json.dumps(NO_LOGIN),
    }
    with Dev(tmp_path_factory.mktemp("three"), resources, nodes=3) as dev:
        yield dev


def connect(dev, node=0):
    return poplib.POP3_SSL(*mail.split(dev.node(node)["pop3s"]), timeout=30, context=mail.no_verification())


def session(dev, user, node=0):
    client = connect(dev, node)
    client.user(user)
    client.pass_(PASSWORD)
    return contextlib.closing(client)


def fill(dev, user, messages):
    with mail.login(dev.node(0)["imaps"], user, PASSWORD) as imap:
        for message in messages:
            assert imap.append("INBOX", None, None, message)[0] == "OK"


def numbered(count):
    return [b"Subject: %d\r\n\r\ntext\r\n" % number for number in range(1, count + 1)]


def inbox(dev, user, node=0):
    """The flags and the bytes of each message, as IMAP shows them."""
    _, messages = mail.contents(mail.login(dev.node(node)["imaps"], user, PASSWORD))["INBOX"]
    return [(set(flags), octets) for flags, _, octets in messages.values()]


def text(response):
    return b"".join(line + b"\r\n" for line in response[1])


def test_pipelined_commands_share_one_quorum_round_and_later_ones_take_their_own(three):
    messages = numbered(10)
    fill(three, GRACE, messages)

    def rounds():
        return metric(three.node(1), 'quorumail_queries_total{outcome="ok"}')

    def retrieve_all(client):
        before = rounds()
        client.sock.sendall(b"".join(b"RETR %d\r\n" % number for number in range(1, len(messages) + 1)))
        assert [text(client._getlongresp()) for _ in messages] == messages
        return rounds() - before

    with session(three, GRACE, node=1) as client:
        # Background work takes rounds too.
        assert min(retrieve_all(client) for _ in range(20)) == 1
        with session(three, GRACE, node=2) as other:
            other.dele(1)
            other.quit()
        with pytest.raises(poplib.error_proto, match="removed by another client"):
            client.retr(1)


def test_messages_arrive_byte_for_byte_with_the_same_ids_on_every_node(three):
    dots = b"Subject: dots\r\n\r\n.\r\n..two\r\n\xe4 8-bit\r\n.\r\n"
    large = b"Subject: large\r\n\r\n" + b"".join(b".%070d\r\n" % number for number in range(35_000))
    fill(three, ALICE, [dots, large])
    ids = []
    for node in range(3):
        with session(three, ALICE, node) as client:
            assert client.stat() == (2, len(dots) + len(large))
            assert client.list()[1] == [b"1 %d" % len(dots), b"2 %d" % len(large)]
            assert [text(client.retr(1)), text(client.retr(2))] == [dots, large]
            assert text(client.top(1, 0)) == b"Subject: dots\r\n\r\n"
            assert text(client.top(1, 1000)) == dots
            assert client.top(2, 1000)[1] == large.split(b"\r\n")[:1002]
            ids.append(client.uidl()[1])
    assert ids[0] == ids[1] == ids[2] and len({line.split()[1] for line in ids[0]}) == 2
    with session(three, ALICE) as client:
        assert {"TOP", "UIDL", "USER", "SASL", "RESP-CODES", "AUTH-RESP-CODE", "PIPELINING"} <= set(client.capa())
        client.dele(1)
        client.quit()
    with session(three, ALICE, 1) as client:
        assert client.uidl(1).split()[2] == ids[0][1].split()[1]


def test_nothing_changes_before_quit(three):
    first, second, third = numbered(3)
    fill(three, BOB, [first, second, third])
    with session(three, BOB) as client:
        client.retr(2)
        client.dele(1)
        assert client.stat()[0] == 2 and [line.split()[0] for line in client.uidl()[1]] == [b"2", b"3"]
        with pytest.raises(poplib.error_proto, match="marked for deletion"):
            client.retr(1)
    assert inbox(three, BOB) == [(set(), first), (set(), second), (set(), third)]
    with session(three, BOB) as client:
        client.dele(3)
        client.rset()
        client.dele(1)
        client.retr(2)
        client.top(3, 0)
        client.quit()
    assert inbox(three, BOB) == [({b"\\Seen"}, second), (set(), third)]
    assert [message["subject"] for message in asked(three, "mailbox", "deleted", BOB)] == ["1"]


def test_other_clients_may_change_the_inbox_meanwhile(three):
    first, second, third, late = numbered(4)
    fill(three, CAROL, [first, second, third])
    with session(three, CAROL) as client:
        with mail.login(three.node(1)["imaps"], CAROL, PASSWORD) as imap:
            imap.select()
            imap.store("1", "+FLAGS", r"(\Deleted)")
            imap.expunge()
            imap.store("2", "+FLAGS", r"(\Deleted)")
        fill(three, CAROL, [late])
        with pytest.raises(poplib.error_proto, match="removed by another client"):
            client.retr(1)
        assert client.stat()[0] == 3 and text(client.retr(2)) == second
        client.dele(1)
        client.dele(2)
        client.quit()
    assert inbox(three, CAROL) == [({b"\\Deleted"}, third), (set(), late)]


def test_pipelined_commands_and_invalid_ones_are_answered_in_order(three):
    fill(three, DAVE, numbered(1))
    token = base64.b64encode(f"\0{DAVE}\0{PASSWORD}".encode())
    dialogue = [
        (b"STAT", b"-ERR log in first"),
        (b"PASS x", b"-ERR send USER"),
        (b"AUTH CRAM-MD5", b"-ERR"),
        (b"AUTH PLAIN !", b"-ERR invalid base64"),
        (b"AUTH PLAIN", b"+ "),
        (b"*", b"-ERR authentication cancelled"),
        (b"auth plain", b"+ "),
        (token, b"+OK"),
        (b"USER x", b"-ERR already"),
        (b"\xff\0", b"-ERR unknown"),
        (b"DELE 0", b"-ERR no such"),
        (b"DELE 2", b"-ERR no such"),
        (b"DELE 4294967297", b"-ERR no such"),
        (b"TOP 1 -1", b"-ERR"),
        (b"LIST 1", b"+OK 1 20"),
        (b"DELE 1", b"+OK"),
        (b"x" * 100_000, b"-ERR command too long"),
    ]
    with contextlib.closing(connect(three)) as client:
        client.sock.sendall(b"".join(line + b"\r\n" for line, _ in dialogue))
        for line, expected in dialogue:
            response = client.file.readline()
            assert response.startswith(expected), (line[:40], response)
        assert client.file.read() == b""
    assert len(inbox(three, DAVE)) == 1


def test_logins_follow_the_rules_of_imap_and_are_logged_and_counted(three):
    for user, password, result in [(ERIN, "wrong", "wrong_password"), ("team@example.org", PASSWORD, "not_permitted")]:
        with contextlib.closing(connect(three, 2)) as client:
            client.user(user)
            with pytest.raises(poplib.error_proto, match=r"-ERR \[AUTH\] authentication failed"):
                client.pass_(password)
        assert event(three, event="login", protocol="pop3", user=user)["result"] == result
    metrics = urllib.request.urlopen(f"http://{three.node(2)['http']}/metrics", timeout=30).read().decode()
    assert 'quorumail_service_logins_total{outcome="denied",protocol="pop3"} 2' in metrics


def test_autoconfiguration_offers_pop3_after_imap(three):
    request = urllib.request.Request(
        f"http://{three.node(0)['web']}/mail/config-v1.1.xml", headers={"Host": "example.org"}
    )
    settings = urllib.request.urlopen(request, timeout=30).read().decode()
    assert settings.rindex('type="imap"') < settings.index('type="pop3"') and "<port>995</port>" in settings


def test_an_acknowledged_quit_survives_the_loss_of_its_node(three):
    first, second = numbered(2)
    fill(three, FRANK, [first, second])
    with session(three, FRANK, 1) as client:
        client.dele(1)
        client.quit()
    three.kill(1)
    assert mail.wait_for(lambda: inbox(three, FRANK, 2), within=60) == [(set(), second)]
