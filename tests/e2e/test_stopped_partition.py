"""An administrator finds the entry at which a partition has stopped, and skips it. The others go on meanwhile."""

import contextlib
import imaplib
import json
import os
import re
import smtplib
import subprocess
import time

import pytest

import mail
from dev import BIN, Dev, people
from release import RELEASES
from shared_cluster import resource
from sites import source

ALICE, BOB = "alice@example.org", "bob@example.org"
REPORT_SECONDS = 5
WITH_BUG = ["env", "QUORUMAIL_TEST_PANIC_ON=poison"]


@pytest.mark.long
@pytest.mark.skipif(BIN.name == "release", reason="only a debug build can be made to panic")
def test_status_leads_to_the_skip_that_lets_a_stopped_partition_serve_again(tmp_path):
    def quorumail(*arguments):
        command = [BIN / "quorumail", "--dev", tmp_path / "data", *arguments]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=90)

    def named_entry():
        return re.search(r"quorumail partition skip (\d+) (\d+)", quorumail("status").stdout)

    with Dev(tmp_path, {"people.yaml": people(["alice"])}, nodes=3, by=WITH_BUG) as dev:
        imap = mail.wait_for(lambda: mail.login(dev.node(0)["imaps"], ALICE, "a password", timeout=60), within=60)
        assert imap.create("before")[0] == "OK"
        with contextlib.suppress(imaplib.IMAP4.error):
            imap.create("poison")
        skip = ["partition", "skip", *mail.wait_for(named_entry, within=60, what="the entry in the status").groups()]

        diagnosis = quorumail("diagnose", ALICE)
        assert diagnosis.returncode == 1 and "which has stopped" in diagnosis.stdout, diagnosis
        for kind in ["queue", "mailbox"]:
            listed = quorumail(kind, "list", "-o", "json")
            assert listed.returncode == 1 and f"partition {skip[2]} cannot be read" in listed.stderr, listed
            assert isinstance(json.loads(listed.stdout), list)

        preview = quorumail(*skip, "--dry-run", "-o", "json")
        assert preview.returncode == 0 and ALICE in json.loads(preview.stdout)["command"], preview
        assert quorumail(*skip).returncode != 0, "it needs a confirmation"
        assert quorumail("status").returncode == 1
        skipped = quorumail(*skip, "--yes")
        assert skipped.returncode == 0, skipped

        mail.wait_for(lambda: quorumail("status").returncode == 0, within=60, what="a healthy cluster")
        for address in dev.all("imaps"):
            folders = b" ".join(mail.login(address, ALICE, "a password").list()[1])
            assert b"before" in folders and b"poison" not in folders


@pytest.mark.long
@pytest.mark.skipif(BIN.name == "release", reason="only a debug build can be made to panic")
def test_a_message_that_is_sent_again_stops_no_further_partition(tmp_path):
    def quorumail(*arguments):
        command = [BIN / "quorumail", "--dev", tmp_path / "data", *arguments]
        return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=90)

    def stopped():
        return set(re.findall(r"quorumail partition skip (\d+) (\d+)", quorumail("status").stdout))

    def send(sender):
        message = mail.message(sender, ALICE, "hello")
        mail.send(dev.node(0)["smtp"], message, recipients=[ALICE, "bob@example.org"])

    with Dev(tmp_path, {"people.yaml": people(["alice", "bob"])}, nodes=1, by=WITH_BUG) as dev:
        mail.wait_for(lambda: mail.login(dev.node(0)["imaps"], "bob@example.org", "a password", timeout=60), within=60)
        for _ in range(4):
            with pytest.raises(smtplib.SMTPDataError, match="451"):
                send("poison@peer.test")
            mail.wait_for(stopped, within=60, what="the entry in the status")

        send("harmless@peer.test")
        (entry,) = stopped()
        assert "from <poison@peer.test>" in quorumail("partition", "skip", *entry, "--dry-run").stdout


def run(dev, *arguments):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *arguments]
    return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=90)


def cluster_with_bug(directory, nodes, names=("alice", "bob")):
    files = {"people.yaml": people(names), "cluster.yaml": resource("MailCluster", "mail", {"partitions": 3})}
    return Dev(directory, files, nodes=nodes, by=WITH_BUG)


def wait_for_newest_level(dev):
    mail.wait_for(lambda: dev.status()["formatLevel"] >= 7, what="format level 7")


def stop_partition_of(dev, address):
    """Returns the number of the partition."""
    imap = mail.wait_for(lambda: mail.login(dev.node(0)["imaps"], address, "a password", timeout=60), within=60)
    with contextlib.suppress(imaplib.IMAP4.error):
        imap.create("poison")
    return mail.wait_for(lambda: re.search(r"partition skip (\d+)", run(dev, "status").stdout), within=60)[1]


