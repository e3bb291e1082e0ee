"""The part of a released sample that has the records of format level 3: how they are written and read back.

They belong to accounts of their own. Many of them expire, so the tests read them at the time when they were written.
"""

import hashlib
import re
import smtplib
import time
from typing import Any

import pytest

import jmap
import mail
import portal
from console import DESK, Session, documents, eventually
from dev import Dev
from imap_wire import Wire
from released_data import FRIEND, PASSWORD, ask, note, repository, resource
from test_reports import about, arrives, report
from test_restore_data import sieve
from test_sign_in import app_password, has_session, turn_on

# Erin has a user's data, Fred every field of a Mailbox, Gina her own credentials, and Hugo's mailbox has moved.
ERIN, FRED, GINA, HUGO = (f"{name}@example.org" for name in ["erin", "fred", "gina", "hugo"])
NEWS, GONE, POSTMASTER = "news@example.org", "gone@example.org", "postmaster@third.example"
OWN_PASSWORD = "a password of her own"
STRANGER = "x@elsewhere.example"
SCRIPT = 'require ["duplicate", "imap4flags"];\r\nif duplicate { addflag "again"; }\r\n'
# JSON keys whose values follow the clock or may be reworded.
UNSTABLE = {"since", "description"}
Json = dict[str, Any]


def mailbox(address: str, **spec: Any) -> str:
    secret = {"name": "people", "key": "alice"}
    return resource("Mailbox", address.split("@")[0], address=address, passwordSecretRef=secret, **spec)


def accounts(*more: str, **desk: Any) -> str:
    filters = {"allow": ["good.example"], "deny": ["bad.example"], "thresholds": {"junk": 4, "reject": 20}}
    return documents([
        resource("MailDomain", "third", domain="third.example", mtaSts={"mode": "Enforce"}, filters=filters,
                 dmarc={"rua": POSTMASTER}),
        *map(mailbox, [ERIN, GINA, HUGO, DESK, POSTMASTER]),
        mailbox(FRED, displayName="Fréd", allowUserForwarding=False, filters=filters, quota={"storage": "1Gi"},
                autoReply={"subject": "Away", "text": "Back soon."}, permissions={"sendAs": ["sales@example.org"]},
                retention={"trash": "30d", "junk": "7d", "archiveAfter": "365d"},
                sendingLimits={"recipientsPerHour": 2}, sieve='require "imap4flags"; addflag "managed";',
                shares=[{"address": ERIN, "role": "Editor", "sendAs": True}]),
        resource("MailingList", "news", address=NEWS, posting="Moderated", subscription="Open",
                 members=[{"address": ERIN, "role": "Owner"}]),
        resource("SupportDesk", "support", address=DESK, staff=[{"address": ERIN, "role": "Admin"}],
                 notifications={"mail": [HUGO]}, **desk),
        *more,
    ])


def doomed() -> list[str]:
    """Resources that `fill` deletes."""
    return [mailbox(GONE), resource("MailingList", "old", address="old@example.org", archive="Members")]


def post(session: Session, path: str, **fields: Any) -> None:
    response = session.post(path, fields)
    assert response.status == 200, f"{path}: {response.status} {response.visible}"


def rcpt(dev: Dev, sender: str, recipient: str, source: str = "127.0.0.1") -> int:
    """The reply code to RCPT. Other sources than the default are greylisted."""
    with smtplib.SMTP(*mail.split(dev.node(0)["smtp"]), "client.example", 30, (source, 0)) as client:
        client.ehlo()
        client.mail(sender)
        return client.rcpt(recipient)[0]


