"""Moving mailboxes between partitions: users notice nothing, a killed node loses nothing, and mistakes are refused."""

import json
import os
import re
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

import pytest
import yaml

import jmap
import mail
import managesieve
from console import documents, manifest
from dev import BIN, Dev, people
from imap_wire import PASSWORD, Wire, literal, metric
from terminal import Terminal

NAMES = ["alice", "bob", "carol", "dave", "erin", "support"]
ALICE, BOB, CAROL, DAVE, ERIN, DESK = ADDRESSES = [f"{name}@example.org" for name in NAMES]
SENDER = "sender@elsewhere.example"
PARTITIONS = 3
SCRIPT = 'require "fileinto";\r\nif header :is "subject" "invoice" { fileinto "Invoices"; }\r\n'
# For a step that must meet a move in progress. A move may be over before the step begins, but not this often.
ATTEMPTS = 20


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    filters = {"blockedAttachments": {"extensions": ["bin"], "action": "Quarantine"}}
    cluster = manifest("MailCluster", "dev", {"nodes": 3, "partitions": PARTITIONS, "filters": filters})
    desk = manifest("SupportDesk", "support", {"address": DESK})
    files = {"cluster.yaml": documents([cluster, desk]), "people.yaml": people(NAMES)}
    with Dev(tmp_path_factory.mktemp("move"), files, nodes=3) as dev:
        mail.wait_for(lambda: all(metric(dev.node(n), "quorumail_format_level") >= 3 for n in range(3)), within=60)
        mail.wait_for(lambda: run(dev, "audit").returncode == 0, within=60, what="the support desk")
        # Large enough for its moves to take a moment.
        with session(dev, "carol") as carol:
            for number in range(3):
                carol.append("INBOX", large(f"large {number}", 1_200_000))
        yield dev


def command(dev, *words):
    return [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), *map(str, words)]


def run(dev, *words):
    return subprocess.run(command(dev, *words), capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=180)


