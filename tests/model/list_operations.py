"""Posts to a group and to a mailing list, while their members change, are renamed or are suspended.

An operation removes its lists again, so that the other operations need not know them."""

import contextlib
from collections.abc import Iterator
from functools import partial
from random import Random

import account_operations as accounts
import checks
import protocols
from audit import read_imap
from console import manifest
from protocols import Denied, persist, require_status, wait_while
from reference import Account, MailingList, reached
from team import Team

STRANGER = "stranger@elsewhere.test"


def address(team: Team, name: str) -> str:
    return f"{name}@{team.domains[-1]}"


def declare(team: Team, lists: dict[str, MailingList], change: str) -> None:
    """Members keep their addresses in these resources until the next call, also if they are renamed meanwhile."""

    def resource(name: str, one: MailingList) -> protocols.Json:
        members = [team.address(team.model.accounts[holder]) for holder in one.members]
        members += [address(team, inner) for inner in one.lists]
        spec = {"address": address(team, name), "type": one.type, "posting": "Anyone"}
        entries = [{"address": member} for member in members]
        if one.has_owner:
            entries[0]["role"] = "Owner"
        return manifest("MailingList", name, spec | {"members": entries})

    team.resources = [resource(name, one) for name, one in lists.items()]
    team.apply(change)


@contextlib.contextmanager
def declared(team: Team, lists: dict[str, MailingList]) -> Iterator[None]:
    declare(team, lists, f"the lists are {lists}")
    try:
        yield
    finally:
        declare(team, {}, "the lists are deleted")


def overlaps(team: Team, holders: list[str]) -> bool:
    """Whether forwarding or a script gives one mailbox a second copy, which the model cannot express."""
    copies = [copy.holder for holder in holders for copy in team.model.route(holder)]
    return len(set(copies)) < len(copies)


def post(team: Team, random: Random, lists: dict[str, MailingList], name: str, also: Account | None = None) -> None:
    """Returns once the post is distributed. `also` is a further recipient of the same message."""
    holders = sorted(reached(lists, name) | ({also.id} if also else set()))
    recipients = [address(team, name), *([random.choice(team.addresses[also.id])] if also else [])]
    random.shuffle(recipients)

    def send() -> str:
        node = team.service.node(random)
        with team.sending(f"post to {recipients}", STRANGER, holders) as token, protocols.smtp(node["smtp"]) as smtp:
            protocols.transmit(smtp, token, STRANGER, recipients)
        return token

    try:
        token = persist("a post", send)
    except Denied as error:
        raise checks.Violation(f"a post to {recipients} was refused: {error}") from error
    # A post that awaits distribution is not in the queue yet, so `drain` alone would not wait for it.
    wait_while(f"the copies of {token}", lambda: missing_copies(team, random, token))
    team.drain()
    if all(one.type == "Group" for one in lists.values()):
        persist("the authors", partial(check_unchanged, team, random, token))


def missing_copies(team: Team, random: Random, token: str) -> set[str]:
    """Suspended accounts cannot be read. The audit checks them after they are resumed."""
    (placement,) = team.model.messages[token]
    missing = {copy.holder for copy in placement} - {to for _, to in team.service.relayed(token)}
    for account in (account for account in team.accounts if account.id in missing):
        if not account.suspended:
            with protocols.imap(team.login(account, random)) as imap:
                if all(message.token != token for message in read_imap(imap)[1]):
                    continue
        missing.discard(account.id)
    return missing


def check_unchanged(team: Team, random: Random, token: str) -> None:
    (placement,) = team.model.messages[token]
    for copy in placement:
        account = team.model.accounts.get(copy.holder)
        if account is None or account.suspended:
            continue
        with protocols.imap(team.login(account, random)) as imap:
            imap.command(f'EXAMINE "{copy.folder}"')
            search = f'UID SEARCH HEADER X-Token {token} FROM "{STRANGER}" NOT HEADER List-Id ""'
            found = protocols.untagged(imap, search).split()
        checks.equal(f"unchanged copies of {token} in {copy}", sum(word.isdigit() for word in found), 1)


def post_to_nested(team: Team, random: Random, types: tuple[str, str]) -> None:
    """Two lists that share a member, and contain each other in half of the runs."""
    first, *others = random.sample(team.accounts, len(team.accounts))
    members = [first.id]
    for account in others:
        if not overlaps(team, [*members, account.id]):
            members.append(account.id)
    outer, inner = team.unique("outer"), team.unique("inner")
    lists = {
        outer: MailingList(types[0], members[:1], [inner]),
        inner: MailingList(types[1], members, [outer] if random.random() < 0.5 else []),
    }
    with declared(team, lists):
        # Only a group promises one copy to a member who is also addressed directly.
        post(team, random, lists, outer, also=first if set(types) == {"Group"} else None)
        member = team.model.accounts[members[-1]]
        match random.choice(["membership", "rename", "suspension"]):
            case "membership":
                lists[inner] = lists[inner]._replace(members=members[:-1] or members)
                declare(team, lists, f"the lists are {lists}")
            case "rename":
                member.names.append(team.unique("user"))
                team.apply(f"{member.id} is renamed to {member.names[-1]}")
            case _:
                with accounts.suspended(team, member):
                    # Its script does not run now, which changes its route.
                    if not overlaps(team, members):
                        post(team, random, lists, outer)
        post(team, random, lists, random.choice([outer, inner]))


def group(team: Team, random: Random) -> None:
    post_to_nested(team, random, ("Group", "Group"))


def mailing_list(team: Team, random: Random) -> None:
    post_to_nested(team, random, random.choice([("List", "List"), ("List", "Group"), ("Group", "List")]))


def as_owner(team: Team, random: Random, owner: Account, name: str, fields: dict[str, str], done: str) -> None:
    """Sends a form of a list's page. `done` is the refusal of a repetition whose first attempt took effect."""

    def send() -> None:
        with team.step("owner", f"{name}: {fields}"), protocols.browser(team.login(owner, random)) as page:
            require_status(page.get("/account/password").status, 200)
            response = page.post(f"/account/lists/{address(team, name)}", fields, follow=False)
            if not (done and done in response.visible):
                require_status(503 if response.status == 409 else response.status, 303)

    persist("an owner's change", send)


def stolen_owner(team: Team, random: Random) -> None:
    """A thief adds a reader and bans a sender. Securing the owner's account undoes both."""
    owner, name = random.choice(team.accounts), team.unique("board")
    readers = [one for one in team.accounts if one is not owner and not overlaps(team, [owner.id, one.id])][:1]
    board = MailingList(random.choice(["List", "Group"]), [owner.id], [], has_owner=True)

    def send_banned() -> None:
        node = team.service.node(random)
        with team.sending(f"banned post to {name}", STRANGER, []) as token, protocols.smtp(node["smtp"]) as smtp:
            protocols.transmit(smtp, token, STRANGER, [address(team, name)])

    with declared(team, {name: board}):
        for reader in readers:
            as_owner(team, random, owner, name, {"add": team.address(reader)}, "is a member already")
        post(team, random, {name: board._replace(members=[owner.id, *(one.id for one in readers)])}, name)
        as_owner(team, random, owner, name, {"rule": "ban", "sender": STRANGER}, "")
        checks.right(f"a banned sender's post to {name}", protocols.succeeds("a post", send_banned), False)
        accounts.secure_account(team, owner, random, "--undo-lists-since", "1h")
        accounts.set_password(team, owner)
        post(team, random, {name: board}, name)
