"""A standby follows a primary through its bucket, and takes over from it."""

import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import mail
from console import documents, manifest
from dev import people
from sites import ACCOUNTS, ALICE, BOB, TIMEOUT, bucket_resources, damage, objects, seconds, source

WRONG_KEY = "ab" * 32
CAROL = "carol@example.org"
UID_GAP = 65_536


def archiving_primary(sites, accounts=ACCOUNTS, **spec):
    primary = sites.primary(accounts, **spec)
    primary.start_archive()
    primary.deliver("in-backup")
    sites.bucket.backup(primary)
    primary.deliver("in-archive")
    return primary


def dkim_keys(site):
    keys = json.loads((site.data / "dkim.json").read_text())["example.org"]
    return {key["selector"]: key["privateKey"] for key in keys}


def test_a_planned_switch_loses_nothing_and_accounts_wait_for_their_confirmation(sites):
    accounts = documents([ACCOUNTS, manifest("Mailbox", "carol", {"address": CAROL})])
    primary = archiving_primary(sites, accounts)
    generated = json.loads((primary.data / "credentials.json").read_text())[CAROL]
    standby = sites.standby(files={"people.yaml": people(["alice"], password="an outdated password")})
    assert standby.wait_until("following")["standby"]["lagSeconds"] < TIMEOUT
    assert standby.is_closed() and standby.status()["well"]
    primary.deliver("last")
    expected = primary.contents()

    primary.command("standby", "demote")
    assert primary.is_closed()
    standby.promote().wait_ready()

    assert standby.progress()["lossless"]
    assert standby.contents() == expected
    standby.deliver("new", to=BOB)
    salvaged = sites.bucket.run("standby", "salvage", dev=standby)
    assert (salvaged["complete"], salvaged["messages"], salvaged["leftBehind"]) == (True, 0, [])

    standby.write("people.yaml", documents([accounts, manifest("Mailbox", "dan", {"address": "dan@example.org"})]))
    standby.promote(reconcileAccounts=True)
    mail.wait_for(lambda: "generated password for dan@" in standby.stderr(), TIMEOUT, what="the accounts")
    assert mail.opens(standby.node(0)["imaps"], CAROL, generated)
    assert dkim_keys(standby) == dkim_keys(primary)


@pytest.mark.long
def test_a_standby_takes_over_from_a_primary_that_is_destroyed_under_load(sites):
    names = [f"user{number}" for number in range(6)]
    recipients, ledger, stop = [f"{name}@example.org" for name in names], mail.Ledger(), threading.Event()
    primary = archiving_primary(sites, people(["alice", *names]), nodes=3, partitions=4)
    standby = sites.standby(nodes=3, partitions=4)
    standby.wait_until("following")
    expected = primary.contents()

    def wait_for_more_mail():
        goal = len(ledger.acknowledged) + 100
        mail.wait_for(lambda: len(ledger.acknowledged) > goal, TIMEOUT, what="more acknowledged mail")

    with ThreadPoolExecutor() as pool:
        senders = [pool.submit(mail.keep_sending, primary.all("smtp"), recipients, ledger, stop, n) for n in range(3)]
        try:
            wait_for_more_mail()
            sites.bucket.backup(primary, within=600)
            wait_for_more_mail()
            standby.catch_up()
            reported = seconds(standby.progress()["completeUntil"])
            wait_for_more_mail()
            primary.destroy()
        finally:
            stop.set()
    destroyed = time.time()
    assert [sender.result() for sender in senders] == [None] * 3

    standby.promote().wait_ready(TIMEOUT)
    status = standby.progress()
    cut, boot = seconds(status["completeUntil"]), time.time() - time.monotonic()
    print(f"promoted in {time.time() - destroyed:.1f} s, complete up to {destroyed - cut:.1f} s before the loss")
    assert reported <= cut <= destroyed and not status["lossless"]
    promised = {token for token, at in zip(ledger.acknowledged, ledger.times, strict=True) if boot + at < cut}
    assert len(promised) > 200
    mail.wait_for(lambda: standby.command("queue", "list") == [], TIMEOUT, what="an empty queue")
    for node in range(3):
        lost, twice, phantoms = mail.account_for(ledger, lambda to, node=node: standby.login(to, node), recipients)
        assert (promised.intersection(lost), twice, phantoms) == (set(), [], [])
        assert standby.contents(node=node) == expected
    standby.deliver("new")
    assert max(standby.contents()["INBOX"][1]) > UID_GAP

    # The old primary returns, and accepts mail while it cannot read its fence.
    standby.wait_until("copied")
    sites.bucket.kill()
    primary = sites.restart(primary).wait_ready(TIMEOUT)
    primary.deliver("stray")
    mail.wait_for(lambda: primary.command("queue", "list") == [], TIMEOUT, what="an empty queue")
    sites.bucket.serve()
    primary.start_archive()
    mail.wait_for(primary.is_closed, TIMEOUT, 0.5, "the fence")
    sites.bucket.backup(primary, fails=True)
    mail.wait_for(lambda: sites.bucket.run("standby", "salvage", dev=standby)["complete"], TIMEOUT, 1, "the salvage")
    assert sites.bucket.run("standby", "salvage", dev=standby)["messages"] == 0
    lost, _, phantoms = mail.account_for(ledger, standby.login, recipients)
    assert (lost, phantoms) == ([], [])
    assert standby.tokens() == ["in-archive", "in-backup", "new", "stray"]

    sites.bucket.backup(standby)
    assert sites.bucket.run("backup", "verify", "--depth", "full")["damage"] == []


