"""Promises to people who move in or out: their mail comes from another server, Maildirs and mboxes, and goes to another server, with
dates and flags, each message once, however often and whatever is lost on the way."""

import imaplib
import json
import mailbox
import os
import subprocess
import time

import pytest

import mail
from dev import BIN, Dev, people
from dovecot import Dovecot
from shared_cluster import resource

PASSWORD = "a password"
THERE = "the other p\\ssw\"rd"
DOMAIN = "import.example"
NAMES = ["alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi"]
ALICE, BOB, CAROL, DAVE, ERIN, FRANK, GRACE, HEIDI = (f"{name}@{DOMAIN}" for name in NAMES)
IVAN, JUDY, KEN = (f"{name}@{DOMAIN}" for name in ["ivan", "judy", "ken"])


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"people.yaml": people(NAMES, DOMAIN)}) as dev:
        yield dev


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("three"), {"people.yaml": people(NAMES, DOMAIN)}, nodes=3) as dev:
        yield dev


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    files = directory / "tls.crt", directory / "tls.key"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-keyout",
                    files[1], "-out", files[0], "-days", "2", "-subj", "/CN=old.test", "-addext", "subjectAltName=DNS:old.test"],
                   check=True, capture_output=True, timeout=60)
    return files


def account(address, **spec):
    """A Mailbox beside those of NAMES, with the same password."""
    login = {"address": address, "passwordSecretRef": {"name": "people", "key": "alice"}}
    return resource("Mailbox", address.partition("@")[0], login | spec)


def command(dev, address, *words, way="import"):
    return [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "-o", "json", "mailbox", way, address, *map(str, words)]


def imported(dev, address, *words, stdin=None, way="import"):
    done = subprocess.run(command(dev, address, *words, way=way), capture_output=True, timeout=240, text=True, input=stdin)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def exported(dev, address, *words, stdin=THERE):
    return imported(dev, address, *words, stdin=stdin, way="export")


def refused(dev, address, *words, stdin=None, way="import"):
    done = subprocess.run(command(dev, address, *words, way=way), capture_output=True, timeout=240, text=True, input=stdin)
    assert done.returncode != 0, done.stdout
    assert THERE not in done.stderr + done.stdout
    return done.stderr + done.stdout


def text(number, size=1):
    return (f"From: Ann <ann@example.net>\r\nSubject: number {number}\r\n\r\n" + f"line of {number}\r\nFrom here on\r\n" * size).encode()


def append(client, folder, number, flags="", size=1):
    date = imaplib.Time2Internaldate(1_500_000_000 + number * 86_400)
    assert client.append(folder, flags or None, date, text(number, size))[0] == "OK"


def read(client):
    """By folder, in the order of their UIDs: flags, date as an instant, bytes. Logs out."""
    def instant(date):
        return time.mktime(imaplib.Internaldate2tuple(b'25 (INTERNALDATE "' + date + b'")'))

    return {name: [(flags, instant(date), octets) for _, (flags, date, octets) in sorted(held.items())]
            for name, (_, held) in mail.contents(client).items()}


def here(dev, address):
    client = mail.wait_for(lambda: mail.login(dev.node(0)["imaps"], address, PASSWORD), what="a session")
    return {name: held for name, held in read(client).items() if held}


def source(server, *more):
    return ["--from-imap", f"127.0.0.1:{server.imap}", "--security", "none", "--password-file", "-", *more]


def target(server, *more):
    return ["--to-imap", *source(server, *more)[1:]]


