"""Version 0.3.0 backed up the bytes of other messages after a rollback. An upgrade finds and corrects that."""

import pytest

import mail
from release import RELEASES
from sites import ALICE, TIMEOUT

LARGE = 2 << 20


def bodies(site):
    return sorted(body for _, _, body in site.contents()["INBOX"][1].values())


@pytest.mark.long
def test_the_wrong_bytes_of_an_old_backup_are_found_and_the_next_backup_is_right(sites, monkeypatch):
    [release] = [release for release in RELEASES if release.version == "0.3.0"]
    with monkeypatch.context() as patch:
        for module in ["dev", "sites", "repository"]:
            patch.setattr(f"{module}.BIN", release.programs())
        primary = sites.primary()
        sites.bucket.backup(primary)
        primary = sites.snapshot(primary)
        for number in range(3):
            primary.deliver(f"old-{number}", size=LARGE)
        sites.bucket.backup(primary)
        primary = sites.roll_back(primary)
        for number in range(6):
            primary.deliver(f"new-{number}", size=LARGE if number < 3 else 1000)
        wrong = sites.bucket.backup(primary)["id"]
    primary = sites.restart(primary).wait_ready(TIMEOUT)

    mail.wait_for(lambda: primary.verify()["replicas"]["result"] == "equal", TIMEOUT, 2, "hashes of all stored mail")

    found = primary.verify("--backup", wrong)["backup"]
    assert (found["result"], found["mailboxes"]) == ("differs", [ALICE])
    assert wrong in sites.bucket.run("backup", "verify")["unproven"]

    sites.bucket.backup(primary)
    assert {copy["result"] for copy in primary.verify("--full").values()} == {"equal"}
    expected = bodies(primary)
    primary.destroy()
    assert bodies(sites.recovery().wait_ready()) == expected
