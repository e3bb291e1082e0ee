"""Promises of backups: real mailnodes, a real S3, and everything lost in between."""

import base64
import datetime
import imaplib
import json
import mailbox
import os
import random
import re
import shutil
import signal
import smtplib
import subprocess
import threading
import time
import urllib.request

import pytest

import mail
from dev import BIN, Dev, people
from repository import Bucket, Directory
from terminal import Terminal
from test_import import imported
from test_remote import sink, with_relay

PASSWORD = "a password"
NAMES = ["alice", "bob", "carol"]
EVERYBODY = [f"{name}@example.org" for name in NAMES]


def imap(dev, user, password=PASSWORD, node=0):
    return mail.login(dev.node(node)["imaps"], f"{user}@example.org" if "@" not in user else user, password)


def contents(dev, user, node=0, under=None):
    """Everything that a client sees of a mailbox: by folder, UIDVALIDITY and, by UID, flags, date and bytes."""
    return mail.contents(imap(dev, user, node=node), under)


def without_validity(found):
    return {name: messages for name, (_, messages) in found.items() if messages}


def count(found):
    return sum(len(messages) for _, messages in found.values())


def fill(dev, seed):
    """Mail by SMTP and IMAP: folders, flags, keywords, dates, holes between UIDs, a large message, a queue entry."""
    draw = random.Random(seed)
    for number in range(45):
        name = NAMES[number % 3]
        attachment = draw.randbytes(1_500_000) if number == 7 else None
        mail.send(dev.node(number % 3)["smtp"],
                  mail.message("x@elsewhere.example", f"{name}@example.org", f"m{number}", size=draw.randrange(300, 9000),
                               attachment=attachment))
    client = imap(dev, "alice")
    for folder in ["Projects", "Projects/2026", "Entwürfe.alt"]:
        assert client.create(f'"{utf7(folder)}"')[0] == "OK"
    client.subscribe('"Projects/2026"')
    # Of those that every mailbox begins with: one has another name, and one is not shown.
    assert client.rename("Sent", "Gesendet")[0] == client.unsubscribe("Junk")[0] == "OK"
    for number in range(30):
        flags = draw.choice(["", r"(\Seen)", r"(\Seen \Flagged)", r"(\Answered $Forwarded)", r"(\Draft label)"])
        date = imaplib.Time2Internaldate(1_500_000_000 + number * 86_400)
        body = f"From: a@example.org\r\nSubject: appended {number}\r\nX-Token: p{number}\r\n\r\nFrom here\r\nline {number}\r\n"
        assert client.append('"Projects/2026"', flags or None, date, body.encode())[0] == "OK"
    client.select('"Projects/2026"')
    client.uid("STORE", "3,7:9,30", "+FLAGS", r"(\Deleted)")
    assert client.expunge()[0] == "OK"
    client.uid("STORE", "5", "+FLAGS", r"(\Deleted)")
    client.select("INBOX")
    client.uid("COPY", "1:3", f'"{utf7("Entwürfe.alt")}"')
    client.uid("STORE", "1:4", "+FLAGS", r"(\Seen important)")
    client.logout()
    msg = mail.message("alice@example.org", "someone@remote.example", "waits", token="waits")
    mail.submit(dev.node(0)["submission"], "alice@example.org", PASSWORD, msg)


def utf7(name):
    """RFC 3501 5.1.3, for the few names used here."""
    out = ""
    for c in name:
        if c == "&":
            out += "&-"
        elif " " <= c <= "~":
            out += c
        else:
            out += "&" + base64.b64encode(c.encode("utf-16-be")).decode().rstrip("=").replace("/", ",") + "-"
    return out


def queue(dev):
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "-o", "json", "queue", "list"]
    return json.loads(subprocess.run(command, check=True, capture_output=True, timeout=60).stdout)


@pytest.fixture(scope="module")
def three(tmp_path_factory):
    """Three nodes with mail in all its forms."""
    seed = random.randrange(1 << 32)
    print(f"seed {seed}")
    # Outgoing mail waits: nobody listens where it is to go.
    relay = {"host": "127.0.0.1", "port": 1}
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
               "spec": {"nodes": 3, "smtp": {"relay": relay}}}
    everybody = people(NAMES).replace('"address": "carol@example.org"', '"address": "carol@example.org", "quota": {"messages": 500}')
    resources = {"people.yaml": everybody, "cluster.yaml": json.dumps(cluster)}
    with Dev(tmp_path_factory.mktemp("three"), resources, nodes=3) as dev:
        fill(dev, seed)
        for name in NAMES:
            mail.wait_for(lambda: count(contents(dev, name)) >= 15, what=f"the mail of {name}")
        yield dev


@pytest.fixture
def place(tmp_path):
    """A repository in an S3 server."""
    made = Bucket(tmp_path / "s3")
    yield made
    made.close()


def test_a_second_backup_of_unchanged_mail_uploads_next_to_nothing(three, place):
    first = place.backup(three)
    assert first["messages"] >= 45 and first["uploadedBytes"] > 1_500_000, first
    second = place.backup(three)
    assert second["messages"] == first["messages"]
    assert second["uploadedBytes"] < 64_000, second
    listed = place.list()
    assert [backup["id"] for backup in listed] == [second["id"], first["id"]]
    assert listed[0]["parent"] == first["id"]
    shown = place.run("backup", "show", second["id"])
    assert sum(part["messages"] for part in shown["parts"]) == second["messages"]
    assert place.run("backup", "verify")["damage"] == []
    pruned = place.run("backup", "prune", extra=["--keep-last", "1"])
    assert pruned["removed"] == [first["id"]]
    assert [backup["id"] for backup in place.list()] == [second["id"]]
    assert place.run("backup", "verify")["damage"] == []


