"""`quorumail verify` of three nodes, a backup and its archive, with an S3 server that delays each request by 20 ms.

    QUORUMAIL_CLUSTER_BIN=$(out/cluster bin) QUORUMAIL_BIN=target/release python3 tests/bench/verification.py

Two clusters are filled, one with ten times the messages of the other, and verified once. In each round, both then get
the same new mail and a backup before a routine verification; the median is shown. SMTP's p99 is taken on the larger
one, in windows that alternate between no verification and verifications that follow each other without a pause.
"""

import argparse
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from backup import forget_peaks, smtp, take_in, watched
from recovery import RATE, TIMEOUT, running, show, show_memory

from sites import Site

ROUNDS = 3
# The seconds of SMTP load that make up the new mail of a round.
NEW_MAIL_SECONDS = 5
WINDOWS, WINDOW_SECONDS = 7, 4


def verify(site: Site, *flags: str) -> float:
    """Returns the seconds that it took. Fails unless all copies are equal."""
    start = time.monotonic()
    site.bucket.run("verify", *flags, dev=site, within=TIMEOUT)
    return time.monotonic() - start


def routine(site: Site) -> float:
    smtp(site, NEW_MAIL_SECONDS, RATE)
    site.bucket.backup(site, within=TIMEOUT)
    return verify(site)


def p99_while_verifying(site: Site, *flags: str) -> float:
    done = threading.Event()

    def repeat() -> None:
        while not done.is_set():
            verify(site, *flags)

    with ThreadPoolExecutor() as pool:
        verifying = pool.submit(repeat)
        try:
            return smtp(site, WINDOW_SECONDS, RATE)[1]
        finally:
            done.set()
            verifying.result()


def show_latency(site: Site) -> None:
    windows = [
        (smtp(site, WINDOW_SECONDS, RATE)[1], p99_while_verifying(site), p99_while_verifying(site, "--full"))
        for _ in range(WINDOWS)
    ]
    usual, during_routine, during_full = map(statistics.median, zip(*windows, strict=True))
    show("SMTP p99 without a verification, ms", usual)
    show("  during a routine one, relative to it", during_routine / usual, 1.2)
    show("  during a full one", during_full / usual, 1.2)


def measure(mib: int, length: int, with_load: bool) -> float:
    with running() as (sites, site):
        messages, size = take_in(site, sites.directory, mib, length)
        site.start_archive(10)
        sites.bucket.backup(site, within=TIMEOUT)
        show(f"full verification of {messages:,} messages, {size >> 20:,} MiB, s", verify(site, "--full"))
        taken = show("  routine verification, s", statistics.median(routine(site) for _ in range(ROUNDS)))
        if with_load:
            forget_peaks(node["pid"] for node in site.nodes.values())
            show("  peak memory of the CLI in a full one, MiB", watched(sites.bucket, ["verify", "--full"], site))
            show_memory(site)
            show_latency(site)
        return taken


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mib", type=int, default=2048, help="mail in the larger cluster")
    parser.add_argument("--kib", type=int, default=100, help="size of a message")
    options = parser.parse_args()
    small = measure(options.mib // 10, options.kib << 10, with_load=False)
    large = measure(options.mib, options.kib << 10, with_load=True)
    show("routine verification, relative to a tenth of the mail", large / small, 2)


if __name__ == "__main__":
    main()
