"""Faults that leave a node running but unable to do all of its work. nemesis.py has three more: the full disks, and two
nodes that are cut from each other."""

import contextlib
import errno
import re
import string
import threading
from collections.abc import Callable

import clients
import mail
from nemesis import WHOLE_WITHIN, Stage, kind
from nodes import PORTS, Node
from wire import Imap

End = Callable[[], None]

HOUR = 3600
# Handshakes and heartbeats fit into a packet of this many bytes, and mail does not.
MTU = 1300
# Seconds. Both pauses are long enough for a node to notice, and shorter than the wait that a user may have.
STUTTER, FREEZE, PAUSE_INTERVAL = 1.5, 2.1, 5
# 2 ** DOUBLINGS messages with these many keywords take about a megabyte in the index, which writes a table at 16.
DOUBLINGS, KEYWORDS, KEYWORD_BYTES = 9, 40, 60
MAX_REWRITES = 100


@kind("large packets vanish", half_dead=True)
def black_hole(stage: Stage, node: Node) -> End:
    network, large = stage.cluster.network, ["-m", "length", "--length", f"{MTU + 1}:65535"]
    for other in stage.others(node):
        network.drop(node.number, other.number, only=large)
        network.drop(other.number, node.number, only=large)
    return network.heal


@kind("cannot open connections", half_dead=True)
def no_egress(stage: Stage, node: Node) -> End:
    """As under a wrong network policy. The connections that its peers open still work."""
    for other in stage.others(node):
        stage.cluster.network.drop(node.number, other.number, only=["-p", "tcp", "--dport", PORTS["peer"]])
    return stage.cluster.network.heal


@kind("syncs take 3 s", half_dead=True)
def slow_syncs(_: Stage, node: Node) -> End:
    node.faults.set(node.disk.device(), sync_delay=3)
    return node.well


@kind("reads fail", alone=True, disk_fails=True, half_dead=True)
def reads_fail(_: Stage, node: Node) -> End:
    _, before = node.faults.counts()
    node.faults.set(node.disk.device(), read_error=errno.EIO)

    def end() -> None:
        node.well()
        assert node.faults.counts()[1] > before, "no read reached the disk"

    return end


def repeat(begin: End, end: End, lasting: float) -> End:
    """Injects a short fault every PAUSE_INTERVAL, until the returned function is called."""
    over = threading.Event()

    def run() -> None:
        while not over.is_set():
            begin()
            over.wait(lasting)
            end()
            over.wait(PAUSE_INTERVAL - lasting)

    thread = threading.Thread(target=run, daemon=True)
    thread.start()

    def finish() -> None:
        over.set()
        thread.join()

    return finish


@kind("disk stutters", half_dead=True)
def stutter(_: Stage, node: Node) -> End:
    # Set for less time than the delay, so that one sync is hit and not the next as well.
    return repeat(lambda: node.faults.set(node.disk.device(), sync_delay=STUTTER), node.well, STUTTER / 2)


@kind("repeated freezes", half_dead=True)
def freezes(_: Stage, node: Node) -> End:
    return repeat(lambda: node.pause(True), lambda: node.pause(False), FREEZE)


@kind("clock a year ahead", half_dead=True)
def year_ahead(_: Stage, node: Node) -> End:
    node.set_clock(365 * 24 * HOUR)
    return lambda: node.set_clock(0)


@kind("clock 8 hours behind", half_dead=True)
def hours_behind(_: Stage, node: Node) -> End:
    node.set_clock(-8 * HOUR)
    return lambda: node.set_clock(0)


def keywords(prefix: str) -> str:
    return " ".join(f"{prefix}-{number}-".ljust(KEYWORD_BYTES, "x") for number in range(KEYWORDS))


def fill(imap: Imap, folder: str, prefix: str, doublings: int) -> None:
    """Creates and selects a folder whose messages have keywords that start with `prefix`."""
    imap.command(f"CREATE {folder}")
    imap.command(f"APPEND {folder} ({keywords(prefix)})", literal=b"Subject: filler\r\n\r\n")
    imap.command(f"SELECT {folder}")
    for _ in range(doublings):
        imap.command(f"COPY 1:* {folder}")


def flip_bits(node: Node, marker: bytes) -> bool:
    """Flips a bit of each occurrence of `marker` in the tables of the index, because some are in old versions of a
    record, which no read touches. Returns whether there was any."""
    is_flipped = False
    for table in (node.disk.path / "data" / "index").glob("**/tables/*"):
        # A compaction may have removed the table.
        with contextlib.suppress(FileNotFoundError), open(table, "r+b") as file:
            for found in re.finditer(re.escape(marker), file.read()):
                file.seek(found.start())
                file.write(bytes([marker[0] ^ 1]))
                is_flipped = True
    return is_flipped


@kind("bit flips in the index", alone=True, disk_fails=True, half_dead=True)
def index_bit(stage: Stage, node: Node) -> End:
    """Damages a folder that the node has not cached. The probers then read it."""
    cluster = stage.cluster
    account, folder = stage.choose.choice(cluster.names), f"Damaged{len(cluster.history.records)}"
    address = cluster.address(stage.others(node)[0].number, "imaps")
    imap = Imap(address, clients.domain(account), "a password", WHOLE_WITHIN)
    # The tables are compressed, which leaves the first occurrence of random letters in each block as it is.
    marker = "".join(stage.choose.choices(string.ascii_uppercase, k=10))
    fill(imap, folder, marker, 5)
    # Only tables are read from the disk, and the index writes one when enough has changed.
    fill(imap, "Filler", "Filler", DOUBLINGS)
    rewrites = iter(range(MAX_REWRITES))

    def is_flipped() -> bool:
        if (number := next(rewrites, None)) is not None:
            imap.command(f"STORE 1:* FLAGS.SILENT ({keywords(str(number % 2))})")
        return flip_bits(node, marker.encode())

    mail.wait_for(is_flipped, WHOLE_WITHIN, what="a table of the index with the folder")
    imap.command("CLOSE")
    imap.command("DELETE Filler")
    imap.close()
    cluster.damaged_folders[account] = folder
    return cluster.damaged_folders.clear