def test_a_mailbox_of_another_server_comes_whole_and_what_is_new_later(dev, tmp_path, certificate):
    with Dovecot(tmp_path / "old", NAMES, THERE, separator=".", prefix="INBOX.", certificate=certificate, domain=DOMAIN) as old:
        client = old.login(ALICE)
        for folder in ["INBOX.Projects", "INBOX.Projects.2026", "INBOX.Entw&APw-rfe", "INBOX.Empty"]:
            assert client.create(folder)[0] == "OK"
        for number in range(40):
            folder = ["INBOX", "INBOX.Projects.2026", "INBOX.Entw&APw-rfe", "INBOX.Gesendet"][number % 4]
            append(client, folder, number, [r"(\Seen \Flagged work)", "", r"(\Answered)"][number % 3])
        # One that is large, and one without octets of its own.
        append(client, "INBOX", 40, size=100_000)
        client.logout()
        before = mail.contents(old.login(ALICE))
        words = ["--from-imap", f"127.0.0.1:{old.imaps}", "--ca-file", certificate[0], "--password-file", "-"]

        planned = imported(dev, ALICE, *words, "--dry-run", stdin=THERE)
        moves = {folder["from"]: (folder["to"], folder["messages"]) for folder in planned}
        assert moves["Gesendet"] == ("Sent", 10) and moves["Projects/2026"] == ("Projects/2026", 10), moves
        assert here(dev, ALICE) == {}

        done = imported(dev, ALICE, *words, stdin=THERE)
        assert done["messages"] == 41 and done["alreadyThere"] == 0 and done["problems"] == [], done
        found = here(dev, ALICE)
        there = read(old.login(ALICE))
        renamed = {"INBOX": "INBOX", "INBOX.Projects.2026": "Projects/2026", "INBOX.Entw&APw-rfe": "Entw&APw-rfe", "INBOX.Gesendet": "Sent"}
        assert found == {renamed[name]: held for name, held in there.items() if held}
        assert mail.contents(old.login(ALICE)) == before, "nothing is changed where it comes from"
        client = mail.login(dev.node(0)["imaps"], ALICE, PASSWORD)
        assert "Empty" in mail.folders(client)[0]
        # One is deleted here, one is new there.
        client.select("Sent")
        client.uid("STORE", "1", "+FLAGS", r"(\Deleted)")
        client.expunge()
        client.logout()
        client = old.login(ALICE)
        append(client, "INBOX", 41)
        client.logout()
        words = ["--from-imap", f"127.0.0.1:{old.imap}", "--security", "starttls", "--ca-file", certificate[0], "--password-file", "-"]
        done = imported(dev, ALICE, *words, stdin=THERE)
        assert done["messages"] == 1 and done["alreadyThere"] == 41, done
        found = here(dev, ALICE)
        assert len(found["Sent"]) == 9 and found["INBOX"][-1][2] == text(41)

        done = imported(dev, ALICE, *words, "--folder", "Projects/2026", "--under", "Old mail", stdin=THERE)
        assert done["messages"] == 10 and done["folders"] == 1
        assert here(dev, ALICE)["Old mail/Projects/2026"] == found["Projects/2026"]


