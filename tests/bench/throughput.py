"""The throughput and cost of accepting mail on three nodes, beside Postfix with Dovecot.

    QUORUMAIL_BIN=target/release python3 tests/bench/throughput.py [--nodes 1 3] [--rounds 3] [--seconds 10]
    QUORUMAIL_BIN=target/release python3 tests/bench/throughput.py --quick [--variant NAME=VALUE ...] [--system-calls]

Each system gets lone messages, then 20 and 200 connections. Systems run in alternation, each time in a new directory,
and the table shows medians. Neither side checks senders or throttles clients. CPU time is that of the whole machine,
so nothing else may run."""

import argparse
import os
import re
import resource
import shlex
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from bench import NAMES, PASSWORD, Dev, Dovecot, load, people
from comparison import MESSAGE_SIZE, cluster, postfix_with
from failover import metric, wait_balanced

from mail import wait_for

# By the title of their row.
Figures = dict[str, float]

CONNECTIONS = (20, 200)
RECIPIENTS = ",".join(f"{name}@example.org" for name in NAMES)
# Lone messages per second: each is acknowledged long before the next is sent.
LONE_RATE = 40
LONE = "lone: DATA to 250, p50 ms"
POSTFIX = "Postfix + Dovecot"
# The row, and the multiple of Postfix's figure that three nodes should reach.
GOALS = {"20: accepted/s": 2, "200: accepted/s": 3, "20: delivered/s": 10}
# Metrics that are shown per message, and whether they are divided by the number of replicas.
COUNTERS = {
    "peer_frames_sent_total": ("peer frames/message", False),
    "peer_batches_sent_total": ("peer batches/message", False),
    "journal_syncs_total": ("fdatasyncs/message/replica", True),
    "apply_batches_total": ("index batches/message/replica", True),
}


