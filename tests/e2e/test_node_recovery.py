"""`quorumail node recover`: one surviving volume is enough."""

import contextlib
import imaplib
import json
import os
import re
import shutil
import signal
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

import mail
from dev import BIN, Dev, people

ALICE, PASSWORD = "alice@example.org", "a password"


def quorumail(dev, *words):
    command = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data"), *words]
    return subprocess.run(command, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=180)


def send(dev, token):
    mail.send(dev.node(0)["smtp"], mail.message("x@elsewhere.example", ALICE, token, token=token))


def lose_volumes(dev, nodes):
    """`quorumail dev` starts the nodes again. They are stopped first, so that none refills another."""
    for node in nodes:
        os.kill(dev.node(node)["pid"], signal.SIGSTOP)
    for node in nodes:
        (identity,) = (dev.directory / "data" / f"node-{node}").rglob("identity.yaml")
        shutil.rmtree(identity.parent / "journal")
        shutil.rmtree(identity.parent / "index")
        dev.kill(node)


@pytest.mark.long
def test_the_status_leads_to_the_recovery_and_the_mail_survives(tmp_path):
    with Dev(tmp_path, {"people.yaml": people(["alice"])}, nodes=3) as dev:
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 5, what="the format level")
        send(dev, "before")
        mail.wait_for(lambda: mail.tokens(mail.login(dev.node(0)["imaps"], ALICE, PASSWORD)), what="the message")
        refused = quorumail(dev, "node", "recover", "--yes")
        assert refused.returncode == 1 and "nothing to recover" in refused.stderr, refused

        lose_volumes(dev, [1, 2])
        mail.wait_for(lambda: "quorumail node recover" in quorumail(dev, "status").stdout, within=60, what="the advice")
        plan = json.loads(quorumail(dev, "node", "recover", "--dry-run", "-o", "json").stdout)
        assert (plan["survivors"], plan["empty"], plan["silent"]) == ([0], [1, 2], [])
        for words, reason in [([], "use --yes"), (["--yes", "--gone", "1"], "mailnode 1 answers")]:
            refused = quorumail(dev, "node", "recover", *words)
            assert refused.returncode == 1 and reason in refused.stderr and "MAY BE MISSING" in refused.stdout, refused
        for text in ["With data: node 0\n", "Empty: node 1, node 2\n", "not checked", "UNDONE", "clients DELETE"]:
            assert text in refused.stdout, refused

        done = quorumail(dev, "node", "recover", "--yes")

        assert done.returncode == 0 and "Repeat what was done" in done.stdout, done
        status = dev.status()
        assert "expectsAccountsUntil" not in status, "the files were applied before the cluster opened"
        recorded = {(dev.directory / "data" / f"node-{node}" / "cluster-uid").read_text() for node in range(3)}
        assert len(recorded) == 1 and recorded != {plan["cluster"]} and recorded.pop() in done.stdout
        mail.wait_for(lambda: quorumail(dev, "status").returncode == 0, within=90, every=1, what="a healthy cluster")
        send(dev, "after")
        for address in dev.all("imaps"):
            mail.wait_for(lambda at=address: set(mail.tokens(mail.login(at, ALICE, PASSWORD))) == {"before", "after"})


@pytest.mark.long
@pytest.mark.skipif(BIN.name == "release", reason="only a debug build can be made to panic")
def test_a_stopped_partition_can_be_skipped_while_it_holds_up_the_recovery(tmp_path):
    with_bug = ["env", "QUORUMAIL_TEST_PANIC_ON=poison"]
    with Dev(tmp_path, {"people.yaml": people(["alice"])}, nodes=3, by=with_bug) as dev:
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 5, what="the format level")
        send(dev, "before")
        with contextlib.suppress(imaplib.IMAP4.error):
            mail.login(dev.node(0)["imaps"], ALICE, PASSWORD, timeout=60).create("poison")
        log = tmp_path / "data" / "node-0" / "mailnode.log"
        entry = mail.wait_for(lambda: re.search(r"partition skip (\d+) (\d+)", log.read_text()), what="the entry")
        lose_volumes(dev, [1, 2])
        mail.wait_for(lambda: "quorumail node recover" in quorumail(dev, "status").stdout, within=60, what="the advice")

        with ThreadPoolExecutor() as pool:
            recovery = pool.submit(quorumail, dev, "node", "recover", "--yes")
            mail.wait_for(lambda: "is recovering" in quorumail(dev, "status").stderr, within=60, what="the recovery")
            skip = ["partition", "skip", *entry.groups(), "--yes"]
            mail.wait_for(lambda: quorumail(dev, *skip).returncode == 0, within=90, every=1, what="the skip")
            assert recovery.result().returncode == 0, recovery.result()

        mail.wait_for(lambda: set(mail.tokens(mail.login(dev.node(0)["imaps"], ALICE, PASSWORD))) == {"before"})


@pytest.mark.long
def test_a_verification_does_not_call_a_single_copy_equal(tmp_path):
    with Dev(tmp_path, {"people.yaml": people(["alice"])}, nodes=3, restart=False) as dev:
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 5, what="the format level")
        assert quorumail(dev, "verify").returncode == 0
        dev.kill(1)
        dev.kill(2)
        done = quorumail(dev, "node", "recover", "--yes", "--gone", "1,2")
        assert done.returncode == 0, done

        verified = quorumail(dev, "verify")

        assert verified.returncode == 1 and "only 1 of 3 replicas exist" in verified.stdout, verified
