"""The users of workday.py: their mail, and what their programs do. Every connection uses TLS."""

import base64
import imaplib
import itertools
import math
import random
import smtplib
import socket
import ssl
import string
import threading
import time
from collections import defaultdict
from dataclasses import dataclass, field
from email.utils import formatdate

from bench import PASSWORD

import mail

TIMEOUT = 60
# Sizes are log-normal: the median is 32 KiB, and one message in a hundred has over 1 MiB.
MEAN_BYTES, SIGMA, MAX_BYTES = 100 << 10, 1.5, 8 << 20
# The rest of a larger message is an attachment.
MAX_TEXT_BYTES = 16 << 10
# RFC 2177 has clients repeat IDLE within 29 minutes.
IDLE_SECONDS = 20 * 60
# A client compares the flags of this many of the newest messages, so that it asks no more of an older mailbox.
SYNC_WINDOW = 100


def fast_curve() -> str:
    """OpenSSL's default, unless this Python cannot select it, as that of Debian 12. P-256 has optimised code too."""
    try:
        mail.no_verification().set_ecdh_curve("X25519")
    except ssl.SSLError:
        return "prime256v1"
    return "X25519"


# The system may prefer a slow curve, whose handshakes would hide the servers' own work.
CURVE = fast_curve()


@dataclass(frozen=True)
class Server:
    """Its addresses, of which each connection picks one, and the processes that all its others descend from."""

    smtp: list[str]
    submission: list[str]
    imaps: list[str]
    pids: list[int]
    # The addresses of its metrics.
    http: list[str] = field(default_factory=list)


