"""Block lists, greylisting, rate limits and sending limits on three nodes (docs/how-to/limits.md).

All traffic stays on loopback: the PROXY protocol gives each client its address."""

import contextlib
import email
import ipaddress
import json
import smtplib
import socket
import struct
import subprocess
import time
import urllib.request

import pytest

import mail
from dev import BIN, Dev, people
from test_domain_auth import Dns
from test_lists import PASSWORD, resource
from test_mail_log import events, log_text

ALICE, SENDER = "alice@example.org", "someone@sender.test"
KEY = "s3cr3tk3y0123456789abcdefg"
DELAY = 2
PROXY = "127.0.0.99"
# Exempt from greylisting and rate limits, and from one of them.
FREE, NOT_GREYLISTED, NOT_LIMITED = ["192.0.2.0/24", "2001:db8:f::/48"], "2001:db8:a::/48", "2001:db8:b::/48"
SPEC = {
    "partitions": 4,
    "service": {"proxyProtocol": {"trustedNetworks": [f"{PROXY}/32"]}},
    "smtp": {"sendingLimits": {"recipientsPerHour": 3}},
    "filters": {
        "blockLists": [
            {"zone": f"{KEY}.zen.bl.test", "weight": 6, "returnCodes": ["127.0.0.2", "127.0.0.4/30"]},
            {"zone": "worst.test", "weight": 20},
            {"zone": "allow.test", "weight": -2.5},
        ],
        "greylisting": {"delay": f"{DELAY}s", "exemptNetworks": [*FREE, NOT_GREYLISTED]},
        "rateLimits": {"messages": 3, "recipients": 5, "period": "1d", "exemptNetworks": [*FREE, NOT_LIMITED]},
    },
}


class Lists(Dns):
    """Also serves block lists. `listed` maps a client's address and a zone to a return code; None is no answer."""

    def __init__(self, texts, listed):
        self.codes = {ipaddress.ip_address(client).reverse_pointer.rsplit(".", 2)[0] + "." + zone: code
                      for (client, zone), code in listed.items()}
        super().__init__(texts)

    def _serve(self):
        with contextlib.suppress(OSError):
            while True:
                query, client = self.socket.recvfrom(4096)
                if answer := self._answer(query):
                    self.socket.sendto(answer, client)

    def _answer(self, query):
        for name, code in self.codes.items():
            question = b"".join(bytes([len(label)]) + label.encode() for label in name.split(".")) + b"\0\0\1\0\1"
            if query[12:].lower().startswith(question):
                if code is None:
                    return None
                record = b"\xc0\x0c" + struct.pack("!HHIH", 1, 1, 60, 4) + socket.inet_aton(code)
                return query[:2] + struct.pack("!HHHHH", 0x8180, 1, 1, 0, 0) + query[12:12 + len(question)] + record
        return super()._answer(query)


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    zen = f"{KEY}.zen.bl.test"
    dns = Lists({"pool.test": "v=spf1 ip6:2001:db8:b:100::/56 -all"}, {
        ("192.0.2.2", zen): "127.0.0.2",
        ("2001:db8:f::2", zen): "127.0.0.5",
        ("192.0.2.3", zen): "127.0.0.2", ("192.0.2.3", "allow.test"): "127.0.9.1",
        ("192.0.2.4", zen): "127.0.0.10",
        ("192.0.2.5", "worst.test"): "127.255.255.254",
        ("192.0.2.6", "worst.test"): "198.51.100.1",
        ("192.0.2.7", "worst.test"): None,
        ("192.0.2.8", zen): "127.0.0.2", ("192.0.2.8", "worst.test"): "127.0.0.2",
    })
    mailboxes = [
        resource("Mailbox", name, {"address": f"{name}@example.org", **fields,
                                   "passwordSecretRef": {"name": "people", "key": "alice"}})
        for name, fields in [("news", {"sendingLimits": {}}), ("printer", {"sendingLimits": {"recipientsPerHour": 1}}),
                             ("full", {"quota": {"messages": 1}})]
    ]
    resources = {"cluster.yaml": resource("MailCluster", "mail", SPEC), "own.yaml": "\n---\n".join(mailboxes),
                 "people.yaml": people(["alice", "bob", "carol", "dave"])}
    extra = ["--dns-server", dns.address]
    with Dev(tmp_path_factory.mktemp("dev"), resources, nodes=3, restart=False, extra=extra) as running:
        mail.wait_for(lambda: metric(running, "quorumail_format_level") >= 3 * 4, what="format level 4 on all nodes")
        yield running
    dns.close()


