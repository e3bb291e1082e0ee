"""A backup in a directory brings back a cluster that is lost with all its disks."""

import random
import shutil

import mail
from dev import people
from journey import ALICE, BOB, STRANGER, Journey

ACCOUNTS = {"people.yaml": people(["alice", "bob"])}


def contents(cluster):
    """Folders, UIDVALIDITY, UIDs, flags, dates and bytes of all mail."""
    return {address: mail.contents(cluster.login(address)) for address in [ALICE, BOB]}


class BackupAndRestore(Journey):
    def test_a_new_cluster_gets_exactly_the_mail_of_the_latest_backup(self):
        lost, key = self.start(ACCOUNTS, "lost"), self.directory / "key"
        objects = self.directory / "repository"
        repository = [objects.as_uri(), "--key-file", key]
        lost.command("backup", "key", "new", key)
        lost.send(mail.message(STRANGER, ALICE, "photos", attachment=random.Random(1).randbytes(300_000)))
        lost.send(mail.message(STRANGER, ALICE, "advertisement"))
        lost.command("backup", "now", "--to", *repository)

        # The second backup has a flag, a deletion, a folder and a message that the first lacks.
        with lost.login(ALICE) as client:
            client.select("INBOX")
            self.assertEqual(client.store("1", "+FLAGS", r"(\Flagged)")[0], "OK")
            self.assertEqual(client.store("2", "+FLAGS", r"(\Deleted)")[0], "OK")
            self.assertEqual(client.expunge()[0], "OK")
            self.assertEqual(client.create("Holidays/2026")[0], "OK")
            self.assertEqual(client.copy("1", "Holidays/2026")[0], "OK")
        lost.send(mail.message(STRANGER, BOB, "invoice"))
        lost.command("backup", "now", "--to", *repository)
        backed_up = contents(lost)
        lost.send(mail.message(STRANGER, BOB, "too late"))
        lost.stop()
        shutil.rmtree(lost.directory)

        new = self.start(ACCOUNTS, "new")
        self.assertEqual(new.command("restore", "--all", "--from", *repository)["problems"], [])

        self.assertEqual((new.subjects(ALICE), new.subjects(BOB)), (["photos"], ["invoice"]))
        self.assertTrue(contents(new) == backed_up, "the restored mailboxes differ from those in the backup")
        new.send(mail.message(STRANGER, BOB, "back in service"))
        self.assertEqual(new.subjects(BOB), ["invoice", "back in service"])
