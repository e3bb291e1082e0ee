"""What a cluster must hold after a disaster, and which losses the product's reports excuse. It does no I/O.

Clients only add facts. A fact is required until a report covers its loss. After that it may be missing or present, but
never wrong, and it is required again once it has been seen or a salvage has claimed it."""

import math
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

import checks
from checks import Stored, Violation
from reference import NOWHERE, Copy, Model

# As `standby salvage` names them.
MESSAGE, FLAG, EVENT = "messages", "flags", "events"
FLAGGED = frozenset({"\\Flagged"})
Json = Any


class Fact(NamedTuple):
    """A message, the flag of the message with that name, or an event."""

    kind: str
    holder: str
    name: str


# The facts that a history must have, each with the Unix time from which it certainly had it.
Required = dict[Fact, float]


class Observation(NamedTuple):
    """By holder. An event's value is its title, which must be its name."""

    messages: Mapping[str, list[Stored]]
    events: Mapping[str, Mapping[str, str]]

    def facts(self) -> set[Fact]:
        found = {Fact(EVENT, holder, name) for holder, events in self.events.items() for name in events}
        for holder, messages in self.messages.items():
            found |= {Fact(MESSAGE, holder, message.token) for message in messages}
            found |= {Fact(FLAG, holder, message.token) for message in messages if message.flags}
        return found


def until(required: Required, instant: float) -> Required:
    return {fact: since for fact, since in required.items() if since <= instant}


def covered_from(is_lossless: bool, stated: float, promised: float) -> float:
    """The instant after which a takeover's report excuses losses.

    The product had `promised` that the repository reaches that far. Only a refusal withdraws this, not a success that
    states an earlier instant."""
    return math.inf if is_lossless else max(stated, promised)


def claimed_by_salvage(abandoned: Iterable[Fact], report: Json) -> set[Fact]:
    """The facts of the abandoned history that a salvage's report does not name as missing."""
    named = {(entry["owner"], entry["kind"]) for entry in report.get("leftBehind", [])}
    facts = {fact for fact in abandoned if (fact.holder, fact.kind) not in named}
    for problem in report["problems"]:
        # The other problems are gaps and damaged objects, which can affect anything.
        facts = {fact for fact in facts if fact.kind == MESSAGE and "only mail was salvaged" in problem}
    return facts


class Expectations:
    """Spans all histories of one chain."""

    def __init__(self) -> None:
        # The Unix time before the first request for each fact.
        self.begun: dict[Fact, float] = {}
        self.uids: dict[tuple[str, str, int, int], str] = {}

    def check(self, found: Observation, required: Iterable[Fact], not_after: float = math.inf) -> None:
        """Everything required is there, once and intact. Nothing is there that was not begun by `not_after`."""
        required, model = set(required), Model([])
        if missing := sorted(required - found.facts()):
            names = ", ".join(f"{fact.kind} {fact.name} of {fact.holder}" for fact in missing)
            raise Violation(f"missing, and no report covers it: {names}")
        possible = {fact for fact, begun in self.begun.items() if begun <= not_after}
        for fact in possible:
            if fact.kind == MESSAGE:
                flags = [frozenset(), *[FLAGGED] * (fact._replace(kind=FLAG) in possible)]
                model.expect(fact.name, NOWHERE, *(frozenset({Copy(fact.holder, "INBOX", each)}) for each in flags))
        checks.placements(model, found.messages, [])
        for holder, events in found.events.items():
            names = [fact.name for fact in possible if fact[:2] == (EVENT, holder)]
            checks.items(holder, events, {name: {name, None} for name in names})

    def check_identifiers(self, found: Observation) -> None:
        """No UID names two messages. Do not call it between a rollback and the detection of the fork."""
        for holder, messages in found.messages.items():
            for folder, uidvalidity, uid, token, *_ in messages:
                earlier = self.uids.setdefault((holder, folder, uidvalidity, uid), token)
                checks.equal(f"UID {uid} under UIDVALIDITY {uidvalidity} in {folder} of {holder}", token, earlier)
