"""A cluster of each released version is updated node by node, under load and with a rollback."""

import contextlib
import json
import mailbox
import os
import re
import signal
import subprocess
import threading
import time
import urllib.request

import pytest

import mail
from dev import BIN, Dev, people
from release import CURRENT_LEVEL, LAST_WITH_LOWER_LEVEL, RELEASES
from repository import Directory
from sites import seconds

PASSWORD = "a password"
USERS = ["alice", "bob", "carol"]
ADDRESSES = [f"{user}@example.org" for user in USERS]
NODES = range(3)
# `quorumail dev` runs this as `mailnode --config DIR/node-N/mailnode.yaml`; a link selects each node's program.
SELECTOR = """#!/bin/sh
exec "$(dirname "$0")/$(basename "$(dirname "$2")")" "$@"
"""


class Rollout:
    """Selects the version that each node of a `quorumail dev` runs."""

    def __init__(self, directory, programs):
        self.directory = directory
        directory.mkdir()
        self.selector = directory / "mailnode"
        self.selector.write_text(SELECTOR)
        self.selector.chmod(0o755)
        for node in NODES:
            self.select(node, programs)

    def select(self, node, programs):
        link = self.directory / f"node-{node}"
        link.unlink(missing_ok=True)
        link.symlink_to(programs / "mailnode")

    def replace(self, dev, node, programs):
        """Stops a node as Kubernetes does, and waits until it is ready with the other program."""
        self.select(node, programs)
        pid = dev.node(node)["pid"]
        os.kill(pid, signal.SIGTERM)
        mail.wait_for(lambda: dev.node(node)["pid"] != pid and get(dev, node, "/readyz") is not None, within=120,
                      what=f"a restart of node {node}")


def get(dev, node, path):
    with urllib.request.urlopen(f"http://{dev.node(node)['http']}{path}", timeout=10) as response:
        return response.read().decode()


def gauge(dev, name):
    """The value on each node."""
    lines = [line for node in NODES for line in get(dev, node, "/metrics").splitlines()]
    return [int(float(line.split()[1])) for line in lines if line.startswith(f"quorumail_{name} ")]


def transports(dev, node, direction):
    """The transports of the lanes that a node has `opened` or `accepted` since it started."""
    pattern = rf'^quorumail_peer_lanes_{direction}_total{{transport="(\w+)"}} [1-9]'
    return set(re.findall(pattern, get(dev, node, "/metrics"), re.M))


def wait_for_transports(dev, node, expected):
    for direction in ["opened", "accepted"]:
        mail.wait_for(lambda direction=direction: transports(dev, node, direction) == expected, within=60,
                      what=f"lanes {direction} by node {node} over {sorted(expected)}")


@contextlib.contextmanager
def load(dev):
    ledger, stop = mail.Ledger(), threading.Event()
    senders = [threading.Thread(target=mail.keep_sending, args=(dev.all("smtp"), ADDRESSES, ledger, stop, seed))
               for seed in range(3)]
    for sender in senders:
        sender.start()
    try:
        yield ledger
    finally:
        stop.set()
        for sender in senders:
            sender.join()


def wait_for_more_mail(ledger):
    target = len(ledger.acknowledged) + 30
    mail.wait_for(lambda: len(ledger.acknowledged) >= target, within=60, what="more acknowledged mail")


def set_accounts(dev, names, password=PASSWORD):
    """Applies the accounts, and waits until the last of them can log in at every node."""
    dev.write("people.yaml", people(names, password=password))
    for imaps in dev.all("imaps"):
        mail.wait_for(lambda imaps=imaps: mail.opens(imaps, f"{names[-1]}@example.org", password), within=90, every=2,
                      what=f"a login of {names[-1]}")


def check_mail(dev, ledger, password):
    for imaps in dev.all("imaps"):
        def problems(imaps=imaps):
            return mail.account_for(ledger, lambda address: mail.login(imaps, address, password), ADDRESSES)

        # Acknowledged mail may still be in the queue.
        mail.wait_for(lambda: not problems()[0], within=60, every=1, what="delivery of all acknowledged mail")
        assert problems() == ([], [], []), "lost, duplicated, never sent"


def run_released(release, program, *arguments, **environment):
    return subprocess.run([release.programs() / program, *arguments], env={**os.environ, **environment},
                          capture_output=True, text=True, timeout=60, check=False)


