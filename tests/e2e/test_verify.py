"""`quorumail verify` compares every copy by content, and reports success only if it has compared all of it."""

import signal
import time

import pytest

from sites import ALICE, BOB, damage, objects, seconds


def results(copies):
    return {name: copy["result"] for name, copy in copies.items()}


def test_all_copies_are_proven_and_a_lost_pack_is_traced_to_its_mailbox(sites):
    primary = sites.primary()
    primary.deliver("first", to=BOB)
    assert results(primary.verify()) == {"replicas": "equal", "backup": "unknown"}
    primary.start_archive()
    sites.bucket.backup(primary)
    packs = objects(sites.bucket, "packs/*/*")
    primary.deliver("second", size=500_000)
    sites.bucket.backup(primary)
    [pack] = sorted(objects(sites.bucket, "packs/*/*") - packs, key=lambda path: path.stat().st_size)[-1:]
    sites.standby().wait_until("following")
    primary.deliver("archived")
    began = time.time()

    copies = primary.verify()

    assert results(copies) == dict.fromkeys(["replicas", "backup", "archive", "standby"], "equal")
    assert seconds(copies["backup"]["provenUntil"]) < began < seconds(copies["archive"]["provenUntil"])

    pack.unlink()
    copies = primary.verify()
    assert results(copies) == {"replicas": "equal", "backup": "differs", "archive": "differs", "standby": "unknown"}
    assert ALICE in copies["backup"]["mailboxes"] and copies["backup"]["provenUntil"] is None
    status = primary.status()
    assert {copy["copy"]: copy for copy in status["verification"]["copies"]} == copies
    assert any(ALICE in problem["text"] and problem["severity"] == "critical" for problem in status["problems"])
    sites.bucket.backup(primary)
    assert set(results(primary.verify()).values()) == {"equal"}


@pytest.mark.long
def test_what_cannot_be_read_is_unknown_and_keeps_the_last_proven_instant(sites):
    primary = sites.primary(nodes=3)
    primary.deliver("kept")
    sites.bucket.backup(primary)
    proven = primary.verify("--full")
    assert set(results(proven).values()) == {"equal"}

    sites.bucket.kill()
    interrupted = sites.bucket.start(["verify"], primary)
    time.sleep(2)
    interrupted.send_signal(signal.SIGINT)
    assert "unknown" in sites.bucket.finish(interrupted, fails=True)
    primary.process.send_signal(signal.SIGSTOP)
    try:
        primary.kill(2)
        copies = primary.verify("--retry-for", "1")
    finally:
        primary.process.send_signal(signal.SIGCONT)

    assert results(copies) == {"replicas": "unknown", "backup": "unknown"}
    assert "mailnode 2" in copies["replicas"]["findings"][0]
    assert all(copies[name]["provenUntil"] == proven[name]["provenUntil"] for name in proven)


@pytest.mark.long
def test_a_damaged_archive_differs_until_the_next_backup(sites):
    primary = sites.primary()
    primary.start_archive()
    sites.bucket.backup(primary)
    primary.deliver("lost", size=500_000)
    primary.wait_archived()
    damage(max(objects(sites.bucket, "archive/*/[0-9]*/*"), key=lambda path: path.stat().st_size), "Damaged")

    assert results(primary.verify()) == {"replicas": "equal", "backup": "equal", "archive": "differs"}

    sites.bucket.backup(primary)
    assert set(results(primary.verify()).values()) == {"equal"}


@pytest.mark.long
def test_a_gap_in_an_archive_that_was_stopped_differs_until_the_next_backup(sites):
    primary = sites.primary()
    primary.start_archive()
    sites.bucket.backup(primary)
    for subject, size in [("lost", 500_000), ("later", 1000)]:
        primary.deliver(subject, size=size)
        primary.wait_archived()
    primary.command("backup", "archive", "stop")
    max(objects(sites.bucket, "archive/*/[0-9]*/*"), key=lambda path: path.stat().st_size).unlink()

    assert results(primary.verify()) == {"replicas": "equal", "backup": "equal", "archive": "differs"}

    sites.bucket.backup(primary)
    assert results(primary.verify()) == {"replicas": "equal", "backup": "equal"}


@pytest.mark.long
def test_a_standby_without_an_archive_is_proven_up_to_its_backup(sites):
    primary = sites.primary()
    primary.deliver("kept")
    sites.bucket.backup(primary)
    sites.standby().wait_until("following")
    primary.deliver("later")

    copies = primary.verify()

    assert results(copies) == dict.fromkeys(["replicas", "backup", "standby"], "equal")
    assert copies["standby"]["provenUntil"] == copies["backup"]["provenUntil"]
