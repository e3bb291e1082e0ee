"""Operations of mail clients on messages."""

import contextlib
import re
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

import checks
import protocols
from protocols import KEYWORDS, Denied, Jmap, Unknown, outcome, persist
from reference import DELETED, FOLDERS, NOWHERE, Account, Copy
from team import Team, at_once

RACING_EMAILS = 8
RACING_CLIENTS = 4
SNOOZED, SNOOZED_EMAILS = "Snoozed", 4


def deliver(team: Team, random: Random, account: Account | None = None) -> str:
    holder = (account or random.choice(team.accounts)).id
    sender, address = "stranger@elsewhere.test", random.choice(team.addresses[holder])
    try:
        with team.sending("SMTP", sender, [holder]) as token, protocols.smtp(team.service.node(random)["smtp"]) as smtp:
            protocols.transmit(smtp, token, sender, [address])
    except Denied as error:
        raise checks.Violation(f"mail for {address} was refused: {error}") from error
    return token


def submit(team: Team, random: Random, user: Account | None = None, author: Account | None = None) -> None:
    user = user or random.choice(team.accounts)
    sender, holder, outside = team.address(author or user), random.choice(team.accounts).id, team.outside_address()
    with protocols.submission(team.login(user, random)) as smtp:
        with team.sending(f"submission by {user.id}", sender, [holder, outside]) as token:
            protocols.transmit(smtp, token, sender, [random.choice(team.addresses[holder]), outside])


def append(team: Team, random: Random, folders: tuple[str, ...] = FOLDERS) -> tuple[str, Copy]:
    account, token = random.choice(team.accounts), team.unique("m")
    copy = Copy(account.id, random.choice(folders), frozenset(random.sample(list(KEYWORDS), random.randrange(2))))
    team.model.expect(token, NOWHERE, frozenset({copy}))
    with team.step("APPEND", f"{token} to {copy}"), protocols.imap(team.login(account, random)) as imap:
        imap.command(f"APPEND {copy.folder} ({' '.join(copy.flags)})", protocols.message(token))
    team.model.expect(token, frozenset({copy}))
    return token, copy


def import_email(team: Team, client: Jmap, account: Account, folders: tuple[str, ...]) -> tuple[str, str]:
    """Returns the token and the email's id."""
    token, ids = team.unique("m"), client.folder_ids()
    blob = client.upload(protocols.message(token, team.address(account)))
    email = {"blobId": blob, "mailboxIds": {ids[folder]: True for folder in folders}}
    copies = frozenset(Copy(account.id, folder) for folder in folders)
    team.model.expect(token, NOWHERE, copies, *(frozenset({copy}) for copy in copies))
    with team.step("Email/import", f"{token} to {sorted(copies)}"):
        created = client.change("Email/import", emails={"new": email})["created"]["new"]
    team.model.expect(token, copies)
    return token, created["id"]


class Edit:
    """A change of one claimed message, by its owner or by an Editor."""

    def __init__(self, team: Team, random: Random, folders: tuple[str, ...] = FOLDERS) -> None:
        self.team = team
        self.token, self.copy = team.model.claim(random, folders) or append(team, random, folders)
        self.owner = team.model.accounts[self.copy.holder]
        user = team.model.accounts[random.choice(self.owner.editors())]
        self.login = team.login(user, random)
        self.prefix = "" if user is self.owner else f"#users/{team.address(self.owner)}/"
        self.flag = random.choice(list(KEYWORDS))
        self.toggled = self.copy._replace(flags=self.copy.flags ^ {self.flag})
        self.moved = self.copy._replace(folder=random.choice([f for f in FOLDERS if f != self.copy.folder]))
        self.removal = [{self.copy._replace(flags=self.copy.flags | {DELETED})}, set()]

    def perform(self, action: str, steps: list[set[Copy]], request: Callable[[], object]) -> None:
        with self.team.step(action, f"{self.token} from [{self.copy}] to {sorted(steps[-1])} by {self.login.address}"):
            self.team.model.change(self.token, self.copy, steps, request)

    def over_imap(self, steps: list[set[Copy]], *commands: str) -> None:
        """`{}` in a command stands for the UID."""
        with protocols.imap(self.login) as imap:
            imap.command(f'SELECT "{self.prefix}{self.copy.folder}"')
            result = protocols.untagged(imap, f"UID SEARCH SUBJECT {self.token}")
            if not (uid := re.search(r"^\* SEARCH (\d+)$", result, re.MULTILINE)):
                raise Denied(f"SEARCH for {self.token} in {self.copy} returned {result}")
            lines = ["UID " + command.format(uid[1]) for command in commands]
            self.perform(commands[-1].split()[0], steps, lambda: [imap.command(line) for line in lines])

    def jmap(self) -> tuple[Jmap, str]:
        client = Jmap(self.login, self.team.address(self.owner))
        return client, client.find(self.token)


def imap_flag(team: Team, random: Random) -> None:
    edit = Edit(team, random)
    edit.over_imap([{edit.toggled}], f"STORE {{}} {'-' if edit.flag in edit.copy.flags else '+'}FLAGS ({edit.flag})")


def imap_copy(team: Team, random: Random) -> None:
    edit = Edit(team, random)
    edit.over_imap([{edit.copy, edit.moved}], f'COPY {{}} "{edit.prefix}{edit.moved.folder}"')


def imap_move(team: Team, random: Random) -> None:
    edit = Edit(team, random)
    edit.over_imap([{edit.moved}], f'MOVE {{}} "{edit.prefix}{edit.moved.folder}"')


def imap_expunge(team: Team, random: Random) -> None:
    edit = Edit(team, random)
    edit.over_imap(edit.removal, f"STORE {{}} +FLAGS ({DELETED})", "EXPUNGE {}")


