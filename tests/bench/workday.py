"""A working day at a fixed rate: a cluster beside Postfix with Dovecot.

    QUORUMAIL_BIN=target/release python3 tests/bench/workday.py [--minutes 5] [--users 2000] [--alone]
    QUORUMAIL_BIN=target/release python3 tests/bench/workday.py --nodes 3 7 --partitions 16 256
    QUORUMAIL_BIN=target/release python3 tests/bench/workday.py --minutes 120 --peer-minutes 2
    QUORUMAIL_BIN=target/release python3 tests/bench/workday.py --system-curves --cold-logins

Both systems get the same random schedule. Each action opens its own connections, and its time runs from when it was
due, so a stall counts for every action that it delays. A run fails if an action fails, or if an INBOX does not have as
many messages as were acknowledged. CPU time is that of the whole machine without the clients, so nothing else may run.
"MiB" is the proportional set size of all processes of a system; "allocated" and "resident" are the sums of what the
mailnodes export. An hour needs up to 20 GiB of disk.

The clients ask for X25519, or for P-256 where Python cannot select that, whichever curve the system prefers. Before the
clock starts, every user logs in at every address, which fills the login caches, and then once more. Both kinds of login
are reported apart from the day, with their handshakes and the background work that follows them. A mailnode caches the
result of a password check; Dovecot caches the stored hash, and still hashes the password for each login. The last
command above turns the choice of the curve and the early logins off, to show how much of a ratio is due to them."""

import argparse
import itertools
import math
import os
import random
import re
import resource
import socket
import tempfile
import threading
import time
import urllib.request
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from bench import PASSWORD, Dev, Dovecot
from comparison import cluster, postfix_with, self_signed, show
from failover import wait_balanced
from memory import resources
from throughput import has_newest_format, server_cpu_seconds
from workday_clients import CURVE, Clients, Server

from mail import wait_for

# Starts a system in a directory, with mailboxes of these names.
System = Callable[[Path, list[str]], AbstractContextManager[Server]]

NODES, PARTITIONS = 3, 16
PEER = "Postfix + Dovecot"
# Actions per user and hour.
RATES = {"receive": 18, "send": 3.6, "sync": 18, "search": 1.8}
IDLE_SHARE = 0.25
MAX_CONCURRENT_ACTIONS = 100
# Servers that each use no more cores than this have finished their background work. An idle node with 256 partitions
# takes about half of it.
QUIET_CORES = 0.05
# A run is reported in periods, to show what grows.
MIN_PERIODS, MAX_PERIOD_SECONDS = 6, 600
# The mailnodes' metrics of memory, by the title of their column.
MEMORY_METRICS = {"allocated": "quorumail_memory_allocated_bytes", "resident": "process_resident_memory_bytes"}
# Dovecot's settings for large sites: long-lived processes, and cached logins.
DOVECOT = """
default_process_limit = {limit}
default_client_limit = {clients}
auth_cache_size = 10M
auth_cache_ttl = 12 hours
service imap-login {{
 service_count = 0
 process_min_avail = 2
 process_limit = 2
 vsz_limit = 1G
}}
service imap {{
 service_count = 1024
 process_limit = {limit}
}}
service auth {{
 unix_listener postfix-auth {{
  user = postfix
 }}
}}
namespace inbox {{
 mailbox Sent {{
  auto = create
 }}
}}
"""


@dataclass(frozen=True)
class Sample:
    # Seconds since the start of the day.
    at: float
    cpu_seconds: float
    mib: float
    # MiB by the keys of MEMORY_METRICS, without those that are not exported.
    exported: dict[str, float]


@dataclass(frozen=True)
class Day:
    samples: list[Sample]
    # By action: when each was due, and the seconds that it took.
    times: dict[str, list[tuple[float, float]]]


