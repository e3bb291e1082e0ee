"""CHUNKING, DSN, SMTPUTF8 and REQUIRETLS between Quorumail and Debian's Postfix, which is its relay and sends all other
mail to its MX port. Two tests have other relays: aiosmtpd without these extensions, and one that is down."""

import contextlib
import json
import smtplib
import subprocess
import uuid

import pytest

import mail
from dev import BIN, Dev, people
from repository import Directory
from test_backup import queue
from test_domain_auth import Dns, records, verify_all
from test_lists import mailing_list, resource
from test_mail_log import events
from test_remote import PASSWORD, Postfix, free_port, sink, with_relay

ALICE, BOB, FRIEND = "alice@example.org", "bob@example.org", "friend@remote.example"
IDN = "xn--bcher-kva.example"


def resources(relay_port: int, nodes: int) -> dict[str, str]:
    cluster = json.loads(with_relay(relay_port))
    cluster["spec"].update(nodes=nodes, hostname="mail.example.org")
    cluster["spec"]["smtp"]["delayWarning"] = "2s"
    cluster["spec"]["smtp"]["retry"]["giveUpAfter"] = "1h"
    password = {"passwordSecretRef": {"name": "people", "key": "alice"}}
    others = [
        json.dumps(cluster),
        resource("MailDomain", "idn", {"domain": IDN, "catchAll": f"shop@{IDN}"}),
        resource("Mailbox", "shop", {"address": f"shop@{IDN}", **password}),
        resource("Mailbox", "away", {"address": "away@example.org", "forwarding": {"to": [FRIEND]}, **password}),
        resource("Mailbox", "picky", {"address": "picky@example.org", "filters": {"deny": [FRIEND]}, **password}),
        mailing_list("team", [BOB], posting="Anyone"),
    ]
    return {"people.yaml": people(["alice", "bob"]), "others.yaml": "\n---\n".join(others)}


def wait_for_extensions(dev: Dev) -> None:
    def offers_dsn(address: str) -> bool:
        with smtplib.SMTP(*mail.split(address), timeout=30, local_hostname="client.example") as client:
            client.ehlo()
            return client.has_extn("dsn")

    mail.wait_for(lambda: all(map(offers_dsn, dev.all("smtp"))), within=60, what="format level 3")


@pytest.fixture(scope="module")
def both(tmp_path_factory):
    directory, port = tmp_path_factory.mktemp("extensions"), free_port()
    texts = {"remote.example": "v=spf1 ip4:127.0.0.1 -all", "forged.example": "v=spf1 -all"}
    with (
        contextlib.closing(Dns(texts)) as dns,
        Dev(directory / "dev", resources(port, 3), nodes=3, extra=["--dns-server", dns.address]) as dev,
    ):
        wait_for_extensions(dev)
        host, mx_port = mail.split(dev.node(0)["smtp"])
        postfix = Postfix(directory / "postfix", port, (host, mx_port))
        settings = [
            f"default_transport=smtp:[{host}]:{mx_port}",
            "virtual_mailbox_maps=inline:{@remote.example=friend/}",
            "smtpd_recipient_restrictions=check_recipient_access inline:{later@=DEFER,nobody@=REJECT}",
            "smtpd_peername_lookup=no",
            "alias_maps=",
            "in_flow_delay=0",
        ]
        subprocess.run(["postconf", "-c", postfix.etc, "-e", *settings], check=True)
        with postfix:
            yield dev, postfix


def letter(sender: str, header: str = "") -> tuple[str, bytes]:
    """A message, and the token in its header, which reports about it return."""
    token = uuid.uuid4().hex
    return token, f"From: <{sender}>\r\nX-Token: {token}\r\n{header}\r\nthe body\r\n".encode()


def send(address: str, sender: str, to: str, message: bytes, options: str = "", rcpt: str = "", user: str = "") -> None:
    with smtplib.SMTP(*mail.split(address), timeout=60, local_hostname="client.example") as client:
        if user or "REQUIRETLS" in options:
            client.starttls(context=mail.no_verification())
        if user:
            client.login(user, PASSWORD)
        assert client.sendmail(sender, [to], message, options.split(), rcpt.split()) == {}


def submit(dev: Dev, to: str, options: str = "", rcpt: str = "", header: str = "") -> str:
    token, message = letter(ALICE, header)
    send(dev.node(0)["submission"], ALICE, to, message, options, rcpt, user=ALICE)
    return token


def stored(dev: Dev, user: str, token: str) -> list[str]:
    with mail.login(dev.node(0)["imaps"], user, PASSWORD) as client:
        _, inbox = mail.contents(client)["INBOX"]
    return [message.decode() for _, _, message in inbox.values() if token.encode() in message]


