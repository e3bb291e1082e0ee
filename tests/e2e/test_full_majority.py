"""A node with space refuses new mail while the nodes that must store it too have none."""

import os
import smtplib
from pathlib import Path

import pytest

import jmap
import mail
from dev import Dev, people
from imap_wire import PASSWORD, metric

ALICE = "alice@example.org"
MIB = 1 << 20
# Takes two directories and a command, which gets a file system of its own on each.
ON_SMALL_DISKS = 'for d in "$1" "$2"; do mount -t tmpfs -o size=1g tmpfs "$d" || exit; done; shift 2; exec "$@"'
# The value of quorumail_disk_room between the marks, which are at 128 and 64 MiB on these disks.
ALL_BUT_NEW_MAIL = 1


def leave(ballast, free):
    space = os.statvfs(ballast.parent)
    with open(ballast, "wb") as file:
        os.posix_fallocate(file.fileno(), 0, space.f_bavail * space.f_frsize - free)


def send_until_refused(address):
    for _ in range(400):
        try:
            mail.send(address, mail.message("x@elsewhere.example", ALICE, "large", attachment=os.urandom(MIB // 2)))
        except smtplib.SMTPDataError as refusal:
            return refusal.smtp_code
    return None


@pytest.mark.skipif(os.geteuid() != 0, reason="file systems are mounted")
@pytest.mark.long
def test_mail_is_refused_before_two_of_three_nodes_are_read_only_and_can_still_be_deleted(tmp_path):
    disks = [tmp_path / "data" / f"node-{node}" for node in (0, 1)]
    for disk in disks:
        disk.mkdir(parents=True)
    mounted = ["unshare", "--mount", "sh", "-c", ON_SMALL_DISKS, "sh", *map(str, disks)]
    with Dev(tmp_path, {"people.yaml": people(["alice"])}, nodes=3, by=mounted) as dev:
        third = dev.node(2)
        imap = mail.wait_for(lambda: mail.login(third["imaps"], ALICE, PASSWORD, timeout=60), within=60)
        web = jmap.connect(dev, ALICE, node=2)
        ballasts = [Path(f"/proc/{dev.process.pid}/root{disk}/ballast") for disk in disks]
        for ballast in ballasts:
            leave(ballast, 140 * MIB)

        assert send_until_refused(third["smtp"]) == 452
        assert min(metric(dev.node(node), "quorumail_disk_room") for node in (0, 1)) == ALL_BUT_NEW_MAIL

        letter = mail.message(ALICE, ALICE, "refused")
        assert imap.append("INBOX", None, None, letter.as_bytes())[0] == "NO"
        with pytest.raises(smtplib.SMTPDataError, match="452"):
            mail.submit(third["submission"], ALICE, PASSWORD, mail.message(ALICE, "friend@remote.example", "refused"))
        assert web.http("POST", web.session["uploadUrl"].format(accountId=web.account), b"blob").status == 503
        assert web.http("PUT", f"/dav/addressbooks/{ALICE}/default/a.vcf", b"").status == 503
        assert int(imap.select("INBOX")[1][0]) > 0
        assert imap.store("1:*", "+FLAGS.SILENT", r"(\Deleted)")[0] == imap.expunge()[0] == "OK"
        assert imap.select("INBOX")[1] == [b"0"]

        ballasts[0].unlink()
        mail.wait_for(lambda: mail.send(third["smtp"], letter) or True, what="mail beside one full node")
