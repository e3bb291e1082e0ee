"""Two users, who receive mail, flag it and create events, and what they see."""

import base64
import email
import imaplib
import mailbox
import re
import time
from pathlib import Path
from random import Random

import dav
import mail
from checks import Stored
from expectations import EVENT, FLAG, MESSAGE, Expectations, Fact, Observation, Required
from imap_wire import PASSWORD
from sites import ALICE, BOB, TIMEOUT, Site

HOLDERS = (ALICE, BOB)
# Random bytes, by the first letter of a token. Large messages are stored in chunks, and all have the same size.
SIZES = {"s": 600, "L": 900_000}


def body(token: str) -> bytes:
    return base64.encodebytes(Random(token).randbytes(SIZES[token[0]]))


def stored(folder: str, uidvalidity: int, uid: int, flags: frozenset[str], content: bytes) -> Stored:
    head, _, text = content.replace(b"\r\n", b"\n").partition(b"\n\n")
    token = email.message_from_bytes(head)["X-Token"]
    return Stored(folder, uidvalidity, uid, token or "no token", flags, len(content), not token or text == body(token))


def messages(site: Site, holder: str) -> list[Stored]:
    found = [
        stored(folder, int(uidvalidity), uid, frozenset(flag.decode() for flag in flags), content)
        for folder, (uidvalidity, contents) in site.contents(holder).items()
        for uid, (flags, _, content) in contents.items()
    ]
    # `contents` passes over the messages whose FETCH fails.
    with site.login(holder) as client:
        count = int(client.select("INBOX", readonly=True)[1][0])
    assert count == sum(message.folder == "INBOX" for message in found), f"mail of {holder} is unavailable"
    return found


def observe(site: Site) -> Observation | None:
    """None after an error: a fork ends all sessions, and remote mail may be unavailable."""
    try:
        client = dav.connect(site, ALICE, PASSWORD)
        items = client.contents(client.calendar).items()
        events = {name.removesuffix(".ics"): "".join(re.findall(r"SUMMARY:(\w+)", text)) for name, text in items}
        return Observation({holder: messages(site, holder) for holder in HOLDERS}, {ALICE: events})
    except (OSError, AssertionError, imaplib.IMAP4.error):
        return None


def observe_maildirs(directory: Path) -> Observation:
    """The messages that a restore has written, without their flags."""
    found = {}
    for holder in HOLDERS:
        inbox = mailbox.Maildir(directory / holder, create=False) if (directory / holder / "cur").exists() else {}
        found[holder] = [stored("INBOX", 0, 0, frozenset(), inbox.get_bytes(key)) for key in inbox.keys()]
    return Observation(found, {})


class Users:
    """Each change is added to `required` once it is acknowledged."""

    def __init__(self, site: Site, expectations: Expectations, required: Required) -> None:
        self.site, self.begun, self.required = site, expectations.begun, required

    def begin(self, kind: str, holder: str, prefix: str) -> Fact:
        fact = Fact(kind, holder, f"{prefix}{len(self.begun):04}")
        self.begun[fact] = time.time()
        return fact

    def receive(self, holder: str, size: str) -> None:
        fact = self.begin(MESSAGE, holder, size)
        head = f"From: x@elsewhere.example\nTo: {holder}\nSubject: {fact.name}\nX-Token: {fact.name}\n\n"
        message = email.message_from_bytes(head.encode() + body(fact.name))

        def send() -> str | None:
            outcome, _ = mail.outcome(self.site.node(0)["smtp"], message)
            return None if outcome == "refused" else outcome

        def has_arrived() -> bool:
            with self.site.login(holder) as client:
                return fact.name in mail.tokens(client)

        if mail.wait_for(send, TIMEOUT, 0.5, f"the acceptance of {fact.name}") == "acknowledged":
            # A message that is in the queue at a cut may be salvaged twice.
            mail.wait_for(has_arrived, TIMEOUT, what=f"the delivery of {fact.name}")
            self.required[fact] = time.time()

    def flag(self, random: Random) -> None:
        flags = [fact._replace(kind=FLAG) for fact in self.required if fact.kind == MESSAGE]
        if not (unset := sorted(set(flags) - self.required.keys())):
            return
        fact = random.choice(unset)
        self.begun.setdefault(fact, time.time())

        def store() -> bool:
            with self.site.login(fact.holder) as client:
                client.select("INBOX")
                [uids] = client.uid("SEARCH", "SUBJECT", fact.name)[1]
                return bool(uids) and client.uid("STORE", uids.split()[0].decode(), "+FLAGS", r"(\Flagged)")[0] == "OK"

        mail.wait_for(store, TIMEOUT, 0.5, f"the flag of {fact.name}")
        self.required[fact] = time.time()

    def create_event(self) -> None:
        fact = self.begin(EVENT, ALICE, "e")
        client = dav.connect(self.site, ALICE, PASSWORD)
        path = f"{client.calendar}{fact.name}.ics"
        mail.wait_for(lambda: client.put(path, dav.event(fact.name)), TIMEOUT, 0.5, f"the event {fact.name}")
        self.required[fact] = time.time()

    def work(self, random: Random, large: int = 0) -> None:
        """Alice always gets mail, so that two histories compete for her next UID and her next body."""
        for _ in range(large or random.random() < 0.2):
            self.receive(ALICE, "L")
        for holder in [ALICE, *random.choices(HOLDERS, k=random.randrange(3))]:
            self.receive(holder, "s")
        if random.random() < 0.5:
            self.flag(Random(random.random()))
        if random.random() < 0.5:
            self.create_event()
