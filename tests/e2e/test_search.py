"""SEARCH finds what Debian's Dovecot finds, with and without the full-text index, and copes with malformed mail."""

import base64
import email.header
import quopri
import random
import re
import unicodedata

import pytest

import mail
from dev import people
from dovecot import Dovecot

DOMAIN = "search.example"
ALICE, PASSWORD = f"alice@{DOMAIN}", "a password"
SEED = 33
# No ß or final sigma: Dovecot does not fold them fully.
WORDS = "invoice voice meeting re-send 2024/05 Müller MÜLLERIN café Привет ДОГОВОР καλημέρα 会议记录 x42 the of".split()
PEOPLE = ["ann@one.example", "joann@two.example", "bob@one.example", "list-bob@three.example"]
FLAGS = [r"\Seen", r"\Flagged", r"\Answered", r"\Draft", "$Work"]


@pytest.fixture(scope="module")
def ours(shared_cluster):
    resources = {"people.yaml": people(["alice"], DOMAIN, PASSWORD)}
    with shared_cluster.join(DOMAIN, resources) as dev:
        yield mail.login(dev.node(0)["imaps"], ALICE, PASSWORD)


@pytest.fixture
def dovecot(tmp_path_factory):
    # A short path, because Dovecot creates sockets below it.
    with Dovecot(tmp_path_factory.mktemp("dovecot"), ["alice"], PASSWORD, domain=DOMAIN) as server:
        with mail.wait_for(lambda: server.login(ALICE)) as client:
            yield client


def phrase(dice, most):
    return " ".join(dice.choices(WORDS, k=dice.randint(1, most)))


def text_part(dice):
    text = unicodedata.normalize(dice.choice(["NFC", "NFD"]), phrase(dice, 6)) + "\r\n"
    charset = dice.choice(["utf-8", "iso-8859-1", "koi8-r"])
    encoding, encode = dice.choice(
        [("8bit", bytes), ("base64", base64.encodebytes), ("quoted-printable", quopri.encodestring)]
    )
    header = f"Content-Type: text/plain; charset={charset}\r\nContent-Transfer-Encoding: {encoding}\r\n\r\n"
    # A word that the charset lacks leaves two spaces, which equal one here but not in Dovecot.
    return header.encode() + encode(re.sub(b" +", b" ", text.encode(charset, "ignore")))


def message(dice, number):
    subject = email.header.Header(phrase(dice, 4), "utf-8").encode(linesep="\r\n")
    fields = [
        f"From: Someone <{dice.choice(PEOPLE)}>",
        f"To: {', '.join(dice.sample(PEOPLE, 2))}",
        *([f"Cc: {dice.choice(PEOPLE)}"] if dice.random() < 0.3 else []),
        *([f"X-Project: p{dice.randint(1, 12)}"] if dice.random() < 0.5 else []),
        f"Subject: {subject}",
        f"Date: {dice.randint(1, 9)} Mar 2021 {dice.choice(['00:30:00 +0900', '23:30:00 -0800'])}",
        f"Message-ID: <{number}@one.example>",
        "MIME-Version: 1.0",
    ]
    header = "".join(f"{field}\r\n" for field in fields).encode()
    if dice.random() < 0.5:
        return header + text_part(dice)
    attachment = f'Content-Type: application/pdf; name="scan{dice.randint(1, 12)}.pdf"\r\n\r\ninvoice'.encode()
    parts = b"".join(b"--b\r\n" + part + b"\r\n" for part in [text_part(dice), attachment, text_part(dice)])
    return header + b"Content-Type: multipart/mixed; boundary=b\r\n\r\n" + parts + b"--b--\r\n"


