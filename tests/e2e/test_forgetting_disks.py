"""Disks that lose what they had synced: the loss is prevented where it can be seen, and otherwise reported."""

import contextlib
import imaplib
import json
import os
import shutil
import time
import urllib.request

import pytest

import mail
from dev import people
from separate_nodes import SeparateNodes

ALICE, PASSWORD = "alice@example.org", "a password"
RESOURCES = {"people.yaml": people(["alice"])}
LOST = [f"lost-{number}" for number in range(12)]
# Peers refresh their memory of each other within this many seconds.
MEMORY_DELAY = 4


def cluster_of(directory, nodes=3):
    return SeparateNodes(directory, RESOURCES, nodes)


def login(cluster, node):
    return mail.login(cluster.facts[node]["imaps"], ALICE, PASSWORD)


def deliver(cluster, node, *tokens):
    """The messages are too small to be compressed, so their tokens show where they are in a segment."""
    cluster.wait_ready(node)
    for token in tokens:
        mail.send(cluster.facts[node]["smtp"], mail.message("x@elsewhere.example", ALICE, token, size=200, token=token))
    mail.wait_for(lambda: set(tokens) <= set(mail.tokens(login(cluster, node))), what="the delivery")


def inbox(cluster, node):
    """The UIDVALIDITY, and the messages by UID."""
    cluster.wait_ready(node)
    return mail.contents(login(cluster, node))["INBOX"]


def wait_for_status(cluster, text):
    def status():
        done = cluster.quorumail("status")
        return done.returncode == 1 and text in done.stdout and done.stdout

    return mail.wait_for(status, within=60, every=0.5, what=f"{text!r} in the status")


def new_repository(cluster):
    """The arguments after --to or --from."""
    key = str(cluster.directory / "key")
    assert cluster.quorumail("backup", "key", "new", key).returncode == 0
    return [f"file://{cluster.directory}/repository", "--key-file", key]


def uid_validity(cluster, node):
    cluster.wait_ready(node)
    with login(cluster, node) as client:
        client.select()
        return client.response("UIDVALIDITY")[1][0]


def wait_for_renewal(cluster, node, validity):
    def is_renewed():
        # The renewal ends all sessions.
        with contextlib.suppress(imaplib.IMAP4.abort, OSError):
            return uid_validity(cluster, node) != validity

    mail.wait_for(is_renewed, within=60, every=0.5, what="a new UIDVALIDITY")


def shorten(cluster, snapshot):
    segment = cluster.newest_segment(1)
    os.truncate(segment, segment.read_bytes().index(b"lost-0"))
    cluster.restore(1, snapshot, "index")


def remove(cluster, _):
    cluster.newest_segment(1).unlink()


def corrupt(cluster, _):
    with open(cluster.newest_segment(1), "r+b") as segment:
        segment.seek(segment.read().index(b"lost-0"))
        segment.write(b"found")


def roll_back(cluster, snapshot):
    cluster.restore(1, snapshot)


def lose_mail_of_node_1(cluster, fault):
    """Nodes 0 and 1 acknowledge mail, and only node 0 keeps it. Returns the inbox."""
    deliver(cluster, 0, "first")
    snapshot = cluster.snapshot(1)
    deliver(cluster, 0, "known to all")
    time.sleep(MEMORY_DELAY if fault is roll_back else 0)
    cluster.kill(2)
    deliver(cluster, 0, *LOST)
    acknowledged = inbox(cluster, 0)
    cluster.kill(0, 1)
    fault(cluster, snapshot)
    cluster.start(1, 2)
    return acknowledged


@pytest.mark.parametrize(
    "fault", [shorten, *(pytest.param(fault, marks=pytest.mark.long) for fault in (remove, corrupt, roll_back))]
)
def test_the_others_wait_for_the_only_copy_of_acknowledged_mail(tmp_path, fault):
    with cluster_of(tmp_path) as cluster:
        acknowledged = lose_mail_of_node_1(cluster, fault)

        mail.wait_for(lambda: "wait for node 0" in cluster.why_not_ready(1), what="the reason")
        assert "quorumail node recover" in wait_for_status(cluster, "node 1: its disk has lost data")
        assert cluster.why_not_ready(1) and cluster.why_not_ready(2)
        cluster.start(0)

        assert [inbox(cluster, node) for node in range(3)] == [acknowledged] * 3
        wait_for_status(cluster, "have caught up again")
        metrics = urllib.request.urlopen(f"http://{cluster.facts[1]['http']}/metrics").read().decode()
        assert any('kind="lost_writes"' in line and line.endswith(" 1") for line in metrics.splitlines())
        # The refilled node is a full replica again, also after a restart.
        cluster.kill(0, 1)
        cluster.start(1)
        assert inbox(cluster, 1) == acknowledged


