"""The costs that docs/scale.md extrapolates from: disk space for each message, and the rate of refilling a lost disk.

    QUORUMAIL_BIN=target/release python3 tests/bench/scale.py [--messages 300000] [--gib 1.5] [--cases space refill]

space   One node receives small messages. A client then fetches their envelopes and structures and searches them, which
        builds the digests and the full-text index. Each has about 1 KiB of text, from a vocabulary of 20,000 words.
refill  Three nodes receive messages of 100 KiB. One loses its data directory and is refilled without a rate limit.
        --gib is the size of a node's compressed mail, and must exceed the 1 GiB of log that a node retains. The rate
        counts the mail at its full size."""

import argparse
import contextlib
import json
import shutil
import sys
import tempfile
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))

from failover import metric  # noqa: E402
from sweep import MAILBOXES, PASSWORD, load  # noqa: E402

import mail  # noqa: E402
from dev import Dev, people  # noqa: E402

MIB, GIB = 1 << 20, 1 << 30
PARTITIONS = 16
SMALL, TYPICAL = 1024, 100 * 1024
# Bytes of the header of a journal record (docs/reference/journal-format.md).
RECORD_HEADER = 32


def resources() -> dict[str, str]:
    spec = {"partitions": PARTITIONS, "tuning": {"bytesPerSecond": {"refill": "16Gi"}}}
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"}, "spec": spec}
    return {"cluster.json": json.dumps(cluster), "people.yaml": people(MAILBOXES, password=PASSWORD)}


def fill(dev: Dev, messages: float, size: int) -> int:
    """Sends at least so many messages, and returns how many."""
    recipients = ",".join(f"{name}@example.org" for name in MAILBOXES)
    arguments = ["--targets", ",".join(dev.all("smtp")), "--recipients", recipients, "--size", size, "--seconds", 2]
    accepted = 0
    while accepted < messages:
        accepted += load("smtp", *arguments)["accepted"]
    return accepted


def file_bytes(directory: Path, pattern: str = "*") -> int:
    """Leaves out the index's own journal, whose size is bounded."""
    total = 0
    for path in directory.rglob(pattern):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size if path.is_file() and path.suffix != ".jnl" else 0
    return total


def settled_bytes(directory: Path) -> int:
    """The size once the index has stopped compacting."""
    before = None
    for _ in range(24):
        if (now := file_bytes(directory)) == before:
            return now
        before = now
        time.sleep(5)
    raise SystemExit("the size of the index did not settle")


def space(messages: int) -> None:
    with tempfile.TemporaryDirectory(prefix="scale-") as directory, Dev(directory, resources(), nodes=1) as dev:
        data = Path(directory) / "data" / "node-0" / "data"
        count = fill(dev, messages, SMALL)
        journal = metric(dev, 0, "journal_bytes_total") + RECORD_HEADER * metric(dev, 0, "journal_records_total")
        journal += file_bytes(data / "journal", "*.idx")
        print(f"journal_bytes: {journal / count - SMALL:.0f} extra for each of {count:,} messages", flush=True)
        for name in MAILBOXES:
            with mail.login(dev.node(0)["imaps"], f"{name}@example.org", PASSWORD, timeout=600) as client:
                client.select("INBOX")
                results = [client.fetch("1:*", "(ENVELOPE BODYSTRUCTURE)")[0], client.search(None, "TEXT", "absent")[0]]
                if results != ["OK", "OK"]:
                    raise SystemExit(f"FETCH and SEARCH returned {results}")
        index = settled_bytes(data / "index")
        print(f"index_bytes: {index / count:.0f} for each message ({index / MIB:.0f} MiB, without the memtable)",
              flush=True)


def refill(gib: float) -> None:
    with tempfile.TemporaryDirectory(prefix="scale-") as directory, Dev(directory, resources(), nodes=3) as dev:
        stored = 0
        while metric(dev, 0, "journal_live_bytes") < gib * GIB:
            stored += fill(dev, 1, TYPICAL) * TYPICAL
        # Otherwise the empty node would replay the logs.
        mail.wait_for(lambda: all(metric(dev, node, "journal_floor_segment") > 1 for node in range(3)), within=180,
                      every=1, what="the purge of the logs")
        data, old = Path(directory) / "data" / "node-2" / "data", dev.node(2)["pid"]
        dev.kill(2)
        # `quorumail dev` restarts the node after two seconds, which may be too short to delete everything.
        shutil.rmtree(data.rename(data.with_name("lost")))
        mail.wait_for(lambda: dev.node(2)["pid"] != old, every=0.01, what="the restart")
        began = time.monotonic()

        def is_refilled() -> bool:
            return metric(dev, 2, "group_may_vote") > PARTITIONS and metric(dev, 2, "journal_disk_bytes") >= gib * GIB

        mail.wait_for(is_refilled, within=600, every=0.2, what="the refill")
        took = time.monotonic() - began
        print(f"refill_rate: {stored / MIB / took:.0f} MiB/s ({stored / GIB:.1f} GiB in {took:.1f} s, "
              f"{metric(dev, 2, 'snapshots_installed_total'):.0f} snapshots)", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--messages", type=int, default=300_000)
    parser.add_argument("--gib", type=float, default=1.5)
    parser.add_argument("--cases", nargs="+", choices=["space", "refill"], default=["space", "refill"])
    arguments = parser.parse_args()
    if "space" in arguments.cases:
        space(arguments.messages)
    if "refill" in arguments.cases:
        refill(arguments.gib)


if __name__ == "__main__":
    main()
