"""What the journeys share: a cluster of `quorumail dev` that reaches nothing beyond loopback, and its clients.

A journey follows one part of the main job through real processes. `make test` runs them on a newcomer's machine, so
they use only the standard library of Python 3.9, and dev.py and mail.py of tests/e2e.
"""

from __future__ import annotations

import email
import email.policy
import imaplib
import json
import shutil
import socketserver
import subprocess
import tempfile
import threading
import unittest
from collections.abc import Callable
from email.message import EmailMessage
from pathlib import Path
from typing import Any

import mail
from dev import BIN, Dev

PASSWORD = "a password"
ALICE, BOB, CAROL = (f"{name}@example.org" for name in ["alice", "bob", "carol"])
STRANGER = "stranger@elsewhere.example"
# Seconds for any one step, on a busy machine.
TIMEOUT = 120


def resource(kind: str, name: str, **spec: Any) -> str:
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def mailbox(address: str, **spec: Any) -> str:
    """A Mailbox with Alice's password, from the Secret of `dev.people`."""
    secret = {"name": "people", "key": "alice"}
    return resource("Mailbox", address.split("@")[0], address=address, passwordSecretRef=secret, **spec)


def wait_for(condition: Callable[[], Any], what: str) -> Any:
    return mail.wait_for(condition, within=TIMEOUT, every=0.2, what=what)


class EmptyDns(socketserver.BaseRequestHandler):
    """Replies that no name exists."""

    def handle(self) -> None:
        query, server = self.request
        # RFC 1035 4.1: a header of 12 bytes, then the name up to its empty label, the type and the class.
        question = query[12:query.index(0, 12) + 5]
        server.sendto(query[:2] + bytes.fromhex("8183 0001 0000 0000 0000") + question, self.client_address)


class Cluster(Dev):
    """A `Dev` with the clients of its users and its administrator."""

    def run(self, *words: Any) -> subprocess.CompletedProcess[str]:
        command = [BIN / "quorumail", "--dev", self.directory / "data", "-o", "json", *words]
        return subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=False)

    def command(self, *words: Any) -> Any:
        """Runs a command of `quorumail` that must succeed, and returns its output, parsed if it is JSON."""
        done = self.run(*words)
        assert done.returncode == 0, f"{words}: exit {done.returncode}\n{done.stdout}{done.stderr}"
        return json.loads(done.stdout) if done.stdout.startswith(("{", "[")) else done.stdout

    def stderr(self) -> str:
        return (self.directory / "dev.log").read_text(errors="replace")

    def send(self, message: EmailMessage, recipients: list[str] | None = None) -> None:
        """Delivers a message as another mail server does."""
        mail.send(self.node(0)["smtp"], message, recipients=recipients, timeout=TIMEOUT)

    def submit(self, message: EmailMessage, recipients: list[str] | None = None) -> None:
        """Submits a message as its author."""
        address = self.node(0)["submission"]
        mail.submit(address, message["From"], PASSWORD, message, recipients=recipients, timeout=TIMEOUT)

    def login(self, address: str, node: int = 0) -> imaplib.IMAP4:
        return mail.login(self.node(node)["imaps"], address, PASSWORD, timeout=TIMEOUT)

    def inbox(self, address: str) -> list[EmailMessage]:
        """Oldest first."""
        _, messages = mail.contents(self.login(address))["INBOX"]
        return [email.message_from_bytes(messages[uid][2], policy=email.policy.default) for uid in sorted(messages)]

    def subjects(self, address: str) -> list[str]:
        return [message["Subject"] for message in self.inbox(address)]

    def wait_for_message(self, address: str, subject: str) -> EmailMessage:
        """Returns the only message in the inbox whose subject contains `subject`."""
        [message] = wait_for(lambda: [each for each in self.inbox(address) if subject in each["Subject"]],
                             f"the message {subject!r} for {address}")
        return message

    def wait_for_empty_queue(self) -> None:
        wait_for(lambda: self.command("queue", "list") == [], "an empty queue")


class Journey(unittest.TestCase):
    """Gives each test a directory, and stops what it has started."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="quorumail-journey-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.dns_port = self.serve(socketserver.UDPServer(("127.0.0.1", 0), EmptyDns))

    def serve(self, server: socketserver.BaseServer) -> int:
        """Runs a server until the test ends, and returns its port."""
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server.server_address[1]

    def start(self, files: dict[str, str], name: str = "dev", nodes: int = 1, restart: bool = True,
              **spec: Any) -> Cluster:
        """Starts a cluster with these resource files and this MailCluster spec, and waits until it is ready."""
        files = files | {"cluster.yaml": resource("MailCluster", "dev", nodes=nodes, partitions=2, **spec)}
        cluster = Cluster(self.directory / name, files, nodes=None, restart=restart,
                          extra=["--dns-server", f"127.0.0.1:{self.dns_port}"])
        self.addCleanup(cluster.stop)
        return cluster.wait_ready(TIMEOUT)
