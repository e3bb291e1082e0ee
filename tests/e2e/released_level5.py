"""The records that format level 5 added to a released sample: how they are written and read back.

Those of a fork need a history of their own, and are in released_fork.py.
"""

import contextlib
import email
import hashlib
import json
import mailbox as formats
import smtplib
import tempfile
from pathlib import Path
from typing import Any

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

import mail
from console import documents, eventually
from dev import Dev
from imap_wire import Wire
from released_data import FRIEND, PASSWORD, ask, login, resource, summary
from released_features import ERIN, STRANGER, folders, mailbox, rcpt
from test_passkeys import Key, enrol

# Mia's policy keeps her mail and has rules. Ned has a passkey. Olga's policy requires the second factor that she lacks.
# Pat has the compressed message, and had the recalled one.
MIA, NED, OLGA, PAT = (f"{name}@example.org" for name in ["mia", "ned", "olga", "pat"])
LIST_ALIAS, PHISHER, PRINTER = "everybody@example.org", "it@phish.example", "127.0.5.1"
# No cluster has this relay.
RELAY = "partner.invalid"
# For the spec of the SupportDesk.
INVESTIGATORS = {"investigators": [ERIN]}
AS_INVESTIGATOR = ["--as", ERIN, "--reason", "Case 7"]
# Three frames of 64 KiB.
LARGE = b"Subject: compressed\r\n\r\n" + b"".join(b"Line %d of a compressed body.\r\n" % n for n in range(4500))
# Below the 2 KiB from which a body is compressed.
SMALL = b"Subject: plain\r\n\r\nThe only line of a plain body.\r\n"
# RFC 8878 3.1.1
ZSTD_MAGIC = b"\x28\xb5\x2f\xfd"
Json = dict[str, Any]


def accounts() -> str:
    def labelled(address: str, policy: str) -> Json:
        found = json.loads(mailbox(address))
        found["metadata"]["labels"] = {"policy": policy}
        return found

    return documents([
        labelled(MIA, "records"), mailbox(NED), labelled(OLGA, "strict"), mailbox(PAT),
        resource("MailingList", "staff", address="staff@example.org", aliases=[LIST_ALIAS], posting="Organisation",
                 members=[{"address": NED}, {"address": PAT}]),
    ])


def policies() -> str:
    def policy(name: str, **spec: Any) -> str:
        return resource("MailPolicy", name, mailboxSelector={"matchLabels": {"policy": name}}, **spec)

    rules = [
        {"name": "offers", "direction": "Incoming", "when": {"subject": ["offer"]}, "then": {"refuse": "No offers"}},
        {"name": "partner", "direction": "Outgoing", "when": {"subject": ["review"]}, "then": {"relay": RELAY}},
        {"name": "review", "direction": "Outgoing", "when": {"subject": ["review"]}, "then": {"quarantine": True}},
    ]
    return documents([
        policy("records", keep={"years": 7}, rules=rules, impersonation={"subjectTag": "[External]"},
               relay=[{"networks": [f"{PRINTER}/32"], "senders": [MIA]}]),
        policy("strict", signIn={"requireSecondFactor": True, "enrolmentPeriod": "0s"}),
    ])


def delete(client: Wire, subject: str) -> None:
    client.ok("SELECT INBOX")
    [number] = client.ok(f"SEARCH SUBJECT {subject}")[0].split()[2:]
    client.ok(rf"STORE {number} +FLAGS (\Deleted)")
    client.ok("EXPUNGE")


def copies_of_recalled(dev: Dev) -> list[Any]:
    found = mail.contents(login(dev, "pat"))
    return [[folder, summary(*one)] for folder, (_, messages) in found.items() for one in messages.values()
            if PHISHER.encode() in one[2]]


def declare(dev: Dev) -> None:
    """Call it before the desk has approvers, or the list would wait for them."""
    dev.write("level5.yaml", documents([accounts(), policies()]))
    eventually(lambda: rcpt(dev, STRANGER, LIST_ALIAS) == 250 and ask(dev, "mailbox", "keep", "list"))


def fill(dev: Dev) -> Json:
    """Writes all other records but the queue entry, and returns what clients and the investigator keep."""
    smtp, mia, pat = dev.node(0)["smtp"], Wire(dev.node(0), "mia"), Wire(dev.node(0), "pat")
    for body in [LARGE, SMALL]:
        pat.append("Archive", body)
    mail.submit(dev.node(0)["submission"], MIA, PASSWORD, mail.message(MIA, NED, "minutes", size=3000))
    mail.send(smtp, mail.message(STRANGER, MIA, "evidence", size=100))
    mail.send(smtp, mail.message(PHISHER, PAT, "urgent", size=100), recipients=[PAT, MIA])
    eventually(lambda: (mia.count("INBOX"), pat.count("INBOX")) == (2, 1))
    for subject in ["evidence", "urgent"]:
        delete(mia, subject)
    for command in ["CREATE Work", "SELECT INBOX", r"STORE 1 +FLAGS (\Seen Important)", "MOVE 1 Work"]:
        pat.ok(command)
    copies, recall = copies_of_recalled(dev), ask(dev, "recall", *AS_INVESTIGATOR, "--sender", PHISHER)
    assert (recall["complete"], recall["copies"]) == (True, {"recalled": 1, "recoverable": 1}), recall
    _, key, _ = enrol(dev, NED)
    private = key.key.private_bytes(Encoding.Raw, PrivateFormat.Raw, NoEncryption())
    return {"passkey": [key.id.hex(), private.hex()], "recall": recall["id"], "recalled": copies}


