"""Mail to and from other systems, with servers that others wrote: aiosmtpd as a sink, Postfix both ways."""

import json
import socket
import urllib.request

import pytest
from smtp_server import Controller
from aiosmtpd.smtp import SMTP

import mail
from dev import Dev, people
from postfix_server import Postfix, free_port

PASSWORD = "a password"


class Sink:
    """Keeps what it is given; refuses what `answer` says."""

    def __init__(self, answers=()):
        self.answers = list(answers)
        self.messages = []

    async def handle_DATA(self, server, session, envelope):
        answer = self.answers.pop(0) if self.answers else "250 2.0.0 kept"
        if answer.startswith("250"):
            self.messages.append(envelope)
        return answer


def sink(answers=(), host="127.0.0.1"):
    handler = Sink(answers)
    controller = Controller(handler, hostname=host, port=0)
    # aiosmtpd's Controller connects to its own port to see that it is up: it must know the real one.
    with socket.socket() as probe:
        probe.bind((host, 0))
        controller.port = probe.getsockname()[1]
    controller.start()
    return handler, controller


def with_relay(port):
    """A MailCluster whose outgoing mail goes to a relay on this machine, retried quickly."""
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
                       "spec": {"nodes": 3, "smtp": {"relay": {"host": "127.0.0.1", "port": port},
                                                     "retry": {"initial": "1s", "max": "2s", "giveUpAfter": "20s"}}}})


def submit(dev, msg, recipient, node=0):
    mail.submit(dev.node(node)["submission"], "alice@example.org", PASSWORD, msg, recipients=[recipient])


@pytest.fixture()
def relay(tmp_path):
    handler, controller = sink(["451 4.3.0 later", "250 2.0.0 kept", "550 5.1.1 no such user"])
    try:
        with Dev(tmp_path, {"people.yaml": people(["alice"]), "cluster.yaml": with_relay(controller.port)}, nodes=3) as dev:
            yield dev, handler
    finally:
        controller.stop()


def test_remote_mail_is_retried_delivered_once_and_reported_when_it_fails(relay):
    dev, handler = relay
    msg = mail.message("alice@example.org", "friend@remote.example", "hello")
    submit(dev, msg, "friend@remote.example")
    mail.wait_for(lambda: len(handler.messages) == 1, within=30, what="the retried delivery")
    assert handler.messages[0].rcpt_tos == ["friend@remote.example"]
    assert msg["X-Token"].encode() in handler.messages[0].content
    refused = mail.message("alice@example.org", "nobody@remote.example", "hello")
    submit(dev, refused, "nobody@remote.example")
    client = mail.login(dev.node(1)["imaps"], "alice@example.org", PASSWORD)

    def report():
        client.select("INBOX", readonly=True)
        _, found = client.search(None, "TEXT", '"no such user"')
        return found[0]

    number = mail.wait_for(report, within=30, what="the non-delivery report")
    _, data = client.fetch(number.split()[0], "(BODY.PEEK[])")
    text = data[0][1].decode()
    assert "multipart/report" in text and "nobody@remote.example" in text and "5.1.1" in text, text
    assert len(handler.messages) == 1

    def outgoing():
        told = dev.status()["outgoing"]
        return (told["delivered"], told["failed"], told["deliverability"]) == (1, 1, 0.5) and told["since"]

    mail.wait_for(outgoing, what="a status that tells of both")
    pages = [urllib.request.urlopen(f"http://{dev.node(node)['http']}/metrics", timeout=10).read().decode() for node in range(3)]
    why = 'quorumail_delivery_bounces_total{class="remote",reason="address",receiver="other"} 1'
    assert sum(why in page.splitlines() for page in pages) == 1, pages


def test_a_queue_owned_by_a_lost_node_goes_on_elsewhere(tmp_path):
    # The relay defers every attempt until the node that makes them is dead.
    handler, controller = sink(["451 4.3.0 later"] * 100)
    try:
        with Dev(tmp_path, {"people.yaml": people(["alice"]), "cluster.yaml": with_relay(controller.port)}, nodes=3, restart=False) as dev:
            msg = mail.message("alice@example.org", "friend@remote.example", "goes on")
            submit(dev, msg, "friend@remote.example")

            def senders():
                logs = {node: (tmp_path / "data" / f"node-{node}" / "mailnode.log").read_text() for node in dev.nodes}
                return [node for node, log in logs.items() if '"status":"deferred"' in log]

            dev.kill(mail.wait_for(senders, what="the first attempt")[0])
            handler.answers = []
            mail.wait_for(lambda: len(handler.messages) >= 1, within=60, what="delivery by another node")
            assert msg["X-Token"].encode() in handler.messages[0].content
    finally:
        controller.stop()


@pytest.mark.long
def test_postfix_takes_our_mail_and_we_take_its(tmp_path_factory):
    directory = tmp_path_factory.mktemp("postfix")
    port = free_port()
    with Dev(directory / "dev", {"people.yaml": people(["alice"]), "cluster.yaml": with_relay(port)}, nodes=3) as dev:
        with Postfix(directory / "postfix", port, mail.split(dev.node(2)["smtp"])) as postfix:
            incoming = mail.message("friend@remote.example", "alice@example.org", "from Postfix")
            mail.send(f"127.0.0.1:{port}", incoming)
            client = mail.login(dev.node(0)["imaps"], "alice@example.org", PASSWORD)
            mail.wait_for(lambda: mail.tokens(client)[incoming["X-Token"]] == 1, what="the message from Postfix")
            outgoing = mail.message("alice@example.org", "friend@remote.example", "to Postfix")
            submit(dev, outgoing, "friend@remote.example")
            mail.wait_for(lambda: any(outgoing["X-Token"].encode() in m for m in postfix.received()), what="the message in Postfix")
            assert len(postfix.received()) == 1
