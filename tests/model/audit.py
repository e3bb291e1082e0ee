"""Reads a team's accounts through every protocol while its clients rest, and runs the checks."""

import re
from functools import partial
from random import Random

import checks
import protocols
import wire
from calendar_operations import read_items
from checks import Email, Stored, View, Violation
from protocols import KEYWORDS, Jmap, Unknown, persist, untagged
from reference import FOLDERS, Account, Forward
from team import Team, at_once

# JMAP's maxObjectsInGet.
PAGE = 500


def script_text(script: Forward | str) -> str:
    if isinstance(script, str):
        return f'require "fileinto"; fileinto "{script}";'
    return f'require "copy"; redirect {":copy " * script.keeps_copy}"{script.address}";'


def read_imap(client: wire.Imap) -> tuple[set[str], list[Stored]]:
    names = re.findall(r'^\* LIST \(.*?\) "/" "?([^"\n]+)', untagged(client, 'LIST "" %'), re.MULTILINE)
    folders, messages = {name for name in names if not name.startswith("#")}, []
    for folder in sorted(folders):
        status = wire.selected(client.command(f'EXAMINE "{folder}"')[1])
        if not status["exists"]:
            continue
        for uid, item in sorted(wire.fetched(client.command("UID FETCH 1:* (FLAGS BODY.PEEK[])")[1]).items()):
            if not item["literals"]:
                raise Unknown(f"{folder} changed during FETCH")
            content, flags = item["literals"][0], frozenset(item["flags"])
            token = protocols.token_of(content)
            is_intact = not token or content.partition(b"\r\n\r\n")[2] == protocols.body(token)
            messages.append(Stored(folder, status["uidvalidity"], uid, token, flags, len(content), is_intact))
    return folders, messages


def read_jmap(client: Jmap) -> tuple[dict[str, int], list[Email], tuple[int, int]]:
    folders = {folder["id"]: folder for folder in client.mailboxes().values()}
    flags = {keyword: flag for flag, keyword in KEYWORDS.items()}
    ids, token = client.call("Email/query")["ids"], "header:X-Token:asText"
    properties = [token, "mailboxIds", "keywords", "size"]
    emails = [
        Email(
            email[token] or "",
            frozenset(folders[key]["name"] for key in email["mailboxIds"]),
            frozenset(flags.get(keyword, keyword) for keyword in email["keywords"]),
            email["size"],
        )
        for start in range(0, len(ids), PAGE)
        for email in client.call("Email/get", ids=ids[start : start + PAGE], properties=properties)["list"]
    ]
    used = {quota["resourceType"]: quota["used"] for quota in client.call("Quota/get")["list"]}
    return {f["name"]: f["totalEmails"] for f in folders.values()}, emails, (used["count"], used["octets"])


def agreed_messages(team: Team, account: Account, random: Random, imap: wire.Imap, jmap: Jmap) -> list[Stored]:
    folders, messages = read_imap(imap)
    used = dict(re.findall(r"(STORAGE|MESSAGE) (\d+)", untagged(imap, "GETQUOTAROOT INBOX")))
    with protocols.pop3(team.login(account, random)) as pop3:
        sizes = [int(line.split()[1]) for line in pop3.list()[1]]
    (usage,) = team.service.try_command("mailbox", "usage", team.address(account))
    quota = int(used["MESSAGE"]), int(used["STORAGE"])
    view = View(folders, messages, quota, *read_jmap(jmap), sizes, (usage["messages"], usage["bytes"]))
    try:
        checks.agreement(account.id, view)
    except Violation as violation:
        if read_imap(imap) != (folders, messages):
            raise Unknown("an earlier request took effect between the reads") from violation
        raise
    return messages


def check_script(team: Team, account: Account, random: Random) -> None:
    with protocols.sieve(team.login(account, random)) as client:
        names = [line.removesuffix(" ACTIVE") for line in client.ok("LISTSCRIPTS") if line.endswith(" ACTIVE")]
        active = [client.ok(f"GETSCRIPT {name}")[0] for name in names]
    checks.equal(f"active script of {account.id}", active, [script_text(account.script)] if account.script else [])


def check_reading(team: Team, user: Account, owner: Account, imap: wire.Imap, jmap: Jmap) -> None:
    allowed, address = owner.readable_by(user.id), team.address(owner)
    for folder in FOLDERS:
        outcome = protocols.outcome(partial(imap.command, f'EXAMINE "#users/{address}/{folder}"'))
        if outcome == "unknown":
            raise Unknown(f"EXAMINE of {folder} of {address}")
        checks.right(f"EXAMINE of {owner.id} {folder} by {user.id}", outcome == "ok", folder in allowed)
    shared = [key for key, account in jmap.session["accounts"].items() if account["name"] == address]
    listed = {folder["name"] for key in shared for folder in jmap.mailboxes(key).values()}
    checks.same_items(f"JMAP folders of {owner.id} for {user.id}", listed & set(FOLDERS), allowed)
    team.tally.add("rights checked", 2 * len(FOLDERS))


def audit_account(team: Team, account: Account, random: Random) -> list[Stored]:
    def read() -> list[Stored]:
        check_script(team, account, random)
        read_items(team, account, random)
        jmap = Jmap(team.login(account, random))
        with protocols.imap(team.login(account, random)) as imap:
            for owner in team.accounts:
                if owner is not account:
                    check_reading(team, account, owner, imap, jmap)
            return agreed_messages(team, account, random, imap, jmap)

    return persist(f"the audit of {account.id}", read)


def audit(team: Team, random: Random) -> None:
    """Call it after `Team.drain`. Reads are linearizable, so it does not wait for a wrong result to become right."""
    team.model.settle()
    with team.step("audit"):
        found = at_once(partial(audit_account, team, account, Random(random.random())) for account in team.accounts)
        stored = {account.id: messages for account, messages in zip(team.accounts, found, strict=True)}
        checks.placements(team.model, stored, team.service.relayed(team.name))
        for holder, messages in stored.items():
            checks.identifiers(holder, team.stored.get(holder, []), messages)
    team.stored = stored
    team.tally.add("audits")
