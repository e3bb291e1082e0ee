"""Clusters on a small file system in memory, where a node retains only 128 MiB of Raft log. Mounting needs root."""

import base64
import contextlib
import json
import os
import signal
import smtplib
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

from dev import Dev, people
from imap_wire import metric
from mail import split, wait_for

MIB = 1 << 20
NAMES = [f"user{number}" for number in range(8)]
TIMEOUT = 300
# More than the retained log, so that a node that misses this much needs snapshots.
MISSED_BYTES = 170 * MIB


@contextlib.contextmanager
def cluster_on_volume(directory: Path, gib: int, **spec: object) -> Iterator[Dev]:
    """A cluster whose nodes share a volume of at most 4 GiB."""
    volume = directory / "data"
    volume.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={gib}g,mode=700", "tmpfs", volume], check=True)
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"}, "spec": spec}
    try:
        files = {"people.yaml": people(NAMES), "cluster.yaml": json.dumps(cluster)}
        with Dev(directory, files, nodes=None) as dev:
            yield dev
    finally:
        # Keeps the nodes' logs.
        logs = {log.parent.name: log.read_bytes() for log in volume.glob("node-*/mailnode.log")}
        subprocess.run(["umount", "--lazy", volume], check=True)
        for node, log in logs.items():
            (directory / f"{node}.log").write_bytes(log)


def total(dev: Dev, name: str, *nodes: int) -> float:
    """A node that is starting may not have the metric yet."""
    return sum(metric(dev.node(node), f"quorumail_{name}") or 0 for node in nodes)


def send_until(dev: Dev, is_enough: Callable[[], bool], size: int = 256 << 10) -> None:
    """Sends rounds of random messages, of about 4 MiB each round, to all mailboxes through node 0."""
    while True:
        with smtplib.SMTP(*split(dev.node(0)["smtp"]), timeout=60, local_hostname="client.test.example") as client:
            for number in range(4 * MIB // size):
                text = base64.encodebytes(os.urandom(size * 3 // 4)).replace(b"\n", b"\r\n")
                recipient = f"{NAMES[number % len(NAMES)]}@example.org"
                client.sendmail("a@elsewhere.example", [recipient], b"Subject: random\r\n\r\n" + text)
        if is_enough():
            return


def store(dev: Dev, count: int, size: int) -> float:
    """Sends mail until the journal of node 0 has taken `count` more bytes, and returns the exact number."""
    before = total(dev, "journal_bytes_total", 0)
    send_until(dev, lambda: total(dev, "journal_bytes_total", 0) >= before + count, size)
    return total(dev, "journal_bytes_total", 0) - before


class Return(NamedTuple):
    """Sizes are in bytes as they are stored, which is after compression."""

    missed: float
    # Snapshots with their index and offers, and log entries.
    copied: float
    skipped: float
    # From the end of the old process until all partitions have their replicas again.
    seconds: float


def miss_and_return(
    dev: Dev,
    size: int,
    interrupt: bool = False,
    missed_bytes: int = MISSED_BYTES,
    meanwhile: Callable[[], object] = lambda: None,
    timeout: float = TIMEOUT,
) -> Return:
    """Node 2 misses the writes of `meanwhile`, then further mail, and restarts. With `interrupt`, it is killed again
    when half of that mail has been sent."""
    def sent() -> float:
        return total(dev, "snapshot_sent_bytes_total", 0, 1)

    def checkpoints() -> list[float]:
        return [total(dev, "checkpoints_total", node) for node in (0, 1)]

    def has_caught_up() -> bool:
        has_all = total(dev, "journal_live_bytes", 2) > 0.98 * total(dev, "journal_live_bytes", 0)
        return has_all and dev.status()["partitions"]["underReplicated"] == 0

    os.kill(dev.node(2)["pid"], signal.SIGSTOP)
    try:
        wait_for(lambda: send_until(dev, lambda: True, size) is None, TIMEOUT, 1, "the failover")
        meanwhile()
        missed = store(dev, missed_bytes, size)
        before = checkpoints()
        wait_for(lambda: all(now >= then + 2 for now, then in zip(checkpoints(), before, strict=True)), TIMEOUT, 1,
                 "the purge of the logs")
        sent_before, skipped_before = sent(), total(dev, "snapshot_skipped_bytes_total", 0, 1)
    finally:
        dev.kill(2)
    start = time.monotonic()
    if interrupt:
        wait_for(lambda: sent() - sent_before > missed / 2, TIMEOUT, 0.02, "half of the snapshot")
        dev.kill(2)
    wait_for(has_caught_up, timeout, 1, "the return of node 2")
    seconds = time.monotonic() - start
    copied = sent() - sent_before + total(dev, "append_received_bytes_total", 2)
    return Return(missed, copied, total(dev, "snapshot_skipped_bytes_total", 0, 1) - skipped_before, seconds)