def deliver(dev, address, token):
    mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", address, token, token=token))


@pytest.mark.skipif(BIN.name == "release", reason="only a debug build can be made to panic")
@pytest.mark.parametrize("nodes", [1, pytest.param(4, marks=pytest.mark.long)])
def test_new_mailboxes_and_lists_avoid_a_stopped_partition(tmp_path, nodes):
    names = [f"new{number}" for number in range(6)]
    spec = {"posting": "Anyone", "members": [{"address": "new0@example.org"}]}
    lists = [resource("MailingList", f"list{n}", spec | {"address": f"list{n}@example.org"}) for n in range(3)]
    with cluster_with_bug(tmp_path, nodes, ["alice"]) as dev:
        wait_for_newest_level(dev)
        assert stop_partition_of(dev, ALICE) == "1"
        if nodes > 3:
            # Nothing shows when the node without a replica has learned of the stop from its peers' reports.
            time.sleep(REPORT_SECONDS)

        dev.write("people.yaml", "\n---\n".join([people(["alice", *names]), *lists]))

        for name in [*names, "list0", "list1", "list2"]:
            mail.wait_for(lambda name=name: deliver(dev, f"{name}@example.org", name) or True, what=f"mail for {name}")
        with mail.login(dev.node(0)["imaps"], "new0@example.org", "a password") as imap:
            mail.wait_for(lambda: set(mail.tokens(imap)) == {"new0", "list0", "list1", "list2"}, what="the posts")


@pytest.mark.skipif(BIN.name == "release", reason="only a debug build can be made to panic")
@pytest.mark.long
def test_a_backup_beside_a_stopped_partition_saves_the_others_and_never_passes_for_complete(tmp_path, sites):
    bucket = sites.bucket

    def restore(name, *scope, fails=False):
        process = bucket.start(["restore", *scope, "--to-maildir", str(tmp_path / name)])
        output, errors = process.communicate(timeout=120)
        assert process.returncode == int(fails), errors
        return json.loads(output)

    def released(*words):
        environment = {**os.environ, "QUORUMAIL_BACKUP_KEY_FILE": str(bucket.key), **bucket.secrets}
        [programs] = [release.programs() for release in RELEASES if release.version == "0.5.0"]
        return subprocess.run([programs / "quorumail", *words, *bucket.flags], env=environment, capture_output=True,
                              text=True, timeout=120)

    with cluster_with_bug(tmp_path / "dev", 3) as dev:
        wait_for_newest_level(dev)
        mail.wait_for(lambda: deliver(dev, BOB, "before") or True)
        complete = bucket.backup(dev)["id"]
        deliver(dev, BOB, "after")
        partition = stop_partition_of(dev, ALICE)

        failure = bucket.backup(dev, fails=True)

        assert f"partition {partition} has stopped" in failure, failure
        [incomplete] = re.findall(r"incomplete backup (\S+)", failure)
        lack = f"it is incomplete, and lacks partition {partition}"
        for words in [["list"], ["show", incomplete], ["verify"], ["verify", incomplete]]:
            assert f"{incomplete}: {lack}" in bucket.run("backup", *words, fails=True)
        assert bucket.run("backup", "prune", "--keep-last", "1")["removed"] == []

        assert restore("bob", "--backup", incomplete, "--mailbox", BOB)["messages"] == 2
        assert bucket.run("restore", "--backup", incomplete, "--mailbox", BOB, dev=dev)["messages"] == 2
        [problem] = restore("alice", "--backup", incomplete, "--mailbox", ALICE, fails=True)["problems"]
        assert f"{ALICE} is in partition {partition}, which had stopped" in problem
        assert restore("all", "--backup", incomplete, "--all", fails=True)["messages"] == 2
        newest = restore("newest", "--all")
        assert newest["backup"] == complete and lack in newest["skipped"][0], newest

        listed, pruned = released("backup", "list"), released("backup", "prune", "--keep-last", "1")
        assert listed.returncode == 1 and complete in listed.stdout and incomplete not in listed.stdout, listed
        assert f"{incomplete}-incomplete" in listed.stderr
        assert pruned.returncode == 1 and "were not pruned" in pruned.stderr, pruned
        assert released("restore", "--all", "--backup", incomplete, "--to-maildir", tmp_path / "old").returncode == 1

        named = sites.start("named", recovery={"source": source(bucket), "backup": incomplete}, partitions=3)
        mail.wait_for(lambda: lack in named.stderr(), what="the refusal to recover from it")
        named.stop()
        recovered = sites.recovery(partitions=3).wait_ready()
        assert lack in recovered.stderr()
        with recovered.login(BOB) as imap:
            assert set(mail.tokens(imap)) == {"before"}
        recovered.stop()