@pytest.mark.long
def test_a_wrong_key_or_a_bucket_outage_keeps_a_standby_closed_until_it_ends(sites):
    primary = archiving_primary(sites)
    wrong = bucket_resources(sites.bucket, WRONG_KEY)
    refused = sites.standby(files={"bucket.yaml": wrong})
    assert refused.process.wait(TIMEOUT) == 2 and "WrongKey" in refused.stderr() and not refused.nodes

    standby = sites.standby()
    standby.catch_up()
    standby.write("bucket.yaml", wrong)
    standby.wait_for_reason("WrongKey")
    standby.promote()
    assert standby.is_closed() and not standby.status()["well"]

    sites.bucket.kill()
    standby.write("bucket.yaml", bucket_resources(sites.bucket))
    standby.wait_for_reason("Unreachable")
    assert standby.is_closed() and not objects(sites.bucket, "fences/*")
    expected = primary.contents()

    sites.bucket.serve()
    assert standby.wait_ready(TIMEOUT).contents() == expected
    assert WRONG_KEY not in standby.stderr() + (standby.data / "node-0" / "mailnode.log").read_text()


@pytest.mark.long
@pytest.mark.parametrize(("how", "reason"), [("Missing", "ArchiveGap"), ("Damaged", "Damaged")])
def test_a_broken_archive_is_reported_and_the_next_backup_bridges_it(sites, how, reason):
    primary = archiving_primary(sites)
    primary.wait_archived()
    mail.send(primary.node(0)["smtp"], mail.message("x@elsewhere.example", ALICE, "big", attachment=os.urandom(99_000)))
    acknowledged = time.time()
    primary.wait_archived()
    primary.deliver("after")
    primary.wait_archived()
    # A running archive would ship a missing run again.
    primary.command("backup", "archive", "stop")
    damage(max(objects(sites.bucket, "archive/*/*/*"), key=lambda run: run.stat().st_size), how)

    standby = sites.standby()
    standby.wait_for_reason(reason)
    assert standby.is_closed() and seconds(standby.progress()["completeUntil"]) < acknowledged

    sites.bucket.backup(primary)
    primary.start_archive()
    standby.catch_up()
    standby.wait_for_reason(None)
    expected = primary.contents()
    assert standby.promote().wait_ready(TIMEOUT).contents() == expected


@pytest.mark.long
def test_only_one_of_two_promotions_opens_and_the_primary_stops(sites):
    primary, standbys = archiving_primary(sites), []
    validity, messages = primary.contents()["INBOX"]
    for name in ["first", "second"]:
        standbys.append(sites.standby(name))
        standbys[-1].catch_up()

    for standby in standbys:
        standby.promote(newUidValidity=True)
    mail.wait_for(lambda: any(standby.is_ready.is_set() for standby in standbys), TIMEOUT, what="a promotion")

    loser, winner = sorted(standbys, key=lambda standby: standby.is_ready.is_set())
    loser.wait_for_reason("AlreadyPromoted")
    inbox = winner.contents()["INBOX"]
    assert inbox[0] != validity and inbox[1] == messages
    mail.wait_for(primary.is_closed, TIMEOUT, 0.5, "the fence")
    with pytest.raises(AssertionError, match="quorumail: "):
        primary.command("standby", "demote", "--cancel")
    loser.change(standby=None)
    loser = sites.restart(loser)
    loser.wait_for_reason("AlreadyPromoted")
    assert loser.is_closed() and primary.is_closed()


@pytest.mark.long
def test_a_promotion_survives_a_kill_of_all_nodes_after_each_durable_step(sites):
    primary = archiving_primary(sites)
    primary.wait_archived()
    expected = primary.contents()
    primary.destroy()
    standby = sites.start("standby", nodes=3, standby={"source": source(sites.bucket), "promote": True})

    def steps():
        states = [path.read_text() for path in sorted(standby.data.glob("node-*/data/standby.json"))]
        return states, objects(sites.bucket, "backups/pin-*"), objects(sites.bucket, "fences/*")

    kills, before = 0, steps()
    while not standby.is_ready.is_set():
        assert kills < 40, "the promotion makes no progress"
        mail.wait_for(lambda s=standby, b=before: steps() != b or s.is_ready.is_set(), TIMEOUT, 0.005, "the next step")
        if not standby.is_ready.is_set():
            standby.destroy()
            kills, before = kills + 1, steps()
            standby = sites.restart(standby)

    print(f"{kills} kills")
    assert kills >= 3
    standby.wait_until("copied")
    standby.destroy()
    sites.bucket.kill()
    standby = sites.restart(standby).wait_ready(TIMEOUT)
    assert [standby.contents(node=node) for node in range(3)] == [expected] * 3
    standby.deliver("new")