def fill_mail(dev: Dev) -> None:
    smtp = dev.node(0)["smtp"]
    sieve(dev, ERIN, 'PUTSCRIPT "rules"', SCRIPT)
    sieve(dev, ERIN, 'SETACTIVE "rules"')
    mail.send(smtp, mail.message(STRANGER, ERIN, "shared body", size=9000), recipients=[ERIN, FRED, GINA, HUGO, GONE])
    mail.send(smtp, mail.message(STRANGER, ERIN, "quarantined", size=100, attachment=b"blocked"))
    arrives(dev, report(about("third.example"), to=POSTMASTER), "counted")
    assert rcpt(dev, STRANGER, GINA, "127.0.0.2") // 100 == 4
    for sender, recipient in [(HUGO, "news-join@example.org"), (FRED, NEWS), (HUGO, FRED), (ERIN, DESK)]:
        mail.submit(dev.node(0)["submission"], sender, PASSWORD, mail.message(sender, recipient, "hello", size=100))
    erin, mbox = Wire(dev.node(0), "erin"), dev.directory / "Work.mbox"
    mbox.write_bytes(b"".join(b"From a Thu Jan  1 00:00:00 2026\n" + note(number) + b"\n" for number in range(3)))
    ask(dev, "mailbox", "import", ERIN, "--from-mbox", str(mbox))
    for command in ["SELECT Work", r"STORE 1 +FLAGS (\Deleted)", f"SETACL Work {HUGO} lr", "SUBSCRIBE Elsewhere",
                    'SETMETADATA Work (/shared/comment "for all")', 'SETMETADATA "" (/private/comment "for me")']:
        erin.ok(command)
    place = repository(dev.directory / "earlier")
    place.backup(dev)
    place.run("restore", "--mailbox", ERIN, "--folder", "Work", "--prefix", "Restored", dev=dev)


def fill_moved(dev: Dev) -> None:
    """Moves a mailbox to or from an added partition while it changes. It has enough keys for a cleanup in two steps."""
    hugo = Wire(dev.node(0), "hugo")
    hugo.append("Archive")
    for command in ["SELECT Archive", *["COPY 1:* Archive", "NOOP"] * 9, r"STORE 9:400 +FLAGS.SILENT (\Seen)"]:
        hugo.ok(command)
    [usage] = ask(dev, "mailbox", "usage", HUGO)
    ask(dev, "mailbox", "move", HUGO, "--to", "1" if usage["partition"] == 3 else "3", "--no-wait")
    for _ in range(20):
        hugo.ok("STORE 1 FLAGS (moving)")
        hugo.ok("STORE 1 FLAGS (moved)")
        time.sleep(0.02)
    eventually(lambda: ask(dev, "mailbox", "moves") == [])


def fill_jmap(dev: Dev) -> Json:
    client = jmap.connect(dev, ERIN)
    state = client.call("Email/get", ids=[])["state"]
    identity, sent = client.call("Identity/get")["list"][0]["id"], client.mailboxes()["sent"]["id"]
    draft = {"mailboxIds": {sent: True}, "from": [{"email": ERIN}], "to": [{"email": HUGO}], "subject": "by JMAP"}
    email = client.call("Email/set", create={"new": draft})["created"]["new"]["id"]
    assert client.call("EmailSubmission/set", create={"new": {"identityId": identity, "emailId": email}})["created"]
    assert client.call("Identity/set", update={identity: {"textSignature": "Erin"}})["updated"]
    assert client.call("Mailbox/set", update={sent: {"sortOrder": 77}})["updated"]
    vacation = {"isEnabled": True, "fromDate": "2099-01-01T00:00:00Z", "textBody": "Retired."}
    assert client.call("VacationResponse/set", update={"singleton": vacation})["updated"]
    client.call("Settings/set", settings={"theme": "dark"})
    return {"state": state, "upload": client.upload(b"an upload")}


def fill_account(dev: Dev) -> Json:
    gina = portal.signed_in(dev, GINA)
    post(gina, "/account/senders", sender="pest.example", list="deny")
    post(gina, "/account/forwarding", to=HUGO, keep="true")
    post(gina, "/help/feedback", score=4, comment="Fine")
    post(gina, "/account/password", address=GINA, current=PASSWORD, new=OWN_PASSWORD, repeat=OWN_PASSWORD)
    gina = portal.signed_in(dev, GINA, OWN_PASSWORD)
    key, codes = turn_on(gina, OWN_PASSWORD)
    erin = portal.signed_in(dev, ERIN)
    return {"totp": key, "recoveryCode": codes[0], "appPassword": app_password(erin), "cookies": erin.cookies}


