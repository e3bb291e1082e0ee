"""A mailbox that moves between partitions on three nodes: how long it pauses, and how fast it is copied.

One client stores a flag again and again during the moves, and another reads. The pause is the longest time that either
waited for a response, so it includes whatever else slowed them. The goal is under one second at any size."""

import argparse
import json
import statistics
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from bench import BIN, PASSWORD, Dev, load, people

from imap_wire import Wire, metric
from mail import wait_for

GOAL_SECONDS = 1.0
# Of the load generator; each count of messages is a multiple.
CONNECTIONS = 20


def quorumail(dev, *words):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "-o", "json", *map(str, words)]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=3600).stdout)


def longest_wait(client, commands, stop):
    longest = 0.0
    while not stop.wait(0.005):
        for command in commands:
            start = time.monotonic()
            client.ok(command)
            longest = max(longest, time.monotonic() - start)
    return longest


def during(work, writer, reader):
    """The result of the work, and the longest wait of a client meanwhile."""
    stop = threading.Event()
    with ThreadPoolExecutor() as pool:
        writes = pool.submit(longest_wait, writer, [f"UID STORE 1 {sign}FLAGS (\\Flagged)" for sign in "+-"], stop)
        reads = pool.submit(longest_wait, reader, ["UID FETCH 2 BODY.PEEK[]"], stop)
        try:
            result = work()
        finally:
            stop.set()
        return result, max(writes.result(), reads.result())


def measure(dev, name, messages, size, moves):
    address = f"{name}@example.org"
    load("folder", "--target", dev.node(0)["imap"], "--user", address, "--password", PASSWORD, "--fill", messages,
         "--connections", CONNECTIONS, "--size", size, "--read", 10)
    before = quorumail(dev, "mailbox", "usage", address)[0]
    writer, reader = Wire(dev.node(0), name), Wire(dev.node(1), name)
    for client in (writer, reader):
        client.ok("SELECT large")

    def move():
        start = time.monotonic()
        target = quorumail(dev, "mailbox", "move", address, "--no-wait")["to"]
        while [one for one in quorumail(dev, "mailbox", "moves") if one["state"] in ("queued", "copying")]:
            time.sleep((time.monotonic() - start) / 20)
        seconds = time.monotonic() - start
        wait_for(lambda: quorumail(dev, "mailbox", "moves") == [], within=3600, every=0.5, what="the end of the move")
        assert quorumail(dev, "mailbox", "usage", address)[0]["partition"] == target, "the move was undone"
        return seconds

    def frozen():
        return sum(metric(dev.node(node), "quorumail_mailbox_move_pause_seconds_sum") for node in range(3))

    _, at_rest = during(lambda: time.sleep(3), writer, reader)
    frozen_before = frozen()
    times, pauses = zip(*(during(move, writer, reader) for _ in range(moves)), strict=True)
    after = quorumail(dev, "mailbox", "usage", address)[0]
    assert (after["messages"], after["bytes"]) == (before["messages"], before["bytes"]), (before, after)
    for client in (writer, reader):
        client.close()
    seconds = statistics.median(times)
    return {
        "longest wait without a move, ms": at_rest * 1000,
        "pause, median, ms": statistics.median(pauses) * 1000,
        "pause, longest, ms": max(pauses) * 1000,
        "frozen for writes, mean, ms": (frozen() - frozen_before) / moves * 1000,
        "request to switch, median, s": seconds,
        "copied, messages/s": before["messages"] / seconds,
        "copied, MiB/s": before["bytes"] / seconds / (1 << 20),
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--messages", type=int, nargs="+", default=[100, 100_000], help="sizes of the mailboxes")
    parser.add_argument("--size", type=int, default=8192, help="bytes of a message")
    parser.add_argument("--moves", type=int, default=2, help="moves of each mailbox")
    asked = parser.parse_args()
    names = {count: f"user{count}" for count in asked.messages}
    resources = {"people.yaml": people(list(names.values()), password=PASSWORD)}
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, Dev(directory, resources, nodes=3) as dev:
        wait_for(lambda: all(metric(dev.node(node), "quorumail_format_level") >= 3 for node in range(3)), within=60)
        runs = {count: measure(dev, name, count, asked.size, asked.moves) for count, name in names.items()}
    print(f"\n{f'messages of {asked.size} bytes':34}" + "".join(f"{count:>14,}" for count in runs))
    for title in next(iter(runs.values())):
        print(f"{title:34}" + "".join(f"{figures[title]:>14,.1f}" for figures in runs.values()))
    longest = max(figures["pause, longest, ms"] for figures in runs.values()) / 1000
    print(f"goal, a pause under {GOAL_SECONDS:g} s: {'met' if longest < GOAL_SECONDS else 'MISSED'}")
    print("\n" + json.dumps(runs))


if __name__ == "__main__":
    main()
