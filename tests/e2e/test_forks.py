"""Volumes that return to a snapshot, and recoveries that are repeated: each history has its own identity."""

import imaplib
import json

import pytest

import jmap
import mail
from console import documents, manifest
from dev import people
from sites import ALICE, BOB, TIMEOUT, source

LARGE = 2 << 20


def bodies(site):
    return sorted(body for _, _, body in site.contents()["INBOX"][1].values())


def uids(site):
    validity, messages = site.contents()["INBOX"]
    return {(validity, uid): body for uid, (_, _, body) in messages.items()}


@pytest.mark.parametrize(
    ("old", "new"), [(3, 6), pytest.param(6, 1, marks=pytest.mark.long)], ids=["passed", "behind"]
)
def test_a_backup_after_a_rollback_has_the_right_bytes_and_reports_the_fork(sites, old, new):
    primary = sites.primary()
    primary.deliver("common")
    assert "fork" not in sites.bucket.backup(primary)
    primary.deliver("between", to=BOB)
    primary = sites.snapshot(primary)
    for number in range(old):
        primary.deliver(f"old-{number}", size=LARGE)
    assert "fork" not in sites.bucket.backup(primary), "a restart is no fork"
    known, state = uids(primary), jmap.connect(primary, ALICE).call("Email/get", ids=[])["state"]

    primary = sites.roll_back(primary)
    for number in range(new):
        primary.deliver(f"new-{number}", size=LARGE)
    session = primary.login()
    session.select()
    fork = sites.bucket.backup(primary)["fork"]

    assert {backup["clusterUid"] for backup in sites.bucket.list()} == {fork["abandoned"], fork["cluster"]}
    assert not known.keys() & uids(primary).keys()
    with pytest.raises((imaplib.IMAP4.abort, OSError)):
        session.noop()
    with pytest.raises(AssertionError, match="cannotCalculateChanges"):
        jmap.connect(primary, ALICE).call("Email/changes", sinceState=state)
    assert "fork" not in sites.bucket.backup(primary)
    assert {copy["result"] for copy in primary.verify("--full").values()} == {"equal"}
    expected = bodies(primary)

    for _ in range(2):
        salvage = sites.bucket.start(["standby", "salvage"], primary)
        # Without an archive, the repository lacks the state at the fork, with which other changes are found.
        [problem] = json.loads(salvage.communicate(timeout=TIMEOUT)[0])["problems"]
        assert salvage.returncode == 1 and problem.startswith("only mail was salvaged"), problem
        assert primary.tokens() == ["common", *(f"new-{n}" for n in range(new)), *(f"old-{n}" for n in range(old))]

    primary.destroy()
    recovered = sites.recovery({"source": source(sites.bucket) | {"cluster": fork["cluster"]}}).wait_ready()
    assert bodies(recovered) == expected


@pytest.mark.long
@pytest.mark.parametrize("has_repository", [True, False])
def test_a_rollback_that_no_repository_shows_can_be_declared(sites, has_repository):
    def declare():
        words = ["standby", "rolled-back"]
        return sites.bucket.run(*words, dev=primary) if has_repository else primary.command(*words)

    primary = sites.primary()
    old = [sites.bucket.backup(primary)["id"] for _ in range(2)]
    primary = sites.snapshot(primary)
    primary.deliver("lost")
    mail.wait_for(primary.tokens, what="the delivery")
    known = uids(primary)
    primary = sites.roll_back(primary)

    fork = declare()

    assert declare() == fork
    primary.deliver("new")
    mail.wait_for(primary.tokens, what="the delivery")
    assert not known.keys() & uids(primary).keys()
    assert [problem["runbook"] for problem in primary.status()["problems"]] == ["HistoryForked"]
    new = [sites.bucket.backup(primary)["id"] for _ in range(2)]
    assert {copy["result"] for copy in primary.verify().values()} == {"equal"}
    assert primary.status()["problems"] == []
    sites.bucket.run("backup", "prune", "--keep-last", "1")
    assert {backup["id"] for backup in sites.bucket.list()} == {*old, new[-1]}


@pytest.mark.long
def test_an_archive_and_a_standby_start_again_after_a_rollback(sites):
    primary = sites.primary(nodes=3)
    sites.bucket.backup(primary)
    primary.deliver("common")
    primary = sites.snapshot(primary)
    primary.start_archive()
    standby = sites.standby()
    abandoned = standby.wait_until("following")["standby"]["source"]
    primary.deliver("old")
    standby.catch_up()

    primary = sites.roll_back(primary)
    for number in range(3):
        primary.deliver(f"new-{number}")
    sites.bucket.start(["backup", "archive", "start", "--max-lag", "2"], primary).communicate(timeout=TIMEOUT)
    standby.wait_for_reason("Forked")
    assert primary.verify("--wait", "1")["standby"]["result"] == "differs"

    assert sites.bucket.backup(primary)["fork"]["abandoned"] == abandoned
    standby.wait_for_reason(None)
    sites.bucket.run("standby", "salvage", dev=primary)
    assert {copy: found["result"] for copy, found in primary.verify().items()} == dict.fromkeys(
        ["replicas", "backup", "archive", "standby"], "equal"
    )
    primary.command("standby", "demote")
    assert standby.promote().wait_ready(TIMEOUT).tokens() == ["common", "new-0", "new-1", "new-2", "old"]


@pytest.mark.long
def test_a_repeated_recovery_reuses_no_uid_and_no_ticket_number(sites):
    desk = {"address": "support@example.org", "staff": [{"address": ALICE, "role": "Admin"}]}
    accounts = documents([people(["alice", "bob", "support"]), manifest("SupportDesk", "support", desk)])

    def open_ticket(site, subject):
        site.deliver(subject, to="support@example.org")
        found = mail.wait_for(
            lambda: [row for row in site.command("ticket", "list") if row["subject"] == subject], TIMEOUT, 0.5
        )
        return found[0]["number"]

    primary = sites.primary(accounts)
    primary.deliver("common")
    numbers = [open_ticket(primary, "common")]
    backup = sites.bucket.backup(primary)["id"]
    numbers.append(open_ticket(primary, "lost"))
    primary.destroy()

    known = {}
    for name in ["first", "second"]:
        recovery = {"source": source(sites.bucket), "backup": backup, "reconcileAccounts": True}
        site = sites.start(name, {"people.yaml": accounts}, recovery=recovery).wait_ready()
        site.deliver(name)
        numbers.append(open_ticket(site, name))
        for uid, body in uids(site).items():
            assert known.setdefault(uid, body) == body
        site.destroy()
    assert len(set(numbers)) == len(numbers), numbers


@pytest.mark.long
def test_the_source_of_a_lost_standby_is_not_recovered_as_lossless(sites):
    primary = sites.primary()
    primary.start_archive()
    sites.bucket.backup(primary)
    primary.deliver("common", to=BOB)
    standby = sites.standby()
    standby.wait_until("following")
    primary.command("standby", "demote")
    assert standby.promote().wait_ready().progress()["lossless"]
    standby.destroy()
    primary.destroy()

    assert not sites.recovery().wait_ready().progress()["lossless"]