@pytest.mark.long
def test_an_import_goes_on_when_a_mailnode_and_the_other_server_are_lost(three, tmp_path):
    old = Dovecot(tmp_path / "old", NAMES, THERE, domain=DOMAIN)
    with old:
        client = old.login(BOB)
        client.create("Many")
        for number in range(120):
            append(client, "Many", number, size=6_000)
        client.logout()
        run = subprocess.Popen(command(three, BOB, *source(old)), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               stderr=subprocess.PIPE, text=True)
        run.stdin.write(THERE)
        run.stdin.close()

        def count():
            client = mail.login(three.node(1)["imaps"], BOB, PASSWORD)
            status, held = client.select("Many", readonly=True)
            client.logout()
            return int(held[0]) if status == "OK" else 0

        mail.wait_for(lambda: count() > 10, every=0.02, what="the first messages")
        three.kill(0)
        mail.wait_for(lambda: count() > 40, within=60, every=0.02, what="more of them")
        old.stop()
    with old:
        out, errors = run.stdout.read(), run.stderr.read()
        assert run.wait(180) == 0, errors
        done = json.loads(out)
        assert done["messages"] + done["alreadyThere"] == 120 and done["problems"] == [], done
        mail.wait_for(lambda: mail.login(three.node(0)["imaps"], BOB, PASSWORD).logout(), what="node 0")
        assert [octets for _, _, octets in here(three, BOB)["Many"]] == [text(number, 6_000) for number in range(120)]

        # The program itself is killed: the next run goes on.
        client = old.login(CAROL)
        for number in range(60):
            append(client, "INBOX", number, size=6_000)
        client.logout()
        run = subprocess.Popen(command(three, CAROL, *source(old)), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL,
                               stderr=subprocess.DEVNULL, text=True)
        run.stdin.write(THERE)
        run.stdin.close()

        def inbox():
            client = mail.login(three.node(1)["imaps"], CAROL, PASSWORD)
            held = int(client.select("INBOX", readonly=True)[1][0])
            client.logout()
            return held

        mail.wait_for(lambda: inbox() > 5, every=0.02, what="the first messages")
        run.kill()
        run.wait(30)
        done = imported(three, CAROL, *source(old), stdin=THERE)
        assert done["messages"] + done["alreadyThere"] == 60 and done["alreadyThere"] > 5, done
        assert [octets for _, _, octets in here(three, CAROL)["INBOX"]] == [text(number, 6_000) for number in range(60)]


def test_a_folder_that_cannot_be_opened_is_told_and_the_others_come(dev, tmp_path):
    with Dovecot(tmp_path / "old", NAMES, THERE, domain=DOMAIN) as old:
        client = old.login(DAVE)
        for number, folder in enumerate(["Before", "Closed", "Later"]):
            assert client.create(folder)[0] == "OK"
            append(client, folder, number)
        client.logout()
        [closed] = (tmp_path / "old" / "mail").glob("**/.Closed")
        closed.chmod(0)
        for already_there in [0, 2]:
            told = subprocess.run(command(dev, DAVE, *source(old)), capture_output=True, timeout=240, text=True, input=THERE)
            done = json.loads(told.stdout)
            assert told.returncode == 1 and done["messages"] + done["alreadyThere"] == 2, told
            assert done["alreadyThere"] == already_there
            [problem] = done["problems"]
            assert problem.startswith("folder Closed: ") and "EXAMINE" in problem, problem
        closed.chmod(0o700)
        assert imported(dev, DAVE, *source(old), stdin=THERE)["messages"] == 1
        client = mail.login(dev.node(0)["imaps"], DAVE, PASSWORD)
        for folder in ["Before", "Closed", "Later"]:
            assert client.delete(folder)[0] == "OK"
        client.logout()


