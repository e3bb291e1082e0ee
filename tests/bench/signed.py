"""DKIM-signed messages per second from submission to one sink, beside Postfix with opendkim.

    QUORUMAIL_BIN=target/release python3 tests/bench/signed.py [--messages 5000] [--rounds 3] [--nodes 1 3]

A run fails unless every message arrives with one signature and dkimpy verifies a sample. Postfix needs root.

- Both add one RSA-2048 signature (relaxed/relaxed). Quorumail's default second signature, Ed25519, is turned off.
- Both may deliver over 30 connections in total, which they reuse, without TLS.
- Clients use STARTTLS, and connect before the clock starts. They log in to Quorumail; Postfix trusts their address.
"""

import queue
import smtplib
import socketserver
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from email.utils import formatdate
from functools import partial
from pathlib import Path

import dkim

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))

from comparison import (  # noqa: E402
    CONNECTIONS,
    MESSAGE_SIZE,
    UnixMilter,
    cluster,
    compare,
    parser,
    postfix_with,
    self_signed,
)
from silent_hosts import PASSWORD, SENDER, TIMEOUT  # noqa: E402

import mail  # noqa: E402
from dev import Dev, people  # noqa: E402
from filters import HOST, Opendkim  # noqa: E402
from test_domain_auth import records  # noqa: E402

GOAL = 2
RECIPIENT = "user@sink.test"
SINK_CONNECTIONS = 30  # of all nodes together
KEY_BITS = 2048
SAMPLE = 50  # messages that are verified
ENVELOPE = f"MAIL FROM:<{SENDER}>\r\nRCPT TO:<{RECIPIENT}>\r\nDATA\r\n".encode()
LINE = b"The quick brown fox jumps over the lazy dog, again and again.\r\n"
BODY = LINE * (MESSAGE_SIZE // len(LINE))


class Sink(socketserver.ThreadingTCPServer):
    """Accepts all mail, and keeps each message with its time of arrival. aiosmtpd would be the bottleneck."""

    daemon_threads = True
    request_queue_size = 128

    class Session(socketserver.StreamRequestHandler):
        disable_nagle_algorithm = True

        def handle(self) -> None:
            self.wfile.write(b"220 sink.test\r\n")
            for line in self.rfile:
                if line == b"QUIT\r\n":
                    self.wfile.write(b"221 bye\r\n")
                    return
                if line == b"DATA\r\n":
                    self.wfile.write(b"354 go ahead\r\n")
                    self.receive()
                self.wfile.write(b"250-sink.test\r\n250 PIPELINING\r\n" if line.startswith(b"EHLO") else b"250 ok\r\n")

        def receive(self) -> None:
            """Reads in blocks, for speed. Clients pipeline further commands after the final dot."""
            data = b""
            while block := self.rfile.peek():
                end = (data + block).find(b"\r\n.\r\n")
                if end >= 0:
                    data += self.rfile.read(end + 5 - len(data))
                    self.server.arrivals.put((time.monotonic(), data[:-3]))
                    return
                data += self.rfile.read(len(block))

    def __init__(self) -> None:
        super().__init__((HOST, 0), self.Session)
        self.port = self.server_address[1]
        self.arrivals: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self) -> None:
        self.shutdown()
        super().server_close()


def connect(address: str) -> smtplib.SMTP:
    """A session under TLS. Postfix trusts loopback clients, and does not offer AUTH."""
    client = smtplib.SMTP(*mail.split(address), timeout=TIMEOUT, local_hostname="client.test")
    client.starttls(context=mail.no_verification())
    client.ehlo()
    if client.has_extn("auth"):
        client.login(SENDER, PASSWORD)
    return client


def message_id(number: int) -> bytes:
    return f"<{number}@client.test>".encode()


def submit(client: smtplib.SMTP, numbers: range) -> None:
    """Pipelines the envelope, as the load generator does, which has neither TLS nor AUTH."""
    header = f"From: {SENDER}\r\nTo: {RECIPIENT}\r\nSubject: benchmark\r\nDate: {formatdate()}\r\n"

    def exchange(data: bytes, *expected: int) -> None:
        client.send(data)
        for code in expected:
            reply = client.getreply()
            if reply[0] != code:
                raise smtplib.SMTPResponseException(*reply)

    for number in numbers:
        exchange(ENVELOPE, 250, 250, 354)
        exchange(b"%bMessage-ID: %b\r\n\r\n%b.\r\n" % (header.encode(), message_id(number), BODY), 250)


