"""The large cluster of docs/scale.md beside one with a tenth of its mailboxes: what grows faster than its job.

    QUORUMAIL_BIN=target/release python3 tests/bench/large.py [--mailboxes 5000 50000] [--connections 100000]
        [--rate 58] [--seconds 30] [--cases idle edit commands pages clients mailing]

Each size runs in a new `quorumail dev` with three nodes. The mailboxes start empty, and have a quota and a retention.

idle      The CPU time and the memory without clients, once the cluster is quiet.
edit      One more Mailbox at the end of the resource file, until every node has it.
commands  The commands that read all accounts, and some that concern one. The median of --rounds runs.
pages     Each console page that an Admin can open without a parameter, and those of console.py. Likewise.
clients   Two IMAP connections in IDLE for each mailbox, or as many as --connections and the limit of open files allow.
          Then --rate messages of 100 KiB a second to random mailboxes, which is the same for both sizes. Then `kill -9`
          of a node, whose clients all reconnect to the others at once, while four senders write to those.
mailing   A post to a list of all mailboxes, which consists of inner lists of 10,000. Every mailbox must get one copy.

CPU time is that of the nodes, of `quorumail dev` and of the command, without the clients. The goals apply to the ratio
of the sizes; a missed one is reported, not raised. After its table, the run fails if the failover made another node
unready or a client was refused. Nothing else may run: on an overloaded machine, nodes become unready anyway."""

import argparse
import json
import random
import re
import resource
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial

from bench import BIN, PASSWORD
from budget import status_mib
from comparison import cluster
from console_pages import PAGES as CONSOLE_PAGES
from console_pages import page_reader, tickets
from failover import SETTLE, Writer, gap, metric, wait_balanced
from idle_clients import REFUSED, IdleClients
from sweep import load
from throughput import has_newest_format
from workday import raise_file_limit

import mail
from console import ADMIN, ALICE, Console, documents, mailbox, manifest, passwords

NODES = 3
TIMEOUT, RECONNECT_TIMEOUT = 1800, 300
MESSAGE_BYTES = 100 << 10
MAX_MEMBERS = 10_000
TICKETS = 100
# Seconds between the messages of each sender during the failover; together they keep the average rate.
SENDER_PAUSE = 0.06
# A cluster has settled when it has applied no command for this long, and has used at most these cores.
SETTLE_SECONDS, SETTLE_CORES = 3, 0.4
# File descriptors that a process needs apart from the idle connections.
SPARE_FILES = 1000
LIST, USER = "all@example.org", "user42@example.org"
# What a figure may depend on: one mailbox, or all of them. The latter may grow by this much more than their number.
ONE, ALL = "one", "all"
GOAL_ONE, GOAL_ALL = 1.5, 1.2
UNREADY = "failover: times that another node became unready"

# {files} is the directory of the resource files, {backups} a backup repository, and {key} its key.
COMMANDS = {
    "mailbox list": ALL,
    "mailbox list -o json": ALL,
    "mailbox unused --for 1s": ALL,
    "mailbox unmanaged": ALL,
    "mailbox keep list": ALL,
    "mailbox deleted": ALL,
    "status": ALL,
    "diagnose": ALL,
    "deliverability": ALL,
    "domain list": ALL,
    "list status": ALL,
    "partition list": ALL,
    "partition rebalance --dry-run": ALL,
    "removal list": ALL,
    "search-index status": ALL,
    "quarantine list": ALL,
    "plan -f {files}": ALL,
    "backup now --to {backups} --key-file {key}": ALL,
    "verify --from {backups} --key-file {key}": ALL,
    f"mailbox list {USER}": ONE,
    f"mailbox show {USER}": ONE,
    f"mailbox access {USER}": ONE,
    f"mailbox shares {USER}": ONE,
    f"diagnose {USER}": ONE,
    "ticket list": ONE,
}
PAGES = [*CONSOLE_PAGES, "/mailboxes/?state=full", f"/lists/{LIST}", "/lists/part0@example.org",
         f"/diagnose/?address={USER}"]
# The pages that search, count or sort all accounts, or read lists that have all as members.
PAGES_OF_ALL = {"/", "/mailboxes/?q=user42", "/mailboxes/?state=full", "/unused/", "/compliance/", "/lists/", "/held/",
                "/lists/part0@example.org", "/diagnose/"}


@dataclass(frozen=True)
class Figure:
    value: float
    # ONE or ALL; None if the figure has no goal.
    scope: str | None = None
    # Of a time in milliseconds: the CPU time that goes with it, in the same unit.
    cpu: float | None = None


Figures = dict[str, Figure]