def test_maildirs_and_mboxes_that_others_wrote_come_in(dev, tmp_path):
    root = mailbox.Maildir(tmp_path / "maildir")
    for number in range(6):
        message = mailbox.MaildirMessage(f"Subject: {number}\n\nline\nFrom here\n".encode())
        message.set_flags("FS" if number % 2 else "")
        message.set_subdir("cur")
        message.set_date(1_400_000_000 + number)
        (root if number < 4 else root.add_folder("Work")).add(message)
    for path in (tmp_path / "maildir").rglob("cur/*"):
        # Python keeps the date in the file's time alone, as others do.
        assert int(path.stat().st_mtime) >= 1_400_000_000
    done = imported(dev, DAVE, "--from-maildir", tmp_path / "maildir")
    assert done["messages"] == 6 and done["problems"] == []
    found = here(dev, DAVE)
    assert [octets for _, _, octets in found["INBOX"]] == [f"Subject: {n}\r\n\r\nline\r\nFrom here\r\n".encode() for n in range(4)]
    assert [date for _, date, _ in found["Work"]] == [1_400_000_004, 1_400_000_005]
    assert {flags for flags, _, _ in found["INBOX"]} == {frozenset(), frozenset([b"\\Seen", b"\\Flagged"])}
    assert imported(dev, DAVE, "--from-maildir", tmp_path / "maildir")["alreadyThere"] == 6

    box = mailbox.mbox(tmp_path / "Old.mbox")
    for number in range(5):
        message = mailbox.mboxMessage(f"Subject: {number}\n\nFrom here\n\nFrom a@b Thu Jan  1 00:00:01 2026\n".encode())
        message.set_from("a@b", time.gmtime(1_300_000_000 + number))
        message.set_flags("RA")
        box.add(message)
    box.flush()
    done = imported(dev, DAVE, "--from-mbox", tmp_path / "Old.mbox", "--under", "Archive")
    assert done["messages"] == 5
    flags, date, octets = here(dev, DAVE)["Archive/Old"][4]
    assert (flags, date) == (frozenset([b"\\Seen", b"\\Answered"]), 1_300_000_004)
    assert octets == b"Subject: 4\r\n\r\nFrom here\r\n\r\nFrom a@b Thu Jan  1 00:00:01 2026\r\n"

    # What is taken out in one mailbox comes into another.
    out = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "mailbox", "export", DAVE, "--to-maildir", str(tmp_path / "out")]
    subprocess.run(out, check=True, capture_output=True, timeout=120)
    assert imported(dev, ERIN, "--from-maildir", tmp_path / "out" / DAVE)["messages"] == 11
    assert here(dev, ERIN) == here(dev, DAVE)


def test_wrong_requests_say_what_to_do(dev, tmp_path, certificate):
    (tmp_path / "text").write_text("no mail\n")
    for words, expected in [
        ([], "--from-maildir"),
        (["--from-maildir", tmp_path], "no directory `cur`"),
        (["--from-maildir", tmp_path / "nowhere"], "nowhere"),
        (["--from-mbox", tmp_path / "text"], "does not begin with"),
        (["--from-imap", "imaps://a", "--password-file", "-"], "imap.example.org:993"),
        (["--from-imap", "127.0.0.1:1"], "--password-file"),
        (["--from-imap", "127.0.0.1:1", "--security", "none", "--password-file", "-"], "connection failed"),
        (["--user", "a"], "--from-imap"),
    ]:
        told = refused(dev, ALICE, *words, stdin=THERE)
        assert expected in told, (words, told)
    with Dovecot(tmp_path / "old", NAMES, THERE, certificate=certificate, domain=DOMAIN) as old:
        told = refused(dev, ALICE, *source(old), stdin="wrong\n")
        assert "AUTHENTICATE PLAIN was refused" in told and "wrong" not in told, told
        told = refused(dev, ALICE, "--from-imap", f"127.0.0.1:{old.imaps}", "--password-file", "-", stdin=THERE)
        assert "certificate" in told, told
        told = refused(dev, ALICE, *source(old, "--folder", "Nowhere"), stdin=THERE)
        assert "available folders: INBOX" in told, told
        told = refused(dev, ALICE, *target(old), stdin="wrong\n", way="export")
        assert "AUTHENTICATE PLAIN was refused" in told, told
        told = refused(dev, ALICE, *target(old, "--folder", "Nowhere"), stdin=THERE, way="export")
        assert "has no folder \"Nowhere\"" in told, told
        told = refused(dev, f"nobody@{DOMAIN}", *source(old, "--user", ALICE), stdin=THERE)
        assert f"nobody@{DOMAIN}" in told, told
        token = tmp_path / "token"
        token.write_text("a-token\n")
        told = refused(dev, ALICE, "--from-imap", f"127.0.0.1:{old.imap}", "--security", "none", "--token-file", token)
        assert "neither OAUTHBEARER nor XOAUTH2" in told and "a-token" not in told, told


