"""More partitions for a running `quorumail dev`: nothing restarts, no mail is lost, and backups span the change."""

import json
import subprocess
import threading
import time
from collections import Counter
from mailbox import Maildir

import mail
from console import documents, manifest
from dev import BIN, Dev, people
from repository import Directory
from test_backup import archive, archiving, complete

PASSWORD = "a password"
OLD, NEW = ["alice", "bob"], ["carol", "dave", "erin"]
EVERYBODY = [f"{name}@example.org" for name in OLD + NEW]


def cluster(partitions, nodes=3):
    return documents([manifest("MailCluster", "dev", {"nodes": nodes, "partitions": partitions})])


def quorumail(*words):
    return subprocess.run([BIN / "quorumail", *map(str, words)], capture_output=True, text=True, timeout=60)


def placement(dev):
    done = quorumail("--dev", dev.directory / "data", "-o", "json", "mailbox", "usage")
    assert done.returncode == 0, done.stderr
    return {usage["address"].split("@")[0]: usage["partition"] for usage in json.loads(done.stdout)}


def wait_for_partitions(dev, count):
    def has_them():
        partitions = dev.status()["partitions"]
        return (partitions["total"], partitions["leaderless"], partitions["underReplicated"]) == (count, 0, 0)

    mail.wait_for(has_them, within=120, every=0.3, what=f"{count} partitions")


def inboxes(dev):
    found = {}
    for address in EVERYBODY:
        with mail.login(dev.node(0)["imaps"], address, PASSWORD) as client:
            found[address] = mail.tokens(client)
    return found


def grow_while_mail_flows(dev):
    pids = [dev.node(number)["pid"] for number in range(3)]
    ledger, stop = mail.Ledger(), threading.Event()
    recipients = EVERYBODY[: len(OLD)]
    sender = threading.Thread(target=mail.keep_sending, args=(dev.all("smtp"), recipients, ledger, stop, 1, 500))
    sender.start()
    try:
        mail.wait_for(lambda: ledger.acknowledged, what="a first message")
        dev.write("cluster.yaml", cluster(5))
        wait_for_partitions(dev, 5)
    finally:
        stop.set()
        sender.join()
    problems = mail.account_for(ledger, lambda who: mail.login(dev.node(1)["imaps"], who, PASSWORD), recipients)
    assert problems == ([], [], []) and not ledger.refused, ledger.reasons
    assert [dev.node(number)["pid"] for number in range(3)] == pids


def assert_fewer_are_refused(dev):
    dev.write("cluster.yaml", cluster(4))
    log = dev.directory / "dev.log"
    mail.wait_for(lambda: "has 5 partitions and cannot shrink" in log.read_text(), what="the refusal")
    admin = ["--admin", dev.node(0)["admin"], "--tls-dir", dev.directory / "data" / "pki" / "operator"]
    refused = quorumail(*admin, "partition", "grow", 4)
    assert refused.returncode == 2 and "cannot shrink to 4" in refused.stderr, refused.stderr
    refused = quorumail("--dev", dev.directory / "data", "partition", "grow", 6)
    assert refused.returncode == 2 and "spec.partitions" in refused.stderr, refused.stderr
    partitions = dev.status()["partitions"]
    assert (partitions["total"], partitions["target"]) == (5, 5)


def test_a_cluster_gains_partitions_and_its_backups_restore_them(tmp_path):
    place = Directory(tmp_path / "backups")
    with Dev(tmp_path / "grown", {"cluster.yaml": cluster(2), "people.yaml": people(OLD)}, nodes=3) as dev:
        before = place.backup(dev)
        archiving(place, dev)
        old = placement(dev)

        grow_while_mail_flows(dev)

        dev.write("people.yaml", people(OLD + NEW))
        placed = mail.wait_for(lambda: len(found := placement(dev)) == 5 and found, within=60, what="new mailboxes")
        assert {name: placed[name] for name in OLD} == old
        assert sorted(placed[name] for name in NEW) == [3, 4, 5]
        for number, address in enumerate(EVERYBODY):
            mail.send(dev.node(number % 3)["smtp"], mail.message("x@elsewhere.example", address, "after the growth"))
        expected = inboxes(dev)
        assert all(expected.values())

        # The only backup is older than the new partitions, so their mail comes from the archive alone.
        until = complete(dev, after=time.time())["through"]
        restored = place.run("restore", "--all", "--until", until, "--to-maildir", str(tmp_path / "maildir"))
        assert (restored["backup"], restored["problems"]) == (before["id"], [])
        for address in EVERYBODY:
            held = Maildir(tmp_path / "maildir" / address, create=False)
            tokens = Counter(message["X-Token"].strip() for message in held if "X-Token" in message)
            assert tokens == expected[address], address
        archive(dev, "stop")

        after = place.backup(dev)
        assert (before["groups"], after["groups"]) == (3, 6)
        assert_fewer_are_refused(dev)

    refused = quorumail("dev", "-f", tmp_path / "grown" / "resources", "--data", tmp_path / "grown" / "data")
    assert refused.returncode == 2 and "holds 5 partitions" in refused.stderr, refused.stderr

    # A restore is the way to fewer partitions.
    files = {"cluster.yaml": cluster(1, nodes=1), "people.yaml": people(OLD + NEW)}
    with Dev(tmp_path / "smaller", files, nodes=1) as dev:
        restored = place.run("restore", "--all", "--verify", dev=dev)
        assert restored["problems"] == []
        assert inboxes(dev) == expected
