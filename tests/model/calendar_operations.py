"""Operations on an account's calendar and contacts. Every audit compares them, also after a restore."""

from functools import partial
from random import Random

import checks
import dav
from protocols import Denied, Login, Unknown, persist
from reference import Account
from team import Team


class Dav(dav.Client):
    """Raises `Denied` or `Unknown`, as the other clients do."""

    def __init__(self, login: Login) -> None:
        super().__init__(login.node["https"], login.address, login.password)

    def http(self, method: str, path: str, body: bytes | None = None, headers: object = None) -> dav.jmap.Response:
        response = super().http(method, path, body, headers)
        if response.status in (429, 503):
            raise Unknown(f"{method} {path}: {response.status}")
        # A PUT gets 404 if the address in its URL has just been given up.
        if response.status in (401, 403) or (method, response.status) == ("PUT", 404):
            raise Denied(f"{method} {path}: {response.status}")
        return response

    def collection_of(self, name: str) -> str:
        return self.calendar if name.endswith(".ics") else self.book


def change_item(team: Team, random: Random) -> None:
    """Adds, replaces or deletes an event or a contact. After an unknown outcome, the item is not changed again."""
    account, version = random.choice(team.accounts), team.unique("v")
    with team.model.lock:
        settled = sorted(name for name, possible in account.items.items() if len(possible) == 1 and possible != {None})
        name = random.choice([*settled, version + random.choice([".ics", ".vcf"])])
        before, note = account.items.get(name, {None}), "COMMENT:" + "x" * random.choice([1, 1, 1, 300_000])
        content = dav.event(name, note, title=version) if name.endswith(".ics") else dav.card(name, note, name=version)
        after = None if name in settled and random.random() < 0.3 else content
        account.items[name] = before | {after}
    client = Dav(team.login(account, random))
    path = client.collection_of(name) + name
    try:
        with team.step("item", f"{account.id} {name} {version if after else 'deleted'}"):
            response = client.http("PUT", path, after.encode()) if after else client.http("DELETE", path)
    except Denied:
        account.items[name] = before
        raise
    checks.equal(f"status of {name} of {account.id}", response.status, 201 if before == {None} else 204)
    account.items[name] = {after}


def read_items(team: Team, account: Account, random: Random) -> None:
    """Compares an account's items with the model, and checks who else can read them."""
    client = Dav(team.login(account, random))
    checks.items(account.id, client.contents(client.calendar) | client.contents(client.book), account.items)
    for owner in team.accounts:
        is_allowed = owner is account or account.id in owner.shares or account.id in owner.calendar_readers
        status = client.http("PROPFIND", f"/dav/calendars/{team.address(owner)}/default/", None, {"Depth": "0"}).status
        checks.right(f"the calendar of {owner.id} for {account.id}", status == 207, is_allowed)


def share_calendar(team: Team, random: Random) -> None:
    owner, user = random.sample(team.accounts, 2)
    role = None if user.id in owner.calendar_readers else "Reader"

    def share(random: Random) -> None:
        client = Dav(team.login(owner, random))
        client.refresh()
        try:
            client.share(client.calendar, team.address(user), role)
        except dav.jmap.MethodError as error:
            raise (Unknown if error.type == "serverUnavailable" else Denied)(error.type) from error

    with team.step("share-calendar", f"{owner.id} to {user.id} as {role}"):
        persist("sharing a calendar", partial(share, random))
    owner.calendar_readers ^= {user.id}