def test_what_is_over_quota_is_told_and_the_rest_is_imported(dev, tmp_path):
    small = account(IVAN, quota={"messages": 2})
    box = mailbox.mbox(tmp_path / "Old.mbox")
    for number in range(5):
        box.add(f"Subject: {number}\n\nx\n")
    box.flush()
    dev.apply({"ivan.yaml": small})
    told = refused(dev, IVAN, "--from-mbox", tmp_path / "Old.mbox")
    assert "3 messages, the first message 3 of" in told and "quota" in told, told
    with mail.login(dev.node(0)["imaps"], IVAN, PASSWORD) as client:
        assert "MESSAGE 2 2" in str(client.getquotaroot("INBOX"))
        dev.write("ivan.yaml", account(IVAN))
        # An import that overlapped the change would bring only some of the three.
        mail.wait_for(lambda: "MESSAGE" not in str(client.getquotaroot("INBOX")), what="the removal of the quota")
    done = imported(dev, IVAN, "--from-mbox", tmp_path / "Old.mbox")
    assert (done["messages"], done["alreadyThere"]) == (3, 2)
    assert os.path.getsize(tmp_path / "Old.mbox") > 0 and len(here(dev, IVAN)["Old"]) == 5


def test_a_mailbox_goes_whole_to_another_server_and_what_is_new_later(dev, tmp_path, certificate):
    with Dovecot(tmp_path / "new", NAMES, THERE, separator=".", prefix="INBOX.", certificate=certificate, domain=DOMAIN) as new:
        client = mail.login(dev.node(0)["imaps"], FRANK, PASSWORD)
        for folder in ["Projects", "Projects/2026", "Entw&APw-rfe", "Empty"]:
            assert client.create(folder)[0] == "OK"
        for number in range(40):
            folder = ["INBOX", "Projects/2026", "Entw&APw-rfe", "Sent"][number % 4]
            append(client, folder, number, [r"(\Seen \Flagged work)", "", r"(\Answered)"][number % 3])
        # One that is large, one that is there twice, and one with a Message-ID.
        append(client, "INBOX", 40, size=100_000)
        append(client, "INBOX", 8)
        with_id = b"Message-ID: <1@example.net>\r\nSubject: x\r\n\r\nx\r\n"
        assert client.append("INBOX", None, imaplib.Time2Internaldate(1_600_000_000), with_id)[0] == "OK"
        client.logout()
        names = {"INBOX": "INBOX", "Projects/2026": "INBOX.Projects.2026", "Entw&APw-rfe": "INBOX.Entw&APw-rfe", "Sent": "INBOX.Gesendet"}

        def there():
            return {name: held for name, held in read(new.login(FRANK)).items() if held}

        def expected():
            return {names[name]: held for name, held in here(dev, FRANK).items()}

        words = ["--to-imap", f"127.0.0.1:{new.imaps}", "--ca-file", certificate[0], "--password-file", "-"]
        planned = {folder["from"]: (folder["to"], folder["messages"]) for folder in exported(dev, FRANK, *words, "--dry-run")}
        assert planned["Sent"] == ("INBOX.Gesendet", 10) and planned["Entwürfe"] == ("INBOX.Entwürfe", 10), planned
        assert there() == {}

        done = exported(dev, FRANK, *words)
        assert done["messages"] == 43 and done["alreadyThere"] == 0 and done["problems"] == [], done
        assert there() == expected()
        assert "INBOX.Empty" in mail.folders(new.login(FRANK))[0]
        done = exported(dev, FRANK, *words)
        assert done["messages"] == 0 and done["alreadyThere"] == 43, done
        assert there() == expected()

        client = mail.login(dev.node(0)["imaps"], FRANK, PASSWORD)
        append(client, "INBOX", 41)
        client.logout()
        words = ["--to-imap", f"127.0.0.1:{new.imap}", "--security", "starttls", "--ca-file", certificate[0], "--password-file", "-"]
        done = exported(dev, FRANK, *words)
        assert done["messages"] == 1 and done["alreadyThere"] == 43, done
        assert there() == expected()

        done = exported(dev, FRANK, *words, "--folder", "Projects/2026", "--under", "Old mail")
        assert done["messages"] == 10 and done["folders"] == 1
        client = new.login(FRANK)
        assert client.select('"INBOX.Old mail.Projects.2026"', readonly=True) == ("OK", [b"10"])
        client.logout()