class Corpus:
    """Text with the word frequencies of Zipf's law, and incompressible attachments."""

    def __init__(self) -> None:
        rng = random.Random(0)
        self.words = ["".join(rng.choices(string.ascii_lowercase, k=rng.randint(4, 9))) for _ in range(20_000)]
        weights = list(itertools.accumulate(1 / rank for rank in range(1, len(self.words) + 1)))
        self.lines = [" ".join(rng.choices(self.words, cum_weights=weights, k=10)) for _ in range(20_000)]
        self.encoded = base64.encodebytes(rng.randbytes(4 * MAX_BYTES)).splitlines()

    def message(self, rng: random.Random, sender: str, recipient: str, due: float) -> bytes:
        size = min(MAX_BYTES, int(rng.lognormvariate(math.log(MEAN_BYTES) - SIGMA**2 / 2, SIGMA)))
        lines = [
            f"From: {sender}", f"To: {recipient}", f"Subject: {rng.choice(self.lines)}", f"Date: {formatdate()}",
            f"Message-ID: <{rng.getrandbits(96):x}@client.test>", f"X-Due: {due}", "MIME-Version: 1.0",
            "Content-Type: multipart/mixed; boundary=part", "", "--part", "Content-Type: text/plain", "",
            *rng.choices(self.lines, k=1 + min(size, MAX_TEXT_BYTES) // 76),
        ]
        attachment = []
        if (count := (size - MAX_TEXT_BYTES) // 78) > 0:
            lines += ["--part", "Content-Type: application/octet-stream", "Content-Transfer-Encoding: base64", ""]
            first = rng.randrange(len(self.encoded) - count)
            attachment = self.encoded[first:first + count]
        return b"\r\n".join([*map(str.encode, lines), *attachment, b"--part--", b""])


def ok(response: tuple[str, list]) -> list:
    if response[0] != "OK":
        raise imaplib.IMAP4.error(response)
    return response[1]


class Clients:
    """An action takes its user, and the time at which it was due. Without `curve`, the system's preference applies."""

    def __init__(self, server: Server, users: list[str], curve: str | None = CURVE) -> None:
        self.server, self.users = server, users
        self.corpus, self.tls = Corpus(), mail.no_verification()
        if curve:
            self.tls.set_ecdh_curve(curve)
        # By user: the number of messages that the INBOX had before the run.
        self.stored: dict[str, int] = defaultdict(int)
        # The recipient of each acknowledged message.
        self.recipients: list[str] = []
        # By user: the number of messages that the syncing client has.
        self.synced: dict[str, int] = defaultdict(int)
        # When each message that an idle client fetched was due, and the seconds until it had it.
        self.pushed: list[tuple[float, float]] = []

    def imap(self, user: str, address: str | None = None, timeout: float = TIMEOUT) -> imaplib.IMAP4:
        address = address or random.choice(self.server.imaps)
        client = imaplib.IMAP4_SSL(*mail.split(address), ssl_context=self.tls, timeout=timeout)
        client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.login(user, PASSWORD)
        return client

    def smtp(self, addresses: list[str]) -> smtplib.SMTP:
        client = smtplib.SMTP(*mail.split(random.choice(addresses)), local_hostname="client.test", timeout=TIMEOUT)
        client.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client.starttls(context=self.tls)
        return client

    def receive(self, rng: random.Random, user: str, due: float) -> None:
        with self.smtp(self.server.smtp) as client:
            client.sendmail("sender@client.test", user, self.corpus.message(rng, "sender@client.test", user, due))
            self.recipients.append(user)

    def send(self, rng: random.Random, user: str, due: float) -> None:
        """Writes to a colleague, and stores a copy."""
        colleague = rng.choice(self.users)
        message = self.corpus.message(rng, user, colleague, due)
        with self.smtp(self.server.submission) as client:
            client.login(user, PASSWORD)
            client.sendmail(user, colleague, message)
            self.recipients.append(colleague)
        with self.imap(user) as client:
            ok(client.append("Sent", r"(\Seen)", None, message))

    def sync(self, _rng: random.Random, user: str, _due: float) -> None:
        """Lists the folders, compares the flags of recent mail, and reads the new messages."""
        with self.imap(user) as client:
            ok(client.list())
            known, count = self.synced[user], int(ok(client.select())[-1])
            ok(client.fetch(f"{max(1, count - SYNC_WINDOW + 1)}:*", "(UID FLAGS)"))
            if count > known:
                ok(client.fetch(f"{known + 1}:{count}", "(ENVELOPE BODYSTRUCTURE BODY.PEEK[])"))
                ok(client.store(f"{known + 1}:{count}", "+FLAGS.SILENT", r"(\Seen)"))
                self.synced[user] = count

    def search(self, rng: random.Random, user: str, _due: float) -> None:
        with self.imap(user) as client:
            ok(client.select(readonly=True))
            ok(client.search(None, "TEXT", rng.choice(self.corpus.words)))

    def count(self, user: str) -> int:
        with self.imap(user) as client:
            return int(ok(client.select(readonly=True))[-1])

    def skip_stored(self, user: str) -> None:
        """Treats the mail that is in the INBOX now as fetched."""
        self.stored[user] = self.synced[user] = self.count(user)

    def idle(self, client: imaplib.IMAP4, stop: threading.Event) -> None:
        """Fetches each new message, until `stop` is set and the socket is shut down. imaplib has no IDLE."""
        known = count = int(ok(client.select(readonly=True))[-1])
        client.sock.settimeout(None)
        while True:
            client.send(b"i IDLE\r\n")
            # Both servers send a line every few minutes.
            renew_at, is_idle = time.monotonic() + IDLE_SECONDS, True
            while not (line := client.readline()).startswith(b"i OK"):
                if stop.is_set():
                    return
                if not line.startswith((b"*", b"+")):
                    raise imaplib.IMAP4.abort(f"IDLE ended with {line!r}")
                if line.endswith(b" EXISTS\r\n"):
                    count = int(line.split()[1])
                if is_idle and (count > known or time.monotonic() > renew_at):
                    client.send(b"DONE\r\n")
                    is_idle = False
            while known < count:
                known += 1
                body = next(part[1] for part in ok(client.fetch(str(known), "BODY.PEEK[]")) if isinstance(part, tuple))
                due = float(body.partition(b"\r\nX-Due: ")[2].partition(b"\r\n")[0])
                self.pushed.append((due, time.monotonic() - due))
                count = max(count, int(client.response("EXISTS")[1][-1] or 0))
