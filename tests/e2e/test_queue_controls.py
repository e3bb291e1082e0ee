"""`quorumail queue` holds, releases and deletes one mailing, or the mail for one domain."""

import json
import smtplib
from collections import Counter

import pytest

import mail
from scripted_hosts import Host, refuse
from senders import AUTHOR, LIST, quorumail_sender
from shared_cluster import resource

FEW = [f"member{number}@few.relayed.test" for number in range(3)]
# More than one page of a pass over the queue.
MEMBERS = FEW + [f"member{number}@many.relayed.test" for number in range(520)]
LETTER = "friend@letter.relayed.test"
OUTER = "all@example.org"

pytestmark = pytest.mark.long


@pytest.fixture(scope="module")
def sending(tmp_path_factory):
    with Host() as relay, quorumail_sender(tmp_path_factory.mktemp("controls"), relay, MEMBERS, retry=1) as sender:
        yield sender, relay


@pytest.fixture
def world(sending):
    """The relay defers everything, and the queue is empty."""
    sender, relay = sending
    relay.script = refuse("RCPT", "450 4.2.0 later")
    relay.delivered.clear()
    yield sender, relay
    for mailing in sender.listing("--mailings"):
        sender.run("delete", "--mailing", mailing["name"])


def changed(sender, *words):
    done = sender.run(*words)
    assert done.returncode == 0, done.stderr
    return int(done.stdout.partition(" changed\n")[0])


def post(sender):
    sender.post()
    mail.wait_for(lambda: len(sender.listing()) == len(MEMBERS), what="all copies")


def entries(sender, limit):
    done = sender.run("list", "--limit", str(limit), "-o", "json")
    return json.loads(done.stdout), done.stderr


def raises(action, *arguments):
    try:
        action(*arguments)
    except smtplib.SMTPException:
        return True
    return False


def held(sender):
    return {mailing["sender"]: mailing["held"] for mailing in sender.listing("--mailings")}


def test_a_mailing_is_found_held_released_in_part_and_deleted(world):
    sender, relay = world
    post(sender)
    sender.send(LETTER)
    newsletter, letter = sender.listing("--mailings")
    assert (newsletter["sender"], newsletter["recipients"], letter["recipients"]) == (LIST, len(MEMBERS), 1)
    name = newsletter["name"]

    assert changed(sender, "hold", "--mailing", name) == len(MEMBERS)
    assert held(sender) == {LIST: len(MEMBERS), AUTHOR: 0}
    assert changed(sender, "hold", "--mailing", name) == 0

    relay.script = refuse("RCPT", "450 4.2.0 later", containing="@many.")
    assert changed(sender, "release", "--mailing", name, "--domain", "few.relayed.test") == len(FEW)
    rest = len(MEMBERS) - len(FEW)
    mail.wait_for(lambda: [mailing["recipients"] for mailing in sender.listing("--mailings")] == [rest])
    assert sorted(relay.delivered) == sorted([*FEW, LETTER])

    assert changed(sender, "delete", "--mailing", sender.listing()[0]["id"]) == rest
    assert sender.listing() == []
    gone = sender.run("hold", "--mailing", name)
    assert gone.returncode == 1 and "no such mail" in gone.stderr


def test_a_newsletter_is_stopped_by_its_list_or_its_author(world):
    sender, _ = world
    post(sender)
    assert changed(sender, "hold", "--sender", "bob@example.org") == 0
    assert changed(sender, "delete", "--sender", LIST) == 0, "only held mail is deleted by sender"

    assert changed(sender, "hold", "--sender", LIST) == len(MEMBERS)
    assert changed(sender, "delete", "--sender", AUTHOR) == len(MEMBERS)

    assert sender.listing() == []


def test_a_post_is_stopped_however_far_its_expansion_is(world):
    sender, _ = world
    sender.post()

    changed(sender, "hold", "--sender", LIST)

    mail.wait_for(sender.is_expanded, what="the expansion")
    assert held(sender) == {LIST: len(MEMBERS)}


def test_an_outer_list_selects_only_its_own_posts_among_the_copies_of_an_inner_one(world):
    sender, _ = world
    spec = {"address": OUTER, "posting": "Anyone", "members": [{"address": LIST}]}
    sender.dev.write("outer.yaml", resource("MailingList", "all", spec))
    mail.wait_for(lambda: not raises(sender.send, OUTER), what="the outer list")
    sender.post()
    everything = 2 * len(MEMBERS)
    mail.wait_for(lambda: len(entries(sender, 10_000)[0]) == everything, what="more than 1,000 listed copies")
    assert entries(sender, 10_000)[1] == "" and "there may be more" in entries(sender, everything - 1)[1]

    assert changed(sender, "hold", "--sender", OUTER) == len(MEMBERS)

    assert sorted(mailing["held"] for mailing in sender.listing("--mailings")) == [0, len(MEMBERS)]


def test_a_domain_is_held_and_deleted_without_the_other_recipients_of_its_messages(world):
    sender, relay = world
    sender.send("a@one.relayed.test", "b@one.relayed.test", "c@two.relayed.test")

    assert "recipients changed: 2\n" in sender.run("hold", "--domain", "one.relayed.test").stdout
    [entry] = sender.listing()
    assert Counter(to["class"] for to in entry["recipients"]) == {"held": 2, "remote": 1}
    assert changed(sender, "delete", "--domain", "one.relayed.test") == 1

    relay.script = refuse("RCPT", "450 4.2.0 later", containing="@one.")
    mail.wait_for(lambda: sender.listing() == [], what="an empty queue")
    assert relay.delivered == ["c@two.relayed.test"]