def move_alice(dev):
    """Asks today's `quorumail` to move Alice to another partition."""
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "-o", "json", "mailbox"]
    [usage] = json.loads(subprocess.check_output([*command, "usage", ADDRESSES[0]], timeout=60))
    move = ["move", ADDRESSES[0], "--to", "2" if usage["partition"] == 1 else "1"]
    return subprocess.run([*command, *move], capture_output=True, text=True, timeout=180, check=False)


def restored_mail(root):
    files = [path for path in root.rglob("*") if path.parent.name in ("cur", "new") and path.parent != root]
    return sorted((path.parent.relative_to(root), path.read_bytes()) for path in files)


@pytest.mark.long
@pytest.mark.parametrize("release", RELEASES, ids=str)
def test_a_rolling_update_from_the_release_loses_and_duplicates_nothing(tmp_path, release):
    old, names, password = release.programs(), list(USERS), "another password"
    rollout, place = Rollout(tmp_path / "programs", old), Directory(tmp_path / "backups")
    with Dev(tmp_path / "dev", {"people.yaml": people(names)}, nodes=3, by=release.launcher(),
             extra=["--mailnode", str(rollout.selector)]) as dev:
        mail.wait_for(lambda: gauge(dev, "format_level") == [release.level] * 3, what="the level of the release")
        with load(dev) as ledger:
            wait_for_more_mail(ledger)
            # Node 0 is rolled back after it has stored mail and accounts with the new program.
            for step, (node, programs) in enumerate([(0, BIN), (1, BIN), (0, old), (2, BIN)]):
                rollout.replace(dev, node, programs)
                names.append(f"user{step}")
                set_accounts(dev, names)
                wait_for_more_mail(ledger)
                assert gauge(dev, "format_level") == [release.level] * 3
                moved = move_alice(dev)
                if release.level >= 3:
                    assert moved.returncode == 0 and json.loads(moved.stdout)["state"] == "moved", moved
                    wait_for_transports(dev, node, {"stream"})
                    continue
                assert moved.returncode == 1 and "needs format level 3" in moved.stderr, moved
                if programs == BIN:
                    # The first updated node has only released peers; the later ones have one peer of each version.
                    wait_for_transports(dev, node, {"grpc", "stream"} if step else {"grpc"})
            before = place.backup(dev)["id"]
            rollout.replace(dev, 0, BIN)
            [level] = set(gauge(dev, "format_level_known"))
            assert level >= 3
            mail.wait_for(lambda: gauge(dev, "format_level") == [level] * 3, within=60, what=f"format level {level}")
            wait_for_more_mail(ledger)
            wait_for_transports(dev, 0, {"stream"})
            moved = move_alice(dev)
            assert moved.returncode == 0 and json.loads(moved.stdout)["state"] == "moved", moved
            # Rewrites the records of the release, deletes one and adds one.
            names = [*names[:-1], "newcomer"]
            set_accounts(dev, names, password)
            wait_for_more_mail(ledger)
        check_mail(dev, ledger, password)
        mail.wait_for(lambda: not mail.opens(dev.node(0)["imaps"], "user3@example.org", PASSWORD), every=2,
                      what="the deletion of a mailbox")
        after = place.backup(dev)["id"]

    def restore_with_release(backup):
        return run_released(release, "quorumail", "restore", "--all", "--backup", backup, "--to-maildir",
                            tmp_path / backup, *place.flags, QUORUMAIL_BACKUP_KEY_FILE=str(place.key))

    earlier, later = restore_with_release(before), restore_with_release(after)
    assert earlier.returncode == 0, earlier
    assert place.run("restore", "--all", "--backup", after, "--to-maildir", str(tmp_path / "new"))["problems"] == []
    # Every backup from level 5 on has records of that level. Level 6 adds kinds only for digests and held posts.
    if release.level < 5:
        assert later.returncode == 1 and "which this version does not know" in later.stderr, later
    else:
        assert later.returncode == 0, later
        assert len(restored_mail(tmp_path / "new")) > 0
        assert restored_mail(tmp_path / after) == restored_mail(tmp_path / "new")
    if level > release.level:
        refused = run_released(release, "mailnode", "--config", dev.directory / "data" / "node-0" / "mailnode.yaml")
        assert refused.returncode != 0 and f"format level {level}" in refused.stdout + refused.stderr, refused

    with Dev(tmp_path / "dev", {}, nodes=3) as dev:
        check_mail(dev, ledger, password)
    if level == release.level:
        # The whole cluster can still be rolled back.
        with Dev(tmp_path / "dev", {}, nodes=3, by=release.launcher()) as dev:
            check_mail(dev, ledger, password)
    print(f"{len(ledger.acknowledged)} messages acknowledged, longest pause {ledger.longest_pause():.1f} s")