@contextmanager
def running_cluster(
    directory: Path, names: list[str], nodes: int = NODES, partitions: int = PARTITIONS, by: Sequence[str] = ()
) -> Iterator[Dev]:
    files = resources(len(names)) | {"cluster.yaml": cluster(nodes, partitions=partitions, smtp={"dmarc": "None"})}
    dev = Dev(directory, files, nodes=nodes, by=by)
    try:
        dev.wait_ready(within=900)
        wait_balanced(dev, nodes, within=300, share=partitions * 3 // (4 * nodes))
        wait_for(lambda: all(has_newest_format(dev, node) for node in range(nodes)), within=60, what="the format level")
        yield dev
    finally:
        dev.stop()


def server_of(dev: Dev) -> Server:
    return Server(*map(dev.all, ["smtp", "submission", "imaps", "pid", "http"]))


@contextmanager
def quorumail(directory: Path, names: list[str], nodes: int = NODES, partitions: int = PARTITIONS) -> Iterator[Server]:
    with running_cluster(directory, names, nodes, partitions) as dev:
        yield server_of(dev)


@contextmanager
def postfix_and_dovecot(directory: Path, names: list[str], settings: str = "") -> Iterator[Server]:
    """`settings` are further lines for Dovecot."""
    certificate, key = self_signed(directory)
    dovecot = Dovecot(directory / "dovecot", names, PASSWORD, lmtp=True, certificate=(certificate, key))
    limit = int(len(names) * IDLE_SHARE) + 2 * MAX_CONCURRENT_ACTIONS
    dovecot.config.write_text(dovecot.config.read_text() + DOVECOT.format(limit=limit, clients=4 * limit) + settings)
    postfix = postfix_with(
        directory / "postfix",
        [],
        smtpd_tls_security_level="encrypt",
        smtpd_tls_chain_files=f"{key}, {certificate}",
        smtpd_sasl_auth_enable="yes",
        smtpd_sasl_type="dovecot",
        smtpd_sasl_path=dovecot.base / "run/postfix-auth",
        virtual_mailbox_domains="example.org",
        virtual_mailbox_maps="static:all",
        virtual_transport=f"lmtp:inet:127.0.0.1:{dovecot.lmtp}",
    )
    with dovecot, postfix:
        smtp = [f"127.0.0.1:{postfix.port}"]
        pids = [int((path / "master.pid").read_text()) for path in (dovecot.base / "run", postfix.spool / "pid")]
        yield Server(smtp, smtp, [f"127.0.0.1:{dovecot.imaps}"], pids)


def descendants(roots: list[int]) -> list[int]:
    """These processes and all that descend from them."""
    children = defaultdict(list)
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            children[int(stat.read_text().rpartition(")")[2].split()[1])].append(int(stat.parent.name))
    found, pending = [], list(roots)
    while pending:
        found.append(pending.pop())
        pending += children[found[-1]]
    return found


def memory_mib(roots: list[int]) -> float:
    """The proportional set size of these processes and their descendants, which counts a shared page once."""
    kib = 0
    for pid in descendants(roots):
        with suppress(FileNotFoundError, ProcessLookupError):
            kib += int(Path(f"/proc/{pid}/smaps_rollup").read_text().partition("\nPss:")[2].split()[0])
    return kib / 1024


def cpu_seconds(roots: list[int]) -> float:
    """The CPU time of these processes and their descendants, also of those that have ended."""
    ticks = 0
    for pid in descendants(roots):
        with suppress(FileNotFoundError, ProcessLookupError):
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]))
    return ticks / os.sysconf("SC_CLK_TCK")


def wait_quiet(roots: list[int], seconds: int = 3, timeout: int = 150) -> None:
    """Waits until these processes have been nearly idle for `seconds`."""
    for _ in range(timeout // seconds):
        before = cpu_seconds(roots)
        time.sleep(seconds)
        if cpu_seconds(roots) - before <= QUIET_CORES * len(roots) * seconds:
            return
    print(f"  the background work has not finished after {timeout} s", flush=True)


def exported_mib(server: Server, metrics: dict[str, str]) -> dict[str, float]:
    """By title, the sum over all nodes of each metric. Those that no node has are left out."""
    sums: dict[str, float] = defaultdict(float)
    for address in server.http:
        with urllib.request.urlopen(f"http://{address}/metrics", timeout=30) as response:
            text = response.read().decode()
        for title, name in metrics.items():
            for value in re.findall(rf"^{name} (\S+)$", text, re.MULTILINE):
                sums[title] += float(value) / 2**20
    return dict(sums)


def sample(server: Server, start: float, at: float) -> Sample:
    time.sleep(max(0, at - time.monotonic()))
    used = server_cpu_seconds() - time.process_time()
    return Sample(at - start, used, memory_mib(server.pids), exported_mib(server, MEMORY_METRICS))


def cores(first: Sample, last: Sample) -> float:
    return (last.cpu_seconds - first.cpu_seconds) / (last.at - first.at)


def check_inboxes(clients: Clients) -> None:
    expected = Counter(clients.recipients) + Counter(clients.stored)

    def check(user: str) -> None:
        wait_for(lambda: clients.count(user) == expected[user], within=60, what=f"{expected[user]} messages for {user}")

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(check, clients.users))