@pytest.mark.long
def test_an_export_goes_on_when_a_mailnode_the_other_server_and_the_program_are_lost(three, tmp_path):
    new = Dovecot(tmp_path / "new", NAMES, THERE, domain=DOMAIN)
    whole = [text(number, 10_000) for number in range(120)]

    def count(address):
        client = new.login(address)
        status, held = client.select("Many", readonly=True)
        client.logout()
        return int(held[0]) if status == "OK" else 0

    def start(*words):
        run = subprocess.Popen(command(three, GRACE, *words, way="export"), stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               stderr=subprocess.PIPE, text=True)
        run.stdin.write(THERE)
        run.stdin.close()
        return run

    with new:
        client = mail.wait_for(lambda: mail.login(three.node(0)["imaps"], GRACE, PASSWORD), what="a session")
        client.create("Many")
        for number in range(120):
            append(client, "Many", number, size=10_000)
        client.logout()
        run = start(*target(new))
        mail.wait_for(lambda: count(GRACE) > 10, every=0.02, what="the first messages")
        three.kill(0)
        mail.wait_for(lambda: count(GRACE) > 40, within=60, every=0.02, what="more of them")
        new.stop()
    with new:
        out, errors = run.stdout.read(), run.stderr.read()
        assert run.wait(180) == 0, errors
        done = json.loads(out)
        assert done["messages"] + done["alreadyThere"] == 120 and done["problems"] == [], done
        assert [octets for _, _, octets in read(new.login(GRACE))["Many"]] == whole

        # The program itself is killed: the next run goes on.
        run = start(*target(new, "--user", HEIDI))
        mail.wait_for(lambda: count(HEIDI) > 5, every=0.02, what="the first messages")
        run.kill()
        run.wait(30)
        done = exported(three, GRACE, *target(new, "--user", HEIDI))
        assert done["messages"] + done["alreadyThere"] == 120 and done["alreadyThere"] > 5, done
        assert [octets for _, _, octets in read(new.login(HEIDI))["Many"]] == whole


def test_what_the_other_server_refuses_is_named_and_the_rest_is_exported(dev):
    # Too few messages for a quota warning, which would add one.
    small = account(KEN, quota={"storage": "100Ki", "messages": 4})
    dev.apply({"judy.yaml": account(JUDY), "ken.yaml": small})
    client = mail.login(dev.node(0)["imaps"], JUDY, PASSWORD)
    client.create("Many")
    for number in range(3):
        append(client, "INBOX", number, size=20_000 if number == 1 else 1)
    for number in range(205):
        append(client, "Many", number)
    client.logout()
    words = ["--to-imap", dev.node(0)["imap"], "--security", "none", "--user", KEN, "--password-file", "-"]
    told = subprocess.run(command(dev, JUDY, *words, way="export"), capture_output=True, timeout=240, text=True, input=PASSWORD)
    done = json.loads(told.stdout)
    assert told.returncode == 1 and done["messages"] == 4, told
    assert done["problems"][0].startswith('folder INBOX, UID 2 "number 1": NO [OVERQUOTA]'), done["problems"][0]
    # 2 of 200 were taken, and nobody wants to wait for as many refusals as there are messages.
    assert done["problems"][-1] == "folder Many: the remaining messages were skipped" and done["problemCount"] == 200, done
    dev.write("ken.yaml", account(KEN))
    mail.wait_for(lambda: exported(dev, JUDY, *words, stdin=PASSWORD), within=60, what="a larger quota")

    def by_date(address):
        return {name: sorted(held, key=lambda message: message[1]) for name, held in here(dev, address).items()}

    assert by_date(KEN) == by_date(JUDY)
