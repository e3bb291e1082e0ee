"""CPU per message of this build's mailnode, relative to another mailnode, such as that of a release.

    QUORUMAIL_BIN=target/release python3 tests/bench/side_by_side.py [OTHER_MAILNODE]

By default the other is version 0.3.0, which the first run builds with today's `release` profile.

Two clusters of three nodes get the same load at the same time. On a virtual machine, runs that follow each other
differ by 20% and more, which hides small differences. Only the CPU time of the mailnodes counts.
"""

import argparse
import contextlib
import statistics
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from bench import NAMES, PASSWORD, Dev, load, people
from comparison import MESSAGE_SIZE, cluster, show
from failover import wait_balanced
from idle import cpu
from throughput import CONNECTIONS, RECIPIENTS, has_newest_format

from dev import BIN
from mail import wait_for
from release import RELEASES

NODES = 3
BASELINE = next(release for release in RELEASES if release.version == "0.3.0")
# By the number of connections: the CPU per message, relative to the baseline.
GOALS = {20: 0.65}


@contextlib.contextmanager
def running(mailnode: Path) -> Iterator[Dev]:
    resources = {
        "people.yaml": people(NAMES, password=PASSWORD),
        "cluster.yaml": cluster(NODES, smtp={"dmarc": "None"}),
    }
    launcher = ["sh", "-c", 'exec "$@" --mailnode "$0"', str(mailnode.resolve())]
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as path,
        Dev(Path(path), resources, nodes=NODES, by=launcher) as dev,
    ):
        wait_balanced(dev, NODES)
        for node in range(NODES):
            wait_for(partial(has_newest_format, dev, node), within=60, what="the format level to rise")
        yield dev


def cpu_ms_per_message(connections: int, seconds: float, dev: Dev) -> float:
    def used() -> float:
        return sum(cpu(dev.node(node)["pid"]) for node in range(NODES))

    before = used()
    result = load("smtp", "--targets", ",".join(dev.all("smtp")), "--recipients", RECIPIENTS,
                  "--imap", dev.node(0)["imap"], "--password", PASSWORD, "--size", MESSAGE_SIZE,
                  "--connections", connections, "--seconds", seconds, "--rate", 0)
    return (used() - before) * 1000 / result["accepted"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("other", type=Path, nargs="?", help="the mailnode to compare with")
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=float, default=4)
    options = parser.parse_args()
    mailnode = options.other or BASELINE.optimised_mailnode()
    with running(BIN / "mailnode") as own, running(mailnode) as other, ThreadPoolExecutor() as pool:

        def ratio(connections: int, seconds: float) -> float:
            ours, theirs = pool.map(partial(cpu_ms_per_message, connections, seconds), (own, other))
            return ours / theirs

        # Creates the mailboxes.
        ratio(max(CONNECTIONS), 1)
        for connections in CONNECTIONS:
            ratios = [ratio(connections, options.seconds) for _ in range(options.rounds)]
            print(f"{connections:3} connections: {statistics.median(ratios):.3f} times the other's CPU per message "
                  f"({min(ratios):.3f} to {max(ratios):.3f})", flush=True)
            if not options.other and connections in GOALS:
                show(f"    relative to version {BASELINE}", statistics.median(ratios), GOALS[connections])


if __name__ == "__main__":
    main()