@contextmanager
def idling(clients: Clients, users: list[str]) -> Iterator[None]:
    stop, sessions = threading.Event(), list(map(clients.imap, users))
    with ThreadPoolExecutor(len(users)) as pool:
        tasks = [pool.submit(clients.idle, session, stop) for session in sessions]
        try:
            time.sleep(5)
            yield
            for task in filter(lambda task: task.done(), tasks):
                task.result()
        finally:
            stop.set()
            for session in sessions:
                with suppress(OSError):
                    session.sock.shutdown(socket.SHUT_RDWR)


def percentile_ms(seconds: list[float], share: float) -> float:
    ordered = sorted(seconds) or [math.nan]
    return ordered[math.ceil(share * len(ordered)) - 1] * 1000


def percentiles(seconds: list[float]) -> str:
    return "/".join(f"{percentile_ms(seconds, share):.0f}" for share in (0.5, 0.99, 1))


def log_in_all(clients: Clients, title: str, addresses: list[str]) -> str:
    """Logs every user in at each address, one at a time. Returns a line with the times and the servers' CPU time."""
    seconds, cpu_before = [], server_cpu_seconds() - time.process_time()
    for user, address in itertools.product(clients.users, addresses):
        start = time.monotonic()
        with clients.imap(user, address):
            seconds.append(time.monotonic() - start)
    # A mailnode records a first login in the background. That is a cost of the login, not of the day.
    wait_quiet(clients.server.pids)
    cpu_ms = (server_cpu_seconds() - time.process_time() - cpu_before) * 1000 / len(seconds)
    return f"{title:15}{percentiles(seconds):>15}{cpu_ms:15.1f} ms of CPU each"


def report(times: dict[str, list[tuple[float, float]]], ends: list[float], samples: list[Sample]) -> None:
    head = f"{'p50/p99/max ms':15}" + "".join(f"{name:>15}" for name in times) + f"{'% of a core':>13}{'MiB':>7}"
    print(head + "".join(f"{title:>11}" for title in samples[0].exported))
    periods = len(samples) - 1
    for first, last in [*((period, period + 1) for period in range(periods)), (0, periods)]:
        line = f"{f'{samples[first].at:.0f} to {samples[last].at:.0f} s':15}"
        for pairs in times.values():
            line += f"{percentiles([taken for due, taken in pairs if ends[first] <= due < ends[last]]):>15}"
        later = samples[first + 1:last + 1]
        line += f"{cores(samples[first], samples[last]) * 100:13.1f}{max(each.mib for each in later):7,.0f}"
        print(line + "".join(f"{max(each.exported[title] for each in later):11,.0f}" for title in samples[0].exported))
    print(f"{'actions':15}" + "".join(f"{len(pairs):15,}" for pairs in times.values()), flush=True)


def prepare(clients: Clients, warm_logins: bool, has_mail: bool) -> list[str]:
    """Gives every user a new message. Returns the lines that report the logins."""
    logins = {"first login": clients.server.imaps, "later login": clients.server.imaps[:1]} if warm_logins else {}
    lines = [log_in_all(clients, title, addresses) for title, addresses in logins.items()]
    with ThreadPoolExecutor(8) as pool:
        if has_mail:
            list(pool.map(clients.skip_stored, clients.users))
        list(pool.map(lambda user: clients.receive(random.Random(user), user, 0), clients.users))
    check_inboxes(clients)
    return lines


