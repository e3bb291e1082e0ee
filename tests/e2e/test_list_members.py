"""What a list does for its members: Mailman's addresses, bounces, notices about held posts, and the archive."""

import email
import email.policy
import gzip
import json
import re
import smtplib
import subprocess

import pytest

import jmap
import mail
from console import PASSWORD, documents, mailbox, manifest, passwords
from dev import BIN, Dev, libfaketime

DOMAIN = "members.example"
ALICE, BOB, CAROL, DORA = (f"{name}@{DOMAIN}" for name in ["alice", "bob", "carol", "dora"])
REPORT = """From: mailer-daemon@mx.elsewhere.example
Subject: Undelivered Mail
Content-Type: multipart/report; report-type=delivery-status; boundary=parts

--parts

The message was not delivered.

--parts
Content-Type: message/delivery-status

Reporting-MTA: dns; mx.elsewhere.example

Final-Recipient: rfc822; {member}
Action: failed
Status: {status}
Diagnostic-Code: smtp; 550 {status} {reason}

--parts--
""".replace("\n", "\r\n")
PIPERMAIL = """From ann at example.net  Fri Feb 13 23:31:30 2009
From: ann at example.net (Ann)
Date: Fri, 13 Feb 2009 23:31:30 +0000
Subject: [old] {subject}
Message-ID: <{subject}@example.net>

We decided on {subject}.

"""


def at(local):
    return f"{local}@{DOMAIN}"


def mailing_list(name, *members, **spec):
    """A list that Carol owns."""
    members = [{"address": address} for address in members] + [{"address": CAROL, "role": "Owner"}]
    return manifest("MailingList", name, {"address": at(name), "members": members, **spec})


ACCOUNTS = [manifest("MailDomain", "own", {"domain": DOMAIN}), passwords(), *map(mailbox, [ALICE, BOB, CAROL, DORA])]
RESOURCES = [
    *ACCOUNTS,
    mailing_list("open", subscription="Open"),
    mailing_list("choice", ALICE, BOB),
    mailing_list("apple", ALICE),
    mailing_list("taken", ALICE),
    mailbox(at("taken-request")),
    mailing_list("news", ALICE, BOB),
    mailing_list("held", ALICE),
    mailing_list("library", ALICE, BOB, archive="Members"),
    mailing_list("old", ALICE, archive="Members"),
    mailing_list("board", ALICE, BOB, posting="Owners", allowedSenders=[BOB]),
    mailing_list("chat", ALICE, DORA),
]


@pytest.fixture(scope="module")
def dev(shared_cluster):
    with shared_cluster.join(DOMAIN, {"all.yaml": documents(RESOURCES)}) as dev:
        yield dev


def run(dev, *words):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "-o", "json", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def ask(dev, *words):
    done = run(dev, *words)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


def count(dev, name):
    return ask(dev, "list", "status", at(name))[0]["members"]


def bounces(dev, name, address):
    return next(each["bounces"] for each in ask(dev, "list", "members", at(name)) if each["address"] == address)


def write(dev, sender, local, subject, text="Hello", logs_in=True, fields=None):
    message = mail.message(sender, at(local), subject)
    message.set_content(text)
    for name, value in (fields or {}).items():
        message[name] = value
    if logs_in:
        mail.submit(dev.node(0)["submission"], sender, PASSWORD, message)
    else:
        mail.send(dev.node(0)["smtp"], message)


def received(dev, user, subject):
    with mail.login(dev.node(0)["imaps"], user, PASSWORD) as client:
        client.select("INBOX", readonly=True)
        uids = client.uid("SEARCH", "SUBJECT", f'"{subject}"')[1][0].split()
        bodies = [client.uid("FETCH", uid, "(BODY.PEEK[])")[1][0][1] for uid in uids]
    return [email.message_from_bytes(body, policy=email.policy.default) for body in bodies]


def arrived(dev, user, subject):
    return mail.wait_for(lambda: received(dev, user, subject), what=f"{subject} at {user}")[-1]


def test_mailmans_addresses_subscribe_and_unsubscribe(dev):
    for local, subject, members in [
        ("open-subscribe", "hello", 2),
        ("open-unsubscribe", "hello", 1),
        ("open-request", "subscribe", 2),
        ("open-request", "Leave", 1),
    ]:
        write(dev, DORA, local, subject)
        assert count(dev, "open") == members, (local, subject)
    write(dev, DORA, "open-request", "a question", "help")
    assert "set digest" in arrived(dev, DORA, f"Commands of the mailing list {at('open')}").get_content()
    with pytest.raises(smtplib.SMTPDataError, match="send help"):
        write(dev, DORA, "open-request", "Leave request")


