"""Memory of an idle IMAP connection with TLS, after it has fetched mail. One node, `quorumail dev`.

    QUORUMAIL_BIN=target/release python3 tests/bench/connections.py [--connections 1000]

The figure is the growth of the node's resident memory, without the kernel's socket buffers."""

import argparse
import resource
import tempfile

from budget import Dev, Imap, message, people, status_mib

MESSAGES = 20
# Connections that are opened before the measurement, so that it leaves out the growth of caches and pools.
WARM_UP = 100


def connect(dev: Dev, number: int, idle: bool) -> Imap:
    client = Imap(dev, "alice", number)
    client.ok("SELECT INBOX")
    client.ok("FETCH 1:* (FLAGS ENVELOPE BODY.PEEK[])")
    if idle:
        client.send("IDLE")
        client.response()
    return client


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--connections", type=int, default=1000)
    count = parser.parse_args().connections
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with (tempfile.TemporaryDirectory(prefix="connections-") as directory,
          Dev(directory, {"people.yaml": people(["alice"])}, nodes=1) as dev):
        clients = [Imap(dev, "alice")]
        for _ in range(MESSAGES):
            if not clients[0].append(message(8192)):
                raise RuntimeError("APPEND failed")
        clients += [connect(dev, 0, idle=True) for _ in range(WARM_UP)]
        for state, idle in [("between commands", False), ("in IDLE", True)]:
            before = status_mib(dev.node(0)["pid"], "VmRSS")
            clients += [connect(dev, len(clients) + number, idle) for number in range(count)]
            grown = status_mib(dev.node(0)["pid"], "VmRSS") - before
            print(f"{state}: {grown * 1024 / count:.1f} KiB for each of {count} connections", flush=True)


if __name__ == "__main__":
    main()