def fill_queue(dev: Dev) -> None:
    """A rule holds this entry, and only its origin names the relay that another rule chose."""
    mail.submit(dev.node(0)["submission"], MIA, PASSWORD, mail.message(MIA, FRIEND, "for review", size=100))


def exported(dev: Dev, address: str) -> list[list[str]]:
    """The folder, subject and digest of each message in an export with deleted and kept mail."""
    found = []
    with tempfile.TemporaryDirectory() as directory:
        ask(dev, "mailbox", "export", address, "--include-deleted", "--to-mbox", directory)
        for path in Path(directory).rglob("*.mbox"):
            with contextlib.closing(formats.mbox(path)) as messages:
                found += [[path.stem, one["Subject"], hashlib.sha256(one.as_bytes()).hexdigest()] for one in messages]
    return sorted(found)


def backed_up(dev: Dev) -> Json:
    """What clients see of the records that a restore brings back."""
    return {
        "pat": folders(dev, "pat", "FLAGS INTERNALDATE RFC822.SIZE BODY.PEEK[]"),
        "export": exported(dev, MIA),
        "periods": ask(dev, "mailbox", "keep", "list"),
    }


def check_bodies(dev: Dev) -> None:
    """Clients get the bytes that were appended, also across the end of a frame."""
    pat = Wire(dev.node(0), "pat")
    assert pat.bodies("Archive") == [LARGE, SMALL]
    assert pat.bodies("Archive", "BODY.PEEK[]<65500.100>")[0] == LARGE[65_500:65_600]


def check_compression(dev: Dev) -> None:
    """The journal has only the small message as it is."""
    journal = b"".join(path.read_bytes() for path in dev.directory.glob("data/node-0/data/journal/*.seg"))
    assert [part in journal for part in [SMALL, ZSTD_MAGIC, LARGE[-100:]]] == [True, True, False]


def check_passkey(dev: Dev, kept: Json) -> None:
    key, impostor = Key(), Key()
    key.id, private = map(bytes.fromhex, kept["passkey"])
    key.key, impostor.id = Ed25519PrivateKey.from_private_bytes(private), key.id
    assert [each.signs_in(dev, NED) for each in [impostor, key]] == [False, True]


def check_policies(dev: Dev) -> None:
    """Each kind of setting has its effect, and only on the mailbox that its policy selects."""
    node = dev.node(0)
    with pytest.raises(smtplib.SMTPDataError, match="No offers"):
        mail.send(node["smtp"], mail.message(STRANGER, MIA, "an offer", size=100))
    mail.send(node["smtp"], mail.message(STRANGER, NED, "an offer", size=100))
    assert [mail.opens(node["imaps"], address, PASSWORD) for address in [OLGA, PAT]] == [False, True]
    assert [rcpt(dev, MIA, FRIEND, source) // 100 for source in [PRINTER, "127.0.0.1"]] == [2, 5]
    # From 0.5.0 on, Mia has a notice of her held message.
    earlier = Wire(node, "mia").count("INBOX")
    for sender in [STRANGER, "newcomer@elsewhere.example"]:
        mail.send(node["smtp"], mail.message(sender, MIA, "news", size=100))
    received = map(email.message_from_bytes, Wire(node, "mia").bodies("INBOX")[earlier:])
    marks = [(message["Subject"], message["X-Quorumail-First-Time-Sender"]) for message in received]
    assert marks == [("[External] news", None), ("[External] news", "yes")]


def check_list(dev: Dev) -> None:
    """Mia is no member, but belongs to the organisation."""
    post = mail.message(MIA, LIST_ALIAS, "to all", size=100)
    mail.submit(dev.node(0)["submission"], MIA, PASSWORD, post)
    with login(dev, "pat") as client:
        eventually(lambda: mail.tokens(client)[post["X-Token"]] == 1)


def check_queue(dev: Dev) -> None:
    """Removes Mia's queue entry."""
    def entries() -> list[Json]:
        return [entry for entry in ask(dev, "queue", "list") if entry["reversePath"] == MIA]

    [entry] = entries()
    with pytest.raises(AssertionError, match="it needs a review"):
        ask(dev, "queue", "release", "--sender", MIA)
    ask(dev, "queue", "release", entry["id"])
    eventually(lambda: f"the relay {RELAY}" in str(entries()))
    ask(dev, "queue", "delete", entry["id"])


def check_block(dev: Dev) -> None:
    """The recall still blocks its sender. A restore leaves it to the desk to set the block again."""
    mail.send(dev.node(0)["smtp"], mail.message(PHISHER, NED, "urgent again", size=100))
    [held] = eventually(lambda: ask(dev, "quarantine", "list", "--mailbox", NED))
    assert held["subject"] == "urgent again"


def check_undo(dev: Dev, kept: Json) -> None:
    """Pat's copy returns as it was, and Mia's deleted one becomes recoverable."""
    def recoverable() -> list[str]:
        return sorted(message["subject"] for message in ask(dev, "mailbox", "deleted", MIA))

    assert (copies_of_recalled(dev), recoverable()) == ([], ["[External] evidence"])
    assert ask(dev, "recall", *AS_INVESTIGATOR, "--undo", kept["recall"])["complete"]
    assert (copies_of_recalled(dev), recoverable()) == (kept["recalled"], ["[External] evidence", "[External] urgent"])


def check_settings(dev: Dev, kept: Json) -> None:
    """Everything that a restore brings back has its effect. Undoes the recall, and removes Mia's queue entry."""
    check_bodies(dev)
    check_passkey(dev, kept)
    check_queue(dev)
    check_policies(dev)
    check_list(dev)
    check_undo(dev, kept)
