"""Recovery, promotion and cold storage on three nodes, with a local S3 server that delays each request by 20 ms.

    QUORUMAIL_CLUSTER_BIN=$(out/cluster bin) QUORUMAIL_BIN=target/release python3 tests/bench/recovery.py

Times run from starting the new cluster, or from setting `promote`, until a delivery, a login and a read of old mail
have succeeded. It needs about eight times `--mib` of disk.

recovery: 2 GiB of 100 KiB messages, against bodies of a tenth the size and a logical restore.
replay: a quarter of that mail is only in the archive.
promotion: the primary is killed, with 50,000 and 500,000 messages of 1 KiB.
idle: the requests of a standby whose primary gets no mail, less those that the primary makes without it.
cold: allocated blocks of all three volumes per byte of mail, with 90% cold, a refill, and a bucket outage.
"""

import argparse
import contextlib
import random
import shutil
import socket
import statistics
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from backup import NAMES, PASSWORD, peak, smtp, take_in
from bench import load
from comparison import allocated, show
from workday_clients import Corpus

from dev import people
from gate import Gate
from imap_wire import Wire
from mail import split, wait_for
from repository import BUCKET
from sites import COLD, Site, Sites, seconds

DELAY_SECONDS = 0.02
TIMEOUT = 3600
MESSAGE_BYTES = 100 << 10
# About 10 KiB of a cold message are text, which is indexed.
TEXT_LINES = 136
USER = f"{NAMES[0]}@example.org"
# The SMTP load, in messages per second, and the number and the seconds of the windows whose p99 is taken.
RATE, WINDOWS, WINDOW_SECONDS = 100, 7, 2
# Compaction counts as finished when the journals have not shrunk for this many seconds.
SETTLE_SECONDS = 45
# In the query of ListObjectsV2.
LISTING = "list-type=2"


class Delay(Gate):
    """Delays the first bytes that a client sends after a response."""

    def __init__(self, server: str) -> None:
        self.answered: set[socket.socket] = set()
        super().__init__("127.0.0.1", server)

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            is_client = source.getsockname() == split(self.address)
            while data := source.recv(1 << 20):
                if not is_client:
                    self.answered.add(sink)
                elif source in self.answered:
                    self.answered.discard(source)
                    time.sleep(DELAY_SECONDS)
                sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)
        source.close()


@contextlib.contextmanager
def running() -> Iterator[tuple[Sites, Site]]:
    """A delayed bucket and an empty primary."""
    with tempfile.TemporaryDirectory(prefix="bench-") as path, Sites(Path(path), nodes=3, partitions=16) as sites:
        bucket = sites.bucket
        delay = sites.enter_context(contextlib.closing(Delay(f"{bucket.host}:{bucket.port}")))
        bucket.flags[bucket.flags.index(bucket.endpoint)] = bucket.endpoint = f"https://{delay.address}"
        yield sites, sites.primary(people(NAMES))


def remove(site: Site) -> None:
    site.destroy()
    shutil.rmtree(site.data)


def time_to_service(site: Site, start: float) -> float:
    site.wait_ready(TIMEOUT)
    site.deliver("probe", USER)
    with contextlib.closing(Wire(site.node(0), NAMES[0])) as client:
        # An mbox file is imported into a folder of its name.
        client.ok(f"EXAMINE {NAMES[0]}")
        assert client.ok("FETCH 1 BODY.PEEK[]")
    return time.monotonic() - start


def p99(site: Site) -> float:
    return statistics.median(smtp(site, WINDOW_SECONDS, RATE)[1] for _ in range(WINDOWS))


def show_memory(site: Site) -> None:
    show("  peak memory of a node, MiB", max(peak(node["pid"]) for node in site.nodes.values()))


def recover(sites: Sites, primary: Site, mib: int, length: int) -> tuple[Site, float]:
    messages, size = take_in(primary, sites.directory, mib, length)
    sites.bucket.backup(primary, within=TIMEOUT)
    remove(primary)
    start = time.monotonic()
    site = sites.recovery()
    return site, show(f"recovery of {messages:,} messages, {size >> 20:,} MiB, s", time_to_service(site, start))