def test_a_change_of_delivery_needs_a_login_or_a_confirmation(dev):
    write(dev, ALICE, "choice-request", "set digest")
    assert "daily digest" in arrived(dev, ALICE, f"Your subscription to {at('choice')}").get_content()
    with pytest.raises(smtplib.SMTPDataError, match="not a member"):
        write(dev, DORA, "choice-request", "set digest")

    write(dev, BOB, "choice-request", "set nomail", logs_in=False)
    question = arrived(dev, BOB, "Confirm that you want to get no posts").get_content()
    write(dev, CAROL, "choice", "before the confirmation")
    arrived(dev, BOB, "before the confirmation")
    confirmation = re.search(r"^  (confirm \w+)", question, re.MULTILINE)[1]
    with pytest.raises(smtplib.SMTPDataError, match="not valid for this sender"):
        write(dev, ALICE, "choice-request", confirmation)
    write(dev, BOB, "choice-request", confirmation, logs_in=False)
    assert "get no posts" in arrived(dev, BOB, f"Your subscription to {at('choice')}").get_content()


def test_a_mailbox_keeps_an_address_that_mailman_would_use(dev):
    for number, local in enumerate(["taken-request", "taken-request+tag"]):
        write(dev, ALICE, local, f"for the mailbox {number}", "unsubscribe")
        arrived(dev, at("taken-request"), f"for the mailbox {number}")
    assert count(dev, "taken") == 2


def test_apple_mails_unsubscribe_message_works_and_other_auto_replies_do_not(dev):
    automatic = {"Auto-Submitted": "auto-replied"}
    write(dev, ALICE, "apple-leave", "unsubscribe", fields=automatic)
    assert count(dev, "apple") == 2
    write(dev, ALICE, "apple-leave", "unsubscribe", fields=automatic | {"X-Apple-Unsubscribe": "true"})
    assert count(dev, "apple") == 1


def test_only_an_invalid_address_with_its_token_counts_as_a_bounce(dev):
    write(dev, ALICE, "news", "a post that comes back")
    return_path = arrived(dev, BOB, "a post that comes back")["Return-Path"].strip("<>")
    for to, status, reason, expected in [
        (return_path, "5.7.1", "client host is on a block list", 0),
        (return_path, "5.2.2", "mailbox full", 0),
        (at("news-bounces"), "5.1.1", "user unknown", 0),
        (return_path, "5.1.1", "user unknown", 1),
    ]:
        with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), "mx.elsewhere.example", timeout=30) as client:
            client.sendmail("", [to], REPORT.format(member=BOB, status=status, reason=reason))
        assert bounces(dev, "news", BOB) == expected, (to, reason)
    write(dev, BOB, "news-bounces", "written by a person")
    arrived(dev, CAROL, "written by a person")
    assert received(dev, CAROL, "Undelivered Mail") == []


def test_the_moderator_gets_the_text_of_a_held_post_and_a_proven_author_a_notice(dev):
    write(dev, BOB, "held", "in the name of Bob", logs_in=False)
    write(dev, DORA, "held", "a question", "May I come, too?")
    assert "Subject: a question" in arrived(dev, DORA, f"Your message to {at('held')} awaits approval").get_content()

    def notices():
        return [each.get_content() for each in received(dev, CAROL, f" to {at('held')} requires approval")]

    mail.wait_for(lambda: len(notices()) == 2, what="both notices")
    assert any("> May I come, too?" in text for text in notices())
    # This cluster has no certificate that a browser would trust.
    assert not any("https://" in text for text in notices())
    assert received(dev, BOB, "awaits approval") == []


def test_an_allowed_address_posts_to_an_announcement_list(dev):
    write(dev, BOB, "board", "from the boss")
    assert arrived(dev, ALICE, "from the boss")["List-Post"] == "NO"


def test_a_post_that_asks_to_leave_is_held_and_its_author_learns_where_to_ask(dev):
    write(dev, DORA, "chat", "enough of this", "unsubscribe")
    assert at("chat-request") in arrived(dev, DORA, f"Your message to {at('chat')} awaits approval").get_content()
    assert received(dev, ALICE, "enough of this") == []


def posts(client, account):
    ids = client.call("Email/query", accountId=account)["ids"]
    properties = ["subject", "from", "keywords", "blobId", "receivedAt"]
    return client.call("Email/get", accountId=account, ids=ids, properties=properties)["list"]


