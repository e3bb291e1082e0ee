"""`quorumail node salvage` adds the mail that only an old volume has, once, and to the right account."""

import hashlib
import json
import os
import shutil
import signal
import subprocess
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

import jmap
import mail
from console import documents, manifest
from dev import BIN, Dev, people

PASSWORD = "a password"
ALICE, BOB, CAROL, DAN, ERIN, NEWS = (f"{n}@example.org" for n in ["alice", "bob", "carol", "dan", "erin", "news"])
HELP = "help@example.org"
DESK = manifest("SupportDesk", "support", {"address": HELP, "staff": [{"address": ALICE, "role": "Admin"}]})
LIST = manifest("MailingList", "news", {"address": NEWS, "members": [{"address": HELP, "role": "Owner"}]})
RULE = {"name": "hold", "direction": "Incoming", "when": {"subject": ["suspect"]}, "then": {"quarantine": True}}
POLICY = manifest("MailPolicy", "all", {"rules": [RULE]})


def quorumail(dev, *words):
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=180, check=False)


def ask(dev, *words, status=0):
    done = quorumail(dev, "-o", "json", *words)
    assert done.returncode == status and done.stdout, done
    return json.loads(done.stdout)


def counts(entries):
    return {(entry["owner"], entry["kind"].split(" (")[0]): entry["count"] for entry in entries}


def login(dev, address=ALICE, node=0):
    return mail.wait_for(lambda: mail.login(dev.node(node)["imaps"], address, PASSWORD), 60, what=f"{address}'s login")


def tokens(dev, address=ALICE, folder="INBOX", node=0):
    with login(dev, address, node) as client:
        return sorted(mail.tokens(client, folder).elements())


def deliver(dev, token, to=ALICE, node=0, **more):
    mail.send(dev.node(node)["smtp"], mail.message("x@elsewhere.example", to, token, token=token, **more))
    mail.wait_for(lambda: token in tokens(dev, to, node=node), what="the delivery")


def append(client, folder, token):
    """All such messages have the same date and, if their tokens are equally long, the same size."""
    text = f"X-Token: {token}\r\nSubject: alike\r\n\r\nText\r\n".encode()
    assert client.append(folder, r"(\Flagged)", '"01-Jan-2026 10:00:00 +0000"', text)[0] == "OK"


def schedule(dev, to):
    """Alice writes a draft, and queues it for later."""
    client = jmap.connect(dev, ALICE)
    draft = {"mailboxIds": {client.mailboxes()["drafts"]["id"]: True}, "from": [{"email": ALICE}],
             "to": [{"email": to}]}
    envelope = {"mailFrom": {"email": ALICE, "parameters": {"HOLDFOR": "3600"}}, "rcptTo": [{"email": to}]}
    submission = {"identityId": client.call("Identity/get")["list"][0]["id"], "envelope": envelope,
                  "emailId": client.call("Email/set", create={"k": draft})["created"]["k"]["id"]}
    assert client.call("EmailSubmission/set", create={"k": submission})["created"]


def expunge(client, token):
    client.select("INBOX")
    [uid] = client.uid("SEARCH", "HEADER", "X-Token", token)[1][0].split()
    client.uid("STORE", uid, "+FLAGS", r"(\Deleted)")
    assert client.expunge()[0] == "OK"


def volume(dev, node=0):
    return dev.directory / "data" / f"node-{node}" / "data"