def ask(dev, *words):
    done = run(dev, *words, "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def placement(dev):
    return {usage["address"]: usage["partition"] for usage in ask(dev, "mailbox", "usage")}


def elsewhere(dev, address):
    return placement(dev)[address] % PARTITIONS + 1


def settle(dev):
    mail.wait_for(lambda: ask(dev, "mailbox", "moves") == [], within=120, what="the end of all moves")


def move(dev, address, to):
    moved = ask(dev, "mailbox", "move", address, "--to", to)
    assert (moved["state"], moved["to"], placement(dev)[address]) == ("moved", to, to), moved


def is_replicated(dev):
    status = dev.status()
    in_sync = all(len(group["inSync"]) == 3 for group in status["groups"])
    return in_sync and all(node["ready"] for node in status["nodes"])


def leader(dev, number):
    def known():
        return [one for one in dev.status()["groups"] if one["group"] == number and one["leader"] is not None]

    return mail.wait_for(known, within=60, what=f"a leader of group {number}")[0]["leader"]


def session(dev, name, node=0):
    return closing(Wire(dev.node(node), name))


def login(dev, address, node=0):
    return mail.login(dev.node(node)["imaps"], address, PASSWORD)


def large(subject, size):
    lines = (os.urandom(38).hex().encode() for _ in range(size // 78))
    return b"Subject: %s\r\n\r\n%s\r\n" % (subject.encode(), b"\r\n".join(lines))


@contextmanager
def meanwhile(*steps):
    """Repeats each step in a thread of its own, at least once, and raises what any of them raised."""
    stop = threading.Event()

    def repeat(step):
        step()
        while not stop.wait(0.02):
            step()

    with ThreadPoolExecutor(len(steps)) as pool:
        running = [pool.submit(repeat, step) for step in steps]
        try:
            yield
        finally:
            stop.set()
        for one in running:
            one.result()


def fill(dev):
    """Gives Alice every kind of data."""
    with managesieve.login(dev.node(0)["managesieve"], ALICE, PASSWORD) as sieve, session(dev, "alice") as alice:
        for folder in ("Gone", "Work", "Work/Plans", "Invoices", "Busy"):
            alice.ok(f"CREATE {folder}")
        alice.ok("DELETE Gone")
        sieve.ok('PUTSCRIPT "sort"', SCRIPT)
        sieve.ok('SETACTIVE "sort"')
        for number in range(40):
            is_odd = number % 2
            alice.append("Work", b"Subject: note %d\r\n\r\nneedle%d\r\n" % (number, is_odd), "\\Seen" * is_odd)
        alice.append("Work/Plans", large("in chunks", 1_300_000))
        for text in ("SELECT Work", "STORE 1:36 +FLAGS ($Project)", "COPY 3:5 Work/Plans"):
            alice.ok(text)
        for text in ("UID STORE 2,7,40 +FLAGS (\\Deleted)", "EXPUNGE", f"SETACL Work {BOB} lr", "SUBSCRIBE Elsewhere"):
            alice.ok(text)
        alice.ok('SETMETADATA Work (/shared/comment "for all")')
        # Two recipients, and long enough for a shared body.
        mail.send(dev.node(0)["smtp"], mail.message(SENDER, ALICE, "invoice", size=20_000), recipients=[ALICE, DAVE])
        mail.wait_for(lambda: alice.count("Invoices") == 1, within=60, what="the filtered message")
        # Clears \Recent, as the session that idles there later would.
        alice.ok("SELECT Invoices")
    mail.send(dev.node(0)["smtp"], mail.message(SENDER, ALICE, "blocked", attachment=b"data"))
    mail.wait_for(lambda: ask(dev, "quarantine", "list", "--mailbox", ALICE), within=60, what="the quarantined message")


def everything(dev, node):
    """What Alice has, apart from INBOX and Busy, which are written to during the moves."""
    found = {}
    with session(dev, "alice", node) as alice:
        alice.ok("ENABLE QRESYNC")
        found["folders"] = sorted(alice.ok('LIST "" *') + alice.ok('LSUB "" *'))
        for folder in ("Work/Plans", "Invoices", "Work"):
            found[folder] = alice.ok(f"STATUS {folder} (MESSAGES UNSEEN UIDNEXT UIDVALIDITY HIGHESTMODSEQ MAILBOXID)")
            alice.ok(f"EXAMINE {folder}")
            found[folder] += alice.ok("UID FETCH 1:* (FLAGS MODSEQ INTERNALDATE EMAILID THREADID BODY.PEEK[])")
        found["vanished"] = alice.ok("UID FETCH 1:100 (FLAGS) (CHANGEDSINCE 1 VANISHED)")[0]
        found["search"] = alice.ok("UID SEARCH BODY needle1")
        found["acl"] = alice.ok("GETACL Work")
        found["annotation"] = alice.ok("GETMETADATA Work /shared/comment")
    with session(dev, "bob", node) as bob:
        found["shared"] = bob.count(f'"#users/{ALICE}/Work"')
    with managesieve.login(dev.node(node)["managesieve"], ALICE, PASSWORD) as sieve:
        found["sieve"] = sieve.ok("LISTSCRIPTS") + sieve.ok('GETSCRIPT "sort"')
    client = jmap.connect(dev, ALICE, node=node)
    work = client.mailboxes()["Work"]
    ids = client.call("Email/query", filter={"inMailbox": work["id"]}, sort=[{"property": "receivedAt"}])["ids"]
    properties = ["blobId", "threadId", "mailboxIds", "keywords", "subject"]
    found["jmap"] = (client.account, work, client.call("Email/get", ids=sorted(ids), properties=properties)["list"])
    found["deleted"] = ask(dev, "mailbox", "deleted", ALICE)
    found["quarantine"] = ask(dev, "quarantine", "list", "--mailbox", ALICE)
    return found


def test_a_mailbox_in_use_moves_there_and_back_with_everything_and_nobody_gets_an_error(dev):
    fill(dev)
    client = jmap.connect(dev, ALICE, node=2)
    blob, state = client.upload(b"an upload"), client.call("Email/get", ids=[])["state"]
    busy = client.mailboxes()["Busy"]["id"]
    before, home = everything(dev, 0), placement(dev)[ALICE]
    assert (before["shared"], len(before["jmap"][2]), len(before["deleted"])) == (37, 37, 3), before["deleted"]
    assert "VANISHED" in before["vanished"] and "for all" in before["annotation"][0] and BOB in before["acl"][0]
    sent, appended, created = [], [], []

    def send():
        message = mail.message(SENDER, ALICE, "meanwhile")
        mail.send(dev.node(len(sent) % 3)["smtp"], message)
        sent.append(message["X-Token"])

    def append():
        status = writer.status("APPEND Busy ", literal(b"X-Token: imap%d\r\n\r\nx\r\n" % len(appended)))
        appended.append(int(re.match(r"OK \[APPENDUID \d+ (\d+)\]", status)[1]))
        assert f"imap{len(appended) - 1}" in "".join(writer.ok(f"UID FETCH {appended[-1]} BODY.PEEK[]"))

    def create():
        draft = {"mailboxIds": {busy: True}, "header:X-Token:asText": f"jmap{len(created)}", "subject": "draft"}
        result = client.call("Email/set", create={"new": draft})
        assert result.get("created"), result
        created.append(result["created"]["new"]["id"])

    with session(dev, "alice", 1) as writer, session(dev, "alice", 2) as idler:
        writer.ok("SELECT Busy")
        idler.ok("SELECT Invoices")
        idler.idle()
        for node, to in [(1, elsewhere(dev, ALICE)), (2, home)]:
            with meanwhile(send, append, create):
                move(dev, ALICE, to)
            assert everything(dev, node) == before
        move(dev, ALICE, elsewhere(dev, ALICE))
        # The script still filters, and the session that has idled through three moves hears of it.
        mail.send(dev.node(0)["smtp"], mail.message(SENDER, ALICE, "invoice"))
        idler.until(r"^\* 2 EXISTS")

    with login(dev, ALICE) as reader:
        mail.wait_for(lambda: set(mail.tokens(reader)) >= set(sent), within=60, what="the delivery of every message")
        assert mail.tokens(reader) == dict.fromkeys(sent, 1)
        written = [f"imap{n}" for n in range(len(appended))] + [f"jmap{n}" for n in range(len(created))]
        assert mail.tokens(reader, "Busy") == dict.fromkeys(written, 1)
        assert appended == sorted(set(appended))
        assert ask(dev, "quarantine", "release", "--all", "--mailbox", ALICE, "--force")[0]["result"] == "released"
        assert len(mail.tokens(reader)) == len(sent) + 1
        ask(dev, "mailbox", "undelete", ALICE, "--all")
        assert reader.select("Work")[1] == [b"40"]
    changes = {"newState": state, "hasMoreChanges": True}
    while changes["hasMoreChanges"]:
        changes = client.call("Email/changes", sinceState=changes["newState"])
        created = [one for one in created if one not in changes["created"]]
    assert created == []
    assert client.download(blob).body == b"an upload"
    entries = ask(dev, "audit", "--action", "mailbox.move", "--target", ALICE)["entries"]
    assert len(entries) == 3 and entries[1]["detail"] == f"To partition {home}", entries


def test_a_changed_resource_leaves_a_mailbox_where_it_was_moved(dev):
    moved = yaml.safe_load(run(dev, "mailbox", "move", ERIN.upper(), "-o", "yaml").stdout)
    assert moved["from"] != moved["to"] == placement(dev)[ERIN] and moved["address"] == ERIN, moved
    alias = f'"address": "{ERIN}", "aliases": ["e@example.org"]'
    dev.write("people.yaml", people(NAMES).replace(f'"address": "{ERIN}"', alias))
    message = mail.message(SENDER, "e@example.org", "to the new alias")
    mail.wait_for(lambda: mail.send(dev.node(1)["smtp"], message) or True, within=60, what="the alias")
    assert placement(dev)[ERIN] == moved["to"]
    with login(dev, ERIN) as erin:
        assert mail.wait_for(lambda: mail.tokens(erin), what="the delivery") == {message["X-Token"]: 1}


def test_mistakes_are_refused_with_the_reason_and_change_nothing(dev):
    settle(dev)
    before = placement(dev)
    for words, status, reason in [
        (["mailbox", "move", BOB, "--to", PARTITIONS + 1], 1, f"there is no partition {PARTITIONS + 1}"),
        (["mailbox", "move", BOB, "--to", before[BOB]], 1, f"already in partition {before[BOB]}"),
        (["mailbox", "move", "nobody@example.org", "--to", 1], 1, "there is no mailbox"),
        (["mailbox", "move", BOB, "--cancel"], 1, "is not being moved"),
        (["mailbox", "move", BOB, "--to", 0], 2, "--to"),
        (["mailbox", "move", BOB, "--to", 1, "--cancel"], 2, "cannot be used with"),
        (["partition", "rebalance", "--tolerance", 0], 2, "--tolerance"),
    ]:
        done = run(dev, *words)
        assert done.returncode == status and reason in done.stderr, (words, done.stderr)
    assert placement(dev) == before and ask(dev, "mailbox", "moves") == []


def test_a_second_move_of_a_mailbox_is_refused(dev):
    for _ in range(ATTEMPTS):
        settle(dev)
        targets = sorted(set(range(1, PARTITIONS + 1)) - {placement(dev)[CAROL]})
        with ThreadPoolExecutor() as pool:
            both = list(pool.map(lambda to: run(dev, "mailbox", "move", CAROL, "--to", to, "--no-wait"), targets))
        if sorted(done.returncode for done in both) != [0, 0]:
            break
    assert sorted(done.returncode for done in both) == [0, 1], both
    winner = [done.returncode for done in both].index(0)
    assert re.search("is already being moved|came first", both[1 - winner].stderr), both
    settle(dev)
    assert placement(dev)[CAROL] == targets[winner]


def test_a_cancelled_move_leaves_the_mailbox_where_it_was(dev):
    before = mail.contents(login(dev, CAROL))
    for _ in range(ATTEMPTS):
        settle(dev)
        source, target = placement(dev)[CAROL], elsewhere(dev, CAROL)
        with ThreadPoolExecutor() as pool:
            moving = pool.submit(run, dev, "mailbox", "move", CAROL, "--to", target)
            while (cancelled := run(dev, "mailbox", "move", CAROL, "--cancel")).returncode and not moving.done():
                pass
        if cancelled.returncode == 0:
            break
    expected = f"{CAROL} stays in partition {source}: cancelled by cli:"
    assert expected in cancelled.stdout, cancelled
    assert moving.result().returncode == 1 and expected in moving.result().stderr, moving.result()
    assert placement(dev)[CAROL] == source and mail.contents(login(dev, CAROL, 1)) == before
    move(dev, CAROL, target)
    assert mail.contents(login(dev, CAROL, 2)) == before


def test_rebalancing_shows_its_plan_moves_only_when_confirmed_and_then_rests(dev):
    for name in ("bob", "dave"):
        with session(dev, name) as user:
            user.append("INBOX", large("ballast", 2_500_000))
    crowded = placement(dev)[CAROL]
    for address in (BOB, DAVE):
        if placement(dev)[address] != crowded:
            move(dev, address, crowded)
    settle(dev)
    before, table = placement(dev), ask(dev, "partition", "list")
    usage = ask(dev, "mailbox", "usage")
    for number, row in enumerate(table, 1):
        own = [one["bytes"] for one in usage if one["partition"] == number]
        assert (row["partition"], row["mailboxes"], row["bytes"]) == (number, len(own), sum(own)), table
    mail.wait_for(lambda: ask(dev, "partition", "list")[crowded - 1]["writesPerMinute"] > 0, what="a measured load")
    assert re.match(r"PARTITION +MAILBOXES +MESSAGES +SIZE +WRITES/MIN", run(dev, "partition", "list").stdout)

    rebalance = ["partition", "rebalance", "--by", "size"]
    plan = ask(dev, *rebalance)
    assert plan["moves"] and plan["complete"] and {one["state"] for one in plan["moves"]} == {"planned"}, plan
    with Terminal() as terminal:
        streams = dict.fromkeys(("stdin", "stdout", "stderr"), terminal.theirs)
        with subprocess.Popen(command(dev, *rebalance), **streams) as process:
            shown = terminal.shown(rb"\[y/N\]")
            os.write(terminal.ours, b"\n")
            assert b"nothing was moved" in terminal.shown() and process.wait(60) == 0
    assert plan["moves"][0]["address"].encode() in shown and placement(dev) == before

    done = ask(dev, *rebalance, "--yes")
    assert {one["state"] for one in done["moves"]} == {"moved"}, done
    assert placement(dev) == before | {one["address"]: one["to"] for one in plan["moves"]}
    sizes = [row["bytes"] for row in ask(dev, "partition", "list")]
    assert sizes == [row["bytesAfter"] for row in plan["partitions"]] and max(sizes) < table[crowded - 1]["bytes"] / 1.5
    assert ask(dev, *rebalance)["moves"] == []


@pytest.mark.long
def test_a_move_survives_killed_leaders_and_loses_no_mail(dev):
    settle(dev)
    before = mail.contents(login(dev, CAROL))["INBOX"]
    ledger, stop = mail.Ledger(), threading.Event()
    sender = threading.Thread(target=mail.keep_sending, args=(dev.all("smtp"), [CAROL], ledger, stop, 1))
    sender.start()
    try:
        # The leader of the directory drives the move.
        for role in ("directory", "source"):
            victim = leader(dev, 0 if role == "directory" else placement(dev)[CAROL])
            to, pid = elsewhere(dev, CAROL), dev.node(victim)["pid"]
            ask(dev, "mailbox", "move", CAROL, "--to", to, "--no-wait")
            dev.kill(victim)
            settle(dev)
            assert placement(dev)[CAROL] == to
            mail.wait_for(lambda victim=victim, pid=pid: dev.node(victim)["pid"] != pid, what="the restart")
            mail.wait_for(lambda: is_replicated(dev), within=90, every=0.5, what="all replicas in sync")
    finally:
        stop.set()
        sender.join()
    assert ledger.acknowledged
    mail.wait_for(lambda: mail.account_for(ledger, lambda to: login(dev, to), [CAROL]) == ([], [], []), within=60)
    for node in range(3):
        validity, messages = mail.contents(login(dev, CAROL, node))["INBOX"]
        assert (validity, {uid: messages[uid] for uid in before[1]}) == before