def recovery(mib: int) -> None:
    with running() as (sites, primary):
        _, small = recover(sites, primary, mib // 10, MESSAGE_BYTES // 10)
    with running() as (sites, primary):
        site, large = recover(sites, primary, mib, MESSAGE_BYTES)
        show("  relative to a tenth of the bytes", large / small, 1.5)
        start, windows = time.monotonic(), []
        while len(windows) < WINDOWS and any(site.metrics("remote_pending_bytes")):
            windows.append(smtp(site, WINDOW_SECONDS, RATE)[1])
        site.wait_until("copied", TIMEOUT)
        show("  copy-back, s", time.monotonic() - start)
        if windows:
            show("  SMTP p99 during the copy-back, relative to afterwards", statistics.median(windows) / p99(site), 1.5)
        show_memory(site)
        remove(site)
        start = time.monotonic()
        site = sites.primary(people(NAMES), "restored")
        sites.bucket.run("restore", "--all", dev=site, within=TIMEOUT)
        show("  recovery relative to it", large / show("logical restore, s", time_to_service(site, start)), 0.2)


def replay(mib: int, max_lag: int) -> None:
    with running() as (sites, primary):
        primary.start_archive(max_lag)
        sites.bucket.backup(primary, within=TIMEOUT)
        messages, size = take_in(primary, sites.directory, mib, MESSAGE_BYTES)
        primary.wait_archived()
        remove(primary)
        start = time.monotonic()
        site = sites.recovery()
        show(f"recovery that replays {messages:,} messages, {size >> 20:,} MiB, s", time_to_service(site, start))


def promote(messages: int, max_lag: int) -> float:
    with running() as (sites, primary):
        messages, _ = take_in(primary, sites.directory, max(1, round(messages / 1024)), 1024)
        primary.start_archive(max_lag)
        sites.bucket.backup(primary, within=TIMEOUT)
        standby = sites.standby()
        standby.wait_until("following", TIMEOUT)
        smtp(primary, 2 * max_lag, RATE)
        destroyed = time.time()
        primary.destroy()
        start = time.monotonic()
        taken = show(f"promotion with {messages:,} messages, s", time_to_service(standby.promote(), start), 60)
        show(f"  loss with a maxLag of {max_lag} s, s", destroyed - seconds(standby.progress()["completeUntil"]))
        show_memory(standby)
        return taken


def requests_per_minute(sites: Sites, window: float) -> tuple[float, float]:
    """All requests and the listings in the S3 server's log, after waiting as long again for the nodes to go idle."""
    time.sleep(window)
    with (sites.bucket.directory / "versitygw.log").open(errors="replace") as log:
        before = log.read()
        assert LISTING in before, "the S3 server does not log listings"
        time.sleep(window)
        lines = [line for line in log if f"| /{BUCKET}" in line]
    return len(lines) * 60 / window, sum(LISTING in line for line in lines) * 60 / window


def idle_standby(max_lag: int, window: float) -> None:
    with running() as (sites, primary):
        primary.deliver("first", USER)
        primary.start_archive(max_lag)
        sites.bucket.backup(primary, within=TIMEOUT)
        alone = requests_per_minute(sites, window)
        sites.standby().wait_until("following", TIMEOUT)
        both = requests_per_minute(sites, window)
        show(f"idle standby of three nodes, maxLag {max_lag} s: requests a minute", both[0] - alone[0])
        show("  of these, listings", both[1] - alone[1])
        show("    on each node", (both[1] - alone[1]) / len(primary.nodes), 20)
        show("  requests of the idle primary", alone[0])


def volumes(site: Site) -> int:
    return allocated(site.data, "node-*/data")


def peak_while_compacting(site: Site) -> int:
    """Waits until the volumes have stopped shrinking, and returns their largest size meanwhile."""
    sizes = [volumes(site)]
    while len(sizes) <= SETTLE_SECONDS or sizes[-1] < sizes[-1 - SETTLE_SECONDS]:
        time.sleep(1)
        sizes.append(volumes(site))
    return max(sizes)


def p99_during_outage(site: Site) -> float:
    """Meanwhile, a client keeps asking for cold mail."""
    site.bucket.kill()
    with ThreadPoolExecutor() as pool, contextlib.closing(Wire(site.node(0), NAMES[0])) as client:
        client.ok(f"EXAMINE {NAMES[0]}")
        result = pool.submit(p99, site)
        while not result.done():
            client.run("FETCH 1 BODY.PEEK[]")
            time.sleep(0.1)
    return result.result()


def cold_storage(mib: int) -> None:
    lines = Corpus().lines

    def with_attachment(rng: random.Random, encoded: bytes) -> bytes:
        text = "\n".join(rng.choices(lines, k=TEXT_LINES))
        head = "Content-Type: application/octet-stream\nContent-Transfer-Encoding: base64"
        start = f"Content-Type: multipart/mixed; boundary=part\n\n--part\n\n{text}\n--part\n{head}\n\n"
        return start.encode() + encoded + b"--part--\n"

    with running() as (sites, site):
        empty, empty_node = volumes(site), allocated(site.data, "node-2/data")
        messages, cold = take_in(site, sites.directory, mib * 9 // 10, MESSAGE_BYTES, with_attachment)
        sites.bucket.backup(site, within=TIMEOUT)
        load("folder", "--target", site.node(0)["imap"], "--user", USER, "--password", PASSWORD,
             "--fill", messages // 9, "--connections", 1, "--size", cold // messages, "--read", 10)
        total = sum(mailbox["bytes"] for mailbox in site.command("mailbox", "usage"))
        show(f"volume per byte of mail, {total >> 20:,} MiB", (volumes(site) - empty) / total)
        site.change(coldStorage=COLD)
        wait_for(lambda: min(site.metrics("remote_bytes")) > 0.99 * cold, TIMEOUT, 2, "cold mail")
        show("  at most, while the journals are compacted", (peak_while_compacting(site) - empty) / total)
        now = volumes(site)
        show(f"  with {cold / total:.0%} cold", (now - empty) / total, 1)
        journals = allocated(site.data, "node-*/data/journal")
        live = sum(site.metrics("journal_live_bytes"))
        show("    counting only the live bytes of the journals", (now - (journals - live)) / total, 1)
        show("    Raft log and spare segments of a node, MiB", (journals - live) / len(site.nodes) / 2**20)
        show_memory(site)

        site.stop()
        shutil.rmtree(site.data / "node-2" / "data")
        site = sites.restart(site).wait_ready(TIMEOUT)
        wait_for(lambda: site.status()["partitions"]["underReplicated"] == 0, TIMEOUT, 1, "the refill")
        refilled = allocated(site.data, "node-2/data") - empty_node
        show("  refill of a node, per byte of mail", refilled / total, 0.3)
        show("  bytes fetched for it", sum(site.metrics("remote_fetched_bytes_total")), 0)
        usual = p99(site)
        show("  SMTP p99 during a bucket outage, relative to before", p99_during_outage(site) / usual, 1.5)


def main() -> None:
    parts = ["recovery", "replay", "promotion", "idle", "cold"]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    parser.add_argument("--mib", type=int, default=2048, help="mail for the recovery and for cold storage")
    parser.add_argument("--messages", type=int, default=500_000, help="messages of 1 KiB for the larger promotion")
    parser.add_argument("--max-lag", type=int, default=10, help="of the archive, in seconds")
    parser.add_argument("--idle-seconds", type=float, default=60, help="how long idle requests are counted")
    options = parser.parse_args()
    if "recovery" in options.only:
        recovery(options.mib)
    if "replay" in options.only:
        replay(options.mib // 4, options.max_lag)
    if "promotion" in options.only:
        small, large = (promote(count, options.max_lag) for count in (options.messages // 10, options.messages))
        show("  time relative to a tenth of the messages", large / small, 1.5)
    if "idle" in options.only:
        idle_standby(options.max_lag, options.idle_seconds)
    if "cold" in options.only:
        cold_storage(options.mib)


if __name__ == "__main__":
    main()
