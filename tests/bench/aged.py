"""A cluster with years of stored mail, and one with ten times as much, beside Postfix with Dovecot.

    QUORUMAIL_BIN=target/release python3 tests/bench/aged.py [--messages 300000 3000000] [--keep DIR] [--alone]
    QUORUMAIL_BIN=target/release python3 tests/bench/aged.py --messages 30000 300000 --cases day restart

aged_mail.py fills 2,000 mailboxes without a memory limit, and the nodes finish their background work. Each case then
starts three nodes on that data, with an empty page cache. All sizes get the same new mail, and the cases run in order:

backup   A first backup into a directory, and a full verification. Then rounds of new mail, a backup, a routine
         verification and the restore of a mailbox that is equally large at every size. The medians are shown.
day      The working day of workday.py. Dovecot has no full-text index, so its searches read the whole INBOX.
restart  Rounds of new mail and `kill -9` of a node. The time runs from the start of its process until it is ready.
return   A node misses mail in every partition, and then more than the retained log, so that it needs snapshots.

Before the cases, a copy of one node's index is compacted, and its bytes are shown by kind of key (the store's
key_tags.rs). The share of mail that is indexed ahead depends on the messages per mailbox, so
`--messages 30000 --users 20 --cases` gives about the same table as 3,000,000 messages do.

One cgroup limits the three nodes and `quorumail dev` together, with their page cache; the CLI's other commands are
outside it. Postfix and Dovecot get the same mail and the same limit, for the day only, unless the disk is too small.
The cgroup and emptying the cache need root. Without a cgroup the run goes on, and its figures are marked as unlimited.

--keep leaves the filled directories in DIR, where later runs find them. A run works on a copy if the disk has room for
one. Otherwise it says so and works in place, which leaves its new mail there. Dovecot runs as another user, so DIR and
its parents become searchable for all."""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from aged_mail import Generator, mailbox_sizes
from backup import timed
from bench import Dev, load
from comparison import allocated, show
from failover import wait_balanced
from memory_limit import memory_limit
from restart import drop_cache, ready_after
from workday import (
    NODES,
    PARTITIONS,
    PEER,
    Day,
    cores,
    descendants,
    measure,
    percentile_ms,
    postfix_and_dovecot,
    raise_file_limit,
    running_cluster,
    server_of,
    summarise,
    wait_quiet,
)
from workday_clients import CURVE, Clients, Server, ok

from repository import Directory
from small_volume import MIB, NAMES, miss_and_return, total

# By the title of their row.
Figures = dict[str, float]

TIMEOUT = 6 * 3600
CASES = ["backup", "day", "restart", "return"]
ROUNDS = 3
# The new mail of a round: messages a second, seconds, bytes of a message, and mailboxes.
NEW_RATE, NEW_SECONDS, NEW_SIZE, NEW_RECIPIENTS = 200, 5, 1024, 200
# More than the 1 GiB of log that a node retains on a large volume.
MISSED_BYTES, MISSED_SIZE = 1200 * MIB, 256 << 10
# The mailboxes of NAMES take the missed mail and the restored one. This one is restored, and the users follow it.
SAMPLE, SAMPLE_MESSAGES = f"user{len(NAMES)}@example.org", 500
# Dovecot has a file, and so at least a block, for each message.
PEER_BYTES_PER_MESSAGE = 5 << 10
# Free space that a run needs beside its data.
RESERVE_BYTES = 16 << 30
# Newly filled nodes that stay quiet for so many seconds have finished their background work.
QUIET_SECONDS, QUIET_TIMEOUT = 20, 3600
# The kinds of keys that get a row of their own.
SHOWN_KINDS = 10
GOAL_INDEX_KIB = 0.9
# For ten times the mail, as multiples of the smaller cluster's figure.
GOALS = {
    "day: cores": 1.3, "day: p99 of all actions, ms": 1.3, "day: memory, MiB": 1.3,
    "restart, s": 2, "routine backup, s": 2, "routine verification, s": 2, "restore of one mailbox, s": 2,
}


