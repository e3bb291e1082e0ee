"""One wrong clock purges nothing, gives up no delivery, and neither delays mail nor sends it early."""

import imaplib
import re
import time
import urllib.request
from datetime import UTC, datetime, timedelta

import pytest

import mail
from clocks import own_clocks, set_clock
from dev import Dev, people
from test_deleted import ALICE, NAMES, PASSWORD, append, cluster, deleted, expunge, session
from test_jmap_email import User, envelope
from test_remote import sink

# Seconds. The janitor looks at deleted mail ten times in this period.
KEEP = 150
BOB = "bob@example.org"
LATER = "451 4.3.0 later"


def with_own_clocks(directory, nodes, **spec):
    """A cluster in which `set_clock` moves the clock of a single node."""
    resources = {"people.yaml": people(NAMES), "cluster.yaml": cluster(nodes, deletedMail={"keep": f"{KEEP}s"}, **spec)}
    return Dev(directory / "dev", resources, nodes=nodes, extra=own_clocks(directory, nodes))


def wait_for_skew(dev, expected):
    def reports_skew(node):
        with urllib.request.urlopen(f"http://{dev.node(node)['http']}/metrics", timeout=10) as page:
            return re.search(r'^quorumail_node_problem\{.*kind="clock_skew".*\} 1$', page.read().decode(), re.M)

    mail.wait_for(lambda: set(filter(reports_skew, dev.nodes)) == expected, what=f"skew on exactly {expected}")


def delete_a_message(dev):
    with session(dev, ALICE) as client:
        append(client, "INBOX", 1)
        expunge(client, "INBOX", "1")


def assert_kept_during_a_janitor_round(dev):
    end = time.monotonic() + KEEP / 10 + 6
    while time.monotonic() < end:
        assert len(deleted(dev, ALICE)) == 1
        time.sleep(1)


@pytest.mark.long
def test_one_fast_clock_is_outvoted_and_a_majority_is_believed(tmp_path):
    with with_own_clocks(tmp_path, 3) as dev:
        delete_a_message(dev)
        # One of them leads the mailbox's partition.
        for node in range(3):
            set_clock(tmp_path, node, "+30d")
            wait_for_skew(dev, {node})
            mail.send(dev.node(node)["smtp"], mail.message("friend@remote.example", ALICE, "hello"))
            assert_kept_during_a_janitor_round(dev)
            set_clock(tmp_path, node, "+0")
            wait_for_skew(dev, set())
        with session(dev, ALICE) as client:
            client.select("INBOX")
            dates = [imaplib.Internaldate2tuple(line) for line in client.fetch("1:*", "INTERNALDATE")[1]]
        assert [abs(time.mktime(date) - time.time()) < 600 for date in dates] == [True] * 3

        for node in range(3):
            set_clock(tmp_path, node, "+1d")
        mail.wait_for(lambda: deleted(dev, ALICE) == [], what="an empty vault")


@pytest.mark.long
def test_a_jump_on_a_single_node_expires_nothing_and_delays_no_mail_afterwards(tmp_path):
    relay, controller = sink([LATER] * 1000)
    smtp = {"relay": {"host": "127.0.0.1", "port": controller.port}, "retry": {"initial": "1s", "max": "2s"}}
    try:
        with with_own_clocks(tmp_path, 1, smtp=smtp) as dev:

            def submit(subject):
                message = mail.message(ALICE, "friend@remote.example", subject)
                mail.submit(dev.node(0)["submission"], ALICE, PASSWORD, message)

            delete_a_message(dev)
            submit("before the jump")
            set_clock(tmp_path, 0, "+30d")
            wait_for_skew(dev, {0})
            submit("during the jump")
            left = len(relay.answers)
            assert_kept_during_a_janitor_round(dev)
            assert len(relay.answers) < left - 2, "attempts continue"

            set_clock(tmp_path, 0, "+0")
            wait_for_skew(dev, set())
            relay.answers.clear()
            mail.wait_for(lambda: len(relay.messages) == 2, what="both messages at the relay")
    finally:
        controller.stop()


@pytest.mark.parametrize("nodes", [1, pytest.param(3, marks=pytest.mark.long)])
def test_a_jump_sends_no_scheduled_mail_and_returns_no_snoozed_mail_early(tmp_path, nodes):
    tomorrow = f"{datetime.now(UTC) + timedelta(days=1):%FT%TZ}"
    with with_own_clocks(tmp_path, nodes) as dev:
        users = [User(dev, ALICE, node) for node in range(nodes)]
        alice = users[0]

        def schedule(user, **hold):
            draft = user.draft(BOB)
            assert "id" in user.send(draft, envelope(ALICE, BOB, **hold))
            return draft["token"]

        def received():
            with session(dev, BOB) as client:
                return set(mail.tokens(client))

        folder = alice.create("Mailbox/set", {"name": "Snoozed"})["id"]
        snoozed = alice.draft(BOB, mailboxIds={folder: True})["id"]
        alice.call("Snooze/set", emailIds=[snoozed], until=tomorrow)
        schedule(alice, HOLDUNTIL=tomorrow)
        undoable = set()
        for node, user in enumerate(users):
            set_clock(tmp_path, node, "+3d")
            # The node notices the jump within a second, and its peers contradict it within another.
            end = time.monotonic() + 2.5
            while time.monotonic() < end:
                schedule(user, HOLDUNTIL=tomorrow)
            wait_for_skew(dev, {node})
            undoable.add(schedule(user, HOLDFOR="1"))
            mail.wait_for(lambda: undoable <= received(), what="the mail that was held for a second")
            set_clock(tmp_path, node, "+0")
            wait_for_skew(dev, set())

        assert received() == undoable
        assert alice.get(snoozed)["mailboxIds"] == {folder: True}
