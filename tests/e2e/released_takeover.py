"""The sample `takeover`: a fenced primary, its promoted standby with cold mail, and the repository that they share.

It has what one cluster cannot: the keys of a base, a takeover and a demotion, a pin, a fence and a pending erasure.
From level 5 on, it also has the proof that the standby wrote for a verification.
"""

import json
import shutil
from pathlib import Path
from typing import Any

import mail
from dev import Dev
from released_data import BACKUP_KEY, ask, login, summary
from repository import Repository
from sites import COLD, TIMEOUT, Sites, objects

# Bytes of each message. The standby keeps none of them on its volume.
SIZE = 50_000
Json = dict[str, Any]


def inbox(dev: Dev) -> Json:
    validity, messages = mail.contents(login(dev, "alice"))["INBOX"]
    return {"uidValidity": int(validity), "messages": {str(uid): summary(*one) for uid, one in messages.items()}}


def pending_erasure(place: Repository, backup: str) -> str:
    """The instant before which the repack of a backup has dropped purged mail."""
    [uid] = [each["clusterUid"] for each in place.list() if each["id"] == backup]
    # Pins and the old primary's backups keep it from being complete.
    output, _ = place.start(["backup", "erase", "--dry-run", "--of", uid]).communicate(timeout=TIMEOUT)
    return json.loads(output)["purgedBefore"]


def write(scratch: Path, target: Path, level: int) -> Json:
    """Fills `target` with `primary`, `standby` and `repository`, and returns what clients saw."""
    (scratch / "s3").mkdir(parents=True)
    (scratch / "s3" / "key").write_text(BACKUP_KEY)
    with Sites(scratch) as sites:
        bucket, primary = sites.bucket, sites.primary()
        primary.start_archive()
        primary.deliver("in-backup", size=SIZE)
        bucket.backup(primary)
        primary.deliver("in-archive", size=SIZE)
        standby = sites.standby(coldStorage=COLD)
        standby.catch_up()
        if level >= 5:
            assert primary.verify()["standby"]["result"] == "equal" and objects(bucket, "proofs/*")
        ask(primary, "backup", "archive", "stop")
        standby.promote().wait_ready(TIMEOUT)
        primary.deliver("stray")
        primary.start_archive()
        mail.wait_for(primary.is_closed, TIMEOUT, 0.5, "the fence")
        # Returns once the archive has everything.
        primary.command("standby", "demote")
        standby.deliver("new", size=SIZE)
        facts = {"inbox": inbox(standby), "completeUntil": standby.progress()["completeUntil"]}
        # The second backup is of a cluster with a base, and so has derived data.
        bucket.backup(standby)
        mail.wait_for(lambda: standby.metrics("remote_bytes")[0] > 2.5 * SIZE, TIMEOUT, 0.5, "cold mail")
        facts["backup"] = bucket.backup(standby, extra=["--repack"])["id"]

        def is_pinned() -> bool:
            return bool(objects(bucket, f"backups/pin-{facts['backup']}-*"))

        mail.wait_for(is_pinned, TIMEOUT, 0.5, "the pin")
        primary.stop()
        standby.stop()
        facts["pins"] = bucket.run("backup", "pin", "list")
        facts["purgedBefore"] = pending_erasure(bucket, facts["backup"])
    for site in [primary, standby]:
        shutil.copytree(site.data / "node-0" / "data", target / site.directory.name)
    shutil.copytree(bucket.objects, target / "repository", ignore=lambda _, names: {"locks"} & set(names))
    return facts