def test_one_mailbox_comes_back_beside_what_is_there_and_only_once(three, place):
    place.backup(three)
    before = contents(three, "alice")
    command = ["restore", "--mailbox", "alice@example.org", "--prefix", "Restored/one", "--verify"]
    first = place.run(*command, dev=three)
    assert (first["problems"], first["messages"], first["alreadyThere"]) == ([], count(before), 0), first
    assert first["verified"] == count(before)
    again = place.run(*command, dev=three)
    assert (again["problems"], again["messages"], again["alreadyThere"]) == ([], 0, count(before)), again
    after = contents(three, "alice")
    assert {name: after[name] for name in before} == before, "what was there has changed"
    restored = contents(three, "alice", under="Restored/one")
    assert without_validity(restored) == without_validity(before)
    into = place.run("restore", "--mailbox", "alice@example.org", "--folder", "Projects", "--into", "bob@example.org",
                     "--prefix", "From alice", dev=three)
    assert into["messages"] == count({n: f for n, f in before.items() if n.split("/")[0] == "Projects"}) > 0
    client = imap(three, "alice")
    for name in sorted(restored, reverse=True):
        client.delete(f'"Restored/one/{name}"')
    client.logout()


@pytest.mark.long
def test_a_mailbox_with_more_messages_than_are_remembered_at_a_time_comes_back_whole(tmp_path):
    # What was put is compared after some 43,000 of them, and then it goes on.
    many, few, place = 50_400, 5, Directory(tmp_path / "files")
    one = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"}, "spec": {"nodes": 1, "partitions": 1}}
    mbox = tmp_path / "Many.mbox"
    with open(mbox, "w") as file:
        for number in range(many):
            date = time.strftime("%a %b %e %H:%M:%S %Y", time.gmtime(1_600_000_000 + number))
            file.write(f"From MAILER-DAEMON {date}\nSubject: {number}\n\nx\n\n")

    def has_all(dev, user, under=""):
        client = imap(dev, user)
        for folder, wanted in [("Many", many), ("Zuletzt", few)]:
            assert client.select(under + folder, readonly=True) == ("OK", [str(wanted).encode()])
            _, found = client.fetch("1:*", "(BODY.PEEK[HEADER.FIELDS (SUBJECT)])")
            subjects = [int(line[1].split(b":")[1]) for line in found if isinstance(line, tuple)]
            assert subjects == list(range(wanted)), f"{folder} of {user}: not all, or not in their order"
        client.logout()

    with Dev(tmp_path / "one", {"people.yaml": people(["alice", "bob"]), "cluster.yaml": json.dumps(one)}, nodes=None) as dev:
        taken = imported(dev, "alice@example.org", "--from-mbox", mbox)
        assert taken["messages"] == many, taken
        client = imap(dev, "alice")
        client.create("Zuletzt")
        for number in range(few):
            assert client.append("Zuletzt", None, None, f"Subject: {number}\r\n\r\nx\r\n".encode())[0] == "OK"
        client.logout()
        place.backup(dev)
        # Into another mailbox they come under new UIDs.
        into = ["restore", "--mailbox", "alice@example.org", "--into", "bob@example.org", "--prefix", "Hers", "--verify"]
        for there in [0, many + few]:
            back = place.run(*into, dev=dev, within=300)
            assert (back["problems"], back["messages"], back["alreadyThere"]) == ([], many + few - there, there), back
            assert back["verified"] == back["messages"], back
        has_all(dev, "bob", under="Hers/")
    with Dev(tmp_path / "new", {}, nodes=1) as dev:
        for there in [0, many + few]:
            back = place.run("restore", "--all", "--verify", dev=dev, within=300)
            assert (back["problems"], back["messages"], back["alreadyThere"]) == ([], many + few - there, there), back
            assert (back["verified"], back["mailboxes"]) == (many + few, 2), back
        has_all(dev, "alice")


def test_a_maildir_is_made_without_any_mail_service(three, place, tmp_path):
    place.backup(three)
    expected = contents(three, "alice")
    for _ in range(2):
        place.run("restore", "--all", "--to-maildir", str(tmp_path / "mail"))
    box = mailbox.Maildir(tmp_path / "mail" / "alice@example.org", create=False)
    assert {bytes_of(box, key) for key in box.keys()} == {body for _, _, body in expected["INBOX"][1].values()}
    folder = box.get_folder("Projects.2026")
    found = {}
    for message in folder:
        token = message["X-Token"]
        found[token] = (set(message.get_flags()) & set("DFRST"), int(message.get_date()), message.get_payload())
    letters = {b"\\Seen": "S", b"\\Flagged": "F", b"\\Answered": "R", b"\\Draft": "D", b"\\Deleted": "T"}
    messages = expected["Projects/2026"][1]
    assert len(folder) == len(messages) == len(found)
    for flags, date, body in messages.values():
        token = re.search(rb"X-Token: (\S+)", body).group(1).decode()
        seen, at, _ = found[token]
        assert seen == {letters[flag] for flag in flags if flag in letters}, token
        assert at == int(time.mktime(imaplib.Internaldate2tuple(b'INTERNALDATE "' + date + b'"'))), token
    place.run("restore", "--mailbox", "alice@example.org", "--folder", "Projects", "--to-mbox", str(tmp_path / "p.mbox"))
    assert {m["X-Token"] for m in mailbox.mbox(tmp_path / "p.mbox")} == set(found)


def test_a_maildir_lacks_only_what_is_damaged_and_the_next_run_brings_it(three, place, tmp_path):
    place.backup(three)
    pack = max(packs(place), key=lambda path: path.stat().st_size)
    middle = pack.stat().st_size // 2
    flip(pack, middle)
    first = restored(place, None, "--all", "--to-maildir", str(tmp_path / "mail"))
    lost = len(first["problems"])
    assert lost >= 1 and first["messages"] > 45, first
    for text in first["problems"]:
        assert re.match(r"\w+@example.org: the message with UID \d+: packs/.* is damaged", text), first
    flip(pack, middle)
    again = place.run("restore", "--all", "--to-maildir", str(tmp_path / "mail"))
    assert (again["problems"], again["messages"], again["alreadyThere"]) == ([], lost, first["messages"]), again
    for name in NAMES:
        found = [path.read_bytes() for path in (tmp_path / "mail" / f"{name}@example.org" / "cur").iterdir()]
        assert sorted(found) == sorted(bodies(contents(three, name)["INBOX"][1])), name