def copy(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", source, target], check=True)
    return target


def snapshot(dev, target):
    os.kill(dev.node(0)["pid"], signal.SIGSTOP)
    copy(volume(dev), target)
    os.kill(dev.node(0)["pid"], signal.SIGCONT)
    return target


def swap(dev, volumes):
    """Kills these nodes, and gives each another volume, or an empty one. Returns the old ones."""
    pids, old = {node: dev.node(node)["pid"] for node in volumes}, {}
    for pid in pids.values():
        os.kill(pid, signal.SIGSTOP)
    for node, new in volumes.items():
        old[node] = volume(dev, node).rename(dev.directory / f"volume-{pids[node]}")
        if new:
            copy(new, volume(dev, node))
    for node in volumes:
        dev.kill(node)
    mail.wait_for(lambda: all(dev.node(node)["pid"] != pid for node, pid in pids.items()), what="the restart")
    return old


def fingerprint(directory):
    files = sorted(path for path in directory.rglob("*") if path.is_file())
    return {path.relative_to(directory): hashlib.sha1(path.read_bytes()).digest() for path in files}


def wait_for_level(dev):
    mail.wait_for(lambda: dev.status()["formatLevel"] >= 5, what="the format level")


def test_a_retired_volume_gives_only_the_mail_that_the_cluster_has_never_had(tmp_path):
    with Dev(tmp_path, {"people.yaml": people(["alice"])}) as dev:
        wait_for_level(dev)
        for token in ["kept", "deleted"]:
            deliver(dev, token)
        earlier = snapshot(dev, tmp_path / "earlier")
        deliver(dev, "lost")
        deliver(dev, "large", attachment=os.urandom(1_500_000))
        with login(dev) as client:
            client.create("Work")
            append(client, "Work", "filed")
            append(client, "INBOX", "twin1")
            append(client, "INBOX", "again")
        schedule(dev, "far@elsewhere.example")
        lost = mail.contents(login(dev))
        old = swap(dev, {0: earlier})[0]
        # The mail is then only in the log.
        shutil.rmtree(old / "index")
        copy(earlier / "index", old / "index")
        untouched, salvage = fingerprint(old), ["node", "salvage", "--volume", old]
        with login(dev) as client:
            expunge(client, "deleted")
            append(client, "INBOX", "twin2")
            append(client, "INBOX", "again")

        unconfirmed = quorumail(dev, *salvage)
        assert unconfirmed.returncode == 1 and "use --yes" in unconfirmed.stderr, unconfirmed
        assert f"To add: 6\n  {ALICE}: messages: 5 (Drafts, INBOX, Work)" in unconfirmed.stdout, unconfirmed
        assert tokens(dev) == ["again", "kept", "twin2"]

        result = ask(dev, *salvage, "--yes")

        assert counts(result["mail"]) == {(ALICE, "messages"): 5, (ALICE, "queued messages, held"): 1}
        assert result["complete"] and result["alreadyThere"] == 1
        assert (ALICE, "folders") in counts(result["otherChanges"])
        assert tokens(dev) == ["again", "kept", "large", "lost", "twin1", "twin2"]
        now = mail.contents(login(dev))
        assert list(now["Work"][1].values()) == list(lost["Work"][1].values())
        assert sum(message not in now["INBOX"][1].values() for message in lost["INBOX"][1].values()) == 1
        assert "far@elsewhere.example" in quorumail(dev, "queue", "list", "--class", "held").stdout

        with login(dev) as client:
            client.delete("Work")
            expunge(client, "lost")
        assert quorumail(dev, "queue", "delete", "--sender", ALICE).returncode == 0
        repeated = ask(dev, *salvage, "--yes")
        assert (repeated["mailCount"], repeated["deletedSinceCount"], repeated["complete"]) == (0, 3, True), repeated
        assert tokens(dev) == ["again", "kept", "large", "twin1", "twin2"]
        assert fingerprint(old) == untouched
        in_use, other = f"--volume={volume(dev)}", f"--volume={tmp_path}"
        for source, reason in [(0, "not refused"), (in_use, "is using"), (other, "no journal")]:
            refused = quorumail(dev, "node", "salvage", source, "--yes")
            assert refused.returncode == 1 and reason in refused.stderr, refused


def accounts(*names, **changes):
    """Each keyword is the name of a further Mailbox, with its spec."""
    secret = {"passwordSecretRef": {"name": "people", "key": "alice"}}
    more = [manifest("Mailbox", name, secret | spec) for name, spec in changes.items()]
    return documents([people(["alice", "help", *names]), DESK, LIST, POLICY, *more])


@pytest.mark.long
def test_mail_follows_its_account_and_never_a_repeated_id_or_a_reused_address(tmp_path):
    with Dev(tmp_path, {"people.yaml": accounts("carol", bob={"address": BOB})}) as dev:
        wait_for_level(dev)
        for token in ["old", "doubtful"]:
            deliver(dev, token)
        mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", ALICE, "suspect"))
        [erased] = mail.wait_for(lambda: ask(dev, "quarantine", "list"), what="the quarantine")
        earlier = snapshot(dev, tmp_path / "earlier")
        dev.write("people.yaml", accounts("carol", "dan", bob={"address": BOB}))
        login(dev, DAN).logout()
        for address in [ALICE, BOB, CAROL, DAN]:
            deliver(dev, "lost", to=address)
        deliver(dev, "unwanted")
        with login(dev) as client:
            expunge(client, "unwanted")
        for address, subject in [(ALICE, "suspect"), (NEWS, "post")]:
            mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", address, subject))
        for address in [BOB, CAROL]:
            schedule(dev, address)
        mail.wait_for(lambda: ask(dev, "quarantine", "list")[1:] and ask(dev, "list", "held", NEWS), what="held mail")
        [usage] = ask(dev, "mailbox", "usage", ALICE)
        ask(dev, "mailbox", "move", ALICE, "--to", usage["partition"] % 2 + 1)
        old = snapshot(dev, tmp_path / "old")

        # Erin gets Dan's id, Bob is renamed, and Carol's address goes to somebody else.
        dev.write("people.yaml", accounts(bob={"address": BOB}))
        mail.wait_for(lambda: DAN in str(ask(dev, "mailbox", "deleted")), what="the deletions")
        swap(dev, {0: earlier})
        dev.write("people.yaml", accounts("erin", bob={"address": BOB}))
        login(dev, ERIN).logout()
        robert = {"address": "robert@example.org", "previousAddresses": [BOB]}
        heir = {"address": CAROL, "holder": "heir"}
        dev.write("people.yaml", accounts("erin", bob=robert | {"suspended": True}, heir=heir))
        login(dev, CAROL).logout()
        [usage] = ask(dev, "mailbox", "usage", robert["address"])
        ask(dev, "mailbox", "move", robert["address"], "--to", usage["partition"] % 2 + 1)
        with login(dev) as client:
            expunge(client, "doubtful")
        assert quorumail(dev, "quarantine", "delete", erased["id"]).returncode == 0
        salvage = ["node", "salvage", "--volume", old, "--yes"]

        with ThreadPoolExecutor() as pool:
            results = list(pool.map(lambda _: ask(dev, *salvage, status=1), range(2)))

        for result in results:
            assert not result["complete"] and not result["problems"] and counts(result["leftBehind"]) == {
                (CAROL, "mail of a deleted account"): 1,
                (ALICE, "mail of a deleted account"): 1,
                (ALICE, "mail that may have been deleted since"): 1,
                (DAN, "mail of an account that the cluster lacks"): 1,
            }
        assert (tokens(dev), tokens(dev, CAROL), tokens(dev, ERIN)) == (["lost", "old"], [], [])
        assert (len(ask(dev, "quarantine", "list")), len(ask(dev, "list", "held", NEWS))) == (1, 1)
        [entry] = ask(dev, "queue", "list", "--class", "held")
        assert robert["address"] in str(entry) and BOB not in str(entry)
        assert str(ask(dev, "mailbox", "deleted", ALICE)).count("unwanted") == 1

        dev.write("people.yaml", accounts("erin", "dan", bob=robert, heir=heir))
        assert (tokens(dev, DAN), tokens(dev, robert["address"])) == ([], ["lost"])
        assert counts(ask(dev, *salvage, status=1)["mail"]) == {(DAN, "messages"): 1}
        assert tokens(dev, DAN) == ["lost"]
        uncertain = ask(dev, *salvage, "--include-uncertain", status=1)
        assert counts(uncertain["mail"]) == {(ALICE, "quarantined messages"): 1}
        dev.write("people.yaml", accounts("erin", bob=robert, heir=heir))
        mail.wait_for(lambda: DAN in str(ask(dev, "mailbox", "deleted")), what="the deletion")
        ask(dev, *salvage, "--account", f"{DAN}={ERIN}", "--account", f"{CAROL}={ERIN}", status=1)
        assert tokens(dev, ERIN) == ["lost"], "a deleted account is not given to another"
        assert "node.salvage" in quorumail(dev, "audit").stdout

    with Dev(tmp_path / "other", {"people.yaml": people(["alice", "bob"])}) as other:
        wait_for_level(other)
        refused = quorumail(other, *salvage)
        assert refused.returncode == 1 and "shares no history" in refused.stderr, refused


def readiness(dev, node):
    try:
        return urllib.request.urlopen(f"http://{dev.node(node)['http']}/readyz", timeout=10).read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()


@pytest.mark.long
def test_the_status_of_a_refused_volume_leads_to_its_mail(tmp_path):
    files = {"people.yaml": people(["alice"])}
    with Dev(tmp_path, files, nodes=3) as dev:
        wait_for_level(dev)
        deliver(dev, "before")
        assert quorumail(dev, "node", "drain", 0).returncode == 0
        os.kill(dev.node(0)["pid"], signal.SIGSTOP)
        deliver(dev, "lost", node=1)
        old = swap(dev, {0: copy(volume(dev), tmp_path / "survivor"), 1: None, 2: None})
        mail.wait_for(lambda: "quorumail node recover" in quorumail(dev, "status").stdout, 60, what="the advice")
        assert quorumail(dev, "node", "recover", "--yes").returncode == 0
        mail.wait_for(lambda: quorumail(dev, "status").returncode == 0, 90, 1, "a healthy cluster")
        assert tokens(dev) == ["before"]

        swap(dev, {1: old[1]})
        mail.wait_for(lambda: "quorumail node salvage 1" in readiness(dev, 1), 60, what="the refusal")
        untouched = fingerprint(volume(dev, 1))

    with Dev(tmp_path, files, nodes=3) as dev:
        status = quorumail(dev, "status")
        assert status.returncode == 1 and "quorumail node salvage 1" in status.stdout, status
        with pytest.raises(ConnectionRefusedError):
            mail.login(dev.node(1)["imaps"], ALICE, PASSWORD)
        plan = ask(dev, "node", "salvage", 1, "--dry-run")
        assert counts(plan["mail"]) == {(ALICE, "messages"): 1} and not plan["complete"] and tokens(dev) == ["before"]

        assert ask(dev, "node", "salvage", 1, "--yes")["complete"]

        assert ask(dev, "node", "salvage", "--volume", old[2], "--yes")["alreadyThere"] == 1
        assert tokens(dev) == ["before", "lost"] and fingerprint(volume(dev, 1)) == untouched
        shutil.rmtree(volume(dev, 1))
        dev.kill(1)
        mail.wait_for(lambda: quorumail(dev, "status").returncode == 0, 90, 1, "the refill")
        assert tokens(dev, node=1) == ["before", "lost"]