def show_all(figures: Figures) -> Figures:
    return {title: show(f"  {title}", value) for title, value in figures.items()}


def show_index(index: Path, messages: int) -> None:
    """The bytes that one node's index takes for a message."""
    with tempfile.TemporaryDirectory(prefix="index-", dir=index.parent) as copy:
        usage = load("index", shutil.copytree(index, Path(copy) / "index"))
    kinds = sorted(usage["kinds"].items(), key=lambda kind: -kind[1][1])
    print(f"  {'for a message on one node, before compression':50}{'keys':>10}{'bytes':>10}")
    for name, group in [*((kind[0], [kind]) for kind in kinds[:SHOWN_KINDS]), ("others", kinds[SHOWN_KINDS:]),
                        ("all", kinds)]:
        keys, size = (sum(counts[column] for _, counts in group) / messages for column in (0, 1))
        print(f"    {name:48}{keys:10.2f}{size:10,.0f}")
    show("  its tables for a message, without the memtable, KiB", allocated(index, "keyspaces") / messages / 1024)
    show("  all of it after a full compaction, KiB", usage["table_bytes"] / messages / 1024, GOAL_INDEX_KIB)


def new_mail(dev: Dev, users: list[str]) -> None:
    load("smtp", "--targets", dev.node(0)["smtp"], "--recipients", ",".join(users[:NEW_RECIPIENTS]),
         "--size", NEW_SIZE, "--rate", NEW_RATE, "--seconds", NEW_SECONDS)


def backup(dev: Dev, users: list[str]) -> Figures:
    with tempfile.TemporaryDirectory(prefix="backup-", dir=dev.directory.parent) as directory:
        repository = Directory(directory)

        def run(*command: str) -> float:
            return timed(lambda: repository.run(*command, dev=dev, within=TIMEOUT))

        def routine() -> list[float]:
            new_mail(dev, users)
            # A restore skips the messages that its folders already have.
            target = ["--into", f"{NAMES[0]}@example.org", "--prefix", f"Restored {time.time_ns()}"]
            return [run("backup", "now"), run("verify"), run("restore", "--mailbox", SAMPLE, *target)]

        figures = {"first backup, s": run("backup", "now"), "full verification, s": run("verify", "--full")}
        medians = map(statistics.median, zip(*(routine() for _ in range(ROUNDS)), strict=True))
        titles = ["routine backup, s", "routine verification, s", "restore of one mailbox, s"]
        return figures | dict(zip(titles, medians, strict=True))


def day_figures(day: Day) -> Figures:
    seconds = {name: [taken for _, taken in pairs] for name, pairs in day.times.items()}
    return {
        "day: cores": cores(day.samples[0], day.samples[-1]),
        "day: memory, MiB": max(each.mib for each in day.samples),
        "day: p99 of all actions, ms": percentile_ms([taken for each in seconds.values() for taken in each], 0.99),
    } | {f"day: p99 of {name}, ms": percentile_ms(each, 0.99) for name, each in seconds.items()}