def packs(place):
    return [path for path in (place.objects / "packs").rglob("*") if path.is_file()]


def flip(path, at):
    """Flips a bit of a file."""
    with open(path, "r+b") as file:
        file.seek(at)
        octet = file.read(1)
        file.seek(at)
        file.write(bytes([octet[0] ^ 1]))


def ruin(pack):
    """Flips a bit in each thing that a pack holds, and in its copy. Once more mends it."""
    for at in range(40, pack.stat().st_size, 50):
        flip(pack, at)


@pytest.mark.long
def test_accounts_that_a_damaged_backup_lacks_are_told_of_and_not_refused_for_good(place, tmp_path):
    one = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
           "spec": {"nodes": 1, "partitions": 1}}
    with Dev(tmp_path / "lost", {"people.yaml": people(["alice"]), "cluster.yaml": json.dumps(one)}, nodes=1) as lost:
        mail.send(lost.node(0)["smtp"], mail.message("x@elsewhere.example", "alice@example.org", "before"))
        place.backup(lost)

    def is_of_directory(pack):
        ruin(pack)
        [damage] = told(place, None, "backup", "verify")["damage"]
        ruin(pack)
        return any("group 0:" in touched for touched in damage["touches"])

    # One has what the directory consists of, the other one the directory itself.
    of_directory = [pack for pack in packs(place) if is_of_directory(pack)]
    assert len(of_directory) == 2
    for number, pack in enumerate(of_directory):
        ruin(pack)
        damaged = f"packs/{pack.parent.name}/{pack.name} is damaged"
        files = ["--to-maildir", str(tmp_path / f"mail{number}")]
        [problem] = restored(place, None, "--all", *files)["problems"]
        assert problem.startswith(damaged) and "mailboxes or mailing lists are missing" in problem, problem
        assert damaged in place.run("restore", "--mailbox", "alice@example.org", *files, fails=True)
        ruin(pack)

    def code(name):
        """With which its mail is refused."""
        with pytest.raises(smtplib.SMTPRecipientsRefused) as refused:
            mail.send(fresh.node(0)["smtp"], mail.message("x@elsewhere.example", f"{name}@example.org", "new"))
        return refused.value.recipients[f"{name}@example.org"][0]

    with Dev(tmp_path / "fresh", {}, nodes=1) as fresh:
        ruin(pack)
        [problem] = restored(place, fresh, "--all", "--verify")["problems"]
        assert problem.startswith(damaged), problem
        fresh.write("people.yaml", people(["bob"]))
        letter = mail.message("x@elsewhere.example", "bob@example.org", "new")
        mail.wait_for(lambda: mail.send(fresh.node(0)["smtp"], letter) is None, what="a mailbox that takes mail")
        assert code("alice") == 451
        ruin(pack)
        back = place.run("restore", "--all", "--verify", dev=fresh)
        assert (back["accounts"], back["messages"], back["problems"]) == (1, 1, []), back
        assert code("nobody") == 550


def bytes_of(box, key):
    return box.get_bytes(key).replace(b"\r\n", b"\n").replace(b"\n", b"\r\n")


def test_what_was_acknowledged_before_a_backup_began_is_in_it(three, place, tmp_path):
    ledger, stop = mail.Ledger(), threading.Event()
    seed = random.randrange(1 << 30)
    print(f"seed {seed}")
    senders = [threading.Thread(target=mail.keep_sending, args=(three.all("smtp"), EVERYBODY, ledger, stop, seed + i))
               for i in range(3)]
    for sender in senders:
        sender.start()
    try:
        mail.wait_for(lambda: len(ledger.acknowledged) > 40, what="mail flowing")
        before = dict(ledger.acknowledged)
        place.backup(three)
        during = len(ledger.acknowledged) - len(before)
        assert during > 0, "no mail came while the backup ran"
    finally:
        stop.set()
        for sender in senders:
            sender.join()
    place.run("restore", "--all", "--to-maildir", str(tmp_path / "mail"))
    held = {m["X-Token"] for address in EVERYBODY for m in mailbox.Maildir(tmp_path / "mail" / address, create=False)}
    lost = [token for token in before if token not in held]
    print(f"{len(before)} acknowledged before, {during} while the backup ran")
    assert not lost, f"{len(lost)} of {len(before)} messages acknowledged before the backup are not in it"


def archiving(place, dev, *extra):
    """Has all nodes ship to an archive, and waits until every group is known to be complete up to some instant."""
    place.run("backup", "archive", "start", "--max-lag", "2", *extra, dev=dev)
    return complete(dev)


def complete(dev, after=0.0):
    """The state of an archive that is whole and complete up to an instant after `after`, in Unix seconds."""
    def whole():
        now = archive(dev, "status")
        is_whole = now["shippedGroups"] == now["groups"] and now["running"] == now["nodes"] and not now["troubles"]
        return now if is_whole and now["through"] and seconds(now["through"]) > after else None

    return mail.wait_for(whole, within=60, what="an archive that is complete", every=0.2)


def seconds(instant):
    return datetime.datetime.fromisoformat(instant).timestamp()


def instant(at):
    return datetime.datetime.fromtimestamp(at, datetime.UTC).isoformat(timespec="milliseconds").replace("+00:00", "Z")


def append(dev, user, name, number, node=0):
    client = imap(dev, user, node=node)
    text = mail.message("x@elsewhere.example", f"{user}@example.org", f"{name}{number}", size=700)
    assert client.append("Archived", "(\\Flagged)", None, bytes(text))[0] == "OK"
    client.logout()


