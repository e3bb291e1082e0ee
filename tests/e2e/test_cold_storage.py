"""`spec.coldStorage`: old mail is only in the bucket. In `make ci`, the model test covers it."""

import contextlib
import os
import poplib
import shutil

import pytest

import jmap
import mail
from imap_wire import PASSWORD, Wire
from sites import ALICE, COLD, TIMEOUT, damage, damaged_packs, objects

pytestmark = pytest.mark.long

SUBJECTS = ["cherry", "apple", "banana"]
SIZE = 50_000


def wait_until_cold(site):
    # All but the last message would not reach this.
    size = (len(SUBJECTS) - 0.5) * SIZE
    mail.wait_for(lambda: min(site.metrics("remote_bytes")) > size, TIMEOUT, 0.5, "cold mail")


def cold_site(sites, **spec):
    """A cluster whose mail is cold and not cached, and that mail."""
    site = sites.primary(coldStorage=COLD, **spec)
    for subject in SUBJECTS:
        site.deliver(subject, size=SIZE)
    expected = site.contents()
    sites.bucket.backup(site)
    wait_until_cold(site)
    site = sites.restart(site).wait_ready(TIMEOUT)
    wait_until_cold(site)
    return site, expected


def check_listing(site, node=0):
    """Lists, sorts and searches the cold mail. Returns its JMAP Email objects."""
    with contextlib.closing(Wire(site.node(node), "alice")) as imap:
        imap.ok("EXAMINE INBOX")
        listed = imap.ok("FETCH 1:* (FLAGS RFC822.SIZE ENVELOPE BODYSTRUCTURE)")
        assert all(subject in line for subject, line in zip(SUBJECTS, listed, strict=True))
        assert imap.ok("SORT (SUBJECT) UTF-8 ALL") == ["* SORT 2 3 1"]
        assert imap.ok("SEARCH BODY replicas") == ["* SEARCH 1 2 3"]
        assert imap.ok("SEARCH SUBJECT apple") == ["* SEARCH 2"]
    client = jmap.connect(site, ALICE, node=node)
    ids = client.call("Email/query", filter={"text": "replicas"})["ids"]
    emails = client.call("Email/get", ids=ids, properties=["subject", "preview", "blobId"])["list"]
    assert sorted(email["subject"] for email in emails) == sorted(SUBJECTS)
    return emails


def check_temporary_errors(site):
    email = check_listing(site)[0]
    with contextlib.closing(Wire(site.node(0), "alice")) as imap:
        imap.ok("EXAMINE INBOX")
        untagged, status = imap.run("FETCH 1 BODY.PEEK[]")
        assert untagged == [] and status.startswith("NO [UNAVAILABLE]"), status
    address = mail.split(site.node(0)["pop3s"])
    with contextlib.closing(poplib.POP3_SSL(*address, timeout=60, context=mail.no_verification())) as pop3:
        pop3.user(ALICE)
        pop3.pass_(PASSWORD)
        assert pop3.stat()[0] == len(SUBJECTS)
        with pytest.raises(poplib.error_proto, match="SYS/TEMP"):
            pop3.retr(1)
    client = jmap.connect(site, ALICE)
    assert client.download(email["blobId"]).status == 503
    assert client.error("Email/get", ids=[email["id"]], fetchAllBodyValues=True) == "serverUnavailable"


def test_while_the_bucket_is_down_new_mail_works_and_old_mail_fails_temporarily(sites):
    site, expected = cold_site(sites)
    check_listing(site)
    assert site.metrics("remote_fetched_bytes_total") == [0]

    sites.bucket.kill()
    check_temporary_errors(site)
    site.wait_for_reason("Unreachable", "remoteBodies")
    assert not site.status()["well"]
    site.deliver("recent")
    with contextlib.closing(Wire(site.node(0), "alice")) as imap:
        imap.ok("SELECT INBOX")
        assert "Subject: recent" in imap.ok("FETCH 4 BODY.PEEK[]")[0]
        imap.ok(r"STORE 4 +FLAGS (\Deleted)")
        imap.ok("EXPUNGE")

    sites.bucket.serve()
    site.wait_for_reason(None, "remoteBodies")
    assert site.contents() == expected