def needle(dice):
    text = phrase(dice, 2)
    cut = text[dice.randint(0, len(text) // 3) : len(text) - dice.randint(0, len(text) // 3)].strip()
    return dice.choice([cut, cut.upper(), cut.lower()])


def key(dice, depth=0):
    kind = dice.randrange(12 if depth < 3 else 9)
    if kind < 4:
        return f'{dice.choice(["TEXT", "BODY", "SUBJECT"])} "{needle(dice)}"'
    if kind == 4:
        return f'{dice.choice(["FROM", "TO", "CC"])} "{dice.choice([*PEOPLE, "ann", "ONE.ex", ""])}"'
    if kind == 5:
        number = dice.randint(1, 12)
        fields = [f"X-Project p{number}", 'X-Project ""', f'Message-ID "<{number}@"']
        return dice.choice([f"TEXT scan{number}", *(f"HEADER {field}" for field in fields)])
    if kind == 6:
        return f"{dice.choice(['', 'SENT'])}{dice.choice(['BEFORE', 'ON', 'SINCE'])} {dice.randint(1, 9)}-Mar-2021"
    if kind == 7:
        return dice.choice(["SEEN", "UNSEEN", "FLAGGED", "UNANSWERED", "DRAFT", "KEYWORD $Work", "UNKEYWORD $Work"])
    if kind == 8:
        low = dice.randint(1, 30)
        return dice.choice([f"{low}:*", f"UID 1:{low},{low + 5}", f"LARGER {low * 25}", f"SMALLER {low * 25}"])
    first, second = key(dice, depth + 1), key(dice, depth + 1)
    return [f"NOT {first}", f"OR {first} {second}", f"({first} {second})"][kind - 9]


def search(client, keys):
    status, [found] = client.uid("SEARCH", "CHARSET", "UTF-8", keys.encode())
    assert status == "OK", (keys, found)
    return [int(uid) for uid in found.split()]


@pytest.mark.long
def test_generated_searches_agree_with_dovecot(ours, dovecot):
    dice = random.Random(SEED)
    clients = (ours, dovecot)
    for client in clients:
        client.create("Generated")
        client.select("Generated")
    sizes = set()
    # The first messages are too few to be indexed; the last ones are scanned beside the index.
    for numbers in (range(40), range(40, 100), range(100, 110)):
        for number in numbers:
            flags = f"({' '.join(dice.sample(FLAGS, dice.randint(0, 3)))})"
            date, octets = f'"{dice.randint(1, 9):02}-Mar-2021 12:00:00 +0000"', message(dice, number)
            for client in clients:
                assert client.append("Generated", flags, date, octets)[0] == "OK"
        gone = ",".join(str(uid) for uid in dice.sample(range(1, numbers.stop), 3))
        for client in clients:
            client.uid("STORE", gone, "+FLAGS", r"(\Deleted)")
            client.expunge()
        for keys in [key(dice) for _ in range(200)]:
            expected = search(dovecot, keys)
            assert search(ours, keys) == expected, keys
            sizes.add(len(expected))
    assert len(sizes) > 40, "the searches should have many different results"


def single(header, body="text"):
    return f"{header}\r\n\r\n{body}\r\n"


def mixed(*parts):
    return single("Content-Type: multipart/mixed; boundary=b", "".join(f"--b\r\n{part}" for part in parts) + "--b--")


DIFFICULT = {
    'TEXT "März 2024.pdf"': mixed(
        single("Content-Type: image/png\r\nContent-Disposition: attachment; filename*=utf-8''M%C3%A4rz%202024.pdf")
    ),
    "TEXT gone@far.example": mixed(
        single("Content-Type: message/delivery-status", "Final-Recipient: rfc822; gone@far.example")
    ),
    'BODY "Köln = schön"': single("Content-Transfer-Encoding: quoted-printable", "K=C3=B6ln = sch=C3=B6n"),
    "BODY minutes BODY unsubscribe": single(
        "Content-Transfer-Encoding: base64", "bWludXRlcw==\r\n_____\r\nTo unsubscribe, write to us."
    ),
    'SUBJECT "quarterly figures"': single("Subject: Quarterly\r\n\tfigures"),
    'SUBJECT "grüne Woche"': single("Subject: =?utf-8?Q?gr=C3=BCne Woche?="),
    "FROM Müller": single("From: Mu\u0308ller <m@one.example>"),
    "BODY HAUPTSTRASSE BODY ΟΔΌΣ": single("Subject: x", "Hauptstraße, οδός"),
    "BODY 請求書": single("Content-Type: text/plain; charset=iso-2022-jp", "請求書です".encode("iso-2022-jp").decode()),
    "TO user@domain.example": single("To: <user (comment)@ (another) domain.example>"),
    'BODY "signed and sealed"': single("Subject: x", "signed  and\r\nsealed"),
}


def test_malformed_and_international_mail_is_found_by_the_scan_and_by_the_index(ours):
    ours.create("Difficult")
    for text in DIFFICULT.values():
        assert ours.append("Difficult", None, None, text.encode())[0] == "OK"
    ours.select("Difficult")
    count = len(DIFFICULT)
    for copies in (1, 8):
        for uid, keys in enumerate(DIFFICULT, 1):
            assert search(ours, keys) == [uid + count * copy for copy in range(copies)], keys
        for _ in range(3):
            assert ours.copy("1:*", "Difficult")[0] == "OK"
            ours.noop()
    chain = "".join(f"OR SUBJECT absent{number} " for number in range(1000))
    assert search(ours, f"1:{count} {chain}SUBJECT figures") == [5]