def test_point_in_time_restore_brings_back_what_was_deleted(three, place):
    place.backup(three)
    archiving(place, three)
    client = imap(three, "alice")
    client.create("Archived")
    for number in range(12):
        append(three, "alice", "kept", number, node=number % 3)
    before = contents(three, "alice")
    assert len(before["Archived"][1]) == 12
    # Clocks of nodes and of this test are the same; what is acknowledged is a command of a moment before.
    time.sleep(1.1)
    deleted_at = time.time()
    client.select("Archived")
    client.uid("STORE", "1:5", "+FLAGS", "(\\Deleted)")
    client.expunge()
    client.logout()
    append(three, "alice", "later", 0)
    assert len(contents(three, "alice")["Archived"][1]) == 12 - 5 + 1
    complete(three, after=time.time())
    window = place.run("backup", "archive", "window")[0]["windows"]
    assert seconds(window[0]["earliest"]) < deleted_at < seconds(window[-1]["latest"]), window
    back = place.run("restore", "--mailbox", "alice@example.org", "--prefix", "Back", "--until", instant(deleted_at - 1),
                     "--verify", dev=three)
    assert back["problems"] == [] and back["messages"] == count(before), back
    assert without_validity(contents(three, "alice", under="Back")) == without_validity(before)
    # What nobody can know yet is refused, with what can be restored.
    ahead = place.run("restore", "--mailbox", "alice@example.org", "--until", instant(time.time() + 3600), "--to-maildir",
                      str(place.directory / "ahead"), fails=True)
    assert window[0]["earliest"][:19] in ahead, ahead
    archive(three, "stop")
    assert archive(three, "status")["running"] == 0
    assert place.run("backup", "verify")["damage"] == []
    # Nothing of it is needed any more once the backup before it is gone.
    place.backup(three)
    place.run("backup", "prune", extra=["--keep-last", "1"])
    client = imap(three, "alice")
    for name in sorted((name for name in contents(three, "alice") if name.startswith("Back/") or name == "Archived"), reverse=True):
        client.delete(f'"{name}"')
    client.logout()


def test_a_backup_is_deleted_by_name_unless_the_archive_leads_on_from_it(three, place):
    first, second = place.backup(three)["id"], place.backup(three)["id"]
    assert "there is no backup 2001" in place.run("backup", "delete", first, "20010203T040506Z-abcdef", fails=True)
    assert place.run("backup", "delete", first, extra=["--dry-run"])["removed"] == [first]
    assert len(place.list()) == 2
    assert place.run("backup", "delete", first)["removed"] == [first]
    archiving(place, three)
    try:
        third = place.backup(three)["id"]
        assert "--force" in place.run("backup", "delete", second, fails=True)
        # Retention alone would take it.
        kept = place.run("backup", "prune", extra=["--keep-last", "1", "--keep-archive", "30d"])["kept"]
        assert [(backup["id"], "archive" in backup["because"]) for backup in kept] == [(second, True), (third, True)], kept
        place.run("backup", "delete", second, extra=["--force"])
        assert [backup["id"] for backup in place.list()] == [third]
        assert place.run("backup", "verify")["damage"] == []
    finally:
        archive(three, "stop")


@pytest.mark.long
def test_no_acknowledged_message_is_missing_in_an_archive_whose_leaders_die(three, place, tmp_path):
    place.backup(three)
    archiving(place, three)
    client = imap(three, "bob")
    client.create("Archived")
    client.logout()
    acknowledged = 0
    for round_ in range(2):
        for number in range(10):
            append(three, "bob", f"round{round_}m", number, node=2)
            acknowledged += 1
        # While it ships, and without a word. A node that comes back knows of no archive.
        old = three.node(round_)["pid"]
        three.kill(round_)
        for number in range(10, 15):
            append(three, "bob", f"round{round_}m", number, node=2)
            acknowledged += 1
        mail.wait_for(lambda: three.node(round_)["pid"] != old, what="the node's restart")
        mail.wait_for(lambda: urllib.request.urlopen(f"http://{three.node(round_)['http']}/readyz", timeout=5).status == 200,
                      within=60, what="the node's readiness")
        assert "1 of 3 mailnodes do not archive" in str(archive(three, "status")["troubles"])
        archiving(place, three)
    if isinstance(place, Bucket):
        place.kill()
        append(three, "bob", "dark", 0, node=2)
        acknowledged += 1
        mail.wait_for(lambda: "127.0.0.1" in json.dumps(archive(three, "status")["troubles"]), within=180, what="a complaint", every=0.5)
        mail.wait_for(lambda: nodes_with(three, "archive_groups_in_trouble"), what="what the alert ArchiveBroken looks at")
        place.serve()
    now = complete(three, after=time.time())
    assert not nodes_with(three, "archive_groups_in_trouble")
    restored = place.run("restore", "--mailbox", "bob@example.org", "--folder", "Archived", "--until", now["through"],
                         "--to-maildir", str(tmp_path / "m"))
    assert restored["messages"] == acknowledged, restored
    archive(three, "stop")


def archive(dev, what):
    """What `quorumail backup archive` prints; it may end with 1 over troubles that are among it."""
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "-o", "json", "backup", "archive", what]
    return json.loads(subprocess.run(command, capture_output=True, text=True, timeout=60).stdout)


def running(dev):
    """Nodes that back something up now."""
    return nodes_with(dev, "backup_groups_running")


def nodes_with(dev, gauge):
    """Nodes that have any of it."""
    found = []
    for node in range(3):
        try:
            text = urllib.request.urlopen(f"http://{dev.node(node)['http']}/metrics", timeout=5).read().decode()
        except OSError:
            continue
        if re.search(rf"^quorumail_{gauge} [1-9]", text, re.M):
            found.append(node)
    return found


def test_a_backup_survives_the_loss_of_a_mailnode(three, place):
    process = place.start(["backup", "now"], three, ["--rate", "1Mi"])
    node = mail.wait_for(lambda: running(three), what="a node that backs something up", every=0.01)[0]
    old = three.node(node)["pid"]
    three.kill(node)
    made = place.finish(process)
    assert [backup["id"] for backup in place.list()] == [made["id"]]
    assert place.run("backup", "verify")["damage"] == []
    mail.wait_for(lambda: three.node(node)["pid"] != old, what="the node's restart")
    mail.wait_for(lambda: urllib.request.urlopen(f"http://{three.node(node)['http']}/readyz", timeout=5).status == 200,
                  within=60, what="the node's readiness")
    # One that is killed itself leaves nothing that is listed, and does not block the next.
    process = place.start(["backup", "now"], three, ["--rate", "1Mi"])
    mail.wait_for(lambda: running(three), what="a node that backs something up", every=0.01)
    process.kill()
    process.wait()
    mail.wait_for(lambda: not running(three), what="the end of a backup that nobody waits for")
    assert len(place.list()) == 1
    place.backup(three)
    assert len(place.list()) == 2