def test_only_members_read_the_archive_over_jmap_and_change_nothing(dev):
    bob, dora = jmap.connect(dev, BOB), jmap.connect(dev, DORA)
    account = bob.account_of(at("library"))
    assert bob.session["accounts"][account]["isReadOnly"]
    with bob.events() as events:
        write(dev, ALICE, "library", "volume one", "The lighthouse is red.")
        [post] = mail.wait_for(lambda: posts(bob, account), what="the post in the archive")
        events.until(account, "Email", bob.call("Email/get", accountId=account, ids=[])["state"])
    assert bob.call("Email/query", accountId=account, filter={"text": "lighthouse"})["ids"] == [post["id"]]
    assert b"The lighthouse is red." in bob.download(post["blobId"], account=account).body

    [folder] = bob.mailboxes(account).values()
    assert [right for right, is_given in folder["myRights"].items() if is_given] == ["mayReadItems"]
    assert bob.error("Mailbox/set", accountId=account, create={"new": {"name": "Mine"}}) == "accountReadOnly"
    assert post["id"] in bob.call("Email/set", accountId=account, destroy=[post["id"]])["notDestroyed"]

    write(dev, BOB, "library-leave", "goodbye")
    for stranger in [bob, dora]:
        assert stranger.account_of(at("library")) is None
        assert stranger.error("Email/get", accountId=account, ids=[post["id"]]) == "accountNotFound"
        assert stranger.download(post["blobId"], account=account).status == 404


def test_a_pipermail_download_becomes_the_archive_once(dev, tmp_path):
    (tmp_path / "2009-February.txt.gz").write_bytes(gzip.compress(PIPERMAIL.format(subject="tea").encode()))
    (tmp_path / "2009-March.txt").write_text(PIPERMAIL.format(subject="coffee"))
    imported = [ask(dev, "mailbox", "import", at("old"), "--from-mbox", tmp_path)["messages"] for _ in range(2)]
    assert imported == [2, 0]
    # Another export has other bytes for the same posts.
    (tmp_path / "2009-March.txt").write_text(PIPERMAIL.format(subject="coffee").replace("We decided", "We  decided"))
    assert ask(dev, "mailbox", "import", at("old"), "--from-mbox", tmp_path)["messages"] == 0
    (tmp_path / "failed.mbox").touch()
    empty = run(dev, "mailbox", "import", at("old"), "--from-mbox", tmp_path / "failed.mbox")
    assert empty.returncode == 1 and "has no posts" in empty.stdout + empty.stderr, empty.stderr
    alice = jmap.connect(dev, ALICE)
    found = posts(alice, alice.account_of(at("old")))
    assert sorted(post["subject"] for post in found) == ["[old] coffee", "[old] tea"]
    for post in found:
        assert (post["from"][0]["email"], post["keywords"]) == ("ann@example.net", {"$seen": True})
        assert post["receivedAt"].startswith("2009-02-13")
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as client:
        assert b"MESSAGES 2" in client.status(f"#lists/{at('old')}", "(MESSAGES)")[1][0]
    refused = run(dev, "mailbox", "import", at("news"), "--from-mbox", tmp_path)
    assert refused.returncode == 1 and "has no archive" in refused.stderr, refused.stderr


@pytest.mark.long
def test_the_owner_hears_of_a_suspension(tmp_path):
    clock, gone = tmp_path / "clock", at("nobody")

    def begin(day):
        (tmp_path / "next").write_text(f"+{day}d")
        (tmp_path / "next").rename(clock)

    begin(0)
    dated = ["env", f"LD_PRELOAD={libfaketime()}", f"FAKETIME_TIMESTAMP_FILE={clock}", "FAKETIME_NO_CACHE=1",
             "FAKETIME_DONT_FAKE_MONOTONIC=1"]
    with Dev(tmp_path / "dev", {"all.yaml": documents([*ACCOUNTS, mailing_list("broken", gone)])}, by=dated) as dev:
        for day in range(5):
            begin(day)
            assert received(dev, CAROL, "is suspended") == []
            write(dev, CAROL, "broken", f"day {day}")
            mail.wait_for(lambda day=day: bounces(dev, "broken", gone) == day + 1, what=f"the bounce of day {day}")
        notice = arrived(dev, CAROL, f"{gone} is suspended from {at('broken')}")
        assert f"quorumail list resume {at('broken')} {gone}" in notice.get_content()
