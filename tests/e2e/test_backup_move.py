"""Backups and points in time hold all of a mailbox that moves between partitions meanwhile."""

import json
import mailbox
import time

import mail
import repository
from console import manifest
from dev import Dev, people
from imap_wire import metric
from test_backup import archive, archiving, complete, contents, instant, without_validity
from test_move import elsewhere, meanwhile, move

ALICE = "alice@example.org"
MESSAGES = 30
BACKUPS = 3


def subjects(place, directory, *words):
    """The subjects in Alice's INBOX, restored to a Maildir."""
    restored = place.run("restore", "--mailbox", ALICE, *words, "--to-maildir", str(directory))
    assert restored["problems"] == [], restored
    return sorted(message["Subject"] for message in mailbox.Maildir(directory / ALICE, create=False))


def test_every_backup_and_point_in_time_holds_a_moving_mailbox_whole(tmp_path):
    cluster = json.dumps(manifest("MailCluster", "dev", {"nodes": 1, "partitions": 3}))
    with Dev(tmp_path / "dev", {"cluster.yaml": cluster, "people.yaml": people(["alice"])}, nodes=1) as dev:
        mail.wait_for(lambda: metric(dev.node(0), "quorumail_format_level") >= 3, within=60)
        sent = [f"message {number:02}" for number in range(MESSAGES)]
        for subject in sent:
            size = 1_200_000 if subject == sent[0] else 2_000
            mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", ALICE, subject, size=size))
        before = contents(dev, "alice")
        place = repository.Directory(tmp_path / "backups")
        first = place.backup(dev)["id"]
        archiving(place, dev)

        spans = []

        def move_on():
            to, began = elsewhere(dev, ALICE), time.time()
            move(dev, ALICE, to)
            spans.append((began, time.time()))

        with meanwhile(move_on):
            backups = [place.backup(dev)["id"] for _ in range(BACKUPS)]
        complete(dev, after=time.time())
        archive(dev, "stop")

        for backup in backups:
            assert subjects(place, tmp_path / backup, "--backup", backup) == sent, backup
        began, ended = spans[0]
        for quarter in range(5):
            until = instant(began + (ended - began) * quarter / 4)
            assert subjects(place, tmp_path / f"quarter-{quarter}", "--backup", first, "--until", until) == sent, until
        assert place.run("backup", "verify")["damage"] == []

        restored = place.run("restore", "--mailbox", ALICE, "--prefix", "Back", "--verify", dev=dev)
        assert (restored["problems"], restored["verified"]) == ([], MESSAGES), restored
        assert without_validity(contents(dev, "alice", under="Back")) == without_validity(before)