@pytest.mark.long
def test_a_prune_that_is_killed_removes_nothing_that_is_needed_and_the_next_one_the_rest(three, place):
    def age():
        # What is younger than a day may belong to a backup that is being made, and a lock younger than 15 minutes to somebody alive.
        old = time.time() - 2 * 86_400
        for path in [*place.objects.glob("packs/*/*"), *place.objects.glob("locks/*")]:
            os.utime(path, (old, old))

    def packs():
        return len(list(place.objects.glob("packs/*/*")))

    for number in range(12):
        msg = mail.message("x@elsewhere.example", EVERYBODY[number % 3], f"pruned {number}", size=20_000)
        mail.send(three.node(0)["smtp"], msg)
        newest = place.backup(three)
    age()
    before, manifests = packs(), place.objects / "backups"
    process = place.start(["backup", "prune"], extra=["--keep-last", "1"])
    while process.poll() is None and len(list(manifests.iterdir())) == 12:
        pass
    process.kill()
    process.communicate()
    assert process.returncode == -signal.SIGKILL and len(list(manifests.iterdir())) < 12, "it was not killed half-way"
    assert place.run("backup", "verify")["damage"] == []
    age()
    rest = place.run("backup", "prune", extra=["--keep-last", "1"])
    print(f"{before} packs, {rest['packs']} of them removed after one was killed")
    assert rest["packs"] > 0 and [kept["id"] for kept in place.list()] == [newest["id"]], rest
    found = place.run("backup", "verify")
    assert (found["damage"], found["packs"]) == ([], packs()), found


def test_who_waits_for_a_backup_sees_how_fast_it_goes_and_the_time_left(three, place):
    # The bar appears after two seconds, and has time left only until the long message's last chunk is read. At this
    # rate that takes about 15 seconds: a mailnode gives half of the rate to each of two groups.
    # On a busy machine the backup's threads yield to all others, and the units are bytes and minutes.
    wanted = rb"groups, .* uploaded .*[1-9][\d.]* ([KM]i)?B/s [1-9]\d*[smh] left"
    with Terminal() as terminal:
        process = place.start(["backup", "now"], three, ["--rate", "128Ki"], errors=terminal.theirs)
        text = terminal.shown(wanted)
        process.kill()
        process.communicate()
    assert re.search(wanted, text), text
    mail.wait_for(lambda: not running(three), what="the end of a backup that nobody waits for")


@pytest.mark.long
def test_who_waits_for_a_restore_or_a_verification_sees_how_far_it_is(place, tmp_path):
    # Some times as much as is read at once: how far it is changes with each of that.
    with Dev(tmp_path / "dev", {"people.yaml": people(["alice"])}, nodes=1) as dev:
        for number in range(20):
            attachment = random.Random(number).randbytes(2_000_000)
            mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", "alice@example.org", f"m{number}", attachment=attachment))
        place.backup(dev)
    wanted = rb"[1-9][\d.]* [KM]iB/[\d.]+ [KM]iB [\d.]+ [KM]iB/s \d+s left"
    for command in [["restore", "--all", "--to-maildir", str(tmp_path / "mail")], ["backup", "verify"]]:
        with Terminal() as terminal:
            process = place.start(command, extra=["--rate", "4Mi"], errors=terminal.theirs)
            text = terminal.shown(wanted)
            process.kill()
            process.communicate()
        assert re.search(wanted, text), text


@pytest.mark.long
def test_a_backup_fails_with_a_reason_when_the_s3_server_is_killed(three, tmp_path):
    place = Bucket(tmp_path / "s3")
    try:
        process = place.start(["backup", "now"], three, ["--rate", "256Ki", "--retry-for", "3"])
        mail.wait_for(lambda: running(three), what="a node that backs something up", every=0.01)
        place.kill()
        reason = place.finish(process, fails=True)
        assert "127.0.0.1" in reason and "mail/prefix" in reason, reason
        place.serve()
        assert place.list() == []
        made = place.backup(three)
        assert [backup["id"] for backup in place.list()] == [made["id"]]
        assert place.run("backup", "verify")["damage"] == []
        # What is wrong is told with what to do.
        place.secrets["AWS_SECRET_ACCESS_KEY"] = "wrong"
        assert "credentials" in place.run("backup", "list", fails=True)
        place.secrets["AWS_SECRET_ACCESS_KEY"] = "test-secret-key"
        place.flags[1] = "s3://nobody/prefix"
        assert "bucket" in place.run("backup", "list", fails=True)
    finally:
        place.close()


def test_wrong_requests_say_what_to_do(three, tmp_path):
    place = Directory(tmp_path / "files")
    assert "no backup repository" in place.run("backup", "list", fails=True)
    place.backup(three)
    other = Directory(tmp_path / "other")
    other.flags = place.flags
    assert "does not open" in other.run("backup", "list", fails=True)
    place.run("backup", "key", "add", str(other.key))
    assert len(other.list()) == 1
    # Likewise one that is made on the way.
    other.key.write_text(place.run("backup", "key", "add"))
    assert len(other.list()) == 1
    assert "no mailbox nobody@example.org" in place.run("restore", "--mailbox", "nobody@example.org", dev=three, fails=True)
    assert "no mailbox nobody@example.org" in place.run(
        "restore", "--mailbox", "alice@example.org", "--into", "nobody@example.org", dev=three, fails=True)
    until = place.run("restore", "--all", "--until", "2001-01-01T00:00:00Z", "--to-maildir", str(tmp_path / "m"), fails=True)
    assert "2001-01-01" in until and "no complete backup before that time" in until, until
    # Without an archive an instant after the backup cannot be restored either, but the backup can.
    now = datetime.datetime.now(datetime.UTC).isoformat()
    until = place.run("restore", "--all", "--until", now, "--to-maildir", str(tmp_path / "m"), fails=True)
    assert f"the newest one before that time is {place.list()[0]['id']}" in until, until