@pytest.mark.long
def test_a_recovery_leads_on_if_the_only_copy_does_not_return(tmp_path):
    with cluster_of(tmp_path) as cluster:
        validity, _ = lose_mail_of_node_1(cluster, shorten)
        wait_for_status(cluster, "wait for node 0")

        done = cluster.quorumail("node", "recover", "--gone", "0", "--yes")

        assert done.returncode == 0, done
        old = cluster.volume(0).rename(tmp_path / "old")
        cluster.start(0)
        mail.wait_for(lambda: not any(map(cluster.why_not_ready, range(3))), within=200, what="readiness")
        deliver(cluster, 1, "afterwards")
        assert set(mail.tokens(login(cluster, 1))) == {"first", "known to all", "afterwards"}
        assert inbox(cluster, 1)[0] == validity

        # The volume turns up, with a damaged journal.
        with open(max((old / "journal").glob("*.seg")), "r+b") as segment:
            segment.seek(segment.read().index(b"lost-6"))
            segment.write(b"found")
        done = cluster.quorumail("node", "salvage", "--volume", str(old), "--yes")
        assert done.returncode == 1 and "is damaged at offset" in done.stdout, done
        assert set(LOST[:6]) <= set(mail.tokens(login(cluster, 1)))


@pytest.mark.long
def test_a_rollback_that_nobody_could_see_is_a_fork_once_the_witness_returns(tmp_path):
    with cluster_of(tmp_path) as cluster:
        deliver(cluster, 0, "first")
        repository = new_repository(cluster)
        cluster.kill(2)
        snapshot = cluster.snapshot(1)
        deliver(cluster, 0, *LOST)
        validity, acknowledged = inbox(cluster, 0)
        assert cluster.quorumail("backup", "now", "--to", *repository).returncode == 0
        cluster.kill(0, 1)
        cluster.restore(1, snapshot)
        cluster.start(1, 2)
        deliver(cluster, 1, "new history")

        cluster.start(0)

        wait_for_status(cluster, "has forked")
        mail.wait_for(lambda: "quorumail node salvage" in cluster.why_not_ready(0), within=60, what="the refusal")
        wait_for_renewal(cluster, 1, validity)
        assert "panicked" not in cluster.log(0).read_text()
        assert set(mail.tokens(login(cluster, 1))) == {"first", "new history"}
        for _ in range(2):
            done = cluster.quorumail("node", "salvage", "0", "--yes")
            assert done.returncode == 0, done
            assert sorted(mail.tokens(login(cluster, 1)).elements()) == sorted(["first", "new history", *LOST])
        salvaged = sorted(map(int, inbox(cluster, 1)[1]))[2:]
        assert salvaged[0] > max(map(int, acknowledged)), "a client may keep its highest UID across the renewal"
        # The backups have the same mail, and add none of it again, even after a deletion.
        with login(cluster, 1) as client:
            client.select()
            client.uid("STORE", str(salvaged[0]), "+FLAGS", r"(\Deleted)")
            client.expunge()
        expected = inbox(cluster, 1)
        assert cluster.quorumail("backup", "now", "--to", *repository).returncode == 0
        done = cluster.quorumail("-o", "json", "standby", "salvage", "--from", *repository)
        assert (json.loads(done.stdout)["alreadyThere"], inbox(cluster, 1)) == (len(LOST), expected), done
        cluster.kill(0)
        shutil.rmtree(cluster.volume(0))
        cluster.start(0)
        assert inbox(cluster, 0) == inbox(cluster, 1)
        mail.wait_for(lambda: "this node" not in cluster.quorumail("status").stdout, what="the end of the conflict")


@pytest.mark.long
@pytest.mark.parametrize("part", ["volume", "journal"])
def test_a_loss_among_running_peers_is_repaired_and_reported(tmp_path, part):
    with cluster_of(tmp_path) as cluster:
        deliver(cluster, 0, "first")
        snapshot = cluster.snapshot(1)
        deliver(cluster, 0, *LOST)
        acknowledged = inbox(cluster, 0)
        time.sleep(MEMORY_DELAY)
        cluster.kill(1)
        if part == "volume":
            cluster.restore(1, snapshot)
        else:
            shutil.rmtree(cluster.volume(1) / "journal")

        cluster.start(1)

        assert "node 1: its disk has lost data" in wait_for_status(cluster, "have caught up again")
        if part == "journal":
            mail.wait_for(lambda: "holds every message body" in cluster.log(1).read_text(), what="repair without reads")
        assert inbox(cluster, 1) == acknowledged
        verified = cluster.quorumail("verify", "--full")
        assert verified.returncode == 0, verified


