"""Operations on the rights, the routing and the life cycle of accounts."""

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

import checks
import protocols
from audit import audit, script_text
from mail_operations import deliver, submit
from protocols import SESSIONS, Jmap, Login, Unknown, outcome, persist, succeeds, wait_while
from reference import FOLDERS, Account, Forward, Share
from team import Team, at_once

# Seconds for a session to end after its node has the change. Generous, because this test does not measure time.
SESSION_END_TIMEOUT = 20


def check_sending(team: Team, user: Account, author: Account, random: Random) -> None:
    was_sent = succeeds("a submission", lambda: submit(team, random, user, author))
    checks.right(f"sending as {author.id} by {user.id}", was_sent, author.allows_sending_by(user.id))
    team.tally.add("rights checked")


def check_locked_out(team: Team, login: Login, random: Random, among: tuple[str, ...] = tuple(SESSIONS)) -> None:
    """Tries one protocol besides JMAP, and only once, because failed logins are throttled."""
    name = random.choice(among)
    with team.step("try to log in", login.address), contextlib.ExitStack() as stack:
        attempts = {name: lambda: stack.enter_context(SESSIONS[name].open(login)), "JMAP": lambda: Jmap(login)}
        for protocol, result in zip(attempts, at_once(partial(outcome, a) for a in attempts.values()), strict=True):
            checks.right(f"{protocol} login of {login.address}", result == "ok", False)
            team.tally.add("rights checked", result == "refused")


@contextlib.contextmanager
def ending_sessions(team: Team, account: Account, random: Random) -> Iterator[None]:
    """Opens a session on each protocol. None may work after the block, even if the account does again."""
    with contextlib.ExitStack() as stack:

        def start(kind: protocols.SessionKind) -> Callable[[], object]:
            login = team.login(account, random)
            use = partial(kind.use, stack.enter_context(kind.open(login)), login)
            use()
            return use

        sessions = {name: persist(name, partial(start, kind)) for name, kind in SESSIONS.items()}
        yield
        wait_while(
            f"the sessions of {account.id} to end",
            lambda: [name for name, use in sessions.items() if outcome(use) == "ok"],
            SESSION_END_TIMEOUT,
        )
        team.tally.add("sessions ended", len(sessions))


def send_to(team: Team, account: Account, random: Random) -> None:
    persist("a delivery", lambda: deliver(team, random, account))


def set_share(team: Team, owner: Account, user: Account, role: str, send_as: bool) -> None:
    owner.shares[user.id] = Share(team.declared_address(user), role, send_as)
    team.apply(f"{owner.id} grants {owner.shares[user.id]}")


def set_acl(team: Team, owner: Account, user: Account, random: Random, folder: str, granted: bool) -> None:
    entry = f"{folder} {team.address(user)}"
    # No share here has the right `a`, so the entry is stored even where a share already allows reading.
    command = f"SETACL {entry} +lra" if granted else f"DELETEACL {entry}"

    def request() -> None:
        with team.step("ACL", f"{owner.id}: {command}"), protocols.imap(team.login(owner, random)) as imap:
            imap.command(command)

    persist(command, request)
    team.service.synchronize()
    (owner.acl.add if granted else owner.acl.discard)((user.id, folder))


def set_script(team: Team, account: Account, random: Random, script: Forward | str | None) -> None:
    def request() -> None:
        with team.step("script", f"{account.id}: {script}"), protocols.sieve(team.login(account, random)) as client:
            if script:
                client.ok('PUTSCRIPT "rules"', script_text(script))
            client.ok('SETACTIVE "rules"' if script else 'SETACTIVE ""')

    persist("ManageSieve", request)
    account.script = script
    team.model.confirm()


def share(team: Team, random: Random) -> None:
    owner, user = random.sample(team.accounts, 2)
    set_share(team, owner, user, random.choice(["Reader", "Editor"]), random.random() < 0.5)
    check_sending(team, user, owner, random)


def acl(team: Team, random: Random) -> None:
    owner, user = random.sample(team.accounts, 2)
    set_acl(team, owner, user, random, random.choice(FOLDERS), granted=True)


def revoke(team: Team, random: Random) -> None:
    """A revocation applies to the next command of open connections."""
    owner, user = random.sample(team.accounts, 2)
    set_share(team, owner, user, "Editor", send_as=True)
    with protocols.imap(team.login(user, random)) as imap, protocols.submission(team.login(user, random)) as smtp:
        imap.command(f'SELECT "#users/{team.address(owner)}/INBOX"')
        protocols.envelope(smtp, team.address(owner), [])
        del owner.shares[user.id]
        team.apply(f"{owner.id} revokes the share of {user.id}")
        for folder in sorted(owner.readable_by(user.id)):
            set_acl(team, owner, user, random, folder, granted=False)

        def send() -> None:
            recipients = [team.outside_address()]
            with team.sending(f"submission by {user.id}", owner.id, recipients) as token:
                protocols.transmit(smtp, token, team.address(owner), recipients)

        for name, request in {"reading": partial(imap.command, "UID SEARCH TEXT This"), "sending as": send}.items():
            checks.right(f"{name} {owner.id} on an open connection of {user.id}", outcome(request) == "ok", False)
    check_sending(team, user, owner, random)