def told(place, dev, *command):
    """What a command says that may end with 1 over problems that are among it."""
    out, errors = place.start(command, dev).communicate(timeout=120)
    assert out, errors
    return json.loads(out)


def restored(place, dev, *words):
    return told(place, dev, "restore", *words)


def bodies(messages):
    """In the order of their UIDs."""
    return [octets for _, (_, _, octets) in sorted(messages.items())]


def test_what_was_deleted_comes_back_into_its_folder_once_and_what_was_moved_stays_where_it_is(three, place):
    client = imap(three, "carol")
    # One that travels in pieces, and takes longer than those behind it.
    for number, size in enumerate([700, 2_500_000, 700, 700, 700]):
        text = mail.message("x@elsewhere.example", "carol@example.org", f"in order {number}", size=size)
        assert client.append("INBOX", None, None, bytes(text))[0] == "OK"
    client.logout()
    place.backup(three)
    before = contents(three, "carol")
    inbox, total = before["INBOX"][1], count(before)
    filed, binned, kept, *gone = sorted(inbox)
    client = imap(three, "carol")
    client.create("Filed")
    client.select("INBOX")
    assert client.uid("MOVE", str(filed), "Filed")[0] == "OK" and client.uid("MOVE", str(binned), "Trash")[0] == "OK"
    client.uid("STORE", ",".join(map(str, gone)), "+FLAGS", "(\\Deleted)")
    client.expunge()
    client.logout()
    assert contents(three, "carol")["INBOX"][1].keys() == {kept}
    command = ["restore", "--mailbox", "carol@example.org", "--in-place", "--verify"]
    back = place.run(*command, dev=three)
    assert (back["problems"], back["messages"], back["alreadyThere"], back["elsewhere"]) == ([], len(gone) + 1, total - len(gone) - 2, 1), back
    assert back["verified"] == total - 1, back
    after = contents(three, "carol")
    assert after["INBOX"][1].pop(kept) == inbox[kept] and not {binned, *gone} & after["INBOX"][1].keys(), "no UID lives again"
    assert bodies(after["INBOX"][1]) == [inbox[uid][2] for uid in [binned, *gone]], "they are in the order that they had"
    assert bodies(after["Filed"][1]) == bodies({filed: inbox[filed]})
    again = place.run(*command, dev=three)
    assert (again["problems"], again["messages"], again["alreadyThere"], again["elsewhere"]) == ([], 0, total - 1, 1), again
    # Deleted once more, it comes back once more.
    client = imap(three, "carol")
    client.select("INBOX")
    client.uid("STORE", "1:*", "+FLAGS", "(\\Deleted)")
    client.expunge()
    client.logout()
    assert place.run(*command, dev=three)["messages"] == len(inbox) - 1
    assert bodies(contents(three, "carol")["INBOX"][1]) == [inbox[uid][2] for uid in [binned, kept, *gone]]


def test_a_mailbox_that_was_lost_comes_back_in_place_as_it_was(place, tmp_path):
    everybody = people(["alice", "bob"]).replace('"address": "bob@example.org"', '"address": "bob@example.org", "deletionPolicy": "Delete"')

    def is_gone():
        try:
            imap(dev, "bob").logout()
        except imaplib.IMAP4.error:
            return True

    with Dev(tmp_path / "dev", {"people.yaml": everybody}, nodes=1) as dev:
        client = imap(dev, "bob")
        assert client.create("Projects")[0] == "OK"
        for folder in ["INBOX", "Projects"]:
            for number in range(6):
                text = mail.message("x@elsewhere.example", "bob@example.org", f"{folder} {number}")
                assert client.append(folder, r"(\Seen)" if number % 2 else None, None, bytes(text))[0] == "OK"
            client.select(folder)
            client.uid("STORE", "2,4", "+FLAGS", r"(\Deleted)")
            client.expunge()
        assert client.rename("Sent", "Gesendet")[0] == client.unsubscribe("Junk")[0] == "OK"
        listed = sorted(client.list()[1]), sorted(client.lsub()[1])
        client.logout()
        before = contents(dev, "bob")
        place.backup(dev)
        dev.write("people.yaml", people(["alice"]))
        mail.wait_for(is_gone, what="the end of the mailbox", every=0.5)
        dev.write("people.yaml", everybody)
        mail.wait_for(lambda: count(contents(dev, "bob")) == 0, within=60, every=1, what="an empty mailbox")
        done = place.run("restore", "--mailbox", "bob@example.org", "--in-place", "--verify", dev=dev)
        assert (done["problems"], done["messages"], done["verified"]) == ([], 8, 8), done
        assert contents(dev, "bob") == before, "UIDs, UIDVALIDITY, flags and dates"
        client = imap(dev, "bob")
        assert (sorted(client.list()[1]), sorted(client.lsub()[1])) == listed, "what folders are used for, and subscriptions"
        client.logout()


def test_people_may_tidy_up_while_their_mail_is_restored(three, place):
    client = imap(three, "bob")
    for number in range(300):
        text = mail.message("x@elsewhere.example", "bob@example.org", f"tidied {number}", size=600 + number)
        assert client.append("INBOX", None, None, bytes(text))[0] == "OK"
    place.backup(three)
    before = contents(three, "bob")
    assert client.create("Tidied")[0] == "OK" and client.select("INBOX")[0] == "OK"
    uids = sorted(before["INBOX"][1])
    process = place.start(["restore", "--mailbox", "bob@example.org", "--in-place", "--verify"], three)
    # Messages go before and after their turn, and before they are read back.
    while process.poll() is None and len(uids) > 1:
        asked = time.monotonic()
        answer = client.uid("MOVE", str(uids.pop()), "Tidied")
        assert answer[0] == "OK", f"{answer} after {time.monotonic() - asked:.1f} s; {three.status()['groups']}\n{three.complaints()}"
    client.logout()
    done = place.finish(process)
    assert (done["problems"], done["messages"], done["deletedSince"]) == ([], 0, 0), done
    assert done["verified"] + done["elsewhere"] == count(before), done
    after = contents(three, "bob")
    assert count(after) == count(before) and len(after["INBOX"][1]) == len(uids), "nothing is there twice"


