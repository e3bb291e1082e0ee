"""A team: a domain with three accounts, their reference model, and the steps that operations are built from.

Teams share the cluster but exchange no mail, so one can be audited at rest while the others keep working."""

import base64
import contextlib
import hashlib
import itertools
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from random import Random

from checks import Stored
from console import manifest
from history import History
from protocols import Denied, Json, Login, Unknown, classified, wait_while
from reference import NOWHERE, Account, Model
from service import Service

# Seconds. Mail that is due later than this is not waited for.
SCHEDULE_HORIZON = 3600


def at_once[T](tasks: Iterable[Callable[[], T]]) -> list[T]:
    """Runs tasks in threads. Ctrl-C does not wait for them."""
    pool = ThreadPoolExecutor(16)
    futures = [pool.submit(task) for task in tasks]
    pool.shutdown()
    return [future.result() for future in futures]


class Tally:
    """Counts operations and checks with a definite result."""

    def __init__(self) -> None:
        self.counts: Counter[str] = Counter()
        self.lock = threading.Lock()

    def add(self, name: str, count: int = 1) -> None:
        with self.lock:
            self.counts[name] += count


class Team:
    def __init__(self, name: str, service: Service, history: History, tally: Tally) -> None:
        self.name, self.service, self.history, self.tally = name, service, history, tally
        self.serial = itertools.count()
        # Oldest first. Mailbox resources keep naming the first.
        self.domains = [f"{name}.test"]
        self.model = Model(Account(user, [user], self.unique("password")) for user in ("ann", "bob", "cy"))
        # By account: the addresses that are known to receive its mail, and its messages at the last audit.
        self.addresses: dict[str, list[str]] = {}
        self.stored: dict[str, list[Stored]] = {}
        # Further resources, which an operation adds while it runs.
        self.resources: list[Json] = []
        # Seconds that the last change of resources took.
        self.apply_time = 0.0

    @property
    def accounts(self) -> list[Account]:
        """Only the last one is a target of local forwarding, and it never forwards: no mail arrives by two ways."""
        return list(self.model.accounts.values())

    def unique(self, kind: str) -> str:
        return f"{self.name}{kind}{next(self.serial):05}"

    def outside_address(self) -> str:
        return f"{self.unique('to')}@outside.test"

    def address(self, account: Account) -> str:
        return f"{account.names[-1]}@{self.domains[-1]}"

    def declared_address(self, account: Account) -> str:
        return f"{account.names[-1]}@{self.domains[0]}"

    def login(self, account: Account, random: Random) -> Login:
        return Login(self.service.node(random), self.address(account), account.password)

    @contextlib.contextmanager
    def step(self, action: str, detail: object = "") -> Iterator[None]:
        """Records an action and its outcome in the history."""
        begin, outcome = time.monotonic(), "ok"
        try:
            with classified():
                yield
        except Exception as error:
            outcome = {Denied: "refused", Unknown: "unknown"}.get(type(error), "failed")
            detail = f"{detail} ({error})"
            raise
        finally:
            self.history.add(client=self.name, op=action, begin=begin, outcome=outcome, detail=str(detail))

    @contextlib.contextmanager
    def sending(self, action: str, sender: str, recipients: list[str]) -> Iterator[str]:
        """Yields the token of a new message, which the block sends."""
        token = self.unique("m")
        self.model.send(token, recipients)
        try:
            with self.step(action, f"{token} from {sender} to {recipients}"):
                yield token
        except Denied:
            self.model.expect(token, NOWHERE)
            raise
        self.model.acknowledge(token)

    def command(self, *words: str) -> Json:
        with self.step("quorumail", " ".join(words)):
            return self.service.command(*words)

    def mailbox_spec(self, account: Account) -> Json:
        spec: Json = {
            "address": self.declared_address(account),
            "passwordSecretRef": {"name": self.name, "key": account.id},
            "quota": {"storage": "1Gi", "messages": 100_000},
            "suspended": account.suspended,
            "shares": [{"address": s.address, "role": s.role, "sendAs": s.send_as} for s in account.shares.values()],
        }
        if previous := account.names[:-1]:
            spec["previousAddresses"] = [f"{name}@{self.domains[0]}" for name in previous]
        if account.forwarding:
            spec["forwarding"] = {"to": [account.forwarding.address], "keepCopy": account.forwarding.keeps_copy}
        return spec | account.spec

    def mailbox(self, account: Account) -> Json:
        resource = manifest("Mailbox", f"{self.name}-{account.id}", self.mailbox_spec(account))
        resource["metadata"] |= account.metadata
        # Otherwise the removals of all teams would add up to a mass removal, which defers every purge.
        deliberate = {"quorumail.io/removal": "deliberate"}
        resource["metadata"]["annotations"] = resource["metadata"].get("annotations", {}) | deliberate
        return resource

    def apply(self, change: str) -> None:
        """Writes the model's accounts as resources, and returns once they are in force."""
        domain: Json = {"domain": self.domains[-1], "dkim": {"algorithms": ["Ed25519"]}}
        domain["legacyRoute"] = {"host": "127.0.0.1", "port": self.service.relay_port}
        if previous := self.domains[:-1]:
            domain["previousDomains"] = previous
        # A cheap hash leaves the processors to the mail.
        digests = {account.id: hashlib.sha256(account.password.encode()).digest() for account in self.accounts}
        hashes = {user: "{SHA256}" + base64.b64encode(digest).decode() for user, digest in digests.items()}
        manifests = [
            manifest("MailDomain", self.name, domain),
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": self.name}, "stringData": hashes},
            *(self.mailbox(account) for account in self.accounts if not account.deleted),
            *self.resources,
        ]
        begin = time.monotonic()
        with self.step("apply", change):
            self.service.apply(self.name, manifests)
            self.service.synchronize()
        self.apply_time = time.monotonic() - begin
        self.model.confirm()
        self.addresses = {a.id: [f"{n}@{d}" for n in a.names for d in self.domains] for a in self.accounts}

    def queued(self) -> list[Json]:
        """The team's recipients in the queue, each with the `id` of its entry."""
        entries = self.service.command("queue", "list", "--limit", "10000")
        return [to | {"id": e["id"]} for e in entries for to in e["recipients"] if self.name in to["address"]]

    def drain(self, release: bool = False) -> None:
        """Waits until the team's mail has left the queue, unless it is scheduled, or held and not to be released."""

        def is_pending(recipient: Json) -> bool:
            if recipient["class"] == "held":
                return release
            due = recipient.get("nextAttemptAt")
            return not due or datetime.fromisoformat(due).timestamp() < time.time() + SCHEDULE_HORIZON

        def pending() -> list[Json]:
            found = list(filter(is_pending, self.queued()))
            if held := {recipient["id"] for recipient in found if recipient["class"] == "held"}:
                with self.step("release", held):
                    self.service.try_command("queue", "release", *held)
            return found

        # Partitions are listed at different moments, so one listing can miss a message while it is being forwarded.
        wait_while("an empty queue", lambda: pending() or pending())