def jmap_update(team: Team, random: Random) -> None:
    """Changes the folder and a keyword in one atomic step."""
    edit = Edit(team, random)
    client, email = edit.jmap()
    patch = {
        "mailboxIds": {client.folder_ids().get(edit.moved.folder, "missing"): True},
        f"keywords/{KEYWORDS[edit.flag]}": edit.flag in edit.toggled.flags or None,
    }
    after = edit.moved._replace(flags=edit.toggled.flags)
    edit.perform("Email/set", [{after}], lambda: client.change("Email/set", update={email: patch}))


def jmap_destroy(team: Team, random: Random) -> None:
    edit = Edit(team, random)
    client, email = edit.jmap()
    edit.perform("Email/set", [set()], lambda: client.change("Email/set", destroy=[email]))


def pop3_delete(team: Team, random: Random) -> None:
    edit = Edit(team, random, ("INBOX",))
    edit.login = team.login(edit.owner, random)
    with protocols.pop3(edit.login) as pop3:
        for number in range(pop3.stat()[0], 0, -1):
            # Another client may have removed the message since the login.
            with contextlib.suppress(Denied), protocols.classified():
                if protocols.token_of(b"\r\n".join(pop3.top(number, 0)[1])) == edit.token:
                    break
        else:
            raise Denied(f"POP3 does not show {edit.token}")
        pop3.dele(number)
        edit.perform("DELE", edit.removal, pop3.quit)


@contextlib.contextmanager
def expunging(team: Team, account: Account, random: Random, folder: str) -> Iterator[None]:
    """Keeps sending EXPUNGE during the block."""
    login, done = team.login(account, random), threading.Event()

    def expunge() -> None:
        with protocols.imap(login) as imap:
            imap.command(f"SELECT {folder}")
            while not done.wait(0.005):
                imap.command("EXPUNGE")

    thread = threading.Thread(target=outcome, args=[expunge])
    thread.start()
    try:
        yield
    finally:
        done.set()
        thread.join()


def race(team: Team, updates: list[tuple[Jmap, str, str, dict[str, bool | None]]], **arguments: str) -> list[str]:
    """Sends updates (client, token, email, patch) at once, and returns their outcomes."""

    def update(client: Jmap, token: str, email: str, patch: dict[str, bool | None]) -> None:
        with team.step("Email/set", f"{token} {patch} {arguments or ''}"):
            client.change("Email/set", update={email: patch}, **arguments)

    return at_once(partial(outcome, partial(update, *each)) for each in updates)


def connect(team: Team, account: Account, random: Random) -> Jmap:
    return persist("JMAP", lambda: Jmap(team.login(account, random)))


def race_folders(team: Team, random: Random) -> None:
    """Two clients each remove one of an email's two folders."""
    account, folders = random.choice(team.accounts), tuple(random.sample(FOLDERS, 2))
    clients = {folder: connect(team, account, random) for folder in folders}
    ids = clients[folders[0]].folder_ids()
    emails = [import_email(team, clients[folders[0]], account, folders) for _ in range(RACING_EMAILS)]
    with expunging(team, account, random, folders[0]), expunging(team, account, random, folders[1]):
        for token, email in emails:
            outcomes = race(team, [(clients[f], token, email, {f"mailboxIds/{ids[f]}": None}) for f in folders])
            removals = {Copy(account.id, folder): result for folder, result in zip(folders, outcomes, strict=True)}
            team.model.expect(token, *checks.after_removals(token, removals))
            if "ok" not in outcomes:
                raise Unknown(f"no removal succeeded: {outcomes}")


def race_state(team: Team, random: Random) -> None:
    """Several clients send changes with the same `ifInState` (RFC 8620 5.3)."""
    account = random.choice(team.accounts)
    clients = [connect(team, account, random) for _ in range(RACING_CLIENTS)]
    updates = [(c, *import_email(team, c, account, ("INBOX",)), {"keywords/work": True}) for c in clients]
    outcomes = race(team, updates, ifInState=clients[0].call("Email/get", ids=[])["state"])
    before, after = (frozenset({Copy(account.id, "INBOX", frozenset(flags))}) for flags in ([], ["work"]))
    for (_, token, *_), result in zip(updates, outcomes, strict=True):
        team.model.expect(token, *{"ok": [after], "refused": [before], "unknown": [before, after]}[result])
    checks.one_winner("changes with the same ifInState", outcomes)
    if "ok" not in outcomes:
        raise Unknown(f"no change succeeded: {outcomes}")


def snooze(team: Team, random: Random) -> None:
    """Snoozed mail returns to the INBOX once, also if the node that is returning it is killed."""
    account = random.choice(team.accounts)
    client = connect(team, account, random)
    if SNOOZED not in client.folder_ids():
        # An earlier request with an unknown outcome may create it first.
        with contextlib.suppress(Denied), team.step("Mailbox/set", f"{SNOOZED} of {account.id}"):
            client.change("Mailbox/set", create={"new": {"name": SNOOZED}})
    tokens, ids = zip(*(import_email(team, client, account, (SNOOZED,)) for _ in range(SNOOZED_EMAILS)), strict=True)
    until = time.strftime("%FT%TZ", time.gmtime(time.time() + 1))

    def call(method: str, **arguments: object) -> protocols.Json:
        return Jmap(team.login(account, random)).call(method, **arguments)

    with team.step("Snooze/set", f"{tokens} until {until}"):
        persist("Snooze/set", partial(call, "Snooze/set", emailIds=ids, until=until))
        protocols.wait_while("the snoozed mail to return", lambda: call("Snooze/get")["until"].keys() & ids)
    for token in tokens:
        team.model.expect(token, frozenset({Copy(account.id, "INBOX")}))