def mail_cluster(annotations=(), **spec):
    metadata = {"name": "dev", "annotations": {f"quorumail.io/{key}": value for key, value in annotations}}
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": metadata,
                       "spec": {"partitions": 2, **spec}})


def wait_until_archived(place):
    def end():
        clusters = place.run("backup", "archive", "window")
        return max((seconds(window["latest"]) for cluster in clusters for window in cluster["windows"]), default=0)

    now = time.time()
    mail.wait_for(lambda: end() > now, within=90, every=1, what="an archive of all mail")


@pytest.mark.long
def test_with_keep_rollback_a_finished_upgrade_is_rolled_back_under_load(tmp_path):
    release = LAST_WITH_LOWER_LEVEL
    old, names = release.programs(), list(USERS)
    rollout, place = Rollout(tmp_path / "programs", old), Directory(tmp_path / "backups")
    files = {"people.yaml": people(names), "cluster.yaml": mail_cluster(update={"keepRollback": "1h"})}

    def archive():
        # A node forgets the archive when it restarts.
        place.run("backup", "archive", "start", "--max-lag", "2", dev=dev)

    def update(programs):
        for node in reversed(NODES):
            rollout.replace(dev, node, programs)
            archive()
            wait_for_more_mail(ledger)

    with Dev(tmp_path / "dev", files, nodes=3, extra=["--mailnode", str(rollout.selector)]) as dev:
        mail.wait_for(lambda: gauge(dev, "format_level") == [release.level] * 3, what="the level of the release")
        with load(dev) as ledger:
            archive()
            place.backup(dev)
            update(BIN)
            names.append("newcomer")
            set_accounts(dev, names)
            mail.wait_for(lambda: "until" in dev.status()["rollback"], within=60, every=1, what="the end of the hold")
            held = dev.status()["rollback"]
            assert held["possible"] and "out of stopped or full partitions" in held["waitingFeatures"][0], held
            assert 3400 < seconds(held["until"]) - time.time() <= 3600
            moved = move_alice(dev)
            assert moved.returncode == 0 and json.loads(moved.stdout)["state"] == "moved", moved
            upgraded = place.backup(dev)["id"]
            wait_for_more_mail(ledger)
            assert (gauge(dev, "format_level"), gauge(dev, "format_level_held")) == ([release.level] * 3, [1] * 3)
            update(old)
        check_mail(dev, ledger, PASSWORD)
        wait_until_archived(place)
        # The release restores the new version's backup, followed by the archive of both versions.
        restored = run_released(release, "quorumail", "restore", "--all", "--until", "latest", "--to-maildir",
                                tmp_path / "restored", *place.flags, QUORUMAIL_BACKUP_KEY_FILE=str(place.key))
        assert restored.returncode == 0, restored
        maildirs = [mailbox.Maildir(tmp_path / "restored" / address, create=False) for address in ADDRESSES]
        assert set(ledger.acknowledged) <= {message["X-Token"].strip() for found in maildirs for message in found}
        assert place.backup(dev)["id"] != upgraded
        place.run("backup", "verify")

    # The control plane is rolled back too. The annotation replaces the field.
    files = {"cluster.yaml": mail_cluster([("keep-rollback", "1h")])}
    with Dev(tmp_path / "dev", files, nodes=3, by=release.launcher()) as dev:
        check_mail(dev, ledger, PASSWORD)
        assert mail.opens(dev.node(0)["imaps"], "newcomer@example.org", PASSWORD)

    with Dev(tmp_path / "dev", {}, nodes=3) as dev:
        check_mail(dev, ledger, PASSWORD)
        assert gauge(dev, "format_level") == [release.level] * 3
        dev.write("cluster.yaml", mail_cluster([("keep-rollback", "1h"), ("confirm-upgrade", str(CURRENT_LEVEL))]))
        mail.wait_for(lambda: gauge(dev, "format_level") == [CURRENT_LEVEL] * 3, within=60, what="the new level")
        assert not dev.status()["rollback"]["possible"]
        check_mail(dev, ledger, PASSWORD)
    print(f"{len(ledger.acknowledged)} messages acknowledged, longest pause {ledger.longest_pause():.1f} s")
