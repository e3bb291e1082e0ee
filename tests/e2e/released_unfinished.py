"""The sample `unfinished`: volumes that were stopped in the middle of their work.

`expanding` has a post that an administrator held during its expansion. `node-0` to `node-2` are a cluster whose last
node has received a part of a snapshot.
"""

import contextlib
import os
import random
import shutil
import signal
from pathlib import Path

import key_kinds
import mail
from dev import Dev, people
from imap_wire import Wire, metric
from release import Release
from released_data import BACKUP_KEY, ask, cluster, resource
from sites import TIMEOUT, Sites

CROWD, MEMBERS = "crowd@example.org", 2000
# The expansion takes about a second, so the hold may come too late.
ATTEMPTS = 10
# Equal messages that do not compress: a snapshot of several chunks, but a small sample.
BODY = b"Subject: refill\r\n\r\n" + bytes(random.Random(0).choices(range(33, 127), k=60_000)) + b"\r\n"
COPIES = 120


def has_keys(release: Release, volume: Path, kind: str) -> bool:
    return kind in key_kinds.coverage(release.commit, [volume / "index"])["present"]


def write_expanding(release: Release, scratch: Path, target: Path) -> None:
    members = [{"address": f"member{number}@remote.example"} for number in range(MEMBERS)]
    files = {"people.yaml": people(["alice"]), "cluster.yaml": cluster(release, 1),
             "list.yaml": resource("MailingList", "crowd", address=CROWD, posting="Anyone", members=members)}
    for attempt in range(ATTEMPTS):
        with Dev(scratch / str(attempt), files, nodes=None, restart=False) as dev:
            mail.wait_for(lambda: dev.status()["formatLevel"] == release.level, TIMEOUT, what="the format level")
            mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", CROWD, "to all", size=100))
            ask(dev, "queue", "hold", "--sender", CROWD)
            dev.kill(0)
        volume = dev.directory / "data" / "node-0" / "data"
        if has_keys(release, volume, "POST_HOLD"):
            shutil.copytree(volume, target)
            return
    raise AssertionError("each post was expanded before it could be held")


def write_refill(release: Release, scratch: Path, target: Path) -> None:
    (scratch / "s3").mkdir(parents=True)
    (scratch / "s3" / "key").write_text(BACKUP_KEY)
    with Sites(scratch) as sites:
        primary = sites.primary()
        sites.bucket.backup(primary)
        primary.stop()
        # The log of a recovered cluster lacks its start, so that only a snapshot can refill a replica.
        site = sites.recovery(nodes=3, tuning={"bytesPerSecond": {"refill": "1Mi"}}).wait_ready(TIMEOUT)
        site.wait_until("copied")
        alice = Wire(site.node(0), "alice")
        for _ in range(COPIES):
            alice.append("INBOX", BODY)
        volumes = [site.data / f"node-{node}" / "data" for node in range(3)]
        os.kill(site.node(2)["pid"], signal.SIGSTOP)
        shutil.rmtree(volumes[2])
        site.kill(2)

        def sent() -> float:
            return sum(metric(site.node(node), "quorumail_snapshot_sent_bytes_total") or 0 for node in [0, 1])

        mail.wait_for(lambda: sent() > COPIES * len(BODY) / 2, TIMEOUT, what="half of the snapshot")
        site.stop()
    assert has_keys(release, volumes[2], "ROOT_RECEIVED")
    for node, volume in enumerate(volumes):
        shutil.copytree(volume, target / f"node-{node}")


def write(release: Release, scratch: Path, target: Path) -> None:
    write_expanding(release, scratch / "expanding", target / "expanding")
    write_refill(release, scratch / "refill", target)


def check_expanding(dev: Dev) -> None:
    """The expansion ends, with one held copy for each member."""
    def mailings() -> list[tuple[bool, int, int]]:
        return [(one["expanding"], one["recipients"], one["held"]) for one in ask(dev, "queue", "list", "--mailings")]

    mail.wait_for(lambda: not any(expanding for expanding, _, _ in mailings()), TIMEOUT, what="the expansion")
    assert mailings() == [(False, MEMBERS, MEMBERS)]


def check_refill(dev: Dev) -> None:
    """The next snapshot leaves out the bodies that the interrupted one has brought."""
    mail.wait_for(lambda: dev.status()["partitions"]["underReplicated"] == 0, TIMEOUT, 0.5, "the refill")
    skipped = sum(metric(dev.node(node), "quorumail_snapshot_skipped_bytes_total") or 0 for node in [0, 1])
    assert skipped > len(BODY)
    with contextlib.closing(Wire(dev.node(2), "alice")) as alice:
        assert alice.bodies("INBOX") == [BODY] * COPIES
