"""The rule of the disaster test can fail, and accepts only the losses that a report covers."""

import math

import pytest

import disasters
import refusals
from checks import Stored, Violation
from expectations import (
    EVENT,
    FLAG,
    FLAGGED,
    MESSAGE,
    Expectations,
    Fact,
    Observation,
    claimed_by_salvage,
    covered_from,
    until,
)

OLD, NEW = Stored("INBOX", 7, 1, "old", frozenset(), 100), Stored("INBOX", 7, 2, "new", frozenset(), 100)
MARKED = OLD._replace(flags=FLAGGED)
OLD_MAIL, NEW_MAIL = Fact(MESSAGE, "ann", "old"), Fact(MESSAGE, "ann", "new")
MARK, LUNCH = Fact(FLAG, "ann", "old"), Fact(EVENT, "ann", "lunch")
REQUIRED = {OLD_MAIL: 10, NEW_MAIL: 20, MARK: 21, LUNCH: 22}


def seen(*messages, **events):
    return Observation({"ann": list(messages)}, {"ann": events})


@pytest.fixture
def expectations():
    expectations = Expectations()
    expectations.begun = {fact: since - 1 for fact, since in REQUIRED.items()}
    return expectations


@pytest.mark.parametrize(("found", "error"), [
    (seen(MARKED, lunch="lunch"), "missing.*messages new"),
    (seen(OLD, NEW, lunch="lunch"), "missing.*flags old"),
    (seen(MARKED, NEW), "missing.*events lunch"),
    (seen(MARKED, NEW, lunch="dinner"), "not stored last"),
    (seen(MARKED, NEW._replace(is_intact=False), lunch="lunch"), "changed body"),
    (seen(MARKED, NEW, NEW._replace(uid=3), lunch="lunch"), "duplicated"),
    (seen(MARKED, NEW._replace(flags=FLAGGED), lunch="lunch"), "expected"),
    (seen(MARKED, NEW, NEW._replace(token="other"), lunch="lunch"), "not sent"),
])
def test_every_unreported_difference_is_a_violation(expectations, found, error):
    expectations.check(seen(MARKED, NEW, lunch="lunch"), REQUIRED)
    with pytest.raises(Violation, match=error):
        expectations.check(found, REQUIRED)


def test_an_instant_excuses_only_later_losses_and_never_wrong_bytes(expectations):
    required = until(REQUIRED, covered_from(False, stated=15, promised=0))
    expectations.check(seen(OLD), required)
    expectations.check(seen(OLD, NEW), required)
    for found in [seen(), seen(OLD, NEW._replace(is_intact=False))]:
        with pytest.raises(Violation):
            expectations.check(found, required)


@pytest.mark.parametrize(("is_lossless", "promised"), [(True, 0), (False, 20)])
def test_an_instant_excuses_nothing_that_was_called_safe(expectations, is_lossless, promised):
    with pytest.raises(Violation, match="messages new"):
        expectations.check(seen(OLD), until(REQUIRED, covered_from(is_lossless, 15, promised)))


def test_a_recovery_to_an_instant_has_nothing_later(expectations):
    expectations.check(seen(OLD, NEW), [], not_after=math.inf)
    with pytest.raises(Violation, match="new"):
        expectations.check(seen(OLD, NEW), [], not_after=15)


@pytest.mark.parametrize(("report", "claimed"), [
    ({}, set(REQUIRED)),
    ({"leftBehind": [{"owner": "bob", "kind": "flags"}]}, set(REQUIRED)),
    ({"leftBehind": [{"owner": "ann", "kind": "flags"}]}, {OLD_MAIL, NEW_MAIL, LUNCH}),
    ({"problems": ["only mail was salvaged, and other changes are unknown"]}, {OLD_MAIL, NEW_MAIL}),
    ({"problems": ["the archive of group 1 has a gap"]}, set()),
])
def test_a_salvage_owes_what_it_does_not_name(report, claimed):
    assert claimed_by_salvage(REQUIRED, {"problems": []} | report) == claimed


def test_a_uid_names_one_message_in_all_histories(expectations):
    expectations.check_identifiers(seen(OLD))
    expectations.check_identifiers(seen(NEW._replace(uid=1, uidvalidity=8)))
    with pytest.raises(Violation, match="UID 1 under UIDVALIDITY 7"):
        expectations.check_identifiers(seen(NEW._replace(uid=1)))


def test_a_refusal_must_name_a_way_forward_that_is_open():
    taken = []
    ways = {r"`pointInTime: (\S+)`": taken.append, "take a backup": None}
    refusals.take_way("a recovery", "a gap; take a backup, or recover with `pointInTime: noon`", ways)
    assert taken == ["noon"]
    for text in ["it failed", "a gap; take a backup"]:
        with pytest.raises(Violation, match="no way forward"):
            refusals.take_way("a recovery", text, ways)


def test_a_seed_fixes_a_chain_of_at_least_three_disasters_and_all_of_them_occur():
    plans = [disasters.plan(seed, list(disasters.DISASTERS)) for seed in range(100)]
    assert plans[7] == disasters.plan(7, list(disasters.DISASTERS))
    assert all(sum(name in disasters.DISASTERS for name in plan) >= 3 for plan in plans)
    assert {name for plan in plans for name in plan} == set(disasters.STEPS)
