"""`python3 tests/e2e/write_released_data.py VERSION` writes the sample of a release, with that release's programs."""

import contextlib
import json
import os
import sys
import tarfile
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import key_kinds
import mail
import released_features as features
import released_fork as fork
import released_level4 as level4
import released_level5 as level5
import released_level6 as level6
import released_takeover as takeover
import released_unfinished as unfinished
from console import documents
from dev import BIN, Dev, people
from imap_wire import metric
from issuer import Issuer
from release import RELEASES, Release
from released_data import SAMPLES, accounts, ask, cluster, fill, login, mailboxes, note, repository
from repository import Directory
from test_domain_auth import Dns
from test_reports import NAMES

# Seconds for the desk to send its mail and for the full-text index to be written.
SETTLE = 30


def back_up(dev: Dev, place: Directory) -> dict[str, Any]:
    """Takes a backup, then appends a message that only the log archive has."""
    backup = place.backup(dev)
    facts = {"backup": backup["id"], "mailboxesInBackup": mailboxes(dev)}
    place.run("backup", "archive", "start", "--max-lag", "2", dev=dev)
    client = login(dev, "alice")
    assert client.append("INBOX", r"(\Flagged)", None, note(9))[0] == "OK"
    client.logout()
    appended = datetime.now(UTC)

    def is_archived() -> bool:
        through = ask(dev, "backup", "archive", "status")["through"]
        return bool(through) and datetime.fromisoformat(through) > appended

    mail.wait_for(is_archived, within=60, every=0.5, what="a complete archive")
    ask(dev, "backup", "archive", "stop")
    return facts


def pack(directory: Path, target: Path) -> None:
    def anonymous(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = entry.mtime = 0
        entry.uname = entry.gname = ""
        return entry

    with tarfile.open(target / f"{directory.name}.tar.xz", "w:xz", format=tarfile.GNU_FORMAT) as archive:
        archive.add(directory, arcname=directory.name, filter=anonymous)


def restore_lost_cluster(dev: Dev, scratch: Path, dns: Dns, level: int) -> None:
    """Only a restore from another cluster writes the records that announce accounts and restore deleted mailboxes."""
    # From level 5 on, a restore reserves the ids that are higher than all of the new cluster.
    names = ["ida", *(f"user{number}" for number in range(8 if level >= 5 else 0))]
    place, files = repository(scratch / "backups"), {"people.yaml": people([*names, "leaver"], domain="lost.example")}
    with Dev(scratch, files, nodes=1, extra=["--dns-server", dns.address]) as lost:
        wait_for_level(lost)
        lost.write("people.yaml", people(names, domain="lost.example"))
        mail.wait_for(lambda: "leaver@" in str(ask(lost, "mailbox", "deleted")), within=90, every=1, what="a deletion")
        place.backup(lost)
    place.run("restore", "--all", dev=dev)


def wait_for_level(dev: Dev) -> None:
    def is_newest() -> bool:
        return metric(dev.node(0), "quorumail_format_level") == metric(dev.node(0), "quorumail_format_level_known")

    mail.wait_for(is_newest, within=60, what="the newest format level")


def generate(release: Release, scratch: Path, dns: Dns, issuer: Issuer) -> None:
    place, facts = repository(scratch / "backups"), {}
    has_features, has_level4, has_level5, has_level6 = (release.level >= level for level in [3, 4, 5, 6])
    parts = [scratch / "dev" / "data" / "node-0" / "data", place.objects]
    # These come first, so that nothing is later than the time `written`, to which the tests set the clock.
    if has_level4:
        parts.append(scratch / "takeover")
        facts["takeover"] = takeover.write(scratch / "sites", parts[-1], release.level)
    if has_level5:
        parts.append(scratch / "fork")
        facts["fork"] = fork.write(scratch / "histories", parts[-1])
    if has_level6:
        parts.append(scratch / "unfinished")
        unfinished.write(release, scratch / "interrupted", parts[-1])
    sso = {"sso": issuer.spec()} if has_level4 else {}
    # Nothing listens on port 1, so outgoing mail stays in the queue.
    files = {"accounts.yaml": documents([accounts(), issuer.secret()]), "cluster.yaml": cluster(release, 1, **sso)}
    with Dev(scratch / "dev", files, nodes=None, extra=["--dns-server", dns.address], by=level6.WITH_BUG) as dev:
        if has_features:
            wait_for_level(dev)
            restore_lost_cluster(dev, scratch / "lost", dns, release.level)
            dev.write("features.yaml", features.accounts(*features.doomed()))
            dev.write("cluster.yaml", cluster(release, 1, partitions=3, **sso))
            mail.wait_for(lambda: len(ask(dev, "partition", "list")) == 3, within=120, every=1, what="growth")
            mail.wait_for(lambda: features.rcpt(dev, features.ERIN, features.GONE) == 250, within=120, every=1)
            if has_level5:
                level5.declare(dev)
            if has_level6:
                level6.declare(dev)
            facts["kept"] = features.fill(dev, **level5.INVESTIGATORS if has_level5 else {})
            facts["kept"] |= level4.fill(dev, issuer) if has_level4 else {}
            facts["kept"] |= level5.fill(dev) if has_level5 else {}
            if has_level6:
                level6.fill(dev)
            time.sleep(SETTLE)
        fill(dev)
        if has_level4:
            level4.fill_queue(dev)
        if has_level5:
            level5.fill_queue(dev)
        if has_level6:
            level6.wait_for_review_notice(dev)
        if has_features:
            facts |= {"backedUp": features.backed_up(dev), "onDisk": features.on_disk(dev, facts["kept"])}
        if has_level4:
            facts |= {"backedUp4": level4.backed_up(dev), "onDisk4": level4.on_disk(dev, facts["kept"])}
        if has_level5:
            level5.check_compression(dev)
            facts["backedUp5"] = level5.backed_up(dev)
        if has_level6:
            facts["backedUp6"] = level6.backed_up(dev)
        facts |= back_up(dev, place)
        facts["mailboxes"] = mailboxes(dev)
        assert len(ask(dev, "queue", "list", "--class", "held")) == 1 + has_level4 + has_level5
        records = ask(dev, "domain", "dns")
        facts["dkim"] = {row["name"]: row["value"] for row in records if "._domainkey." in row["name"]}
    written, target = int(time.time()), SAMPLES / release.commit
    if has_features:
        indexes = [index for part in parts for index in part.rglob("index") if index.is_dir()]
        facts |= {"written": written, "keyKinds": key_kinds.coverage(release.commit, indexes)}
    target.mkdir(parents=True, exist_ok=True)
    for part in parts:
        pack(part, target)
    lines = (f"{json.dumps(name)}: {json.dumps(value, sort_keys=True)}" for name, value in sorted(facts.items()))
    (target / "expected.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


def main() -> None:
    release = next((each for each in RELEASES if [each.version] == sys.argv[1:]), None) or sys.exit(__doc__)
    programs = release.programs().resolve()
    if programs != BIN:
        # The test helpers read QUORUMAIL_BIN when they are imported.
        os.execve(sys.executable, [sys.executable, *sys.argv], {**os.environ, "QUORUMAIL_BIN": str(programs)})
    with (
        tempfile.TemporaryDirectory() as scratch,
        contextlib.closing(Dns(NAMES)) as dns,
        Issuer(Path(scratch), level4.ISSUER) as issuer,
    ):
        generate(release, Path(scratch), dns, issuer)


if __name__ == "__main__":
    main()
