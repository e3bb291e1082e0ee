"""The records that version 0.5.0 (format level 6) added to a released sample: how they are written and read back.

Those of interrupted work need clusters of their own, and are in released_unfinished.py.
"""

import contextlib
import imaplib
import re
import smtplib
from typing import Any

import pytest

import mail
import portal
from console import documents, eventually
from dev import Dev
from imap_wire import Wire
from released_data import PASSWORD, ask, login, resource
from released_features import STRANGER, mailbox, post, rcpt
from test_list_digests import received
from test_list_pages import page

# Rita owns the group and the list. Quinn gets the list's digest. Rita has added Sam to the group, and he gets no mail
# from the list.
QUINN, RITA, SAM = (f"{name}@example.org" for name in ["quinn", "rita", "sam"])
GROUP, DAILY, TROLL = "crew@example.org", "daily@example.org", "troll@elsewhere.example"
FOOTER = "Sent by the daily list"
# The command that creates this folder panics under `WITH_BUG`, and only there.
POISON = "poisoned-folder"
WITH_BUG = ["env", f"QUORUMAIL_TEST_PANIC_ON={POISON}"]
Json = dict[str, Any]


def accounts() -> str:
    members = [{"address": RITA, "role": "Owner"}, {"address": QUINN}]
    return documents([
        *map(mailbox, [QUINN, RITA, SAM]),
        resource("MailingList", "crew", address=GROUP, type="Group", posting="Anyone", members=members,
                 bannedSenders=[TROLL]),
        resource("MailingList", "daily", address=DAILY, posting="Members", members=[*members, {"address": SAM}],
                 allowedSenders=["bob@example.org"], footer=FOOTER, rewriteFrom="WhereDmarcRequires"),
    ])


def declare(dev: Dev) -> None:
    """Call it before the desk has approvers, or the lists would wait for them."""
    dev.write("level6.yaml", accounts())
    eventually(lambda: rcpt(dev, STRANGER, GROUP) == rcpt(dev, RITA, DAILY) == rcpt(dev, STRANGER, SAM) == 250)


def submit(dev: Dev, author: str, to: str, token: str) -> None:
    mail.submit(dev.node(0)["submission"], author, PASSWORD, mail.message(author, to, token, size=100, token=token))


def skip_entry(dev: Dev) -> None:
    """Stops Quinn's partition with a command, and skips it. The cluster must run `WITH_BUG`."""
    with contextlib.suppress(imaplib.IMAP4.error):
        login(dev, "quinn").create(POISON)
    entry = eventually(lambda: re.search(r"partition skip (\d+) (\d+)", str(dev.status())))
    ask(dev, "partition", "skip", *entry.groups(), "--yes")
    eventually(lambda: login(dev, "quinn").create("after-the-skip")[0] == "OK")


def fill(dev: Dev) -> None:
    post(portal.signed_in(dev, RITA), page(GROUP), add=SAM)
    ask(dev, "list", "set-delivery", DAILY, "digest", QUINN)
    ask(dev, "list", "set-delivery", DAILY, "nothing", SAM)
    submit(dev, RITA, DAILY, "waiting")
    submit(dev, "alice@example.org", DAILY, "moderated")
    eventually(lambda: received(dev, "rita").count("waiting") and ask(dev, "list", "held", DAILY))
    skip_entry(dev)


def wait_for_review_notice(dev: Dev) -> None:
    """The desk mails Erin about held mail. That must not happen after her folders have been recorded."""
    with contextlib.closing(Wire(dev.node(0), "erin")) as erin:
        erin.ok("EXAMINE INBOX")
        mail.wait_for(lambda: "* SEARCH" not in erin.ok("NOOP") + erin.ok('SEARCH SUBJECT "for your review"'),
                      within=120, every=1, what="the notice of held mail")


def backed_up(dev: Dev) -> Json:
    """What clients see of the records that a restore brings back."""
    return {
        **{address: ask(dev, "list", "members", address) for address in [GROUP, DAILY]},
        # A restore restarts the period of held posts.
        "held": [held | {"arrivedAt": None} for held in ask(dev, "list", "held", DAILY)],
    }


def check_skip(dev: Dev) -> None:
    """The skipped command stays without effect, although this program could apply it."""
    with login(dev, "quinn") as client:
        folders = b" ".join(client.list()[1]).decode()
    assert "after-the-skip" in folders and POISON not in folders


def check_group(dev: Dev) -> None:
    """The member whom the owner added gets the message as it was sent."""
    with pytest.raises(smtplib.SMTPException, match="55"):
        mail.send(dev.node(0)["smtp"], mail.message(TROLL, GROUP, "banned", size=100))
    submit(dev, "bob@example.org", GROUP, "to-the-crew")
    eventually(lambda: received(dev, "sam") == ["to-the-crew"])
    with login(dev, "sam") as client:
        [(_, _, copy)] = mail.contents(client)["INBOX"][1].values()
    assert b"List-Id:" not in copy


def check_list(dev: Dev) -> None:
    """The held post and that of an allowed sender get the footer, and reach only the member who has made no choice."""
    [held] = ask(dev, "list", "held", DAILY)
    ask(dev, "list", "approve", DAILY, held["id"])
    submit(dev, "bob@example.org", DAILY, "allowed")
    eventually(lambda: {"moderated", "allowed"} <= set(received(dev, "rita")))
    with login(dev, "rita") as client:
        copies = [copy for _, _, copy in mail.contents(client)["INBOX"][1].values() if b"X-Token: allowed" in copy]
    assert [FOOTER.encode() in copy for copy in copies] == [True]
    eventually(lambda: received(dev, "quinn") == received(dev, "sam") == ["to-the-crew"])


def check_settings(dev: Dev) -> None:
    """Everything that a restore brings back has its effect, except for the digest, which is due on the next day."""
    check_skip(dev)
    check_group(dev)
    check_list(dev)


def check_digest(dev: Dev) -> None:
    """For a cluster whose clock is a day later than the sample."""
    mail.wait_for(lambda: received(dev, "quinn"), within=60, what="the digest")
    assert received(dev, "quinn") == [["waiting"]]