def restart(dev: Dev, users: list[str]) -> Figures:
    def once() -> float:
        new_mail(dev, users)
        # The node restarts after two seconds. The second call has little left to do, and ends before that.
        drop_cache()
        old = dev.node(0)["pid"]
        dev.kill(0)
        drop_cache()
        seconds = ready_after(dev, old, within=TIMEOUT)
        wait_balanced(dev, NODES, within=300, share=PARTITIONS // (NODES + 1))
        return seconds

    return {"restart, s": statistics.median(once() for _ in range(ROUNDS))}


def returning(dev: Dev, users: list[str]) -> Figures:
    result = miss_and_return(dev, MISSED_SIZE, missed_bytes=MISSED_BYTES, meanwhile=lambda: new_mail(dev, users),
                             timeout=TIMEOUT)
    figures = {
        "return, s": result.seconds,
        "return: copied for a byte missed": result.copied / result.missed,
        "return: snapshots": total(dev, "snapshots_installed_total", 2),
    }
    # Otherwise a later run in place would back up and verify the missed mail.
    clients = Clients(server_of(dev), [f"{name}@example.org" for name in NAMES])
    for user in clients.users:
        with clients.imap(user) as client:
            ok(client.select())
            ok(client.store("1:*", "+FLAGS.SILENT", r"(\Deleted)"))
            ok(client.close())
    return figures


@dataclass(frozen=True)
class Run:
    """Both systems with one number of messages."""

    options: argparse.Namespace
    root: Path
    messages: int

    @property
    def names(self) -> list[str]:
        return [f"user{number}" for number in range(len(NAMES) + 1 + self.options.users)]

    @property
    def users(self) -> list[str]:
        return [f"{name}@example.org" for name in self.names[-self.options.users:]]

    def fill(self, server: Server) -> None:
        sizes = mailbox_sizes(self.users, self.messages, self.options.seed) | {SAMPLE: SAMPLE_MESSAGES}
        Generator(Clients(server, list(sizes)), sizes, self.options.seed).fill()

    def fill_cluster(self, directory: Path) -> None:
        with running_cluster(directory, self.names) as dev:
            self.fill(server_of(dev))
            wait_quiet(dev.all("pid"), QUIET_SECONDS, QUIET_TIMEOUT)

    def fill_peer(self, directory: Path) -> None:
        with postfix_and_dovecot(directory, self.names, "mail_fsync = never\n") as server:
            self.fill(server)

    def marker(self, system: str) -> Path:
        """The file that says that the directory of the same name is completely filled, and how large it is."""
        return self.root / f"{system}-{self.options.users}-{self.messages}-{self.options.seed}.json"

    @contextmanager
    def filled(self, system: str, fill: Callable[[Path], None]) -> Iterator[Path]:
        """A directory with the system's data, which the run may change."""
        marker = self.marker(system)
        directory = marker.with_suffix("")
        if not marker.exists():
            shutil.rmtree(directory, ignore_errors=True)
            directory.mkdir()
            start = time.monotonic()
            fill(directory)
            os.sync()
            show("  filling, s", time.monotonic() - start)
            marker.write_text(json.dumps({"bytes": allocated(self.root, directory.name), "runs": 0}))
        state = json.loads(marker.read_text())
        show("  on disk when filled, MiB", state["bytes"] / MIB)
        if state["runs"]:
            print(f"  it also has the new mail of {state['runs']} earlier run(s)", flush=True)
        if not self.options.keep:
            yield directory
            shutil.rmtree(directory)
        elif shutil.disk_usage(self.root).free > state["bytes"] + RESERVE_BYTES:
            with tempfile.TemporaryDirectory(prefix="copy-", dir=self.root) as copy:
                subprocess.run(["cp", "--archive", "--reflink=auto", directory, copy], check=True)
                yield Path(copy) / directory.name
        else:
            print(f"  the disk has no room for a copy, so this run changes {directory}", flush=True)
            marker.write_text(json.dumps(state | {"runs": state["runs"] + 1}))
            yield directory

    def day(self, server: Server) -> Day:
        return measure(Clients(server, self.users), self.options.minutes * 60, has_mail=True)

    def cluster(self) -> tuple[Figures, Day | None]:
        print(f"\nQuorumail, {self.messages:,} messages", flush=True)
        figures, day = {}, None
        with self.filled("quorumail", self.fill_cluster) as directory:
            show("  the indexes of all nodes, MiB", allocated(directory, "data/node-*/data/index") / MIB)
            show_index(directory / "data/node-0/data/index", self.messages + SAMPLE_MESSAGES)
            for name in sorted(set(self.options.cases), key=CASES.index):
                # Cached pages count against the cgroup that first read them.
                drop_cache()
                with (
                    memory_limit(self.options.memory_mib) as limit,
                    running_cluster(directory, self.names, by=limit.launcher) as dev,
                ):
                    if name == "day":
                        day = self.day(server_of(dev))
                        figures |= show_all(day_figures(day))
                    else:
                        case = {"backup": backup, "restart": restart, "return": returning}[name]
                        figures |= show_all(case(dev, self.users))
        return figures, day

    def peer(self) -> Day | None:
        print(f"\n{PEER}, {self.messages:,} messages", flush=True)
        disk = os.statvfs(self.root)
        has_room = disk.f_bavail * disk.f_frsize > self.messages * PEER_BYTES_PER_MESSAGE + RESERVE_BYTES
        # Some file systems have no fixed number of inodes, and report 0.
        has_inodes = not disk.f_files or disk.f_favail > 2 * self.messages
        if not (self.marker("dovecot").exists() or has_room and has_inodes):
            print("  left out: the disk is too small", flush=True)
            return None
        with self.filled("dovecot", self.fill_peer) as directory:
            # Postfix has no state that is worth keeping.
            shutil.rmtree(directory / "postfix", ignore_errors=True)
            drop_cache()
            with memory_limit(self.options.memory_mib) as limit, postfix_and_dovecot(directory, self.names) as server:
                limit.adopt(descendants(server.pids))
                day = self.day(server)
        show_all(day_figures(day))
        return day


def compare(figures: dict[int, Figures], conditions: str) -> None:
    """Shows each size's figures as multiples of those of the smallest."""
    smallest, *larger = sorted(figures)
    for messages in larger:
        print(f"\n{messages:,} messages, times that with {smallest:,}; {conditions}")
        for title, base in figures[smallest].items():
            if base:
                goal = GOALS.get(title) if messages == 10 * smallest else None
                show(f"  {title.partition(',')[0]}", figures[messages][title] / base, goal)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--messages", type=int, nargs="+", default=[300_000, 3_000_000], help="stored messages")
    parser.add_argument("--users", type=int, default=2000, help="mailboxes; the load of the day is proportional")
    parser.add_argument("--seed", type=int, default=1, help="of the stored mail")
    parser.add_argument("--cases", nargs="*", choices=CASES, default=CASES, help="none: only fill the cluster")
    parser.add_argument("--minutes", type=float, default=5, help="duration of the working day")
    parser.add_argument("--memory-mib", type=int, default=NODES * 512, help="limit of a whole system; 0 for none")
    parser.add_argument("--keep", type=Path, metavar="DIR", help="keep the filled directories here, and reuse them")
    parser.add_argument("--alone", action="store_true", help="leave Postfix and Dovecot out")
    options = parser.parse_args()
    if min(*options.messages, options.users, options.minutes) <= 0 or options.memory_mib < 0:
        parser.error("all numbers must be positive")
    return options


def main() -> None:
    options, figures = parse_options(), {}
    raise_file_limit()
    with memory_limit(options.memory_mib) as limit:
        options.memory_mib = options.memory_mib if limit.group else 0
    conditions = f"{options.memory_mib:,} MiB of memory" if options.memory_mib else "UNLIMITED memory"
    conditions += "" if not options.cases or drop_cache() else ", page cache NOT EMPTIED"
    print(f"{options.users:,} mailboxes, {conditions}, TLS curve {CURVE}", flush=True)
    with tempfile.TemporaryDirectory(prefix="aged-") as temporary:
        root = (options.keep or Path(temporary)).resolve()
        root.mkdir(parents=True, exist_ok=True)
        for messages in sorted(set(options.messages)):
            run = Run(options, root, messages)
            figures[messages], day = run.cluster()
            if day and not options.alone and (peer := run.peer()):
                summarise({(NODES, PARTITIONS): day.samples}, peer.samples)
    compare(figures, conditions)


if __name__ == "__main__":
    main()