def check(messages: list[bytes], numbers: range, keys: dict[str, str]) -> None:
    """Each message must have arrived once with one signature, and an evenly spread sample must verify."""
    headers = [message.partition(b"\r\n\r\n")[0] for message in messages]
    arrived = {header.partition(b"\r\nMessage-ID: ")[2].partition(b"\r\n")[0] for header in headers}
    if arrived != set(map(message_id, numbers)):
        raise RuntimeError("the sink did not receive each message once")
    if any(header.count(b"DKIM-Signature:") != 1 for header in headers):
        raise RuntimeError("a message does not have exactly one signature")
    sample = messages[::max(1, len(messages) // SAMPLE)]
    for message in sample:
        verifier = dkim.DKIM(message)
        if not verifier.verify(dnsfunc=lambda name, timeout: keys[name.decode().rstrip(".")].encode()):
            raise RuntimeError("a signature does not verify")
        method = (verifier.signature_fields[b"a"], verifier.signature_fields[b"c"], verifier.keysize)
        if method != (b"rsa-sha256", b"relaxed/relaxed", KEY_BITS):
            raise RuntimeError(f"unexpected signing method: {method}")
    print(f"  {len(messages):,} arrived signed; {len(sample)} of them were verified")


def measure(targets: list[str], sink: Sink, keys: dict[str, str], messages: int) -> float:
    """Messages per second, from the first MAIL to the last arrival."""
    with ExitStack() as stack, ThreadPoolExecutor(CONNECTIONS) as pool:
        clients = [stack.enter_context(connect(targets[number % len(targets)])) for number in range(CONNECTIONS)]

        def send(numbers: range) -> list[tuple[float, bytes]]:
            list(pool.map(submit, clients, [numbers[first::CONNECTIONS] for first in range(CONNECTIONS)]))
            try:
                return [sink.arrivals.get(timeout=TIMEOUT) for _ in numbers]
            except queue.Empty:
                raise RuntimeError(f"no further message arrived within {TIMEOUT} s") from None

        send(range(messages, messages + messages // 10))  # warm-up
        start = time.monotonic()
        times, arrived = zip(*send(range(messages)), strict=True)
    check(list(arrived), range(messages), keys)
    return messages / (max(times) - start)


def quorumail(nodes: int, directory: Path, messages: int) -> float:
    # By default each message also gets an Ed25519 signature.
    accounts = people(["alice"], password=PASSWORD).replace(
        "{domain: example.org}", "{domain: example.org, dkim: {algorithms: [Rsa2048]}}"
    )
    with Sink() as sink:
        smtp = {"relay": {"host": HOST, "port": sink.port}, "maxConnectionsPerDestination": SINK_CONNECTIONS // nodes}
        with Dev(directory, {"people.yaml": accounts, "cluster.yaml": cluster(nodes, smtp=smtp)}, nodes=nodes) as dev:
            return measure(dev.all("submission"), sink, records(dev), messages)


class SigningOpendkim(UnixMilter, Opendkim):
    """Signs the mail of loopback clients, with Quorumail's canonicalization, and verifies nothing."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.write("internal", HOST)
        config = (directory / "opendkim.conf").read_text().replace(f"inet:{self.port}@{HOST}", self.endpoint)
        self.write("opendkim.conf", config.replace("Mode sv", "Mode s").replace("simple/simple", "relaxed/relaxed"))


def postfix(directory: Path, messages: int) -> float:
    certificate, key = self_signed(directory)
    with (
        Sink() as sink,
        SigningOpendkim(directory / "opendkim") as opendkim,
        postfix_with(
            directory / "postfix",
            [opendkim.endpoint],
            smtpd_tls_security_level="encrypt",
            smtpd_tls_chain_files=f"{key}, {certificate}",
            default_transport=f"smtp:[{HOST}]:{sink.port}",
            initial_destination_concurrency=SINK_CONNECTIONS,
            smtp_destination_concurrency_limit=SINK_CONNECTIONS,
            smtp_connection_cache_destinations="static:all",
        ) as server,
    ):
        return measure([f"{HOST}:{server.port}"], sink, {"milter._domainkey.example.org": opendkim.record}, messages)


def main() -> None:
    options = parser(__doc__)
    options.add_argument("--messages", type=int, default=5000, help="messages in each run")
    arguments = options.parse_args()
    size = {"messages": arguments.messages}
    compare(arguments, partial(quorumail, **size), partial(postfix, **size), GOAL)


if __name__ == "__main__":
    main()