def fill_desk(dev: Dev) -> None:
    ask(dev, "ticket", "open", "--subject", "By phone", "-m", "Locked out", "--requester", HUGO)
    ask(dev, "ticket", "note", "1", "-m", "A note", "--minutes", "5")
    ask(dev, "ticket", "close", "1", "-m", "Solved")
    ask(dev, "incident", "open", "Slow delivery")
    staff = Session(f"https://{dev.node(0)['console']}")
    assert staff.log_in(ERIN).status == 303
    post(staff, "/checks/", number=1, notes="Checked")
    post(staff, "/approvals/new/list", address="wanted@example.org", owners=ERIN, posting="Anyone")
    eventually(lambda: ask(dev, "approval", "list")["requests"])


def fill(dev: Dev, **desk: Any) -> Json:
    """Writes the records, and returns what clients keep: credentials, cookies and ids.

    `desk` has further fields of the SupportDesk."""
    fill_mail(dev)
    fill_moved(dev)
    kept = fill_jmap(dev) | fill_account(dev)
    dev.write("features.yaml", accounts(approvers={"lists": [HUGO]}, **desk))
    eventually(lambda: rcpt(dev, STRANGER, GONE) == 550)
    fill_desk(dev)
    return kept


def comparable(value: Any, expected: Any) -> Any:
    """`value` without the JSON keys that a later version has added, and with the expected values of UNSTABLE keys."""
    if isinstance(value, dict) and isinstance(expected, dict):
        shared = value.keys() & expected.keys()
        return {key: expected[key] if key in UNSTABLE else comparable(value[key], expected[key]) for key in shared}
    if isinstance(value, list) and isinstance(expected, list) and len(value) == len(expected):
        return list(map(comparable, value, expected, strict=True))
    return value


def folders(dev: Dev, user: str, items: str) -> list[str]:
    """A digest of the FETCH responses of each folder that a user sees."""
    client, found = Wire(dev.node(0), user), []
    for line in client.ok('LIST "" *'):
        if not re.search(r"\\(Noselect|NonExistent)", line):
            name = line.split(' "/" ')[1]
            client.ok(f"EXAMINE {name}")
            if responses := [each for each in client.ok(f"UID FETCH 1:* ({items})") if " FETCH " in each]:
                text = re.sub(r"\\Recent | ?\\Recent", "", "".join(responses))
                found.append(f"{name} {len(responses)} {hashlib.sha256(text.encode()).hexdigest()}")
    client.close()
    return found


def backed_up(dev: Dev) -> Json:
    """What clients see of the records that a restore brings back."""
    erin, client = Wire(dev.node(0), "erin"), jmap.connect(dev, ERIN)
    erin.ok("EXAMINE Work")
    imap = ["GETACL Work", 'LSUB "" *', "GETMETADATA Work /shared/comment", 'GETMETADATA "" /private/comment',
            "SORT (REVERSE SUBJECT) UTF-8 ALL", "SEARCH BODY text", "FETCH 1 (ENVELOPE BODYSTRUCTURE PREVIEW)"]
    commands = [f"mailbox shares {FRED}", f"list members {NEWS}", "domain reports third.example",
                "ticket show 1", "ticket show 2", "approval list --all", "audit --action ticket"]
    unused = ask(dev, "mailbox", "unused", "--for", "1s")["mailboxes"]
    quarantine = sorted(ask(dev, "quarantine", "list"), key=lambda held: held["subject"])
    items = "FLAGS INTERNALDATE EMAILID THREADID BODY.PEEK[]"
    return {
        # From format level 6 on, LSUB also lists the folders that Fred's resource shares. No record says so.
        **{command: [line for line in erin.ok(command) if f"#users/{FRED}/" not in line] for command in imap},
        **{command: ask(dev, *command.split()) for command in commands},
        **{command: sieve(dev, ERIN, command) for command in ["LISTSCRIPTS", 'GETSCRIPT "rules"']},
        **{user: folders(dev, user, items) for user in ["erin", "hugo", "support"]},
        **{kind: client.call(f"{kind}/get")["list"] for kind in ["Identity", "VacationResponse"]},
        "settings": client.call("Settings/get")["settings"],
        "contacts": client.call("Contact/suggest", text="hu")["list"],
        # A restore numbers quarantined mail anew, and restarts the period of held posts.
        "quarantine": [held | {"id": None} for held in quarantine],
        "held": [held | {"arrivedAt": None} for held in ask(dev, "list", "held", NEWS)],
        "logins": [row for row in unused if row["address"] == GINA],
        "quota": Wire(dev.node(0), "fred").ok("GETQUOTAROOT INBOX"),
        "mtaSts": Session(portal.url(dev)).get("/.well-known/mta-sts.txt", {"Host": "mta-sts.third.example"}).text,
    }