def command(dev, *words):
    done = subprocess.run([BIN / "quorumail", "--dev", dev.directory / "data", *words],
                          capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done
    return done.stdout


def metrics(dev, node):
    return urllib.request.urlopen(f"http://{dev.node(node)['http']}/metrics", timeout=30).read().decode()


def metric(dev, name, nodes=range(3)):
    """The sum of a series over the nodes."""
    lines = (line.rsplit(" ", 1) for node in nodes for line in metrics(dev, node).splitlines())
    return sum(float(value) for series, value in lines if series == name)


def connect(dev, client, node=0, port="smtp"):
    """A session of a client with this address."""
    session = smtplib.SMTP(local_hostname="client.test", timeout=60)
    session._host, number = mail.split(dev.node(node)[port])
    session.sock = socket.create_connection((session._host, number), 60, (PROXY, 0))
    family, server = ("TCP6", "2001:db8::25") if ":" in client else ("TCP4", "192.0.2.25")
    session.sock.sendall(f"PROXY {family} {client} {server} 4000 25\r\n".encode())
    assert session.getreply()[0] == 220
    session.ehlo()
    return session


def attempt(dev, client, node=0, sender=SENDER, recipient=ALICE):
    """The reply to MAIL if that is refused, or else to RCPT."""
    with connect(dev, client, node) as session:
        code, text = session.mail(sender)
        code, text = session.rcpt(recipient) if code == 250 else (code, text)
        return f"{code} {text.decode()}"


def stored(dev, token, user="alice"):
    """The folder and the header of a message, or None."""
    with mail.login(dev.node(0)["imaps"], f"{user}@example.org", PASSWORD) as client:
        for folder in ["INBOX", "Junk"]:
            client.select(folder, readonly=True)
            for number in client.search(None, "HEADER", "X-Token", token)[1][0].split():
                return folder, email.message_from_bytes(client.fetch(number, "(BODY.PEEK[HEADER])")[1][0][1])
    return None


def test_block_lists_add_their_weights_and_only_listings_count(dev):
    def folder(client):
        message = mail.message(SENDER, ALICE, "hello")
        with connect(dev, client) as session:
            session.send_message(message)
        name, header = stored(dev, message["X-Token"])
        assert KEY not in str(header)
        return name, "zen.bl.test" in str(header)

    assert folder("192.0.2.2") == folder("2001:db8:f::2") == ("Junk", True)
    # The allow list takes it below the threshold.
    assert folder("192.0.2.3") == ("INBOX", True)
    # Not listed, another return code, an error code, an answer outside 127/8, no answer.
    for last in [1, 4, 5, 6, 7]:
        assert folder(f"192.0.2.{last}") == ("INBOX", False)
    for result in ["refused", "invalid", "timeout"]:
        assert metric(dev, f'quorumail_limits_block_list_lookups_total{{list="worst.test",result="{result}"}}') >= 1

    with pytest.raises(smtplib.SMTPDataError) as refusal:
        folder("192.0.2.8")
    assert refusal.value.smtp_code == 550
    assert KEY not in str(refusal.value) + metrics(dev, 0) + log_text(dev)

    message = mail.message("news@example.org", ALICE, "from a listed address, logged in")
    with connect(dev, "192.0.2.8", port="submission") as session:
        session.starttls(context=mail.no_verification())
        session.login("news@example.org", PASSWORD)
        session.send_message(message)
    assert stored(dev, message["X-Token"])[0] == "INBOX"


def test_a_network_is_limited_in_messages_and_recipients_at_each_node(dev):
    replies = [attempt(dev, f"2001:db8:a:1::{host}") for host in range(1, 5)]
    assert [reply[:3] for reply in replies] == ["250", "250", "250", "450"]
    assert "too many messages from 2001:db8:a:1::/64" in replies[3]
    assert attempt(dev, "2001:db8:a:1::1", sender="").startswith("450")
    assert attempt(dev, "2001:db8:a:1::1", node=1).startswith("250")
    with connect(dev, "2001:db8:a:2::1") as session:
        session.mail(SENDER)
        assert [session.rcpt(f"guess{number}@example.org")[0] for number in range(6)] == [550] * 5 + [450]
    assert [attempt(dev, "192.0.2.1")[:3] for _ in range(6)] == ["250"] * 6
    assert metric(dev, 'quorumail_limits_rate_limited_total{limit="messages"}') == 2
    assert metric(dev, 'quorumail_limits_rate_limited_total{limit="recipients"}') == 1
    mail.wait_for(lambda: events(dev, event="refused", command="MAIL", reply=replies[3]), what="the log line")


def test_probes_pass_greylisting_and_rate_limits(dev):
    # More than the rate limit allows, from an address that is not exempt.
    for _ in range(4):
        command(dev, "probe")
    assert not events(dev, event="refused", client="127.0.0.1")


def test_mail_beyond_a_sending_limit_is_held_until_it_is_released_or_deleted(dev):
    def submit(user, node, recipients, sender=None):
        address = f"{user}@example.org"
        message = mail.message(address, ALICE, "hello")
        to = [f"{name}@example.org" for name in recipients]
        mail.submit(dev.node(node)["submission"], address, PASSWORD, message, sender=sender, recipients=to)
        return message["X-Token"]

    def held():
        entries = json.loads(command(dev, "queue", "list", "--class", "held", "-o", "json"))
        return sorted(entry["recipients"][0]["lastError"] for entry in entries)

    within = [submit("bob", 0, ["alice", "dave"]), submit("bob", 1, ["alice"]), submit("carol", 2, ["alice"]),
              submit("news", 0, ["alice", "bob", "carol", "dave"]), submit("printer", 0, ["alice"])]
    of_bob = [submit("bob", 2, ["alice"]), submit("bob", 0, ["alice", "dave"], sender="<>")]
    of_printer = submit("printer", 1, ["alice"])
    mail.wait_for(lambda: all(stored(dev, token) for token in within), what="the mail within the limits")
    printer = "sending limit exceeded by printer@example.org (1 recipients per hour)"
    assert held() == ["sending limit exceeded by bob@example.org (3 recipients per hour)"] * 2 + [printer]
    assert not any(stored(dev, token) for token in [*of_bob, of_printer])
    assert metric(dev, 'quorumail_limits_submissions_total{result="held"}') == 3

    assert command(dev, "queue", "release", "--sender", "bob@example.org") == "2 changed\n"
    mail.wait_for(lambda: all(stored(dev, token) for token in of_bob), what="the released mail")
    assert held() == [printer]
    command(dev, "queue", "delete", "--sender", "printer@example.org")
    assert held() == [] and not stored(dev, of_printer)

    # Mail within the limit that waits for room in a mailbox is deleted only after it has been held.
    submit("news", 0, ["full"])
    submit("news", 0, ["full", "dave"])
    assert command(dev, "queue", "delete", "--sender", "news@example.org") == "0 changed\n"
    assert command(dev, "queue", "hold", "--sender", "news@example.org") == "1 changed\n"
    assert command(dev, "queue", "delete", "--sender", "news@example.org") == "1 changed\n"


def test_a_sender_that_passes_spf_may_retry_from_another_network(dev):
    for sender in ["news@pool.test", SENDER]:
        assert "greylisted" in attempt(dev, "2001:db8:b:101::1", sender=sender)
    time.sleep(DELAY)
    assert attempt(dev, "2001:db8:b:102::1", node=1, sender="news@pool.test").startswith("250")
    assert "greylisted" in attempt(dev, "2001:db8:b:102::1", node=1)
    # A forger gains nothing from the domain having passed.
    assert "greylisted" in attempt(dev, "2001:db8:b:200::1", sender="news@pool.test")


def test_a_flood_from_one_network_shares_one_entry(dev):
    with connect(dev, "2001:db8:b:300::1") as session:
        session.mail(SENDER)
        assert session.rcpt("nobody@example.org")[0] == 550
    for batch in range(3):
        with connect(dev, "2001:db8:b:300::1") as session:
            session.mail(SENDER)
            codes = [session.rcpt(f"alice+{batch}-{number}@example.org")[0] for number in range(40)]
        assert batch == 2 or set(codes) == {450}
    time.sleep(DELAY)
    assert attempt(dev, "2001:db8:b:300::1", node=1, recipient="bob@example.org").startswith("250")


def test_greylisting_survives_the_loss_of_a_node_and_accepts_without_a_quorum(dev):
    """Last, because it kills nodes."""
    reply = attempt(dev, "198.51.100.1", node=2)
    assert reply == f"450 4.7.1 greylisted, try again in {DELAY} s"
    mail.wait_for(lambda: events(dev, event="refused", client="198.51.100.1", reply=reply), what="the log line")
    dev.kill(2)
    time.sleep(DELAY)
    # The queue is read from every partition, so this waits for their new leaders.
    mail.wait_for(lambda: command(dev, "queue", "list"), within=60, what="new leaders")

    def count(result):
        return metric(dev, f'quorumail_limits_greylisting_total{{result="{result}"}}', [0])

    assert "greylisted" in attempt(dev, "198.51.100.2", recipient="bob@example.org")
    retried, known = count("retried"), count("known")
    assert attempt(dev, "198.51.100.2").startswith("250") and count("retried") == retried + 1
    assert attempt(dev, "198.51.100.3", node=1, sender="other@sender.test").startswith("250")
    assert attempt(dev, "198.51.100.3", sender="other@sender.test").startswith("250") and count("known") == known + 1

    dev.kill(1)
    unavailable = count("unavailable")
    assert attempt(dev, "203.0.113.1").startswith("250") and count("unavailable") == unavailable + 1
