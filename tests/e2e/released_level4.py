"""The records that format level 4 added to a released sample: how they are written and read back.

Those of a takeover need a second cluster, and are in released_takeover.py.
"""

import smtplib
from pathlib import Path
from typing import Any

import dav
import mail
import portal
from console import documents, eventually
from dev import Dev
from imap_wire import Wire
from issuer import Issuer
from released_data import FRIEND, PASSWORD, ask, resource
from released_features import STRANGER, folders, mailbox, rcpt
from test_restore_data import sieve
from test_sign_in import has_session
from test_sso import imap_login

# Ivy was Iris, and has the calendar. Jack is under a legal hold. Kim's domain was renamed. Lea uses single sign-on,
# and redirects her mail.
IRIS, IVY, JACK, LEA = (f"{name}@example.org" for name in ["iris", "ivy", "jack", "lea"])
OLD_KIM, KIM, ROOM = "kim@old.example", "kim@new.example", "room@example.org"
# A sign-on binding has a hash of the provider's URL, which therefore cannot change. No other test uses this address.
ISSUER = ("127.0.228.1", 22_800)
Json = dict[str, Any]


def accounts(is_renamed: bool, suspended: bool = False) -> str:
    names = {"address": IVY, "previousAddresses": [IRIS]} if is_renamed else {"address": IRIS}
    domain = {"domain": "new.example", "previousDomains": ["old.example"]} if is_renamed else {"domain": "old.example"}
    unsigned, secret = {"dkim": {"algorithms": []}}, {"name": "people", "key": "alice"}
    route = {"host": "127.0.0.1", "port": 1, "unknownRecipients": True}
    return documents([
        resource("MailDomain", "firm", **domain, **unsigned),
        resource("MailDomain", "legacy", domain="legacy.example", legacyRoute=route, **unsigned),
        resource("Mailbox", "ivy", **names, passwordSecretRef=secret, suspended=suspended),
        mailbox(KIM if is_renamed else OLD_KIM),
        mailbox(JACK, legalHold=True, shares=[{"address": names["address"], "role": "Reader", "sendAs": True}]),
        mailbox(LEA, sendingLimits={"recipientsPerHour": 1}),
        mailbox(ROOM, room=True),
    ])


def admitted(dev: Dev, issuer: Issuer) -> list[str]:
    """The provider's users whose tokens open Lea's mailbox. An unbound mailbox would take the first that is tried."""
    return [user for user in ["successor", "lea"] if imap_login(dev, LEA, issuer.token(LEA, sub=user)) == "OK"]


def fill_renamed(dev: Dev) -> Json:
    """Returns the cookies of a session that began after a suspension, and so in a later epoch."""
    imaps = dev.node(0)["imaps"]
    dev.write("level4.yaml", accounts(is_renamed=False))
    eventually(lambda: rcpt(dev, STRANGER, ROOM) == rcpt(dev, STRANGER, OLD_KIM) == 250)
    mail.send(dev.node(0)["smtp"], mail.message(STRANGER, IRIS, "old name", size=100), recipients=[IRIS, OLD_KIM])
    dev.write("level4.yaml", accounts(is_renamed=True, suspended=True))
    eventually(lambda: rcpt(dev, STRANGER, IVY) == rcpt(dev, STRANGER, KIM) == 250)
    eventually(lambda: not mail.opens(imaps, IVY, PASSWORD))
    dev.write("level4.yaml", accounts(is_renamed=True))
    mail.wait_for(lambda: mail.opens(imaps, IVY, PASSWORD), within=90, every=2, what="the end of the suspension")
    return portal.signed_in(dev, IVY).cookies


def fill_mail(dev: Dev) -> None:
    """A thread, a redirected message, and one that Jack deletes."""
    sieve(dev, LEA, 'PUTSCRIPT "away"', f'redirect "{JACK}";\r\n')
    sieve(dev, LEA, 'SETACTIVE "away"')
    question, reply = (mail.message(STRANGER, IVY, subject, size=100) for subject in ["Lunch", "Re: Lunch"])
    reply["In-Reply-To"] = question["Message-ID"]
    for message, others in [(question, [JACK]), (reply, [LEA])]:
        mail.send(dev.node(0)["smtp"], message, recipients=[IVY, *others])
    jack = Wire(dev.node(0), "jack")
    eventually(lambda: jack.count("INBOX") == 2)
    for command in ["SELECT INBOX", r"STORE 1 +FLAGS (\Deleted)", "EXPUNGE"]:
        jack.ok(command)