def on_disk(dev: Dev, kept: Json) -> Json:
    """What clients see of the records that only a data directory keeps."""
    client, browser = jmap.connect(dev, ERIN), portal.Client(portal.url(dev))
    browser.cookies = dict(kept["cookies"])
    assert has_session(browser) and client.download(kept["upload"]).body == b"an upload"
    commands = [f"list held {NEWS}", "mailbox deleted", f"trace --to {POSTMASTER}"]
    return {
        **{command: ask(dev, *command.split()) for command in commands},
        **{user: folders(dev, user, "MODSEQ SAVEDATE") for user in ["erin", "hugo"]},
        "changes": client.call("Email/changes", sinceState=kept["state"]),
        "emails": client.call("Email/query")["ids"],
        "submissions": client.call("EmailSubmission/get")["list"],
        "sortOrder": client.mailboxes()["sent"]["sortOrder"],
    }


def check_settings(dev: Dev, kept: Json, clock_offset: int) -> None:
    """Credentials and settings still have their effect. The nodes' clock is `clock_offset` seconds ahead."""
    node = dev.node(0)
    assert mail.opens(node["imaps"], ERIN, kept["appPassword"])
    assert portal.Client(portal.url(dev)).sign_in(GINA, OWN_PASSWORD).field("challenge")
    for code in [kept["recoveryCode"], portal.totp(kept["totp"], clock_offset // 30)]:
        gina = portal.Client(portal.url(dev))
        assert gina.sign_in(GINA, OWN_PASSWORD, code).status == 303
    assert HUGO in gina.get("/account/forwarding").text
    for sender, recipient in [("x@pest.example", GINA), ("x@bad.example", FRED), ("x@bad.example", POSTMASTER)]:
        with pytest.raises(smtplib.SMTPDataError, match="550"):
            mail.send(node["smtp"], mail.message(sender, recipient, "denied"))
    assert portal.signed_in(dev, FRED).post("/account/forwarding", {"to": FRIEND}).status == 403
    mail.submit(node["submission"], FRED, PASSWORD, mail.message("sales@example.org", HUGO, "send as"))
    mail.submit(node["submission"], ERIN, PASSWORD, mail.message(ERIN, FRED, "new"))
    for user, criteria in [("fred", "SUBJECT new KEYWORD managed"), ("erin", "SUBJECT Away")]:
        client = Wire(node, user)
        eventually(lambda c=client, words=criteria: c.ok("EXAMINE INBOX") and "* SEARCH" not in c.ok(f"SEARCH {words}"))


def check_limits(dev: Dev) -> None:
    """After `check_settings`: the greylist knows its client, and Fred has reached his sending limit."""
    assert rcpt(dev, STRANGER, GINA, "127.0.0.2") == 250
    mail.submit(dev.node(0)["submission"], FRED, PASSWORD, mail.message(FRED, HUGO, "one too many"))
    assert len(ask(dev, "queue", "list", "--class", "held")) == 1