def at_postfix(postfix: Postfix, token: str) -> list[str]:
    return [message.decode() for message in postfix.received() if token.encode() in message]


def only(look) -> str:
    [message] = mail.wait_for(look, within=60)
    return message


def wait_for_empty_queue(dev: Dev) -> None:
    mail.wait_for(lambda: queue(dev) == [], within=60, what="an empty queue")


def test_a_chunked_message_arrives_as_it_does_at_postfix(both):
    dev, postfix = both
    token, header = letter(FRIEND)
    message = header + b".\r\n..dots\r\nMAIL FROM:<evil@remote.example>\r\n" + b"0123456789 filler\r\n" * 100_000
    for address, to in [(dev.node(1)["smtp"], BOB), (f"127.0.0.1:{postfix.port}", FRIEND)]:
        with smtplib.SMTP(*mail.split(address), timeout=60, local_hostname="client.example") as client:
            client.ehlo()
            assert client.has_extn("chunking") and (client.mail(FRIEND)[0], client.rcpt(to)[0]) == (250, 250)
            chunks = [message[at : at + 300_001] for at in range(0, len(message), 300_001)]
            client.send(b"".join(b"BDAT %d\r\n%s" % (len(chunk), chunk) for chunk in chunks) + b"BDAT 0 LAST\r\n")
            assert {client.getreply()[0] for _ in range(len(chunks) + 1)} == {250}
    ours, theirs = only(lambda: stored(dev, BOB, token)), only(lambda: at_postfix(postfix, token))
    # Postfix adds header fields that are missing.
    is_intact = (
        ours.endswith(message.decode()),
        theirs.replace("\n", "\r\n").endswith(message.decode().split(token)[1][2:]),
    )
    assert is_intact == (True, True)


def test_postfix_reports_the_delivery_that_was_requested_from_us(both):
    dev, _ = both
    token = submit(dev, FRIEND, "ENVID=out+2B1", "NOTIFY=SUCCESS ORCPT=rfc822;old@remote.example")
    report = only(lambda: stored(dev, ALICE, token))
    assert "Reporting-MTA: dns; postfix.remote.example" in report and "Action: delivered" in report
    assert "Original-Envelope-Id: out+1" in report and "old@remote.example" in report


@pytest.mark.parametrize("to", [BOB, "team@example.org", "away@example.org"])
def test_we_report_the_delivery_that_was_requested_from_postfix(both, to):
    dev, postfix = both
    token, message = letter(FRIEND)
    send(f"127.0.0.1:{postfix.port}", FRIEND, to, message, "ENVID=in RET=FULL", "NOTIFY=SUCCESS ORCPT=rfc822;o@x.org")
    report = only(lambda: [text for text in at_postfix(postfix, token) if "multipart/report" in text])
    assert "Original-Envelope-Id: in\nReporting-MTA: dns; mail.example.org" in report and "the body" not in report
    assert f"Original-Recipient: rfc822; o@x.org\nFinal-Recipient: rfc822; {to}\nAction: delivered" in report
    wait_for_empty_queue(dev)
    assert stored(dev, "away@example.org", "Action: delivered") == []


@pytest.mark.parametrize("sender", ["victim@forged.example", "victim@no-spf.example"])
def test_an_unauthenticated_sender_gets_no_success_report(both, sender):
    dev, _ = both
    token, message = letter(sender)
    send(dev.node(0)["smtp"], sender, BOB, message, rcpt="NOTIFY=SUCCESS")
    only(lambda: stored(dev, BOB, token))
    wait_for_empty_queue(dev)
    assert events(dev, event="accepted", **{"from": sender}) and not events(dev, to=sender)


def test_a_sender_on_a_deny_list_gets_no_success_report(both):
    dev, postfix = both
    token, message = letter(FRIEND)
    with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), timeout=60, local_hostname="client.example") as client:
        assert client.sendmail(FRIEND, ["picky@example.org", BOB], message, rcpt_options=["NOTIFY=SUCCESS"]) == {}
    wait_for_empty_queue(dev)
    report = only(lambda: at_postfix(postfix, token))
    assert f"Final-Recipient: rfc822; {BOB}" in report and "picky" not in report


def test_a_failure_report_obeys_notify_and_ret(both):
    dev, _ = both
    silent = submit(dev, "nobody@remote.example", rcpt="NOTIFY=NEVER")
    full = submit(dev, "nobody@remote.example", "RET=FULL")
    assert "the body" in only(lambda: stored(dev, ALICE, full))
    wait_for_empty_queue(dev)
    assert stored(dev, ALICE, silent) == []