def fill_calendars(dev: Dev) -> str:
    """Returns a sync token from before the last changes."""
    ivy = dav.connect(dev, IVY, PASSWORD)
    assert ivy.create(f"{ivy.calendars}work/", "Work") == 201
    ivy.share(f"{ivy.calendars}work/", LEA, "Reader")
    ivy.put(f"{ivy.calendars}work/weekly.ics", dav.event("weekly", "RRULE:FREQ=WEEKLY"))
    ivy.put(f"{ivy.book}friend.vcf", dav.card("friend", f"EMAIL:{FRIEND}"))
    ivy.put(f"{ivy.calendar}cancelled.ics", dav.event("cancelled"))
    token = ivy.sync(ivy.calendar)[1]
    assert ivy.http("DELETE", f"{ivy.calendar}cancelled.ics").status == 204
    ivy.put(f"{ivy.calendar}meeting.ics", dav.event("meeting", *dav.people(IVY, LEA, ROOM)))
    eventually(lambda: "PARTSTAT=ACCEPTED" in ivy.copy_of("meeting")[1])
    return token


def fill(dev: Dev, issuer: Issuer) -> Json:
    """Writes all records but the queue entry, and returns what clients and the cluster's Secrets keep."""
    cookies, token = fill_renamed(dev), fill_calendars(dev)
    eventually(lambda: Wire(dev.node(0), "lea").count("INBOX"))
    fill_mail(dev)
    assert imap_login(dev, LEA, issuer.token(LEA, sub="lea")) == "OK" and admitted(dev, issuer) == ["lea"]
    return {"ivyCookies": cookies, "syncToken": token, "sealingKey": sealing_key(dev).read_text()}


def sealing_key(dev: Dev) -> Path:
    return dev.directory / "data" / "pki" / "node" / "sealing.key"


def fill_queue(dev: Dev) -> None:
    """Only the origin of this entry shows that Ivy sent it."""
    with smtplib.SMTP(*mail.split(dev.node(0)["submission"]), "client.example", 30) as smtp:
        smtp.login(IVY, PASSWORD)
        smtp.send_message(mail.message(JACK, FRIEND, "on his behalf", size=100))
    ask(dev, "queue", "hold", "--sender", IVY)


def backed_up(dev: Dev) -> Json:
    """What clients see of the records that a restore brings back."""
    found: Json = {user: folders(dev, user, "FLAGS INTERNALDATE BODY.PEEK[]") for user in ["ivy", "jack"]}
    for address in [IVY, LEA]:
        client = dav.connect(dev, address, PASSWORD)
        found[f"calendars of {address}"] = sorted(client.find(client.calendars))
        for path in [client.calendar, client.book, *[f"{client.calendars}work/"] * (address == IVY)]:
            found[path] = sorted(map(list, client.contents(path).items()))
    ivy = Wire(dev.node(0), "ivy")
    ivy.ok("EXAMINE INBOX")
    threads = [line.split("THREADID ")[1] for line in ivy.ok("FETCH 1:* THREADID")]
    return found | {
        "threads": [threads.index(thread) for thread in threads],
        "recoverable": len(ask(dev, "mailbox", "deleted", JACK)),
        "holds": ask(dev, "audit", "--action", "legal-hold"),
    }


def on_disk(dev: Dev, kept: Json) -> Json:
    """What clients see of the records that only a data directory keeps."""
    ivy, browser = dav.connect(dev, IVY, PASSWORD), portal.Client(portal.url(dev))
    browser.cookies = dict(kept["ivyCookies"])
    assert has_session(browser)
    return {
        "changes": ivy.sync(ivy.calendar, kept["syncToken"])[0],
        "ids": folders(dev, "ivy", "MODSEQ EMAILID THREADID"),
        "recoverable": ask(dev, "mailbox", "deleted", JACK),
        "access": ask(dev, "mailbox", "access", JACK),
    }


def check_settings(dev: Dev) -> None:
    """Old names, the legacy route, the hold and the origin have their effect. Removes Ivy's queue entry."""
    for old, new in [(IRIS, IVY), (OLD_KIM, KIM)]:
        message = mail.message(STRANGER, old, "old name again", size=100)
        mail.send(dev.node(0)["smtp"], message)
        client = mail.login(dev.node(0)["imaps"], new, PASSWORD)
        assert mail.tokens(client)[message["X-Token"]] == 1
        client.logout()
    # The old system cannot be asked about the address. Without the route, it would be unknown.
    assert [rcpt(dev, STRANGER, f"nobody@{domain}.example") // 100 for domain in ["legacy", "new"]] == [4, 5]
    assert JACK in {entry["reversePath"] for entry in ask(dev, "queue", "list")}
    ask(dev, "queue", "delete", "--sender", IVY)
    assert JACK not in {entry["reversePath"] for entry in ask(dev, "queue", "list")}


def check_limits(dev: Dev) -> None:
    """Lea's script has reached its limit of redirects."""
    held = len(ask(dev, "queue", "list", "--class", "held"))
    mail.send(dev.node(0)["smtp"], mail.message(STRANGER, LEA, "one too many", size=100))
    eventually(lambda: len(ask(dev, "queue", "list", "--class", "held")) == held + 1)
