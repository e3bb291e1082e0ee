"""Objects of the continuous archive vanish. Nothing reports success without the later mail."""

import mailbox
import os
import re
import shutil

import pytest

import mail
from dev import libfaketime
from sites import ALICE, TIMEOUT, objects, source


def archived_primary(sites):
    """Its archive has the messages `before`, `big` and `after`, each in a run of its own."""
    primary = sites.primary()
    sites.bucket.backup(primary)
    primary.start_archive()
    for subject in ["before", "big", "after"]:
        noise = os.urandom(99_000) if subject == "big" else None
        message = mail.message("x@elsewhere.example", ALICE, subject, attachment=noise, token=subject)
        mail.send(primary.node(0)["smtp"], message)
        primary.wait_archived()
    return primary


def lose_big_run(sites):
    max(objects(sites.bucket, "archive/*/[0-9]*/*"), key=lambda run: run.stat().st_size).unlink()


def restored(sites, until):
    target = sites.directory / "maildir"
    shutil.rmtree(target, ignore_errors=True)
    sites.bucket.run("restore", "--mailbox", ALICE, "--until", until, "--to-maildir", str(target))
    return sorted(message["Subject"] for message in mailbox.Maildir(target / ALICE, create=False))


def archive_status(site):
    return site.command("backup", "archive", "status", check=False)


def wait_until_sound(site):
    mail.wait_for(lambda: site.command("backup", "archive", "status")["through"], TIMEOUT, what="a sound archive")


@pytest.mark.long
def test_a_lost_run_is_named_everywhere_until_it_is_shipped_again(sites):
    primary = archived_primary(sites)
    primary.command("backup", "archive", "stop")
    assert sites.bucket.run("backup", "verify")["gaps"] == []

    lose_big_run(sites)

    latest = ["restore", "--all", "--until", "latest", "--to-maildir", str(sites.directory / "refused")]
    for command in [["backup", "list"], ["backup", "archive", "window"], latest]:
        refusal = sites.bucket.run(*command, fails=True)
        assert re.search(r"partition \d lacks log entries \d+ to \d+, between \S+Z and \S+Z", refusal), refusal
    sites.bucket.run("backup", "verify", "--depth", "structure", fails=True)
    assert restored(sites, re.search(r"`--until (\S+)`", refusal)[1]) == ["before"]

    primary.start_archive()
    primary.wait_archived()
    assert restored(sites, "latest") == ["after", "before", "big"]
    wait_until_sound(primary)


@pytest.mark.long
def test_a_recovery_and_a_promotion_stop_at_a_gap_and_name_the_way_forward(sites):
    archived_primary(sites).destroy()
    lose_big_run(sites)

    refused = sites.recovery()
    assert refused.process.wait(TIMEOUT) == 2 and "lacks log entries" in refused.stderr()
    standby = sites.start("standby", standby={"source": source(sites.bucket), "promote": True})
    mail.wait_for(lambda: standby.nodes or standby.process.poll(), TIMEOUT, what="the node")
    mail.wait_for(lambda: standby.progress()["phase"] == "Promoting", TIMEOUT, what="the promotion")
    standby.wait_for_reason("ArchiveGap")
    assert standby.is_closed() and not objects(sites.bucket, "fences/*")

    instant = re.search(r"`pointInTime: (\S+)`", standby.progress()["problem"]["message"])[1]
    assert sites.recovery({"pointInTime": instant}).wait_ready(TIMEOUT).tokens() == ["before"]


@pytest.mark.long
def test_the_archive_reports_an_emptied_prefix_and_follows_the_new_repository(sites):
    primary = archived_primary(sites)

    sites.bucket.objects.rename(sites.directory / "emptied")
    mail.wait_for(lambda: archive_status(primary)["troubles"], TIMEOUT, what="a complaint")
    status = archive_status(primary)
    assert status["through"] is None and status["lagSeconds"] > 0, status
    assert primary.metrics("archive_groups_in_trouble") == [3]
    assert [problem["runbook"] for problem in primary.status()["problems"]] == ["ArchiveLagging"]

    # A round that was under way may have written once more.
    shutil.rmtree(sites.bucket.objects, ignore_errors=True)
    backup = sites.bucket.backup(primary)["id"]
    primary.deliver("new", size=500)
    primary.wait_archived()
    assert restored(sites, "latest") == ["after", "before", "big", "new"]
    assert sites.bucket.run("backup", "verify")["damage"] == []
    wait_until_sound(primary)

    (sites.bucket.objects / "backups" / backup).unlink()
    mail.wait_for(lambda: "no backup" in str(archive_status(primary)["troubles"]), TIMEOUT, what="a complaint")
    with pytest.raises(AssertionError, match="take a backup"):
        primary.command("backup", "archive", "status")


@pytest.mark.long
def test_an_old_primary_reads_its_fence_when_it_starts_or_as_soon_as_the_bucket_returns(sites):
    primary = archived_primary(sites)
    primary.destroy()
    shutil.copytree(primary.data, sites.directory / "unfenced")
    sites.standby().promote().wait_ready(TIMEOUT)

    def log():
        return (primary.data / "node-0" / "mailnode.log").read_text()

    started = log().count('"serving mail"')
    assert started == 1
    primary = sites.restart(primary)
    mail.wait_for(lambda: "has taken over" in log(), TIMEOUT, what="the fence")
    assert primary.is_closed() and log().count('"serving mail"') == started

    primary.destroy()
    shutil.rmtree(primary.data)
    (sites.directory / "unfenced").rename(primary.data)
    sites.bucket.kill()
    primary = sites.restart(primary).wait_ready(TIMEOUT)
    primary.deliver("while the bucket is down")
    sites.bucket.serve()
    mail.wait_for(primary.is_closed, TIMEOUT, 0.5, "the fence")


@pytest.mark.long
def test_the_loss_of_the_whole_archive_is_a_gap(sites):
    archived_primary(sites).destroy()
    shutil.rmtree(sites.bucket.objects / "archive")

    sites.bucket.run("backup", "verify", fails=True)
    with pytest.raises(AssertionError, match="lacks log entries"):
        restored(sites, "latest")


@pytest.mark.long
def test_the_archive_reports_that_all_keys_are_gone(sites):
    primary = archived_primary(sites)
    for slot in objects(sites.bucket, "**/keys/*"):
        slot.unlink()

    mail.wait_for(lambda: "key slots" in str(archive_status(primary)["troubles"]), TIMEOUT, what="a complaint")
    assert archive_status(primary)["through"] is None


@pytest.mark.long
def test_a_fast_clock_hides_no_later_mail(sites, monkeypatch):
    def restart_and_deliver(site, subject):
        site = sites.restart(site).wait_ready(TIMEOUT)
        site.start_archive()
        site.deliver(subject)
        mail.wait_for(lambda: subject in site.tokens(), what="the delivery")
        return site

    primary = sites.primary()
    sites.bucket.backup(primary)
    with monkeypatch.context() as fast:
        fast.setenv("LD_PRELOAD", libfaketime("libfaketimeMT.so.1"))
        fast.setenv("FAKETIME", "+600")
        fast.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
        primary = restart_and_deliver(primary, "fast")
        mail.wait_for(lambda: "fast" in restored(sites, "latest"), TIMEOUT, what="the archive")
    primary = restart_and_deliver(primary, "right")
    assert primary.verify()["archive"]["result"] == "equal"

    assert restored(sites, "latest") == ["fast", "right"]
