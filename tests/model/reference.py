"""The reference model: accounts, their rights, and the places where each message may be. It does no I/O.

A message has one possible placement until an operation on it has an unknown outcome. Such an operation may take effect
at any later time, so the message then keeps all its possible placements and no client changes it again."""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import Random
from typing import NamedTuple

FOLDERS = ("INBOX", "Archive", "Trash")
DELETED = "\\Deleted"


class Copy(NamedTuple):
    """`holder` is an account's id, or an outside address, which has no folder."""

    holder: str
    folder: str = ""
    flags: frozenset[str] = frozenset()

    def __repr__(self) -> str:
        return " ".join(filter(None, [self.holder, self.folder, *sorted(self.flags)]))


Placement = frozenset[Copy]
NOWHERE: Placement = frozenset()


class Forward(NamedTuple):
    """`address` is the name that `holder` had when the forwarding was set."""

    holder: str
    address: str
    keeps_copy: bool


class Share(NamedTuple):
    address: str
    role: str
    send_as: bool


class MailingList(NamedTuple):
    """`members` are ids of accounts, and `lists` the names of other lists. An owner is the first member."""

    type: str
    members: list[str]
    lists: list[str]
    has_owner: bool = False


def reached(lists: dict[str, MailingList], name: str) -> set[str]:
    """The accounts that get a post, each once, however the lists contain each other."""
    names = [name]
    for each in names:
        names += [inner for inner in lists[each].lists if inner not in names]
    return {member for each in names for member in lists[each].members}


@dataclass
class Account:
    id: str
    # Local parts, oldest first. The last one is the login name.
    names: list[str]
    password: str
    suspended: bool = False
    deleted: bool = False
    forwarding: Forward | None = None
    # The active Sieve script either redirects, or files into the folder with this name.
    script: Forward | str | None = None
    # By the grantee's id.
    shares: dict[str, Share] = field(default_factory=dict)
    # The grantee's id and the folder.
    acl: set[tuple[str, str]] = field(default_factory=set)
    # The ids of those who may read the default calendar.
    calendar_readers: set[str] = field(default_factory=set)
    # By name: the contents that each event and contact may have. None: it is deleted.
    items: dict[str, set[str | None]] = field(default_factory=dict)
    # Further fields of the Mailbox, which the model does not interpret.
    spec: dict[str, object] = field(default_factory=dict)
    # Its labels and annotations.
    metadata: dict[str, dict[str, str]] = field(default_factory=dict)

    def readable_by(self, user: str) -> set[str]:
        return {folder for folder in FOLDERS if user in self.shares or (user, folder) in self.acl}

    def editors(self) -> list[str]:
        return [self.id, *(user for user, share in self.shares.copy().items() if share.role == "Editor")]

    def allows_sending_by(self, user: str) -> bool:
        return not self.suspended and user in self.shares and self.shares[user].send_as

    def ways_in(self) -> set[tuple[str, str]]:
        """Each other holder with direct access, and its kind as `quorumail mailbox access` names it."""
        ways = {(user, "share") for user in self.shares} | {(user, "acl") for user, _ in self.acl}
        ways |= {(user, "acl") for user in self.calendar_readers}
        ways |= {(user, "sendAs") for user in self.shares if self.allows_sending_by(user)}
        forwards = [(self.forwarding, "forwarding"), (self.script, "redirect")]
        return ways | {(forward.holder, way) for forward, way in forwards if isinstance(forward, Forward)}


class Model:
    """Messages are named by tokens. Concurrent clients change only messages that they have claimed or created."""

    def __init__(self, accounts: Iterable[Account]) -> None:
        self.accounts = {account.id: account for account in accounts}
        self.messages: dict[str, set[Placement]] = {}
        # Sent without a definite reply: these may arrive at any time, by the routes of that time.
        self.unacknowledged: set[str] = set()
        self.lock = threading.Lock()
        self.claimed: set[str] = set()
        self.in_transit: dict[str, list[str]] = {}
        self.routes: dict[str, Placement] = {}
        self.confirm()

    def route(self, holder: str) -> Placement:
        """Where a message for this recipient ends."""
        account = self.accounts.get(holder)
        if account is None:
            return frozenset({Copy(holder)})
        copies = NOWHERE
        for forward in (account.forwarding, None if account.suspended else account.script):
            if isinstance(forward, Forward):
                copies |= self.route(forward.holder)
                if not forward.keeps_copy:
                    return copies
        return copies | {Copy(holder, account.script if isinstance(account.script, str) else "INBOX")}

    def confirm(self) -> None:
        """The accounts' settings are now in force. Mail in transit may have taken the old routes or the new ones."""
        with self.lock:
            self.routes = {holder: self.route(holder) for holder in self.accounts}
            for token, recipients in self.in_transit.items():
                self.messages[token].add(self._destination(recipients))

    def _destination(self, recipients: list[str]) -> Placement:
        return NOWHERE.union(*(self.routes.get(holder, {Copy(holder)}) for holder in recipients))

    def send(self, token: str, recipients: list[str]) -> None:
        with self.lock:
            self.in_transit[token] = recipients
            self.unacknowledged.add(token)
            self.claimed.add(token)
            self.messages[token] = {self._destination(recipients)}

    def acknowledge(self, token: str) -> None:
        self.unacknowledged.discard(token)

    def expect(self, token: str, *possible: Placement) -> None:
        with self.lock:
            self.in_transit.pop(token, None)
            self.unacknowledged.discard(token)
            self.claimed.add(token)
            self.messages[token] = set(possible)

    def change(self, token: str, old: Copy, steps: list[set[Copy]], perform: Callable[[], object]) -> None:
        """`perform` replaces a copy with each of `steps` in turn. If it raises, it may have stopped at any of them."""
        (before,) = self.messages[token]
        placements = [before - {old} | step for step in steps]
        self.expect(token, before, *placements)
        perform()
        self.expect(token, placements[-1])

    def claim(self, random: Random, folders: Iterable[str]) -> tuple[str, Copy] | None:
        """Reserves a message whose place is certain until `settle`. Returns a copy that is alone in its account."""
        with self.lock:
            candidates = [
                (token, copy)
                for token, (placement, *others) in self.messages.items()
                if not (others or token in self.claimed or token in self.unacknowledged)
                for copy in placement
                if copy.folder in folders and sum(other.holder == copy.holder for other in placement) == 1
            ]
            if not candidates:
                return None
            token, copy = random.choice(sorted(candidates))
            self.claimed.add(token)
            return token, copy

    def settle(self) -> None:
        """All clients have finished and the queue is empty."""
        self.in_transit.clear()
        self.claimed.clear()

    def remove(self, holder: str) -> None:
        """Ends an account permanently, with its mail and its rights."""
        del self.accounts[holder]
        for account in self.accounts.values():
            account.shares.pop(holder, None)
            account.calendar_readers.discard(holder)
            account.acl = {entry for entry in account.acl if entry[0] != holder}
            if account.forwarding and account.forwarding.holder == holder:
                account.forwarding = None
        for token, possible in self.messages.items():
            self.messages[token] = {frozenset(c for c in placement if c.holder != holder) for placement in possible}