def measure(clients: Clients, seconds: float, warm_logins: bool = True, has_mail: bool = False) -> Day:
    server, users, rng = clients.server, clients.users, random.Random(1)
    logins = prepare(clients, warm_logins, has_mail)
    times = {name: [] for name in RATES} | {"push": clients.pushed}
    failures: list[Exception] = []

    def act(name: str, seed: float, user: str, due: float) -> None:
        try:
            getattr(clients, name)(random.Random(seed), user, due)
            times[name].append((due, time.monotonic() - due))
        except Exception as error:
            failures.append(error)

    idle = users[:math.ceil(len(users) * IDLE_SHARE)]
    with idling(clients, idle), ThreadPoolExecutor(MAX_CONCURRENT_ACTIONS) as pool:
        due, samples = time.monotonic(), []
        periods = max(MIN_PERIODS, math.ceil(seconds / MAX_PERIOD_SECONDS))
        ends = [due + seconds * period / periods for period in range(periods + 1)]
        while len(samples) < len(ends) and not failures:
            due += rng.expovariate(sum(RATES.values()) * len(users) / 3600)
            samples += [pool.submit(sample, server, ends[0], end) for end in ends[len(samples):] if end <= due]
            time.sleep(max(0, due - time.monotonic()))
            [name] = rng.choices(list(RATES), RATES.values())
            pool.submit(act, name, rng.random(), rng.choice(users), due)
        pool.shutdown()
        if failures:
            raise ExceptionGroup("actions failed", failures)
        counts = Counter(clients.recipients[len(users):])
        wait_for(lambda: len(clients.pushed) == sum(counts[user] for user in idle), within=60, what="the idle clients")
    taken = [each.result() for each in samples]
    report(times, ends, taken)
    for line in logins:
        print(line, flush=True)
    check_inboxes(clients)
    return Day(taken, times)


def summarise(runs: dict[tuple[int, int], list[Sample]], peer: list[Sample] | None) -> None:
    """`runs` are by nodes and partitions. The goals apply to three nodes."""
    for (nodes, partitions), samples in runs.items():
        print(f"\n{nodes} nodes, {partitions} partitions")
        is_default = (nodes, partitions) == (NODES, PARTITIONS)
        used = show("  cores", cores(samples[0], samples[-1]))
        if partitions != PARTITIONS and (fewer := runs.get((nodes, PARTITIONS))):
            goal = 1.3 if (nodes, partitions) == (NODES, 256) else None
            show(f"  CPU, times that with {PARTITIONS} partitions", used / cores(fewer[0], fewer[-1]), goal)
        middle, last = samples[len(samples) // 2], samples[-1]
        if peer:
            show(f"  CPU, times {PEER}", used / cores(peer[0], peer[-1]), 0.6 if is_default else None)
            for each in (middle, last):
                title = f"  memory after {each.at / 60:.3g} min, times theirs after {peer[-1].at / 60:.3g} min"
                show(title, each.mib / peer[-1].mib, 1 if is_default else None)
        show(f"  memory after {last.at / 60:.3g} min, times that after {middle.at / 60:.3g} min", last.mib / middle.mib)


def raise_file_limit() -> None:
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--minutes", type=float, default=5, help="duration for each system")
    options.add_argument("--peer-minutes", type=float, help="another duration for Postfix and Dovecot")
    options.add_argument("--users", type=int, default=2000, help="mailboxes; the load is proportional")
    options.add_argument("--nodes", type=int, nargs="+", default=[NODES], help="cluster sizes")
    options.add_argument("--partitions", type=int, nargs="+", default=[PARTITIONS], help="each runs with each size")
    options.add_argument("--alone", action="store_true", help="leave Postfix and Dovecot out")
    options.add_argument("--system-curves", action="store_true", help="use the TLS curves that the system prefers")
    options.add_argument("--cold-logins", action="store_true", help="do not fill the login caches first")
    arguments = options.parse_args()
    peer_minutes = arguments.minutes if arguments.peer_minutes is None else arguments.peer_minutes
    if min(arguments.users, arguments.minutes, peer_minutes, *arguments.nodes, *arguments.partitions) <= 0:
        options.error("all numbers must be positive")
    raise_file_limit()
    names = [f"user{number}" for number in range(arguments.users)]
    curve = None if arguments.system_curves else CURVE
    print(f"TLS curve: {curve or 'as the system prefers'}", flush=True)

    def run(title: str, start: System, minutes: float) -> list[Sample]:
        print(f"\n{title}", flush=True)
        with tempfile.TemporaryDirectory(prefix="bench-") as directory, start(Path(directory), names) as server:
            clients = Clients(server, [f"{name}@example.org" for name in names], curve)
            day = measure(clients, minutes * 60, warm_logins=not arguments.cold_logins)
        os.sync()
        return day.samples

    runs = {}
    for nodes, partitions in itertools.product(arguments.nodes, arguments.partitions):
        start = partial(quorumail, nodes=nodes, partitions=partitions)
        runs[nodes, partitions] = run(f"Quorumail, {nodes} nodes, {partitions} partitions", start, arguments.minutes)
    summarise(runs, None if arguments.alone else run(PEER, postfix_and_dovecot, peer_minutes))


if __name__ == "__main__":
    main()
