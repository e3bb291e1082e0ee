"""The sample `fork`: a cluster whose history forked when its volume was rolled back, and its repository.

It has the keys of a fork and a generation, the results of a verification, and a repository with a lineage and the tips
of both histories.
"""

import shutil
from pathlib import Path
from typing import Any

from released_data import BACKUP_KEY
from released_takeover import inbox
from sites import Sites

# Bytes of each message.
SIZE = 100


def write(scratch: Path, target: Path) -> dict[str, Any]:
    """Fills `target` with `repository`, the volume `forked`, and `behind`: that volume before the last backup.

    Returns what clients saw."""
    (scratch / "s3").mkdir(parents=True)
    (scratch / "s3" / "key").write_text(BACKUP_KEY)
    with Sites(scratch) as sites:
        bucket, site = sites.bucket, sites.primary()
        volume = site.data / "node-0" / "data"
        site.deliver("common", size=SIZE)
        bucket.backup(site)
        site = sites.snapshot(site)
        site.deliver("abandoned", size=SIZE)
        bucket.backup(site)
        site = sites.roll_back(site)
        site.deliver("new", size=SIZE)
        fork = bucket.backup(site)["fork"]
        site.stop()
        shutil.copytree(volume, target / "behind")
        site = sites.restart(site).wait_ready()
        site.deliver("last", size=SIZE)
        assert "fork" not in bucket.backup(site)
        assert {copy["result"] for copy in site.verify().values()} == {"equal"}
        facts = {"uid": fork["cluster"], "inbox": inbox(site), "verification": site.status()["verification"]}
    shutil.copytree(volume, target / "forked")
    shutil.copytree(bucket.objects, target / "repository", ignore=lambda _, names: {"locks"} & set(names))
    return facts
