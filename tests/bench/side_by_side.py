"""This build's mailnode beside another one: CPU time, context switches and rates under the same loads.

    QUORUMAIL_BIN=target/release python3 tests/bench/side_by_side.py [--outgoing] [OTHER_MAILNODE]

By default the other is the last release, which the first run builds with today's `release` profile.

Two clusters of three nodes take turns of a few seconds. On a virtual machine, longer runs that follow each other differ
by 20% and more, which hides small differences. Only the mailnodes' CPU time and context switches count.

The working day has the actions and the rate of workday.py, spread over fewer users. Lone messages come one after the
other over one connection. With `--outgoing`, each mailbox forwards its mail through a relay, a turn ends when that has
all of it, and there is no working day.
"""

import argparse
import contextlib
import json
import random
import re
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench import NAMES, PASSWORD, Dev, load, people
from comparison import MESSAGE_SIZE, cluster, show
from failover import wait_balanced
from large import cpu_seconds
from signed import HOST, Sink
from throughput import CONNECTIONS, RECIPIENTS, has_newest_format
from workday import IDLE_SHARE, MAX_CONCURRENT_ACTIONS, RATES, idling, prepare, server_of
from workday_clients import Clients

from dev import BIN
from mail import wait_for
from release import RELEASES

NODES = 3
DAY_NAMES = [f"person{number}" for number in range(200)]
# Those of 2,000 users.
ACTIONS_PER_SECOND = sum(RATES.values()) * 2000 / 3600
DAY, LONE = "working day", "lone messages"
GOAL_DAY_CPU, GOAL_LONE_SWITCHES = 0.75, 25


@dataclass(frozen=True)
class System:
    dev: Dev
    clients: Clients
    sink: Sink | None


@dataclass
class Totals:
    # Messages, or actions of the working day.
    count: int = 0
    seconds: float = 0
    cpu_seconds: float = 0
    switches: int = 0


# Runs one turn, whose number and seconds it is given, and returns the count.
Load = Callable[[System, int, float], int]


@contextlib.contextmanager
def running(mailnode: Path, sink: Sink | None) -> Iterator[System]:
    accounts, smtp = people([*NAMES, *DAY_NAMES], password=PASSWORD), {"dmarc": "None"}
    if sink:
        forwarding = json.dumps({"to": ["someone@far.test"], "keepCopy": False})
        accounts = accounts.replace('"passwordSecretRef"', f'"forwarding": {forwarding}, "passwordSecretRef"')
    relay = {"relay": {"host": HOST, "port": sink.port}} if sink else {}
    resources = {"people.yaml": accounts, "cluster.yaml": cluster(NODES, smtp=smtp | relay)}
    launcher = ["sh", "-c", 'exec "$@" --mailnode "$0"', str(mailnode.resolve())]
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as path,
        Dev(Path(path), resources, nodes=NODES, by=launcher) as dev,
    ):
        wait_balanced(dev, NODES)
        for node in range(NODES):
            wait_for(partial(has_newest_format, dev, node), within=60, what="the format level to rise")
        yield System(dev, Clients(server_of(dev), [f"{name}@example.org" for name in DAY_NAMES]), sink)


def context_switches(pids: list[int]) -> dict[Path, int]:
    """By thread."""
    counts = {}
    for status in (status for pid in pids for status in Path(f"/proc/{pid}/task").glob("*/status")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            counts[status] = sum(map(int, re.findall(r"ctxt_switches:\s*(\d+)", status.read_text())))
    return counts


def working_day(system: System, turn: int, seconds: float) -> int:
    rng, clients, actions = random.Random(turn), system.clients, []
    due = start = time.monotonic()
    with ThreadPoolExecutor(MAX_CONCURRENT_ACTIONS) as pool:
        while (due := due + rng.expovariate(ACTIONS_PER_SECOND)) < start + seconds:
            time.sleep(max(0, due - time.monotonic()))
            action = getattr(clients, *rng.choices(list(RATES), list(RATES.values())))
            actions.append(pool.submit(action, random.Random(rng.random()), rng.choice(clients.users), due))
    return len([action.result() for action in actions])


def flood(connections: int, system: System, _turn: int, seconds: float) -> int:
    result = load("smtp", "--targets", ",".join(system.dev.all("smtp")), "--recipients", RECIPIENTS,
                  "--size", MESSAGE_SIZE, "--connections", connections, "--seconds", seconds, "--rate", 0)
    if system.sink:
        for _ in range(result["accepted"]):
            system.sink.arrivals.get(timeout=60)
    return result["accepted"]


def compare(title: str, run: Load, systems: list[System], turns: int, seconds: float) -> None:
    ours, theirs = totals = Totals(), Totals()
    for turn in range(turns):
        for system, total in zip(systems, totals, strict=True):
            pids = system.dev.all("pid")
            switches, cpu, began = context_switches(pids), cpu_seconds(pids), time.monotonic()
            total.count += run(system, turn, seconds)
            total.seconds += time.monotonic() - began
            # Followers apply, and idling clients fetch, after the acknowledgement.
            time.sleep(0.2)
            total.cpu_seconds += cpu_seconds(pids) - cpu
            total.switches += sum(count - switches.get(thread, 0) for thread, count in context_switches(pids).items())
    print(f"\n{title}", flush=True)
    for name, total in {"this build": ours, "the other": theirs}.items():
        print(f"  {name:12}{1000 * total.cpu_seconds / total.count:8.2f} ms of CPU and "
              f"{total.switches / total.count:6.1f} switches each, {total.count / total.seconds:6,.0f} a second")
    cpu_ratio = ours.cpu_seconds / ours.count / (theirs.cpu_seconds / theirs.count)
    show("  CPU, times the other's", cpu_ratio, GOAL_DAY_CPU if title == DAY else None)
    if title == LONE:
        show("  context switches", ours.switches / ours.count, GOAL_LONE_SWITCHES)
    elif title != DAY:
        time_ratio = ours.seconds / ours.count / (theirs.seconds / theirs.count)
        show("  time for a message, times the other's", time_ratio, 1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("other", type=Path, nargs="?", help="the mailnode to compare with")
    parser.add_argument("--rounds", type=int, default=7, help="turns of each flood; the working day has twice as many")
    parser.add_argument("--seconds", type=float, default=2, help="duration of a turn")
    parser.add_argument("--outgoing", action="store_true", help="measure deliveries to another server")
    options = parser.parse_args()
    programs = (BIN / "mailnode", options.other or RELEASES[-1].optimised_mailnode())
    with contextlib.ExitStack() as stack:
        sinks = [stack.enter_context(Sink()) if options.outgoing else None for _ in programs]
        systems = [stack.enter_context(running(*each)) for each in zip(programs, sinks, strict=True)]
        if not options.outgoing:
            with contextlib.ExitStack() as sessions:
                for clients in (system.clients for system in systems):
                    prepare(clients, warm_logins=True, has_mail=False)
                    sessions.enter_context(idling(clients, clients.users[:int(len(DAY_NAMES) * IDLE_SHARE)]))
                compare(DAY, working_day, systems, 2 * options.rounds, options.seconds)
        for system in systems:
            # Creates the mailboxes.
            flood(max(CONNECTIONS), system, 0, 1)
        for connections in (1, *CONNECTIONS):
            title = LONE if connections == 1 else f"{connections} connections"
            compare(title, partial(flood, connections), systems, options.rounds, options.seconds)


if __name__ == "__main__":
    main()
