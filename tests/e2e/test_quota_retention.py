"""Quota warnings and retention on three mailnodes."""

import email
import imaplib
import json
import smtplib

import pytest

import mail
from dev import Dev
from test_deleted import asked, cluster

PASSWORD = "a password"
DEFAULT = {"trash": "1s", "junk": "1s"}
MAILBOXES = {
    "counted": {"quota": {"messages": 100}},
    "sized": {"quota": {"storage": "1Mi"}},
    "witness": {"quota": {"messages": 10}},
    "tidy": {},
    "exempt": {"retention": {}},
    "patient": {"retention": {"trash": "1h", "junk": "1s", "archiveAfter": "1h"}},
    "archivist": {"retention": {"archiveAfter": "1s"}},
}
LONG_AGO = imaplib.Time2Internaldate(1_000_000_000)


def resources(**changes):
    def resource(kind, name, spec):
        return {"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}

    found = [
        resource("MailDomain", "example", {"domain": "example.org", "defaultRetention": DEFAULT}),
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "people"}, "stringData": {"all": PASSWORD}},
    ]
    for name, spec in (MAILBOXES | changes).items():
        login = {"address": f"{name}@example.org", "passwordSecretRef": {"name": "people", "key": "all"}}
        found.append(resource("Mailbox", name, login | spec))
    return "\n---\n".join(map(json.dumps, found))


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    files = {"cluster.yaml": cluster(3, partitions=1), "people.yaml": resources()}
    with Dev(tmp_path_factory.mktemp("three"), files, nodes=3) as dev:
        yield dev


def session(dev, name, node=0):
    return mail.login(dev.node(node)["imaps"], f"{name}@example.org", PASSWORD)


def add(imap, folder, count=1, flags=None, size=10):
    for _ in range(count):
        assert (
            imap.append(folder, flags, LONG_AGO, b"Subject: filler\r\n\r\n" + b"12345678\r\n" * (size // 10))[0] == "OK"
        )


def count(imap, folder):
    status, [number] = imap.select(folder, readonly=True)
    return int(number) if status == "OK" else None


def warnings(imap):
    imap.select("INBOX", readonly=True)
    [numbers] = imap.search(None, "FROM", "postmaster")[1]
    return [email.message_from_bytes(imap.fetch(number, "(BODY.PEEK[])")[1][0][1]) for number in numbers.split()]


def subjects(imap, at_least):
    mail.wait_for(lambda: len(warnings(imap)) >= at_least, within=60, what=f"{at_least} warnings")
    return [warning["Subject"] for warning in warnings(imap)]


def test_retention_follows_the_domain_and_the_mailbox_and_counts_from_the_save_date(three):
    with session(three, "exempt") as exempt, session(three, "patient") as patient, session(three, "tidy") as tidy:
        for imap in (exempt, patient, tidy):
            for folder in ("INBOX", "Sent", "Trash", "Junk"):
                add(imap, folder)
        # More than the first page of a pass.
        add(tidy, "Trash", 40)
        mail.wait_for(
            lambda: [count(tidy, "Trash"), count(tidy, "Junk"), count(patient, "Junk")] == [0, 0, 0], within=60
        )
        assert [count(tidy, folder) for folder in ("INBOX", "Sent")] == [1, 1]
        assert [count(patient, folder) for folder in ("INBOX", "Sent", "Trash")] == [1, 1, 1]
        assert [count(exempt, folder) for folder in ("INBOX", "Sent", "Trash", "Junk")] == [1, 1, 1, 1]
    assert asked(three, "mailbox", "undelete", "tidy@example.org", "--all")["undeleted"] == 42


def test_old_mail_moves_to_the_archive_folder_unless_it_is_flagged(three):
    with session(three, "archivist") as imap:
        assert imap.delete("Archive")[0] == "OK"
        add(imap, "INBOX", 35, r"(\Flagged)")
        add(imap, "INBOX", 2, r"(\Seen work)")
        add(imap, "Trash")
        mail.wait_for(lambda: count(imap, "Archive") == 2, within=60, what="archiving")
        assert imap.search(None, "SEEN", "KEYWORD", "work", "BEFORE", "1-Jan-2002")[1] == [b"1 2"]
        assert [count(imap, "INBOX"), count(imap, "Trash")] == [35, 1]


def test_a_mailbox_that_is_over_its_quota_gets_a_warning_that_explains_it(three):
    with session(three, "sized") as imap:
        add(imap, "Sent", size=860_000)
        assert subjects(imap, 1) == ["Your mailbox is 82% full"]
        three.write("people.yaml", resources(sized={"quota": {"storage": "500Ki"}}))
        assert subjects(imap, 2)[1] == "Your mailbox is full"
        nearly, full = warnings(imap)
    assert "KB of 1 MB" in nearly.get_payload() and "Empty your Trash" in nearly.get_payload()
    assert "KB of 500 KB" in full.get_payload() and full["Auto-Submitted"] == "auto-generated"
    with pytest.raises(smtplib.SMTPException, match="4.2.2|5.2.2"):
        mail.send(three.node(0)["smtp"], mail.message("bob@elsewhere.example", "sized@example.org", "no room"))


def test_each_crossing_warns_once_even_if_the_leader_changes(three):
    with session(three, "counted") as imap:
        add(imap, "Sent", 80)
        assert subjects(imap, 1) == ["Your mailbox is 80% full"]
    [leader] = [group["leader"] for group in three.status()["groups"] if group["group"] == 1]
    three.kill(leader)
    other = (leader + 1) % 3
    with mail.wait_for(lambda: session(three, "counted", other), within=60, what="a new leader") as imap:
        # Once another mailbox has its warning, the new leader has checked this one too.
        with session(three, "witness", other) as witness:
            add(witness, "Sent", 8)
            subjects(witness, 1)
        assert imap.select("Sent")[0] == imap.copy("1:14", "Sent")[0] == "OK"
        assert subjects(imap, 2) == ["Your mailbox is 80% full", "Your mailbox is 95% full"]
