"""`quorumail diagnose` and its page: one user or everybody, and why."""

import json
import smtplib
import subprocess

import pytest

import mail
from console import ALICE, BOB, PASSWORD, VIEWER, Console, documents, eventually, mailbox, manifest, passwords
from dev import BIN, Dev


def diagnose(dev, *arguments):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "diagnose", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=120)


def verdict(dev, *address):
    """Who is affected, and the level of each cause. Checks that the exit status agrees."""
    done = diagnose(dev, *address, "-o", "json")
    answer = json.loads(done.stdout)
    causes = {finding["cause"]: finding["level"] for finding in reversed(answer["findings"])}
    assert done.returncode == int("fault" in causes.values()), done.stderr
    return answer["affected"], causes


@pytest.mark.long
def test_it_tells_one_user_from_everybody_without_a_desk_and_without_quorum(tmp_path):
    resources = [
        manifest("MailCluster", "dev", {"nodes": 3, "partitions": 2}),
        manifest("MailDomain", "example-org", {"domain": "example.org"}),
        passwords(),
        mailbox(ALICE, aliases=["info@example.org"]),
        mailbox(BOB, suspended=True),
        mailbox("full@example.org", quota={"messages": 1}),
        mailbox("moved@example.org", forwarding={"to": [ALICE], "keepCopy": False}),
        mailbox("guessed@example.org"),
    ]
    with Dev(tmp_path, {"all.yaml": documents(resources)}, nodes=3, restart=False) as dev:
        eventually(lambda: verdict(dev)[0] == "nobody")
        assert diagnose(dev, ALICE).stdout.startswith(f"No fault was found in the mail service or for {ALICE}.")
        smtp, imap = dev.node(0)["smtp"], dev.node(0)["imaps"]
        mail.send(smtp, mail.message("ann@sender.example", "full@example.org", "the only one"))
        with pytest.raises(smtplib.SMTPRecipientsRefused):
            mail.send(smtp, mail.message("ann@sender.example", "nobody@example.org", "lost"))
        for address, affected, cause, level in [
            (" <Info@Example.org>", "nobody", "resolves", "note"),
            (BOB, "oneUser", "suspended", "fault"),
            ("full@example.org", "oneUser", "overQuota", "fault"),
            ("moved@example.org", "nobody", "forwarding", "warning"),
            ("nobody@example.org", "oneUser", "unknownAddress", "fault"),
            ("ann@elsewhere.example", "oneUser", "domainNotServed", "fault"),
            ("alice", "oneUser", "invalidAddress", "fault"),
        ]:
            found = verdict(dev, address)
            assert (found[0], found[1].get(cause)) == (affected, level), (address, found)
        eventually(lambda: "recentRefusals" in verdict(dev, "nobody@example.org")[1])

        def guess():
            assert not any(mail.opens(imap, "guessed@example.org", f"guess {n}") for n in range(3))
            return "loginsThrottled" in verdict(dev, "guessed@example.org")[1]

        eventually(guess)
        assert mail.opens(imap, ALICE, PASSWORD)

        dev.kill(2)
        eventually(lambda: (found := verdict(dev))[0] == "nobody" and found[1].get("nodeDown") == "fault")
        dev.kill(1)
        done = diagnose(dev, BOB)
        assert done.returncode == 1
        cause = "the cluster has no quorum because 2 of 3 mailnodes are down (node 1, 2)"
        assert done.stdout.startswith(f"Everybody is affected: {cause}."), done.stdout
        assert f"{BOB} is suspended" in done.stdout
        dev.kill(0)
        assert verdict(dev) == ("everybody", {"unreachable": "fault"})


def test_the_page_names_the_cause_and_what_to_do(tmp_path):
    resources = [mailbox(BOB, suspended=True, forwarding={"to": [ALICE]})]
    with Console(tmp_path, resources=resources, nodes=1) as console, console.browser(VIEWER) as browser:
        browser.click("Diagnose")
        assert "No fault was found in the mail service." in browser.text
        browser.fill("Address", BOB)
        browser.click("Diagnose")
        assert f"One user is affected: {BOB} is suspended" in browser.text
        assert "Find out why it was suspended" in browser.text and f"is forwarded to {ALICE}" in browser.text
        browser.audit_page()
        browser.screenshot("diagnose")
        browser.fill("Address", "<script>alert(1)</script>")
        browser.click("Diagnose")
        assert "alert(1)</script is not a mail address" in browser.text
