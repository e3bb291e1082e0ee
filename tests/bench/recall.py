"""The time of a recall from all mailboxes beside that of the delivery, and again with ten times the stored mail.

The stored mail is spread evenly over `--days`. A recall reads the headers of the last 30 days that no full-text index
covers, so `--days 1` measures its worst case."""

import argparse
import base64
import hashlib
import imaplib
import statistics
import tempfile
import time
import uuid
from concurrent.futures import ThreadPoolExecutor

from bench import PASSWORD

import mail
from console import AGENT, Console, eventually, mailbox, passwords

RECIPIENTS = 100
CLIENTS = 8


def fill(console: Console, addresses: list[str], count: int, days: int) -> None:
    def append(address: str) -> None:
        # One command for all messages (RFC 3502, RFC 7888).
        literals = []
        for number in range(count):
            date = imaplib.Time2Internaldate(time.time() - days * 86400 * (count - number - 0.5) / count)
            header = f"From: friend{number}@example.net\r\nTo: {address}\r\nSubject: Minutes {number}\r\n"
            message = f"{header}Message-ID: <{uuid.uuid4()}@example.net>\r\n\r\n" + "The minutes follow.\r\n" * 50
            literals.append(f"{date} {{{len(message)}+}}\r\n{message}")
        with mail.login(console.dev.node(0)["imaps"], address, PASSWORD) as client:
            client.send(f"fill APPEND INBOX {' '.join(literals)}\r\n".encode())
            if not (reply := client.readline()).startswith(b"fill OK"):
                raise RuntimeError(f"failed to fill {address}: {reply!r}")

    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(append, addresses))


def deliver_and_recall(console: Console, addresses: list[str]) -> tuple[float, float]:
    message = mail.message("it@evil.example", addresses[0], f"Act now {uuid.uuid4().hex}", size=8000)
    batches = [addresses[first : first + RECIPIENTS] for first in range(0, len(addresses), RECIPIENTS)]
    start = time.monotonic()
    with ThreadPoolExecutor(CLIENTS) as pool:
        list(pool.map(lambda batch: mail.send(console.dev.node(0)["smtp"], message, recipients=batch), batches))
    mail.wait_for(lambda: not console.json("queue", "list", "--limit", 1), within=600, every=0.02, what="the delivery")
    delivered = time.monotonic()
    criteria = ("--sender", message["From"], "--subject", message["Subject"])
    recall = console.json("recall", "--as", AGENT, "--reason", "benchmark", *criteria)
    if recall["copies"] != {"recalled": len(addresses)}:
        raise RuntimeError(f"the recall found {recall['copies']}")
    return delivered - start, time.monotonic() - delivered


def measure(options: argparse.Namespace, stored: int) -> float:
    addresses = [f"user{number}@example.org" for number in range(options.mailboxes)]
    cheap = "{SHA256}" + base64.b64encode(hashlib.sha256(PASSWORD.encode()).digest()).decode()
    resources = [passwords(password=cheap), *map(mailbox, addresses)]
    with (
        tempfile.TemporaryDirectory(prefix="bench-") as directory,
        Console(directory, {"investigators": [AGENT]}, resources, nodes=options.nodes) as console,
    ):
        eventually(lambda: console.dev.status()["formatLevel"] >= 5)
        fill(console, addresses, stored, options.days)
        runs = [deliver_and_recall(console, addresses) for _ in range(options.rounds)]
    delivery, recall = map(statistics.median, zip(*runs, strict=True))
    print(
        f"{len(addresses):,} mailboxes with {stored:,} messages each: delivery {delivery:.2f} s, "
        f"recall {recall:.2f} s, {recall / delivery:.2f} times as long (goal: at most 1)"
    )
    return recall


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--mailboxes", type=int, default=2000)
    parser.add_argument("--stored", type=int, default=5, help="messages in each mailbox of the smaller cluster")
    parser.add_argument("--days", type=int, default=365)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    small, large = (measure(options, options.stored * factor) for factor in (1, 10))
    print(f"with ten times the stored mail, a recall takes {large / small:.2f} times as long (goal: at most 2)")


if __name__ == "__main__":
    main()
