"""Promises of mailboxes that forward, kept by real processes on this machine (`quorumail dev`)."""

import pytest

import mail
from dev import Dev, people
from repository import Directory
from test_backup import queue
from test_lists import found, mailing_list, one, resource
from test_remote import sink, with_relay

FRIEND = "friend@remote.example"


def forwards(name, *to, **forwarding):
    """A mailbox that forwards; without addresses one that does not."""
    spec = {"address": f"{name}@example.org", "passwordSecretRef": {"name": "people", "key": "alice"}}
    return resource("Mailbox", name, {**spec, "forwarding": {"to": to, **forwarding}} if to else spec)


@pytest.fixture(scope="module")
def outside():
    handler, controller = sink()
    yield handler, controller.port
    controller.stop()


@pytest.fixture(scope="module")
def three(tmp_path_factory, outside):
    resources = {
        "people.yaml": people(["alice", "bob"]),
        "cluster.yaml": with_relay(outside[1]),
        "forwards.yaml": "\n---\n".join([
            forwards("carol", FRIEND, "bob@example.org"),
            forwards("dora", FRIEND, keepCopy=False),
            forwards("erin", "fred@example.org", keepCopy=False),
            forwards("fred", "erin@example.org", keepCopy=False),
            forwards("gina", "hugo@example.org", "bob@example.org"),
            forwards("hugo", "gina@example.org", "bob@example.org"),
            # A member that sends what it gets back to its list.
            forwards("kate", "round@example.org"),
            mailing_list("round", ["kate@example.org", "bob@example.org"], posting="Anyone"),
        ]),
        "ivan.yaml": forwards("ivan", FRIEND, keepCopy=False),
    }
    with Dev(tmp_path_factory.mktemp("forwarding"), resources, nodes=3) as dev:
        yield dev


def write(dev, name, node=0):
    """Mail from outside; answers what names it, and what was sent."""
    msg = mail.message("someone@elsewhere.example", f"{name}@example.org", "hello")
    mail.send(dev.node(node)["smtp"], msg)
    return msg["X-Token"], msg.as_bytes(policy=msg.policy.clone(linesep="\r\n"))


def settled(dev):
    mail.wait_for(lambda: queue(dev) == [], what="an empty queue")


def sent_out(outside, token):
    return [envelope for envelope in outside[0].messages if token.encode() in envelope.content]


def test_a_message_is_kept_and_sent_on_in_the_name_of_the_mailbox(three, outside):
    token, written = write(three, "carol")
    settled(three)
    [envelope] = sent_out(outside, token)
    assert (envelope.mail_from, envelope.rcpt_tos) == ("carol@example.org", [FRIEND])
    assert b"Delivered-To: carol@example.org\r\n" in envelope.content
    kept = one(three, "carol", "X-Token", token)
    assert kept["Return-Path"] == "<someone@elsewhere.example>" and kept.get_all("Delivered-To") == ["carol@example.org"]
    # Signatures of its author go on to hold.
    assert envelope.content.endswith(written)
    assert one(three, "bob", "X-Token", token).get_all("Delivered-To") == ["bob@example.org", "carol@example.org"]


def test_without_a_copy_a_message_is_only_sent_on(three, outside):
    token, _ = write(three, "dora", node=1)
    settled(three)
    assert len(sent_out(outside, token)) == 1 and found(three, "dora", "X-Token", token) == []


def test_mailboxes_that_forward_to_each_other_get_a_message_once_and_lose_none(three):
    (nobody_keeps, _), (all_keep, _) = write(three, "erin"), write(three, "hugo", node=2)
    settled(three)
    assert [len(found(three, name, "X-Token", nobody_keeps)) for name in ["erin", "fred"]] == [1, 0]
    assert [len(found(three, name, "X-Token", all_keep)) for name in ["gina", "hugo", "bob"]] == [1, 1, 1]


def test_what_a_member_forwards_to_its_list_goes_round_once(three):
    # Who writes to kate alone has it told to the list, and she gets the list's copy as well.
    for name, copies in [("round", [1, 1]), ("kate", [2, 1])]:
        token, _ = write(three, name)
        # The queue is also empty while a post waits for its expansion. Bob's copy shows that it is expanded.
        mail.wait_for(lambda: found(three, "bob", "X-Token", token), what="the list's copy")
        settled(three)
        assert [len(found(three, who, "X-Token", token)) for who in ["kate", "bob"]] == copies, name


def test_what_comes_round_from_outside_stays(three, outside):
    msg = mail.message("someone@elsewhere.example", "dora@example.org", "back again")
    msg["Delivered-To"] = "dora@example.org"
    mail.send(three.node(0)["smtp"], msg)
    settled(three)
    assert sent_out(outside, msg["X-Token"]) == [] and one(three, "dora", "X-Token", msg["X-Token"])


def test_what_others_refuse_comes_back_to_the_mailbox_whole_and_stays(three, outside):
    outside[0].answers.append("550 5.1.1 no such user")
    token, written = write(three, "dora")
    settled(three)
    assert sent_out(outside, token) == []
    [report] = found(three, "dora", "Return-Path", "<>")
    assert report.get_content_type() == "multipart/report"
    [returned] = [part for part in report.walk() if part.get_content_type() == "message/rfc822"]
    [original] = returned.get_payload()
    assert original["X-Token"] == token and original.get_payload().split() == written.decode().split("\r\n\r\n", 1)[1].split()


def test_a_mailbox_that_is_restored_forwards_as_it_did(three, outside, tmp_path):
    place = Directory(tmp_path / "repository")
    place.backup(three)
    with Dev(tmp_path / "fresh", {"cluster.yaml": with_relay(outside[1])}, nodes=3) as fresh:
        done = place.run("restore", "--all", dev=fresh)
        assert done["problems"] == [] and done["accounts"] == 10, done
        (kept, _), (sent_on, _) = write(fresh, "carol"), write(fresh, "dora", node=2)
        settled(fresh)
        assert [len(sent_out(outside, token)) for token in [kept, sent_on]] == [1, 1]
        assert one(fresh, "carol", "X-Token", kept) and one(fresh, "bob", "X-Token", kept)
        assert found(fresh, "dora", "X-Token", sent_on) == []


def test_a_mailbox_whose_forwarding_is_taken_away_keeps_its_mail(three, outside):
    def stays():
        token, _ = write(three, "ivan")
        settled(three)
        is_kept = len(found(three, "ivan", "X-Token", token)) == 1
        assert is_kept != (len(sent_out(outside, token)) == 1)
        return is_kept

    assert not stays()
    three.write("ivan.yaml", forwards("ivan"))
    mail.wait_for(stays, what="mail that stays")