def cpu_seconds(pids: list[int]) -> float:
    """From the processes' CPU clocks, which are finer than the ticks in /proc. See clock_getcpuclockid(3)."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def user(number: int) -> dict[str, object]:
    spec = {"quota": {"storage": "10Gi"}, "retention": {"trash": "720h"}, "displayName": f"User {number}"}
    return mailbox(f"user{number}@example.org", passwordSecretRef={"name": "people", "key": "hash"}, **spec)


def lists(users: list[str]) -> list[dict[str, object]]:
    def mailing_list(name: str, members: list[str]) -> dict[str, object]:
        spec = {"address": f"{name}@example.org", "posting": "Anyone", "members": [{"address": one} for one in members]}
        return manifest("MailingList", name, spec)

    parts = {f"part{at // MAX_MEMBERS}": users[at:at + MAX_MEMBERS] for at in range(0, len(users), MAX_MEMBERS)}
    return [mailing_list(*each) for each in (parts | {"all": [f"{name}@example.org" for name in parts]}).items()]


@dataclass
class Run:
    """The cluster of one size, and the cases."""

    console: Console
    users: list[str]
    options: argparse.Namespace

    @property
    def nodes(self) -> list[int]:
        return self.console.dev.all("pid")

    @property
    def servers(self) -> list[int]:
        return [*self.nodes, self.console.dev.process.pid]

    def metrics(self, name: str) -> list[float]:
        return [metric(self.console.dev, node, name) for node in range(NODES)]

    def settle(self) -> None:
        """Waits for the background work, such as recording logins. `wait_quiet` would presume a low idle cost."""
        for _ in range(40):
            applied, cpu = self.metrics("group_applied_index"), cpu_seconds(self.servers)
            time.sleep(SETTLE_SECONDS)
            is_calm = cpu_seconds(self.servers) - cpu <= SETTLE_CORES * SETTLE_SECONDS
            if is_calm and self.metrics("group_applied_index") == applied:
                return
        print("  the background work has not finished", flush=True)

    def timed(self, work: Callable[[], object], scope: str, rounds: int = 1) -> Figure:
        def clocks() -> tuple[float, float]:
            children = resource.getrusage(resource.RUSAGE_CHILDREN)
            return time.monotonic(), cpu_seconds(self.servers) + children.ru_utime + children.ru_stime

        samples = []
        for _ in range(rounds):
            before = clocks()
            work()
            samples.append([1000 * (end - start) for start, end in zip(before, clocks(), strict=True)])
        wall, cpu = map(statistics.median, zip(*samples, strict=True))
        return Figure(wall, scope, cpu)

    def command(self, *words: str, stdin: str | None = None) -> str:
        command = [BIN / "quorumail", "--dev", self.console.dev.directory / "data", *words]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=TIMEOUT)
        # These exit with 1 because the domain has no DNS records.
        if done.returncode != 0 and not (words[0] in ("status", "diagnose") and done.stdout):
            raise RuntimeError(f"quorumail {' '.join(words)}: {done.stdout[-1000:]}{done.stderr}")
        return done.stdout

    def idle(self) -> Figures:
        groups = {"the nodes": self.nodes, "quorumail dev": self.servers[NODES:]}
        before = {name: cpu_seconds(pids) for name, pids in groups.items()}
        time.sleep(self.options.seconds)
        percent = {name: 100 * (cpu_seconds(groups[name]) - at) / self.options.seconds for name, at in before.items()}
        return {
            "the nodes, % of a core": Figure(percent["the nodes"], ONE),
            "quorumail dev, % of a core": Figure(percent["quorumail dev"], ALL),
            "a node, MiB": Figure(max(status_mib(pid, "VmRSS") for pid in self.nodes), ALL),
            "quorumail dev, MiB": Figure(status_mib(self.servers[NODES], "VmRSS"), ALL),
        }

    def edit(self) -> Figures:
        dev, count = self.console.dev, self.metrics("directory_mailboxes")[0]
        text = (dev.files / "all.yaml").read_text() + "---\n" + documents([user(len(self.users))])

        def add() -> None:
            dev.write("all.yaml", text)
            mail.wait_for(lambda: min(self.metrics("directory_mailboxes")) > count, TIMEOUT, 0.1, "the new mailbox")

        added = self.timed(add, ALL)
        self.settle()
        peak = Figure(status_mib(dev.process.pid, "VmHWM"), ALL)
        return {"one more Mailbox, ms": added, "quorumail dev, peak MiB": peak}

    def commands(self) -> Figures:
        dev, figures = self.console.dev, {}
        paths = {"files": dev.files, "backups": dev.directory / "backups", "key": dev.directory / "key"}
        self.command("backup", "key", "new", str(paths["key"]))
        for line, scope in COMMANDS.items():
            words = [word.format(**paths) for word in line.split()]
            figures[f"{line}, ms"] = self.timed(partial(self.command, *words), scope, self.options.rounds)
        return figures

    def pages(self) -> Figures:
        session, figures = self.console.login(ADMIN), {}
        routes = re.findall(r">GET</td>\s*<td[^>]*>([^<{]*)</td>", session.get("/access/").text.split('id="routes"')[1])
        with page_reader(session) as read:
            for page in dict.fromkeys(PAGES + routes):
                path = page.format(middle=TICKETS // 2, last=len(self.users) // 50)
                if (status := read(path).status) == 200:
                    scope = ALL if page in PAGES_OF_ALL else ONE
                    figures[f"{page}, ms"] = self.timed(partial(read, path), scope, self.options.rounds)
                elif page in PAGES or status >= 500:
                    raise RuntimeError(f"{path} returned {status}")
                else:
                    print(f"  {path} is left out: it returns {status}", flush=True)
        return figures

    def clients(self) -> Figures:
        count = min(2 * len(self.users), self.options.connections)
        users = [self.users[number % len(self.users)] for number in range(count)]
        memory, cpu = sum(status_mib(pid, "VmRSS") for pid in self.nodes), cpu_seconds(self.nodes)
        with IdleClients(users, self.console.dev.all("imaps")) as clients:
            mail.wait_for(lambda: clients.idle.total() == count, TIMEOUT, 0.5, f"{count} clients in IDLE")
            self.settle()
            grown = sum(status_mib(pid, "VmRSS") for pid in self.nodes) - memory
            figures = {
                "idle connections": Figure(count),
                "a first connection, ms of CPU": Figure(1000 * (cpu_seconds(self.nodes) - cpu) / count, ONE),
                "a connection, KiB": Figure(1024 * grown / count, ONE),
                "the nodes without mail, % of a core": Figure(self.idle()["the nodes, % of a core"].value),
            }
            return figures | self.traffic() | self.failover(clients)

    def traffic(self) -> Figures:
        rate, seconds, cpu = self.options.rate, self.options.seconds, cpu_seconds(self.nodes)
        # One argument holds at most 128 KiB.
        recipients = random.Random(0).sample(self.users, min(len(self.users), 5000))
        sent = load("smtp", "--targets", ",".join(self.console.dev.all("smtp")), "--recipients", ",".join(recipients),
                    "--rate", rate, "--seconds", seconds, "--size", MESSAGE_BYTES)
        return {
            "messages a second": Figure(sent["accepted_per_second"]),
            "a message, ms of CPU": Figure(1000 * (cpu_seconds(self.nodes) - cpu) / sent["accepted"], ONE),
            "a message, p50 ms": Figure(sent["p50_ms"], ONE),
            "a message, p99 ms": Figure(sent["p99_ms"], ONE),
        }

    def failover(self, clients: IdleClients) -> Figures:
        dev, survivors = self.console.dev, self.nodes[1:]
        logs = [dev.directory / "data" / f"node-{node}" / "mailnode.log" for node in range(1, NODES)]

        def unready() -> int:
            return sum(log.read_text(errors="replace").count('"not ready"') for log in logs)

        # As a Service does, once it has noticed.
        lost, *clients.servers = clients.servers
        returning, failures, was_unready = clients.idle[lost], clients.failures.copy(), unready()
        writers = [Writer(one, dev.all("smtp")[1:], first, SENDER_PAUSE) for first, one in enumerate(self.users[:4])]
        for writer in writers:
            writer.start()
        time.sleep(SETTLE)
        at, cpu = time.monotonic(), cpu_seconds(survivors)
        dev.kill(0)
        mail.wait_for(lambda: sum(clients.idle[server] for server in clients.servers) == len(clients.users),
                      RECONNECT_TIMEOUT, 0.1, "all clients in IDLE again")
        seconds, cpu = time.monotonic() - at, cpu_seconds(survivors) - cpu
        time.sleep(SETTLE)
        for writer in writers:
            writer.stop = True
        for writer in writers:
            writer.join()
        return {
            "failover: clients that reconnect": Figure(returning),
            "failover: until all are in IDLE, s": Figure(seconds),
            "failover: for each of them, ms": Figure(1000 * seconds / returning, ONE, 1000 * cpu / returning),
            **{f"failover: attempts {how}": Figure(count - failures[how]) for how, count in clients.failures.items()},
            UNREADY: Figure(unready() - was_unready),
            "failover: longest wait of a sender, ms": Figure(gap(writers, at)),
            "failover: messages not accepted": Figure(sum(writer.failed for writer in writers)),
        }

    def mailing(self) -> Figures:
        def messages() -> dict[str, int]:
            rows = json.loads(self.command("mailbox", "list", "-o", "json"))
            return {row["address"]: row["messages"] for row in rows}

        def post() -> None:
            copies = sum(self.metrics("list_copies_total")) + len(self.users)
            mail.submit(self.console.dev.node(0)["submission"], ALICE, PASSWORD, mail.message(ALICE, LIST, "news"))
            mail.wait_for(lambda: sum(self.metrics("list_copies_total")) >= copies, TIMEOUT, 0.2, "the expansion")
            mail.wait_for(lambda: not any(self.metrics("list_waiting") + self.metrics("queue_recipients")),
                          TIMEOUT, 0.2, "the deliveries")

        before = messages()
        posted = self.timed(post, ALL)
        self.settle()
        after = messages()
        if wrong := [one for one in self.users if after[one] != before[one] + 1]:
            raise RuntimeError(f"{len(wrong)} members, such as {wrong[0]}, did not get exactly one copy")
        return {"a post to all mailboxes, ms": posted}


@contextmanager
def running(directory: str, count: int, options: argparse.Namespace) -> Iterator[tuple[Run, Figure]]:
    """Yields the cluster, and the time that it took to start."""
    # A ready-made hash, because hashing all passwords would take minutes.
    hashed = subprocess.check_output(["openssl", "passwd", "-6", PASSWORD], text=True).strip()
    users = [f"user{number}@example.org" for number in range(count)]
    # Two nodes must have room for all clients.
    tuning = {"maxConnections": {"imap": max(options.connections, 10_000)}}
    resources = [cluster(NODES, partitions=options.partitions, smtp={"dmarc": "None"}, tuning=tuning)]
    resources += [passwords(hash=hashed), *lists(users), *map(user, range(count))]
    console = Console(directory, resources=resources, nodes=NODES)
    try:
        run, begun = Run(console, users, options), time.monotonic()
        console.dev.wait_ready(TIMEOUT)
        start = Figure(1000 * (time.monotonic() - begun), ALL, 1000 * cpu_seconds(run.servers))
        console.__enter__()
        mail.wait_for(lambda: all(has_newest_format(console.dev, node) for node in range(NODES)), 60, 1, "the format")
        run.command("ticket", "import", "-", stdin=tickets(TICKETS, count))
        yield run, start
    finally:
        console.__exit__()


def measure(count: int, options: argparse.Namespace) -> Figures:
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, running(directory, count, options) as (run, start):
        figures = {"start, ms": start}
        for case in options.cases:
            print(f"{count:,} mailboxes: {case} ...", flush=True)
            wait_balanced(run.console.dev, NODES, within=300, share=options.partitions * 3 // (4 * NODES))
            run.settle()
            figures |= {f"{case}: {title}": figure for title, figure in getattr(run, case)().items()}
        return figures


def report(sizes: list[int], small: Figures, large: Figures) -> None:
    def columns(first: float, second: float) -> str:
        return f"{first:11,.1f}{second:11,.1f}" + (f"{second / first:7.1f}" if first > 0 else " " * 7)

    head, goals = f"{sizes[0]:11,}{sizes[1]:11,}{'ratio':>7}", {ONE: GOAL_ONE, ALL: GOAL_ALL * sizes[1] / sizes[0]}
    print(f"\n{'mailboxes':64}{head}{'goal':>6}{'CPU, ms:':>16}{head}")
    for title, first in small.items():
        second, goal = large[title], goals.get(first.scope)
        verdict = f"{goal:6.3g}{' missed' if second.value > goal * first.value else ''}" if goal else ""
        cpu = "" if first.cpu is None else columns(first.cpu, second.cpu)
        print(f"{title:64}{columns(first.value, second.value)}{verdict:22}{cpu}".rstrip())


def main() -> None:
    cases = ["idle", "edit", "commands", "pages", "clients", "mailing"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mailboxes", type=int, nargs=2, default=[5000, 50_000], help="the two sizes")
    parser.add_argument("--partitions", type=int, default=16)
    parser.add_argument("--connections", type=int, default=100_000, help="most idle connections")
    parser.add_argument("--rate", type=float, default=58, help="messages a second")
    parser.add_argument("--seconds", type=float, default=30, help="duration of the idle periods and of the traffic")
    parser.add_argument("--rounds", type=int, default=3, help="runs of each command and page")
    parser.add_argument("--cases", nargs="+", choices=cases, default=cases)
    options = parser.parse_args()
    if min(options.mailboxes) < 100 or min(options.connections, options.rate, options.seconds, options.rounds) <= 0:
        parser.error("a size needs at least 100 mailboxes, and all other numbers must be positive")
    raise_file_limit()
    options.connections = min(options.connections, resource.getrlimit(resource.RLIMIT_NOFILE)[0] - SPARE_FILES)
    results = [measure(count, options) for count in options.mailboxes]
    report(options.mailboxes, *results)
    faults = [f"clients: {UNREADY}", f"clients: failover: attempts {REFUSED}"]
    if "clients" in options.cases and any(figures[title].value for figures in results for title in faults):
        raise SystemExit("the failover made another node unready, or a client was refused")


if __name__ == "__main__":
    main()