def new_forward(team: Team, random: Random, beside: Forward | str | None) -> Forward:
    """A target that differs from the account's other one, `beside`."""
    local, outside, keeps_copy = team.accounts[-1], team.outside_address(), random.random() < 0.5
    if random.random() < 0.5 or isinstance(beside, Forward) and beside.holder == local.id:
        return Forward(outside, outside, keeps_copy)
    return Forward(local.id, team.declared_address(local), keeps_copy)


def forward(team: Team, random: Random) -> None:
    account = random.choice(team.accounts[:-1])
    account.forwarding = None if account.forwarding else new_forward(team, random, account.script)
    team.apply(f"{account.id} has the forwarding {account.forwarding}")
    send_to(team, account, random)


def legacy(team: Team, random: Random) -> None:
    """With `delivery: Legacy`, mail for any name of an account leaves, whatever its forwarding and script say."""
    account = random.choice(team.accounts)
    declared, address = account.spec, random.choice(team.addresses[account.id])
    account.spec = declared | {"delivery": "Legacy"}
    team.apply(f"{account.id} has its mail delivered to the legacy server")

    def send() -> None:
        sender, node = "stranger@elsewhere.test", team.service.node(random)
        with team.sending("SMTP", sender, [address]) as token, protocols.smtp(node["smtp"]) as smtp:
            protocols.transmit(smtp, token, sender, [address])

    persist("a delivery", send)
    team.drain()
    account.spec = declared
    team.apply(f"{account.id} is cut over")
    send_to(team, account, random)


def sieve(team: Team, random: Random) -> None:
    account = random.choice(team.accounts)
    scripts: list[Forward | str | None] = [None if account.script else "Archive"]
    if account is not team.accounts[-1]:
        scripts.append(new_forward(team, random, account.forwarding))
    set_script(team, account, random, random.choice(scripts))
    send_to(team, account, random)


def access(team: Team, random: Random) -> None:
    """`mailbox access` names exactly those who have direct access in the model."""
    acl(team, random)
    holders = {address: holder for holder, addresses in team.addresses.items() for address in addresses}
    for account in team.accounts:
        answer = team.command("mailbox", "access", team.address(account))
        if not answer["complete"]:
            raise Unknown("the answer is incomplete")
        found = set()
        for entry in filter(lambda entry: not entry["through"], answer["entries"]):
            ways = [entry["way"]] * entry["reads"] + ["sendAs"] * entry["sends"]
            found |= {(holders.get(entry["who"], entry["who"]), way) for way in ways}
        checks.same_items(f"access to {account.id}", found, account.ways_in())


def set_password(team: Team, account: Account) -> None:
    account.password = team.unique("password")
    team.apply(f"{account.id} has a new password")


def password(team: Team, random: Random) -> None:
    account = random.choice(team.accounts)
    old = team.login(account, random)
    with ending_sessions(team, account, random):
        set_password(team, account)
    check_locked_out(team, old._replace(node=team.service.node(random)), random)


def secure_account(team: Team, account: Account, random: Random, *options: str) -> None:
    with ending_sessions(team, account, random):
        team.command("mailbox", "secure", team.address(account), *options)
        team.service.synchronize()
    account.script, account.acl, account.calendar_readers = None, set(), set()
    team.model.confirm()


def secure(team: Team, random: Random) -> None:
    """Undoes what a thief has set up, and keeps what the resource grants."""
    account, thief = random.choice(team.accounts[:-1]), team.outside_address()
    set_script(team, account, random, Forward(thief, thief, keeps_copy=True))
    set_acl(team, account, team.accounts[-1], random, "INBOX", granted=True)
    secure_account(team, account, random)
    check_locked_out(team, team.login(account, random), random)
    send_to(team, account, random)
    set_password(team, account)


@contextlib.contextmanager
def suspended(team: Team, account: Account) -> Iterator[None]:
    account.suspended = True
    team.apply(f"{account.id} is suspended")
    try:
        yield
    finally:
        account.suspended = False
        team.apply(f"{account.id} is resumed")


def suspend(team: Team, random: Random) -> None:
    account, colleague = random.sample(team.accounts, 2)
    with ending_sessions(team, account, random), suspended(team, account):
        send_to(team, account, random)
        check_locked_out(team, team.login(account, random), random)
        check_sending(team, colleague, account, random)


def rename(team: Team, random: Random) -> None:
    """By command or by resource. Other resources and scripts keep naming the old address."""
    account, name = random.choice(team.accounts), team.unique("user")
    old = team.address(account)
    if random.random() < 0.5:
        team.command("mailbox", "rename", old, f"{name}@{team.domains[-1]}")
    account.names.append(name)
    team.apply(f"{account.id} is renamed to {name}")
    check_locked_out(team, team.login(account, random)._replace(address=old), random)
    for each in team.accounts:
        send_to(team, each, random)


