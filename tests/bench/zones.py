"""What clients wait for when three nodes are in different zones: a delivery, a login, and a sync of ten commands.

    QUORUMAIL_BIN=target/release python3 tests/bench/zones.py [--round-trip 2] [--sync 3]

The nodes run in the sandbox of tests/chaos, which needs root. They reach each other through relays that delay every
byte, because not every kernel has netem. Clients connect without a delay. Each action runs on every node for every
user, so the figures mix leaders and followers."""

import argparse
import contextlib
import queue
import socket
import statistics
import sys
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

sys.path[:0] = [str(Path(__file__).resolve().parents[1] / name) for name in ("chaos", "e2e")]

import yaml  # noqa: E402

import history  # noqa: E402
import mail  # noqa: E402
import nodes  # noqa: E402
import sandbox  # noqa: E402
from gate import PIECE, Gate  # noqa: E402
from imap_wire import Wire  # noqa: E402

NODES, PARTITIONS = 3, 6
NAMES = [f"user{number}" for number in range(6)]
# Pieces on their way in one direction of one connection.
IN_FLIGHT = 256
# Two of them write: SELECT claims the new message as recent, and STORE marks it.
SYNC = [
    'LIST "" *',
    "STATUS Sent (MESSAGES UIDNEXT)",
    "STATUS Drafts (MESSAGES UIDNEXT)",
    "SELECT INBOX",
    "UID SEARCH UNSEEN",
    "UID FETCH 1:* FLAGS",
    "UID FETCH * (ENVELOPE BODYSTRUCTURE)",
    "UID FETCH * BODY.PEEK[]",
    r"UID STORE * +FLAGS.SILENT (\Seen)",
    "NOOP",
]

Times = dict[str, list[float]]


class SlowLink(Gate):
    """Delays both directions, without limiting their rate."""

    def __init__(self, server: str, delay: float) -> None:
        self.delay = delay
        super().__init__(sandbox.CLIENTS, server)

    def carry(self, source: socket.socket, sink: socket.socket) -> None:
        pieces: queue.Queue[tuple[float, bytes]] = queue.Queue(IN_FLIGHT)
        threading.Thread(target=self.deliver, args=(pieces, sink), daemon=True).start()
        with contextlib.suppress(OSError):
            while data := source.recv(PIECE):
                pieces.put((time.monotonic() + self.delay, data))
        pieces.put((0, b""))

    def deliver(self, pieces: queue.Queue[tuple[float, bytes]], sink: socket.socket) -> None:
        while (piece := pieces.get())[1]:
            time.sleep(max(0, piece[0] - time.monotonic()))
            with contextlib.suppress(OSError):
                sink.sendall(piece[1])
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


def start(cluster: nodes.Cluster, round_trip: float, sync: float) -> None:
    """The delays are in seconds."""
    links = [SlowLink(cluster.address(node.number, "peer"), round_trip / 2) for node in cluster.nodes]
    for node in cluster.nodes:
        config = yaml.safe_load(node.config.read_text())
        for peer in config["peers"]:
            peer["address"] = links[peer["node"]].address
        node.config.write_text(yaml.safe_dump(config))
        node.faults.set(node.disk.device(), sync_delay=sync)
        node.start()
    if missing := cluster.wait_whole(180):
        sys.exit(f"the cluster did not start: {missing}")


@contextlib.contextmanager
def timed(times: Times, title: str) -> Iterator[None]:
    began = time.monotonic()
    yield
    times[title].append((time.monotonic() - began) * 1000)


def synchronize(client: Wire, at_once: int) -> None:
    for first in range(0, len(SYNC), at_once):
        commands = SYNC[first:first + at_once]
        client.send(*(f"t {command}\r\n" for command in commands))
        for command in commands:
            if not (status := client.finish()[1]).startswith("OK"):
                sys.exit(f"{command}: {status}")


def visit(cluster: nodes.Cluster, node: int, name: str, times: Times) -> None:
    for title, at_once in [("sync, one command at a time", 1), ("sync, pipelined", len(SYNC))]:
        message = mail.message("sender@elsewhere.example", f"{name}@example.org", "across zones", size=8192)
        with timed(times, "delivery of 8 KiB"):
            mail.send(cluster.address(node, "smtp"), message)
        with timed(times, "TLS handshake and login"):
            client = Wire({"imaps": cluster.address(node, "imaps")}, name)
        with contextlib.closing(client), timed(times, title):
            synchronize(client, at_once)


def measure(cluster: nodes.Cluster, rounds: int) -> Times:
    times: Times = defaultdict(list)
    for _ in range(rounds):
        for node in range(NODES):
            for name in NAMES:
                visit(cluster, node, name, times)
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--round-trip", type=float, default=2, help="ms from one node to another and back")
    parser.add_argument("--sync", type=float, default=3, help="ms that a disk takes for a sync")
    parser.add_argument("--rounds", type=int, default=10, help="visits of each user at each node")
    options = parser.parse_args()
    cluster = nodes.Cluster(sandbox.enter(), NODES, NAMES, PARTITIONS, history.History())
    try:
        start(cluster, options.round_trip / 1000, options.sync / 1000)
        # Creates the folders, and fills the login caches.
        measure(cluster, 1)
        times = measure(cluster, options.rounds)
    finally:
        cluster.close()
    heading = f"{options.round_trip:g} ms between nodes, {options.sync:g} ms a sync; in ms"
    print(f"{heading:50}{'mean':>8}{'p50':>8}{'p90':>8}")
    for title, all_times in times.items():
        deciles = statistics.quantiles(all_times, n=10)
        print(f"{title:50}{statistics.mean(all_times):8.1f}{deciles[4]:8.1f}{deciles[8]:8.1f}")


if __name__ == "__main__":
    main()
