"""A restore that is repeated after an interruption continues with its backup, also if there is a newer one by now."""

import mail
from sites import ALICE


def test_an_interrupted_restore_keeps_its_backup_and_a_finished_one_does_not(sites):
    primary, subjects = sites.primary(), [f"message{number:03}" for number in range(120)]
    for subject in subjects:
        primary.deliver(subject, size=100_000)
    mail.wait_for(lambda: primary.tokens() == subjects, what="the deliveries")
    first = sites.bucket.backup(primary)
    command = ["restore", "--mailbox", ALICE, "--folder", "INBOX", "--prefix", "Old"]

    def has_begun():
        with primary.login() as client:
            return any(b"Old" in folder for folder in client.list()[1])

    with primary.login() as client:
        client.select()
        client.store("1:*", "+FLAGS.SILENT", r"(\Deleted)")
        client.expunge()
    with sites.bucket.start(command, primary, ["--rate", "256Ki"]) as interrupted:
        try:
            mail.wait_for(has_begun, what="the restored folder")
            assert interrupted.poll() is None
        finally:
            interrupted.kill()
    second = sites.bucket.backup(primary)

    assert sites.bucket.run(*command, dev=primary)["backup"] == first["id"]

    with primary.login() as client:
        assert client.select("Old/INBOX") == ("OK", [b"120"])
    assert sites.bucket.run(*command, dev=primary)["backup"] == second["id"]
