"""`quorumail verify` compares every copy by content, and reports success only if it has compared all of it."""

import json
import shutil
import signal
import time

import pytest

import mail
from sites import ALICE, BOB, TIMEOUT, damage, objects, seconds

# The size of a message that is stored uncompressed, so that `corrupt` finds it.
SHORT = 100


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


def read_one_step(sites, site):
    """A full verification that reads one message on the replicas, or one page of the backup."""
    process = sites.bucket.start(["verify", "--full", "--read-for", "0"], site)
    verified = json.loads(process.communicate(timeout=TIMEOUT)[0])
    assert (process.returncode == 0) == (verified["result"] == "equal" and not verified["isOutOfTime"])
    return verified


@pytest.mark.long
def test_a_full_verification_continues_after_its_time_limit_and_a_restart(sites):
    primary = sites.primary()
    for subject in ["first", "second", "third"]:
        primary.deliver(subject)
    mail.wait_for(lambda: len(primary.tokens()) == 3, what="the deliveries")
    sites.bucket.backup(primary)
    before = [copy["fullyReadAt"] for copy in primary.verify().values()]

    verified = read_one_step(sites, primary)

    began = verified["copies"][0]["checkedAt"]
    assert verified["isOutOfTime"] and verified["result"] == "equal"
    primary = sites.restart(primary).wait_ready(TIMEOUT)
    assert [reading["beganAt"] for reading in primary.status()["verification"]["unfinished"]] == [began] * 2
    for _ in range(30):
        assert verified["copies"][1]["fullyReadAt"] == before[1]
        verified = read_one_step(sites, primary)
        if not verified["isOutOfTime"]:
            break
    assert [copy["fullyReadAt"] for copy in verified["copies"]] == [began] * 2
    assert "unfinished" not in primary.status()["verification"]


@pytest.mark.long
def test_a_continued_verification_finds_corruption_in_what_was_left_unread(sites):
    primary = sites.primary()
    for subject in ["first", "second", "corrupt"]:
        primary.deliver(subject, size=SHORT)
    mail.wait_for(lambda: len(primary.tokens()) == 3, what="the deliveries")
    primary.corrupt("corrupt")
    [replicas] = primary.command("verify", "--full", "--read-for", "0", check=False)["copies"]
    assert (replicas["result"], replicas["fullyReadAt"]) == ("equal", None)

    [replicas] = primary.command("verify", "--full", check=False)["copies"]

    assert (replicas["result"], replicas["mailboxes"], replicas["fullyReadAt"]) == ("differs", [ALICE], None)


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


def verify_at(sites, site, prefix):
    process = sites.bucket.start(["verify", "--wait", "1"], site, flags=at(sites, prefix))
    return results({copy["copy"]: copy for copy in json.loads(process.communicate(timeout=TIMEOUT)[0])["copies"]})


def at(sites, prefix):
    return [flag.replace("/prefix", f"/{prefix}") for flag in sites.bucket.flags]


@pytest.mark.long
def test_a_lost_backup_or_repository_differs_and_an_outage_does_not_hide_that(sites):
    primary = sites.primary()
    sites.bucket.backup(primary)
    for how in ["Damaged", "Missing"]:
        primary.deliver(how)
        newest = sites.bucket.backup(primary)["id"]
        assert primary.verify()["backup"]["result"] == "equal"
        damage(sites.bucket.objects / "backups" / newest, how)
        assert [primary.verify()["backup"]["result"] for _ in range(2)] == ["differs"] * 2
        # Ids have a resolution of one second.
        time.sleep(1)
    sites.bucket.backup(primary)
    assert primary.verify()["backup"]["result"] == "equal"

    shutil.rmtree(sites.bucket.objects)
    lost = primary.verify()["backup"]
    assert (lost["result"], lost["provenUntil"]) == ("differs", None)
    sites.bucket.kill()
    assert primary.verify("--retry-for", "1")["backup"]["result"] == "differs"

    assert not primary.status()["well"]
    primary.command("verify", "--forget", sites.bucket.flags[1])
    assert primary.status()["problems"] == []


@pytest.mark.long
def test_a_mistyped_or_second_repository_leaves_no_problem_and_a_dead_archive_does(sites):
    primary = sites.primary()
    sites.bucket.backup(primary)
    primary.start_archive()
    assert primary.verify()["archive"]["result"] == "equal"

    assert verify_at(sites, primary, "second") == {"replicas": "equal", "backup": "unknown"}
    assert primary.status()["problems"] == []
    sites.bucket.finish(sites.bucket.start(["backup", "now"], primary, flags=at(sites, "second")))
    assert verify_at(sites, primary, "second") == {"replicas": "equal", "backup": "equal"}

    primary = sites.restart(primary).wait_ready(TIMEOUT)
    assert [primary.verify()["archive"]["result"] for _ in range(2)] == ["unknown"] * 2
    primary.command("backup", "archive", "stop")
    assert results(primary.verify()) == {"replicas": "equal", "backup": "equal"}


@pytest.mark.long
def test_mail_that_is_corrupt_on_all_replicas_differs_until_the_repository_repairs_it(sites):
    primary = sites.primary()
    primary.deliver("backed-up", size=SHORT)
    sites.bucket.backup(primary)
    primary.start_archive()
    primary.deliver("archived", size=SHORT)
    mail.wait_for(lambda: len(primary.tokens()) == 2, what="the deliveries")
    primary.wait_archived()
    before = primary.contents()
    for subject in ["backed-up", "archived"]:
        primary.corrupt(subject)

    for flags in [["--full"], []]:
        [replicas] = primary.command("verify", *flags, check=False)["copies"]
        assert (replicas["result"], replicas["mailboxes"]) == ("differs", [ALICE])

    assert primary.verify("--wait", "10")["replicas"]["result"] == "equal"
    assert primary.contents() == before
    # The node has dropped its damaged log, which may have left a gap in the archive.
    sites.bucket.backup(primary)
    copies = primary.verify()
    assert set(results(copies).values()) == {"equal"}, [copy["findings"] for copy in copies.values()]


@pytest.mark.long
def test_a_message_without_any_intact_copy_does_not_stop_the_backup_of_the_others(sites):
    primary = sites.primary()
    primary.deliver("corrupt", size=SHORT)
    primary.deliver("intact", to=BOB)
    mail.wait_for(lambda: primary.tokens() and primary.contents(BOB)["INBOX"][1], what="the deliveries")
    primary.corrupt("corrupt")

    assert "lacks 1 message bodies" in sites.bucket.backup(primary, fails=True)

    target = str(sites.directory / "maildir")
    assert sites.bucket.run("restore", "--mailbox", BOB, "--to-maildir", target)["messages"] == 1
    assert primary.verify()["backup"]["mailboxes"] == [ALICE]


@pytest.mark.long
def test_a_standby_repairs_its_corrupt_mail_and_the_old_primary_learns_of_the_promotion(sites):
    primary = sites.primary()
    sites.bucket.backup(primary)
    primary.start_archive()
    standby = sites.standby()
    standby.wait_until("following")
    primary.deliver("archived", size=SHORT)
    mail.wait_for(primary.tokens, what="the delivery")
    standby.catch_up()
    standby.corrupt("archived")

    assert primary.verify()["standby"]["result"] == "equal"

    primary.command("backup", "archive", "stop")
    assert standby.promote().wait_ready(TIMEOUT).contents() == primary.contents()
    assert "has taken over" in primary.verify("--wait", "1")["backup"]["findings"][0]