@pytest.mark.long
def test_a_restore_of_everything_leaves_folders_as_they_are_in_the_cluster_that_was_backed_up(place, tmp_path):
    with Dev(tmp_path / "kept", {"people.yaml": people(["alice"])}, nodes=1) as dev:
        client = imap(dev, "alice")
        client.create("Projects")
        for number in range(3):
            text = mail.message("x@elsewhere.example", "alice@example.org", f"old {number}")
            assert client.append("Projects", None, None, bytes(text))[0] == "OK"
        text = mail.message("x@elsewhere.example", "alice@example.org", "letter", size=900)
        assert client.create("Letters")[0] == "OK" and client.append("Letters", None, None, bytes(text))[0] == "OK"
        place.backup(dev)
        assert client.rename("Letters", "Filed")[0] == "OK"
        client.select("Projects")
        assert client.uid("MOVE", "1:*", "Archive")[0] == "OK"
        client.select("INBOX")
        assert client.delete("Projects")[0] == "OK" and client.create("Projects")[0] == "OK"
        text = mail.message("x@elsewhere.example", "alice@example.org", "new")
        assert client.append("Projects", None, None, bytes(text))[0] == "OK"
        client.logout()
        kept = contents(dev, "alice")
        done = place.run("restore", "--all", dev=dev)
        assert (done["problems"], done["messages"], done["elsewhere"]) == ([], 0, 3), done
        assert contents(dev, "alice") == kept
        # What is deleted from a folder that was renamed comes back into it.
        client = imap(dev, "alice")
        client.select("Filed")
        client.uid("STORE", "1:*", "+FLAGS", "(\\Deleted)")
        client.expunge()
        client.logout()
        done = place.run("restore", "--mailbox", "alice@example.org", "--in-place", "--verify", dev=dev)
        assert (done["problems"], done["messages"], done["elsewhere"]) == ([], 1, 3), done
        after = contents(dev, "alice")
        assert after.keys() == kept.keys() and bodies(after["Filed"][1]) == bodies(kept["Filed"][1])


def test_what_cannot_come_back_is_named_with_what_to_do_and_the_rest_is_there(three, place, tmp_path):
    place.backup(three)
    before = contents(three, "alice")
    assert count(before) > 20
    # Too small for a quota warning, which would add a message.
    small = people(["alice"]).replace('"spec": {', '"spec": {"quota": {"messages": 4}, ')
    command = ["--domain", "example.org", "--without-accounts"]
    with Dev(tmp_path / "other", {"people.yaml": small}, nodes=1) as dev:
        done = restored(place, dev, *command)
        missing, *over = done["problems"]
        assert "no mailbox or mailing list bob@example.org, carol@example.org" in missing and "create the missing ones" in missing, done
        assert over and all("quota" in text and "raise the quota of the mailbox and run the restore again" in text for text in over), done
        assert (done["messages"], count(contents(dev, "alice"))) == (4, 4), done
        dev.write("people.yaml", people(["alice"]))

        def whole():
            done = restored(place, dev, *command)
            return len(done["problems"]) == 1 and done

        mail.wait_for(whole, what="a larger quota")
        assert without_validity(contents(dev, "alice")) == without_validity(before)


def test_mail_goes_to_nobody_at_whose_domain_the_old_one_is_an_alias_by_now(three, place, tmp_path):
    place.backup(three)
    others = people(["alice"], domain="b.example").replace("domain: b.example}", "domain: b.example, aliases: [example.org]}")
    with Dev(tmp_path / "other", {"people.yaml": others}, nodes=1) as dev:
        done = restored(place, dev, "--all", "--without-queue")
        assert len(done["problems"]) == 1 + len(NAMES), done
        assert all("example.org is an alias of" in text for text in done["problems"]), done
        assert (done["domains"], done["accounts"], done["mailboxes"], done["messages"]) == (0, 0, 0, 0), done
        assert count(contents(dev, "alice@b.example")) == 0


def test_the_newest_backup_that_can_be_read_is_restored_and_a_newer_one_is_named(three, place, tmp_path):
    good, bad = place.backup(three), place.backup(three)
    manifest = place.objects / "backups" / bad["id"]
    flip(manifest, manifest.stat().st_size - 1)
    done = place.run("restore", "--all", "--to-maildir", str(tmp_path / "mail"))
    [skipped] = done["skipped"]
    assert done["backup"] == good["id"] and skipped.startswith(f"{bad['id']}: "), done


def test_a_lost_cluster_comes_back_with_the_mail_that_came_after_its_last_backup(place, tmp_path):
    with Dev(tmp_path / "lost", {"people.yaml": people(["alice"])}, nodes=1) as lost:
        client = imap(lost, "alice")
        client.create("Archived")
        client.logout()
        append(lost, "alice", "before", 0)
        place.backup(lost)
        archiving(place, lost)
        for number in range(6):
            append(lost, "alice", "after", number)
        before = contents(lost, "alice")
        complete(lost, after=time.time())
        [uid] = {backup["clusterUid"] for backup in place.list()}

    # Its disks are gone, and a new one of its name makes backups in the same place before anybody restores.
    fresh_data = tmp_path / "fresh" / "data"
    fresh_data.mkdir(parents=True)
    shutil.copy(tmp_path / "lost" / "data" / "cluster.json", fresh_data)
    shutil.rmtree(tmp_path / "lost" / "data")
    with Dev(tmp_path / "fresh", {}, nodes=1) as fresh:
        place.backup(fresh)
        command = ["restore", "--all", "--until", "latest", "--verify"]
        which = place.run(*command, dev=fresh, fails=True)
        assert uid in which and "use --of" in which, which
        assert uid in place.run("backup", "prune", "--keep-last", "1", fails=True)
        newest = place.run("restore", "--all", "--to-maildir", str(tmp_path / "newest"))
        assert newest["messages"] == 1, "the empty successor's backup is passed over"
        back = place.run(*command, "--of", uid, dev=fresh)
        assert (back["problems"], back["messages"], back["verified"], back["accounts"]) == ([], 7, 7, 1), back
        assert contents(fresh, "alice")["Archived"] == before["Archived"]