def server_cpu_seconds() -> float:
    """CPU time of the machine, kernel threads included, without that of the load generators that have exited."""
    user, nice, system, _, _, irq, softirq = map(int, Path("/proc/stat").read_text().split()[1:8])
    generators = resource.getrusage(resource.RUSAGE_CHILDREN)
    busy = (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")
    return busy - generators.ru_utime - generators.ru_stime


def measure(targets: list[str], imap: str, seconds: float, counters: Callable[[], Figures]) -> Figures:
    """Runs all loads. `counters` returns totals that are to be shown per message."""

    def send(connections: int, duration: float, rate: int = 0) -> dict:
        return load("smtp", "--targets", ",".join(targets), "--recipients", RECIPIENTS, "--imap", imap,
                    "--password", PASSWORD, "--size", MESSAGE_SIZE, "--connections", connections,
                    "--seconds", duration, "--rate", rate)

    # Creates the mailboxes, and Postfix's processes.
    send(max(CONNECTIONS), 0.5)
    lone = send(1, seconds / 2, LONE_RATE)
    figures = {LONE: lone["data_p50_ms"], "lone: DATA to 250, p99 ms": lone["data_p99_ms"]}
    for connections in CONNECTIONS:
        before = counters()
        cpu = server_cpu_seconds()
        result = send(connections, seconds)
        cpu = server_cpu_seconds() - cpu
        rows = {
            "accepted/s": result["accepted_per_second"],
            "delivered/s": result["delivered_per_second"],
            "MAIL to 250, p50 ms": result["p50_ms"],
            "MAIL to 250, p99 ms": result["p99_ms"],
            "CPU ms/message": cpu * 1000 / result["accepted"],
        }
        rows |= {title: (total - before[title]) / result["accepted"] for title, total in counters().items()}
        figures |= {f"{connections}: {title}": value for title, value in rows.items()}
    return figures


def has_newest_format(dev: Dev, node: int) -> bool:
    return metric(dev, node, "format_level") == metric(dev, node, "format_level_known")


@contextmanager
def system_calls(pids: list[int], output: Path) -> Iterator[Callable[[], int]]:
    """Yields a function that returns the system calls of these processes so far. Needs root and perf."""
    command = ["perf", "stat", "-e", "raw_syscalls:sys_enter", "-p", ",".join(map(str, pids)), "-I", "50", "-x", ","]

    def total() -> int:
        time.sleep(0.1)
        if perf.poll() is not None:
            raise RuntimeError(f"perf failed: {output.read_text()}")
        return sum(map(int, re.findall(r"^ *[\d.]+,(\d+),", output.read_text(), re.MULTILINE)))

    with output.open("w") as file, subprocess.Popen(command, stderr=file) as perf:
        try:
            yield total
        finally:
            perf.terminate()


def quorumail(nodes: int, variant: str, seconds: float, counts_calls: bool, directory: Path) -> Figures:
    resources = {
        "people.yaml": people(NAMES, password=PASSWORD),
        "cluster.yaml": cluster(nodes, smtp={"dmarc": "None"}),
    }
    with Dev(directory, resources, nodes=nodes, by=["env", *shlex.split(variant)]) as dev:
        if nodes > 1:
            wait_balanced(dev, nodes)
        for node in range(nodes):
            wait_for(partial(has_newest_format, dev, node), within=60, what="the format level to rise")

        def counters() -> Figures:
            return {
                title: sum(metric(dev, node, name) for node in range(nodes)) / (nodes if per_replica else 1)
                for name, (title, per_replica) in COUNTERS.items()
            }

        run = partial(measure, dev.all("smtp"), dev.node(0)["imap"], seconds)
        if not counts_calls:
            return run(counters)
        with system_calls(dev.all("pid"), directory / "perf.csv") as calls:
            return run(lambda: counters() | {"system calls/message": calls()})


def postfix(seconds: float, directory: Path) -> Figures:
    with (
        Dovecot(directory / "dovecot", NAMES, PASSWORD, lmtp=True) as dovecot,
        postfix_with(
            directory / "postfix",
            [],
            default_process_limit=max(CONNECTIONS) + 50,
            virtual_mailbox_domains="example.org",
            virtual_mailbox_maps="static:all",
            virtual_transport=f"lmtp:inet:127.0.0.1:{dovecot.lmtp}",
            lmtp_destination_concurrency_limit=20,
        ) as server,
    ):
        return measure([f"127.0.0.1:{server.port}"], f"127.0.0.1:{dovecot.imap}", seconds, dict)


def show(runs: dict[str, list[Figures]]) -> None:
    medians = {
        name: {title: statistics.median(figures[title] for figures in rounds) for title in rounds[0]}
        for name, rounds in runs.items()
    }
    print(f"\n{os.cpu_count()} cores, {MESSAGE_SIZE // 1024} KiB messages; rows begin with the number of connections\n")
    for number, name in enumerate(medians, 1):
        print(f"({number}) {name}")
    print(f"\n{'':36}" + "".join(f"{f'({number})':>11}" for number in range(1, len(medians) + 1)))
    for title in next(iter(medians.values())):
        values = [figures.get(title) for figures in medians.values()]
        digits = 0 if title.endswith("/s") else 3
        print(f"{title:36}" + "".join(f"{'-':>11}" if value is None else f"{value:11,.{digits}f}" for value in values))
    if peer := medians.pop(POSTFIX, None):
        print()
        for title, goal in GOALS.items():
            ratios = "".join(f"{figures[title] / peer[title]:11.1f}" for figures in medians.values())
            print(f"{title + ', times Postfix':36}{ratios}   goal for 3 nodes: {goal}")
        ratios = "".join(f"{figures[LONE] / peer[LONE]:11.2f}" for figures in medians.values())
        print(f"{'lone: p50, times Postfix':36}{ratios}   goal for 3 nodes: 1 or less")


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--quick", action="store_true", help="without Postfix; about 10 s of load per system")
    options.add_argument("--nodes", type=int, nargs="+", choices=[1, 3], default=[3], help="cluster sizes")
    options.add_argument("--rounds", type=int, help="runs of each system (default: 3, or 1 with --quick)")
    options.add_argument("--seconds", type=float, help="duration of each load (default: 10, or 4 with --quick)")
    options.add_argument("--variant", action="append", default=[], metavar="'NAME=VALUE ...'",
                         help="also measure Quorumail with these environment variables; may be repeated")
    options.add_argument("--system-calls", action="store_true", help="count those of all nodes, which slows them")
    arguments = options.parse_args()
    rounds, seconds = (1, 4) if arguments.quick else (3, 10)
    rounds, seconds = arguments.rounds or rounds, arguments.seconds or seconds
    systems: dict[str, Callable[[Path], Figures]] = {
        f"Quorumail, {nodes} node(s) {variant}".strip(): partial(
            quorumail, nodes, variant, seconds, arguments.system_calls
        )
        for nodes in arguments.nodes
        for variant in ["", *arguments.variant]
    }
    if not arguments.quick:
        systems[POSTFIX] = partial(postfix, seconds)
    runs: dict[str, list[Figures]] = {name: [] for name in systems}
    for _ in range(rounds):
        for name, run in systems.items():
            with tempfile.TemporaryDirectory(prefix="bench-") as directory:
                figures = run(Path(directory))
            runs[name].append(figures)
            rates = " and ".join(f"{figures[f'{connections}: accepted/s']:,.0f}" for connections in CONNECTIONS)
            print(f"{name}: {rates} messages/s", file=sys.stderr)
            # The next system must not pay for deleting this one's files.
            os.sync()
    show(runs)


if __name__ == "__main__":
    main()