def test_international_addresses_travel_in_both_directions(both):
    dev, postfix = both
    token, message = letter("jörg@remote.example", "Subject: Grüße\r\n")
    send(f"127.0.0.1:{postfix.port}", "jörg@remote.example", "用户@bücher.example", message, "SMTPUTF8")
    copy = only(lambda: stored(dev, f"shop@{IDN}", token))
    assert copy.startswith(f"Return-Path: <jörg@remote.example>\r\nX-Original-To: 用户@{IDN}\r\n")
    assert "by mail.example.org with UTF8SMTP" in copy and "Subject: Grüße" in copy

    token, message = letter("shop@bücher.example", "Subject: Grüße\r\n")
    send(
        dev.node(0)["submission"], "shop@bücher.example", "jörg@remote.example", message, "SMTPUTF8", user=f"shop@{IDN}"
    )
    copy = only(lambda: at_postfix(postfix, token))
    assert "Delivered-To: jörg@remote.example" in copy and "(Postfix) with UTF8SMTP" in copy


def test_requiretls_is_honoured_locally_and_keeps_a_message_from_an_unverified_relay(both):
    dev, postfix = both
    token = submit(dev, BOB, "REQUIRETLS")
    only(lambda: stored(dev, BOB, token))
    token = submit(dev, FRIEND, "REQUIRETLS RET=FULL", "NOTIFY=FAILURE")
    report = only(lambda: stored(dev, ALICE, token))
    assert "Status: 5.7.10" in report and "the body" not in report
    forwarded, message = letter(FRIEND)
    send(dev.node(0)["smtp"], FRIEND, "away@example.org", message, "REQUIRETLS")
    only(lambda: [text for text in stored(dev, "away@example.org", forwarded) if "Status: 5.7.10" in text])
    assert at_postfix(postfix, token) == at_postfix(postfix, forwarded) == []


def test_a_server_without_the_extensions_gets_what_it_can_take(tmp_path):
    handler, controller = sink()
    controller.smtpd.enable_SMTPUTF8 = controller.SMTP_kwargs["enable_SMTPUTF8"] = False
    try:
        with Dev(tmp_path, resources(controller.port, 1), nodes=1) as dev:
            wait_for_extensions(dev)
            token = submit(dev, "a@straße.example", "SMTPUTF8", "NOTIFY=SUCCESS", "To: a@straße.example\r\n")
            assert "Action: relayed" in only(lambda: stored(dev, ALICE, token))
            token = submit(dev, "jörg@remote.example", "SMTPUTF8")
            report = only(lambda: stored(dev, ALICE, token))
            assert "utf-8; jörg@remote.example\r\nAction: failed\r\nStatus: 5.6.7" in report
            [sent] = handler.messages
            assert sent.rcpt_tos == ["a@xn--strae-oqa.example"] and b"To: a@xn--strae-oqa.example" in sent.content
            assert verify_all(sent.content, records(dev)) == [True, True]
    finally:
        controller.stop()


@pytest.mark.long
def test_a_restored_message_keeps_its_parameters(tmp_path):
    place, files = Directory(tmp_path / "backups"), resources(free_port(), 1)
    with Dev(tmp_path / "lost", files, nodes=1) as dev:
        wait_for_extensions(dev)
        token = submit(dev, FRIEND, "ENVID=kept RET=FULL", "NOTIFY=FAILURE ORCPT=rfc822;o@x.org")
        place.backup(dev)
    with Dev(tmp_path / "fresh", files, nodes=1) as dev:
        assert place.run("restore", "--all", dev=dev)["queued"] == 1
        bounce = [BIN / "quorumail", "--dev", dev.directory / "data", "queue", "bounce", queue(dev)[0]["id"]]
        subprocess.run(bounce, check=True, capture_output=True, timeout=60)
        report = only(lambda: stored(dev, ALICE, token))
    assert "Original-Envelope-Id: kept" in report and "rfc822; o@x.org" in report and "the body" in report


def test_a_delayed_message_causes_one_warning_across_a_change_of_leader(both):
    dev, _ = both
    later = "later@remote.example"
    token = submit(dev, later)
    warning = only(lambda: stored(dev, ALICE, token))
    assert f"rfc822; {later}\r\nAction: delayed\r\nStatus: 4." in warning and "Will-Retry-Until: " in warning

    logs = {node: dev.directory / "data" / f"node-{node}" / "mailnode.log" for node in dev.nodes}
    leader = max(logs, key=lambda node: logs[node].read_text().count(f'"{later}"'))
    before = len(events(dev, event="delivery", to=later))
    dev.kill(leader)
    mail.wait_for(lambda: len(events(dev, event="delivery", to=later)) >= before + 3, within=90, what="more attempts")
    assert mail.wait_for(lambda: stored(dev, ALICE, token), within=60) == [warning]
