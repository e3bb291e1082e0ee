"""How the CPU time of JMAP's Email/set grows with the number of emails that are moved or destroyed, on three nodes.

    QUORUMAIL_BIN=target/release python3 tests/bench/email_set.py [--emails 500 5000] [--rounds 3]

Each round fills a new mailbox, moves all its emails to the archive, and destroys them, newest first and in calls of
`maxObjectsInSet`. A call leaves the update of the email index to the next one, or to the background, so the time until
the last reply makes a single call look cheaper than it is. The goal applies to the time until every node's index is
current. Only the CPU time of the mailnodes counts."""

import argparse
import ctypes
import statistics
import tempfile
import time
from collections import defaultdict
from typing import Any

from bench import PASSWORD, Dev, people
from comparison import show
from failover import wait_balanced
from throughput import has_newest_format

import jmap
from mail import wait_for
from webmail_samples import append_many

NODES = 3
# The most that the CPU time per email may grow from the smallest size to the largest.
MAX_GROWTH = 1.2


def cpu_ms(dev: Dev) -> float:
    """From the processes' clocks, because /proc counts only hundredths of a second."""
    total, clock = 0.0, ctypes.c_int()
    for pid in dev.all("pid"):
        if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
            raise OSError(error, f"process {pid} has no CPU clock")
        total += time.clock_gettime(clock.value) * 1000
    return total


def call(client: jmap.Client, name: str, **arguments: object) -> Any:
    """Without the webmail's capability, which allows provisional answers."""
    [(answered, result)] = client.request((name, arguments), using=[jmap.CORE, jmap.MAIL])
    assert answered == name, result
    return result


def measure(dev: Dev, user: str, emails: int) -> dict[str, float]:
    """CPU milliseconds, by the title of their row."""
    append_many(dev.node(0)["imaps"], user, "INBOX", emails, PASSWORD)
    clients = [jmap.connect(dev, user, PASSWORD, node) for node in range(NODES)]
    client, figures, ids = clients[0], {}, []
    archive = client.mailboxes()["archive"]["id"]

    def wait_indexed(expected: int, **condition: str) -> None:
        for each in clients:
            found = call(each, "Email/query", filter=condition or None, limit=1, calculateTotal=True)
            assert found["total"] == expected, found

    wait_indexed(emails)
    while len(ids) < emails:
        ids += call(client, "Email/query", position=len(ids), limit=emails)["ids"]
    step = client.session["capabilities"][jmap.CORE]["maxObjectsInSet"]
    batches = [ids[first:first + step] for first in range(0, emails, step)]
    moves = [{"update": {email: {"mailboxIds": {archive: True}} for email in batch}} for batch in batches]
    for name, calls, left in [("move", moves, emails), ("destroy", [{"destroy": batch} for batch in batches], 0)]:
        start = cpu_ms(dev)
        for arguments in calls:
            result = call(client, "Email/set", **arguments)
            assert not result["notUpdated"] and not result["notDestroyed"], result
        figures[f"{name}, until the last reply"] = cpu_ms(dev) - start
        wait_indexed(left, inMailbox=archive)
        figures[name] = cpu_ms(dev) - start
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--emails", type=int, nargs=2, default=[500, 5000], help="the two sizes")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each size; the median is reported")
    options = parser.parse_args()
    small, large = sizes = sorted(options.emails)
    if min(small, options.rounds) < 1 or small == large:
        parser.error("all numbers must be positive, and the sizes must differ")
    names = [f"user{number}" for number in range(len(sizes) * options.rounds)]
    runs: dict[str, dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as directory,
        Dev(directory, {"people.yaml": people(names, password=PASSWORD)}, nodes=NODES) as dev,
    ):
        wait_balanced(dev, NODES)
        wait_for(lambda: all(has_newest_format(dev, node) for node in range(NODES)), within=60, what="the format level")
        for name, emails in zip(names, sizes * options.rounds, strict=True):
            for title, value in measure(dev, f"{name}@example.org", emails).items():
                runs[title][emails].append(value)
    for title, values in runs.items():
        first, second = (show(f"{title}: {size:,} emails, CPU ms", statistics.median(values[size])) for size in sizes)
        show("  ratio", second / first, MAX_GROWTH * large / small if title in ("move", "destroy") else None)


if __name__ == "__main__":
    main()