@pytest.mark.parametrize("how", ["Missing", "Damaged"])
def test_mail_in_a_lost_pack_never_looks_deleted_and_returns_with_the_pack(sites, how):
    site, expected = cold_site(sites)
    with damaged_packs(sites.bucket, how):
        check_temporary_errors(site)
        site.wait_for_reason("Damaged", "remoteBodies")
    assert site.contents() == expected


def cold_pack(sites):
    """A cluster, its mail, and the pack that has the only copy of it."""
    site = sites.primary(coldStorage=COLD)
    for subject in SUBJECTS:
        # Noise, so that the largest pack is that of the bodies.
        mail.send(site.node(0)["smtp"], mail.message("x@elsewhere.example", ALICE, subject, 100, os.urandom(40_000)))
    expected = site.contents()
    sites.bucket.backup(site)
    wait_until_cold(site)
    return site, expected, max(objects(sites.bucket, "packs/*/*"), key=lambda path: path.stat().st_size)


@pytest.mark.long
def test_a_backup_fails_once_a_client_has_met_a_corrupt_pack(sites):
    site, _, pack = cold_pack(sites)
    damage(pack, "Damaged")
    check_temporary_errors(site)

    refusal = sites.bucket.backup(site, fails=True)

    assert "lacks 3 message bodies" in refusal and pack.name in refusal, refusal


def test_a_lost_pack_fails_the_backup_and_is_a_problem_although_nobody_reads_its_mail(sites):
    site, expected, pack = cold_pack(sites)
    content = pack.read_bytes()
    pack.unlink()

    refusal = sites.bucket.backup(site, fails=True)
    assert "lacks 3 message bodies" in refusal and pack.name in refusal, refusal
    assert len(sites.bucket.list()) == 2
    site.wait_for_reason("Damaged", "remoteBodies")
    assert not site.status()["well"] and site.metrics("remote_damaged_bodies_total")[0] >= 3

    pack.write_bytes(content)
    site.wait_for_reason(None, "remoteBodies")
    sites.bucket.backup(site)
    assert site.contents() == expected


def test_cold_mail_survives_prunes_and_the_deletion_of_its_policy_and_comes_back(sites):
    site, expected = cold_site(sites)
    [base] = sites.bucket.list()
    assert "pin" in sites.bucket.run("backup", "delete", base["id"], "--force", fails=True)
    sites.bucket.backup(site)
    # A node locks the repository briefly to pin the new backup.
    mail.wait_for(lambda: sites.bucket.run("backup", "prune", "--keep-last", "1"), TIMEOUT, 1, "the prune")
    (site.files / "bucket.yaml").unlink()
    mail.wait_for(lambda: "add a BackupPolicy" in site.stderr(), TIMEOUT, what="the report of the missing policy")

    site.change(coldStorage=None)
    mail.wait_for(lambda: site.metrics("remote_bytes") == [0], TIMEOUT, 0.5, "the copy-back")
    site.destroy()
    sites.bucket.kill()
    assert sites.restart(site).wait_ready(TIMEOUT).contents() == expected


def test_a_refill_fetches_no_cold_mail_and_a_recovery_keeps_it(sites):
    site, expected = cold_site(sites, nodes=3)
    site.stop()
    shutil.rmtree(site.data / "node-2" / "data")
    site = sites.restart(site).wait_ready(TIMEOUT)
    wait_until_cold(site)
    check_listing(site, node=2)
    assert site.metrics("remote_fetched_bytes_total") == [0] * 3
    assert site.contents(node=2) == expected

    sites.bucket.backup(site)
    site.destroy()
    recovered = sites.recovery(coldStorage=COLD).wait_ready(TIMEOUT)
    wait_until_cold(recovered)
    check_listing(recovered)
    assert recovered.contents() == expected