@pytest.mark.long
def test_snapshots_of_different_times_continue_with_the_most_recent_one(tmp_path):
    with cluster_of(tmp_path) as cluster:
        snapshots = {}
        for node in (0, 1, 2):
            deliver(cluster, 0, f"before {node}")
            time.sleep(MEMORY_DELAY)
            snapshots[node] = cluster.snapshot(node)
        deliver(cluster, 0, "in no snapshot")
        validity, _ = inbox(cluster, 0)
        cluster.kill(0, 1, 2)
        for node, snapshot in snapshots.items():
            cluster.restore(node, snapshot)

        cluster.start(0, 1)
        mail.wait_for(lambda: "wait for node 2" in cluster.why_not_ready(0), what="the reason")
        cluster.start(2)

        wait_for_renewal(cluster, 0, validity)
        assert set(mail.tokens(login(cluster, 0))) == {"before 0", "before 1", "before 2"}


def cut_log_only(cluster, node, token):
    """The index still lists the messages from this one on."""
    segment = cluster.newest_segment(node)
    os.truncate(segment, segment.read_bytes().index(token.encode()))


def wait_for_tokens(cluster, node, expected):
    def has_all():
        # The renewal ends all sessions.
        with contextlib.suppress(imaplib.IMAP4.abort, OSError):
            return sorted(mail.tokens(login(cluster, node)).elements()) == sorted(expected)

    mail.wait_for(has_all, what=f"all messages on node {node}")


@pytest.mark.long
def test_messages_that_no_replica_has_stop_no_partition_and_are_repaired_from_an_old_volume(tmp_path):
    with cluster_of(tmp_path) as cluster:
        deliver(cluster, 0, "first")
        cluster.kill(2)
        deliver(cluster, 0, *LOST)
        validity, _ = inbox(cluster, 1)
        cluster.stop(1)
        cluster.kill(0)
        cut_log_only(cluster, 1, "lost-0")
        old = cluster.volume(0).rename(tmp_path / "old")

        cluster.start(0, 1, 2)

        cluster.wait_ready(0, 1, 2)
        wait_for_renewal(cluster, 2, validity)
        mail.send(cluster.facts[2]["smtp"], mail.message("x@elsewhere.example", ALICE, "new", token="new"))
        for node in range(3):
            wait_for_status(cluster, f"the disk of node {node} has unrepaired")
        done = cluster.quorumail("node", "salvage", "--volume", str(old), "--yes")
        assert f"listed but unreadable: {len(LOST)}" in done.stdout, done
        for node in range(3):
            wait_for_tokens(cluster, node, ["first", "new", *LOST])
        verified = cluster.quorumail("verify", "--full")
        assert verified.returncode == 0 and "repaired" not in verified.stdout, verified


@pytest.mark.long
@pytest.mark.parametrize("command", ["salvage", "restore"])
def test_messages_that_a_single_node_only_lists_are_repaired_from_the_backup(tmp_path, command):
    # More than a backup omits for a failing disk.
    lost = [f"lost-{number}" for number in range(110)]
    with cluster_of(tmp_path, nodes=1) as cluster:
        deliver(cluster, 0, "first", *lost)
        validity, _ = inbox(cluster, 0)
        repository = new_repository(cluster)
        backup = json.loads(cluster.quorumail("-o", "json", "backup", "now", "--to", *repository).stdout)["id"]
        cluster.stop(0)
        cut_log_only(cluster, 0, "lost-0")
        cluster.start(0)
        wait_for_renewal(cluster, 0, validity)
        done = cluster.quorumail("backup", "now", "--to", *repository)
        assert done.returncode == 1 and f"holds all other mail, but lacks {len(lost)}" in done.stderr, done

        restore = ["restore", "--backup", backup, "--mailbox", ALICE, "--in-place"]
        done = cluster.quorumail(*(restore if command == "restore" else ["standby", "salvage"]), "--from", *repository)

        assert done.returncode == 0, done
        wait_for_tokens(cluster, 0, ["first", *lost])
        done = cluster.quorumail("backup", "now", "--to", *repository)
        assert done.returncode == 0, done


@pytest.mark.long
def test_a_single_node_starts_and_names_what_it_has_lost(tmp_path):
    with cluster_of(tmp_path, nodes=1) as cluster:
        deliver(cluster, 0, "first")
        snapshot = cluster.snapshot(0)
        deliver(cluster, 0, *LOST)
        validity, _ = inbox(cluster, 0)
        cluster.kill(0)
        segment = cluster.newest_segment(0)
        os.truncate(segment, segment.read_bytes().index(b"lost-0"))
        cluster.restore(0, snapshot, "index")

        cluster.start(0)

        assert f"{segment.name} was cut short" in wait_for_status(cluster, "from a backup")
        wait_for_renewal(cluster, 0, validity)
        assert set(mail.tokens(login(cluster, 0))) == {"first"}
