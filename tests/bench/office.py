"""What a byte of office mail costs each replica's disk, beside Postfix with Dovecot.

    QUORUMAIL_BIN=target/release python3 tests/bench/office.py [--mb 200] [--alone]

Mail counts once for each recipient, as quotas count it. 77% of its bytes are attachments, and 35% are copies for
further recipients. It arrives over SMTP, and the disk is examined once the servers have stopped writing.

"Written" is the kernel's count for the server's processes, so a page that is synced twice counts twice. "Allocated" is
all blocks that its files occupy at the end, so it includes the unused part of each journal segment of 64 MiB. Use a
disk: tmpfs counts no writes."""

import argparse
import base64
import math
import os
import random
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from email.utils import formatdate
from pathlib import Path

from comparison import allocated, show
from workday import NODES, PEER, System, check_inboxes, descendants, exported_mib, postfix_and_dovecot, quorumail
from workday_clients import Clients, Corpus, Server
from writes import written

SENDER = "sender@client.test"
ATTACHMENT_SHARE, COPY_SHARE = 0.77, 0.35
# Of the attachments' bytes: tables and older document formats. The rest is compressed already, like PDF, JPEG or ZIP.
# With this share, zstd level 3 in frames of 64 KiB leaves about 0.59 of the mail.
COMPRESSIBLE_SHARE = 0.2
# Sizes are log-normal. These are the medians.
TEXT_LINES, ATTACHMENT_BYTES, MAX_ATTACHMENT_BYTES = 40, 100 << 10, 4 << 20
MAX_RECIPIENTS = 6
CONNECTIONS = 8
# The servers count as quiet when they write less than this share of the mail in so many seconds.
QUIET_SHARE, QUIET_SECONDS, MAX_WAITS = 0.002, 5, 24
GOAL = 0.7

# The recipients, and the message.
Mail = tuple[list[str], bytes]


def compose(rng: random.Random, corpus: Corpus, recipients: list[str], attachment: bytes) -> bytes:
    """Text as plain text and as HTML, as mail programs send it. `attachment` is in base64, and may be empty."""
    text = rng.choices(corpus.lines, k=math.ceil(rng.lognormvariate(math.log(TEXT_LINES), 1)))
    lines = [
        f"From: {SENDER}", f"To: {', '.join(recipients)}", f"Subject: {text[0]}", f"Date: {formatdate()}",
        f"Message-ID: <{rng.getrandbits(96):x}@client.test>", "MIME-Version: 1.0",
        "Content-Type: multipart/mixed; boundary=part", "", "--part",
        "Content-Type: multipart/alternative; boundary=text", "", "--text", "Content-Type: text/plain", "", *text,
        "--text", "Content-Type: text/html", "", *(f'<p class="MsoNormal">{line}</p>' for line in text), "--text--",
    ]
    if attachment:
        lines += ["--part", "Content-Type: application/octet-stream", "Content-Transfer-Encoding: base64", ""]
    return "\r\n".join([*lines, ""]).encode() + attachment + b"--part--\r\n"


def office_mail(users: list[str], wanted: float) -> Iterator[Mail]:
    """`wanted` bytes of mail. A message gets whatever has fallen below its share."""
    rng, corpus = random.Random(0), Corpus()
    total = attached = compressible = copied = 0
    while total < wanted:
        count = rng.randint(2, min(MAX_RECIPIENTS, len(users))) if copied < COPY_SHARE * total else 1
        attachment = b""
        if attached < ATTACHMENT_SHARE * total:
            size = min(MAX_ATTACHMENT_BYTES, math.ceil(rng.lognormvariate(math.log(ATTACHMENT_BYTES), 1)))
            is_text = compressible < COMPRESSIBLE_SHARE * attached
            rows = 1 + size // 76
            content = "\n".join(rng.choices(corpus.lines, k=rows)).encode() if is_text else rng.randbytes(size)
            attachment = base64.encodebytes(content).replace(b"\n", b"\r\n")
            attached += count * len(attachment)
            compressible += count * len(attachment) * is_text
        recipients = rng.sample(users, count)
        message = compose(rng, corpus, recipients, attachment)
        total += count * len(message)
        copied += (count - 1) * len(message)
        yield recipients, message


def deliver(clients: Clients, mails: list[Mail]) -> None:
    def send(first: int) -> None:
        with clients.smtp(clients.server.smtp) as client:
            for recipients, message in mails[first::CONNECTIONS]:
                assert not client.sendmail(SENDER, recipients, message)
                clients.recipients.extend(recipients)

    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(send, range(CONNECTIONS)))
    check_inboxes(clients)


def written_by(server: Server) -> int:
    """The count of a process includes that of the children which it has waited for."""
    total = 0
    for pid in descendants(server.pids):
        with suppress(FileNotFoundError, ProcessLookupError):
            total += written(pid)
    return total


def written_when_quiet(server: Server, size: int) -> int:
    now = written_by(server)
    for _ in range(MAX_WAITS):
        time.sleep(QUIET_SECONDS)
        before, now = now, written_by(server)
        if now - before < QUIET_SHARE * size:
            return now
    raise SystemExit("the servers did not stop writing")


def measure(start: System, names: list[str], mails: list[Mail], parts: dict[str, str]) -> dict[str, float]:
    """Bytes per byte of mail, summed over the nodes. `parts` are patterns of directories, by the title of their row."""
    users = [f"{name}@example.org" for name in names]
    size = sum(len(recipients) * len(message) for recipients, message in mails)
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, start(Path(directory), names) as server:

        def counts() -> dict[str, float]:
            found: dict[str, float] = {"written": written_when_quiet(server, size)}
            appended = exported_mib(server, {"appended to the journal": "quorumail_journal_bytes_total"})
            return found | {title: mib * 2**20 for title, mib in appended.items()}

        clients = Clients(server, users)
        # Creates the mailboxes.
        deliver(clients, [([user], b"Subject: first\r\n\r\nfirst\r\n") for user in users])
        before = counts()
        deliver(clients, mails)
        used = {title: count - before[title] for title, count in counts().items()}
        used |= {title: allocated(Path(directory), pattern) for title, pattern in parts.items()}
    os.sync()
    return {title: count / size for title, count in used.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mb", type=float, default=200, help="mail, in millions of bytes")
    parser.add_argument("--users", type=int, default=200, help="mailboxes")
    parser.add_argument("--alone", action="store_true", help="leave Postfix and Dovecot out")
    options = parser.parse_args()
    if options.users < 2 or options.mb <= 0:
        parser.error("--users must be at least 2, and --mb positive")
    names = [f"user{number}" for number in range(options.users)]
    mails = list(office_mail([f"{name}@example.org" for name in names], options.mb * 1e6))
    print(f"{len(mails):,} messages for {sum(len(recipients) for recipients, _ in mails):,} recipients")
    print("bytes per byte of mail", flush=True)
    parts = {"allocated": "data/node-*/data", "allocated by the journal": "data/node-*/data/journal"}
    for title, value in measure(quorumail, names, mails, parts).items():
        show(f"  one of {NODES} replicas, {title}", value / NODES, GOAL if title == "written" else None)
    if not options.alone:
        for title, value in measure(postfix_and_dovecot, names, mails, {"allocated": "dovecot"}).items():
            show(f"  {PEER}, {title}", value)


if __name__ == "__main__":
    main()
