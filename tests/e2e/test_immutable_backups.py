"""Backups, the archive and a standby in a bucket with Object Lock, with credentials that cannot delete."""

import os
import time

import pytest

import mail
from locked_bucket import LockedBucket
from repository import BUCKET
from sites import COLD, TIMEOUT, Sites, bucket_resources, objects


@pytest.fixture
def locked(tmp_path):
    with Sites(tmp_path, LockedBucket(tmp_path / "s3")) as sites:
        sites.bucket.lock()
        yield sites


def pass_an_hour(bucket):
    """Ends the leases of all locks."""
    for lock in objects(bucket, "locks/*"):
        os.utime(lock, (time.time() - 3600,) * 2)


def test_only_the_pruner_deletes_and_is_told_that_versions_remain(locked):
    primary, bucket = locked.primary(), locked.bucket
    for subject in ("first", "second"):
        primary.deliver(subject)
        bucket.backup(primary)
        pass_an_hour(bucket)
    bucket.run("backup", "verify")

    assert "use credentials that may delete" in bucket.run("backup", "prune", "--keep-last", "1", fails=True)
    assert len(bucket.list()) == 2
    with bucket.as_pruner():
        pruned = bucket.run("backup", "prune", "--keep-last", "1")

    assert len(pruned["removed"]) == 1 and pruned["versionsRemain"]
    assert len(bucket.list()) == 1
    bucket.run("backup", "verify")


@pytest.mark.long
def test_a_standby_follows_and_is_promoted_and_cold_mail_is_read(locked):
    primary, bucket = locked.primary(coldStorage=COLD), locked.bucket
    primary.start_archive()
    primary.deliver("first", size=6_000_000)
    bucket.backup(primary)
    standby = locked.standby()
    standby.wait_until("following")
    primary.deliver("second")
    bucket.backup(primary)
    newest = bucket.list()[0]["id"]

    def standby_pins():
        return [pin["backup"] for pin in bucket.run("backup", "pin", "list") if "standby" in pin["holder"]]

    mail.wait_for(lambda: standby_pins() == [newest], TIMEOUT, 0.3, "the standby's pin to move")
    mail.wait_for(lambda: min(primary.metrics("remote_bytes")) > 0, TIMEOUT, 0.3, "cold mail")
    primary.deliver("in-archive")
    expected = primary.contents()
    pass_an_hour(bucket)

    primary.command("standby", "demote")
    standby.promote().wait_ready(TIMEOUT)

    assert standby.contents() == expected
    mail.wait_for(lambda: not standby_pins(), TIMEOUT, 0.3, "the release of the standby's pin")
    bucket.backup(standby)


@pytest.mark.long
def test_versions_outlast_an_erasure_and_repair_overwritten_and_deleted_objects(locked):
    primary, bucket = locked.primary(), locked.bucket
    primary.deliver("first")
    bucket.run("backup", "now", "--repack", dev=primary)
    with bucket.as_pruner():
        assert "noncurrent versions" in bucket.run("backup", "erase", "--force", fails=True)

    packs = {str(pack.relative_to(bucket.objects)) for pack in objects(bucket, "packs/*/*")}
    for name in packs:
        bucket.request("PUT", name, body=b"overwritten")
    bucket.run("backup", "verify", fails=True)
    headers = ("repository.json", "copies/repository.json")
    for name in headers:
        bucket.request("DELETE", name)
    assert "earlier versions" in bucket.run("backup", "now", dev=primary, fails=True)

    earlier, markers = bucket.versions("Version", is_latest=False), bucket.versions("DeleteMarker", is_latest=True)
    for name in packs:
        bucket.request("PUT", name, headers={"x-amz-copy-source": f"{BUCKET}/prefix/{name}?versionId={earlier[name]}"})
    for name in headers:
        bucket.request("DELETE", name, f"versionId={markers[name]}")

    bucket.run("backup", "verify")
    bucket.backup(primary)


@pytest.mark.long
def test_a_standby_warns_when_its_key_is_removed(sites):
    primary, bucket = sites.primary(), sites.bucket
    bucket.backup(primary)
    standby = sites.standby()
    standby.wait_until("following")
    (old,), new = bucket.run("backup", "key", "list"), bucket.directory / "new.key"
    new.write_text("cd" * 32)
    bucket.run("backup", "key", "add", str(new))
    bucket.key = new

    bucket.run("backup", "key", "remove", old)

    standby.wait_for_reason("WrongKey")
    standby.write("bucket.yaml", bucket_resources(bucket))
    standby.wait_for_reason(None)