def rename_domain(team: Team, random: Random) -> None:
    domain = f"{team.unique('domain')}.test"
    if random.random() < 0.5:
        team.command("domain", "rename", team.domains[-1], domain)
    team.domains.append(domain)
    team.apply(f"the domain is renamed to {domain}")
    for each in team.accounts:
        send_to(team, each, random)


def undelete(team: Team, random: Random) -> None:
    """Applying a deleted Mailbox again brings back its mail and rights, but not its sessions."""
    account = random.choice(team.accounts)
    with ending_sessions(team, account, random):
        account.deleted = True
        team.apply(f"{account.id} is deleted")
        check_locked_out(team, team.login(account, random), random)
        account.deleted = False
        team.apply(f"{account.id} is applied again")


def legal_hold(team: Team, random: Random) -> None:
    """A hold overrides `deletionPolicy: Delete`, so the account returns with all its mail."""
    account = random.choice(team.accounts)
    send_to(team, account, random)
    team.drain()
    declared = account.spec
    account.spec = declared | {"legalHold": True, "deletionPolicy": "Delete"}
    team.apply(f"{account.id} is held")
    account.deleted = True
    team.apply(f"{account.id} is deleted")
    deleted = team.service.command("mailbox", "deleted")
    is_kept = any(one["address"] == team.address(account) and one["purgeAt"] is None for one in deleted)
    checks.equal(f"{account.id} is kept without a purge date", is_kept, True)
    account.deleted = False
    team.apply(f"{account.id} is applied again")
    account.spec = declared
    team.apply(f"the hold of {account.id} is lifted")


def purge(team: Team, account: Account) -> None:
    def kept() -> int:
        """Earlier holders of the address may be among the deleted mailboxes."""
        return str(team.service.command("mailbox", "deleted")).count(team.address(account))

    before = kept()
    account.spec["deletionPolicy"] = "Delete"
    team.apply(f"{account.id} has deletionPolicy Delete")
    account.deleted = True
    # `quorumail dev` keeps the mail if any file changes meanwhile.
    with team.service.files:
        team.apply(f"{account.id} is deleted")
    wait_while("the purge", lambda: kept() > before)


def reuse(team: Team, random: Random, after_purge: bool) -> None:
    """A new account at a leaver's last or previous address inherits nothing, although resources still name it."""
    *colleagues, leaver = team.accounts
    owner = random.choice(colleagues)
    for account in colleagues:
        if isinstance(account.script, Forward) and account.script.holder == leaver.id:
            set_script(team, account, random, None)
    owner.forwarding = Forward(leaver.id, team.declared_address(leaver), keeps_copy=True)
    set_share(team, owner, leaver, "Editor", send_as=True)
    set_acl(team, owner, leaver, random, "INBOX", granted=True)
    set_acl(team, leaver, owner, random, "INBOX", granted=True)
    send_to(team, owner, random)
    team.drain()
    team.model.settle()

    newcomer = Account(team.unique("newcomer"), leaver.names[-1:], team.unique("password"))
    if random.random() < 0.5:
        leaver.names.append(team.unique("user"))
        team.apply(f"{leaver.id} is renamed to {leaver.names[-1]}")
    # Without a holder, the Mailbox would recover a deleted account at this address that had none.
    if not after_purge or "holder" in leaver.spec:
        newcomer.spec["holder"] = newcomer.id
    declared = [(account, account.spec) for account in colleagues]
    for account in colleagues:
        account.spec = team.mailbox_spec(account)
    with ending_sessions(team, leaver, random):
        if after_purge:
            purge(team, leaver)
        else:
            leaver.deleted = True
            team.apply(f"{leaver.id} is deleted")
        team.model.remove(leaver.id)
        team.model.accounts[newcomer.id] = newcomer
        team.apply(f"{newcomer.id} takes the address of {leaver.id}")
        check_locked_out(team, team.login(leaver, random), random)
        send_to(team, owner, random)
        check_sending(team, newcomer, owner, random)
        team.drain()
        audit(team, random)
    for account, spec in declared:
        account.spec = spec
    team.apply(f"no resource refers to {leaver.id}")


def move(team: Team, random: Random) -> None:
    address = team.address(random.choice(team.accounts))

    def partition() -> int:
        team.service.synchronize()
        return team.service.command("mailbox", "usage", address)[0]["partition"]

    partitions = [each["partition"] for each in team.service.command("partition", "list")]
    partitions.remove(partition())
    target = random.choice(partitions)
    with team.step("mailbox move", f"{address} to partition {target}"):
        team.service.try_command("mailbox", "move", address, "--to", str(target))
    checks.equal(f"partition of {address}", partition(), target)