def test_commands_take_the_repository_from_the_backup_policy_unless_it_is_overridden(place, tmp_path):
    values = {**place.credentials(), "key": place.key.read_text(), "ca.crt": place.certificate.read_text()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "backup"}, "stringData": values}
    s3 = {**place.fields()["s3"], "credentialsSecretRef": {"name": "backup"}, "caSecretRef": {"name": "backup"}}
    policy = {"apiVersion": "quorumail.io/v1alpha1", "kind": "BackupPolicy", "metadata": {"name": "nightly"},
              "spec": {"schedule": "@daily", "target": {"s3": s3}, "encryptionKeySecretRef": {"name": "backup"}}}
    files = {"people.yaml": people(["alice"]), "secret.yaml": json.dumps(secret), "policy.yaml": json.dumps(policy)}

    def run(*words, status=0, **variables):
        line = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), "-o", "json", *words]
        done = subprocess.run(line, env={"PATH": os.environ["PATH"], **variables}, capture_output=True, text=True, timeout=60)
        assert done.returncode == status, done.stderr
        return done.stderr if status else json.loads(done.stdout)

    with Dev(tmp_path / "dev", files, nodes=1) as dev:
        assert imap(dev, "alice").append("INBOX", None, None, b"Subject: kept\r\n\r\ntext\r\n")[0] == "OK"
        made = run("backup", "now")
        assert [backup["id"] for backup in place.list()] == [made["id"]]
        assert run("restore", "--mailbox", "alice@example.org", "--verify")["verified"] == 1
    assert run("backup", "list") == run("backup", "list", "--policy", "nightly") == place.list()
    assert run("backup", "verify")["damage"] == []
    assert "no BackupPolicy weekly" in run("backup", "list", "--policy", "weekly", status=2)
    (tmp_path / "other.key").write_text("the passphrase of another repository")
    run("backup", "list", "--key-file", str(tmp_path / "other.key"), status=1)
    run("backup", "list", "--retry-for", "1", status=1, AWS_ACCESS_KEY_ID="other", AWS_SECRET_ACCESS_KEY="wrong")


@pytest.fixture
def outside():
    """Takes mail for other systems."""
    handler, controller = sink()
    yield handler, controller.port
    controller.stop()


def test_everything_comes_back_after_a_disaster(three, place, tmp_path, outside):
    held = mail.wait_for(lambda: queue(three), what="the entry that waits")
    before = {name: contents(three, name) for name in NAMES}
    subscribed = mail.folders(imap(three, "alice"))
    total = sum(map(count, before.values()))
    place.backup(three)
    assert three.stop() == 0
    shutil.rmtree(three.directory / "data")

    with Dev(tmp_path / "fresh", {"cluster.yaml": with_relay(outside[1])}, nodes=3) as fresh:
        # Mail comes in before anybody restores. Who is not known yet is not refused for good.
        early = mail.message("x@elsewhere.example", "alice@example.org", "early")
        with pytest.raises(smtplib.SMTPRecipientsRefused) as refused:
            mail.send(fresh.node(0)["smtp"], early)
        assert refused.value.recipients["alice@example.org"][0] == 451
        fresh.write("people.yaml", people(["alice"]))
        mail.wait_for(lambda: mail.send(fresh.node(0)["smtp"], early) is None, what="a mailbox that takes mail")
        [arrived] = contents(fresh, "alice")["INBOX"][1].values()
        began = time.monotonic()
        restored = place.run("restore", "--all", "--verify", dev=fresh)
        print(f"restored {restored['messages']} messages in {time.monotonic() - began:.1f} s")
        assert restored["problems"] == [], restored
        assert (restored["messages"], restored["verified"], restored["accounts"]) == (total, total, 2), restored
        assert restored["queued"] == len(held)
        for number, name in enumerate(NAMES):
            found = contents(fresh, name, node=number)
            assert found.keys() == before[name].keys()
            if name == "alice":
                inbox = found["INBOX"][1]
                assert inbox.pop(max(inbox)) == arrived, "what came first is behind what was there before"
            for folder, expected in before[name].items():
                if expected[1]:
                    assert found[folder] == expected, f"{name}: {folder} is not what it was"
        assert mail.folders(imap(fresh, "alice")) == subscribed
        with pytest.raises(imaplib.IMAP4.error):
            imap(fresh, "alice", "wrong")
        waiting = queue(fresh)
        assert [entry["id"] for entry in waiting] == [entry["id"] for entry in held]
        assert {r["class"] for entry in waiting for r in entry["recipients"]} == {"held"}, waiting
        again = place.run("restore", "--all", dev=fresh)
        assert (again["messages"], again["alreadyThere"], again["queued"], again["problems"]) == (0, total, 0, []), again
        # What was let go meanwhile does not come back with another restore.
        release = [str(BIN / "quorumail"), "--dev", str(fresh.directory / "data"), "queue", "release", "--all", "--class", "held"]
        subprocess.run(release, check=True, capture_output=True, timeout=60)
        mail.wait_for(lambda: queue(fresh) == [], what="an empty queue")
        assert len(outside[0].messages) == len(held)
        again = place.run("restore", "--all", dev=fresh)
        assert (again["messages"], again["queued"], again["problems"], queue(fresh)) == (0, 0, [], []), again
        # Mail goes on, under UIDs that nobody had.
        highest = max(contents(fresh, "alice")["INBOX"][1])
        msg = mail.message("x@elsewhere.example", "alice@example.org", "after")
        mail.send(fresh.node(1)["smtp"], msg)
        inbox = mail.wait_for(lambda: [uid for uid in contents(fresh, "alice")["INBOX"][1] if uid > highest], what="new mail")
        assert len(inbox) == 1
        # Carol may have 500 messages, as before.
        carol = imap(fresh, "carol")
        answers = [carol.append("INBOX", None, None, b"Subject: more\r\n\r\nMore.\r\n") for _ in range(500)]
        assert answers[0][0] == "OK" and b"[OVERQUOTA]" in answers[-1][1][0], (answers[0], answers[-1])
