"""SORT, THREAD and loosely written commands give the results that Dovecot gives for the same messages."""

import datetime
import email.header
import email.utils
import imaplib
import random

import pytest

import mail
from dev import people
from dovecot import Dovecot

DOMAIN = "sort.example"
USER, PASSWORD = f"alice@{DOMAIN}", "a password"
START = datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC)
TOPICS = ["Budget", "budget", "Übersicht", "école", "Zebra crossing", "Отчёт", "会議", "10 ideas", "_draft", ""]
MARKS = ["{}", "Re: {}", "RE: Re[2]: {}", "Fwd: {}", "[staff] {}", "Re: [staff]  {}", "{} (fwd)", "[Fwd: {}]"]
NAMES = [None, "Sales", "accounts", "Équipe", "Ärzte", "Zentrale, Nord", "Бухгалтерия"]
LOCAL_PARTS = ["alice", "Bob", "bob", "info", "team.north", "x-9"]
KEYS = ["ARRIVAL", "DATE", "SIZE", "SUBJECT", "FROM", "TO", "CC", "DISPLAYFROM", "DISPLAYTO"]


def address(choose):
    return email.utils.formataddr((choose.choice(NAMES), f"{choose.choice(LOCAL_PARTS)}@example.org"))


def corpus(seed, count=150):
    """Conversations with missing messages, changed subjects and missing fields, stored out of order."""
    choose, chains, messages = random.Random(seed), [], []
    for number in range(count):
        parent = choose.choice(chains) if chains and choose.random() < 0.6 else None
        is_kept = parent and choose.random() < 0.9
        topic = parent[0] if is_kept else choose.choice(TOPICS) + choose.choice(["", " 1", " 2"])
        ancestors, own = parent[1] if parent else [], f"<{seed}.{number}@example.org>"
        chains.append((topic, [*ancestors, own]))
        zone = datetime.timezone(datetime.timedelta(hours=choose.randint(-8, 9)))
        sent = (START + datetime.timedelta(minutes=choose.randrange(3000))).astimezone(zone)
        subject = choose.choice(MARKS).format(topic)
        fields = {
            "Message-ID": own,
            "Date": email.utils.format_datetime(sent),
            "Subject": subject if subject.isascii() else email.header.Header(subject, "utf-8").encode(linesep="\r\n"),
            "From": address(choose),
            "To": f"{address(choose)}, {address(choose)}",
            "Cc": address(choose),
            "References": "\r\n ".join(ancestors[-choose.choice([2, 50]):]),
            "In-Reply-To": "".join(ancestors[-1:]),
        }
        header = "".join(f"{name}: {value}\r\n" for name, value in fields.items() if value and choose.random() < 0.92)
        arrival = START + datetime.timedelta(minutes=choose.randrange(3000))
        if choose.random() < 0.85:
            messages.append((arrival, f"{header}\r\n{'x' * choose.randrange(40)}\r\n".encode()))
    choose.shuffle(messages)
    return messages


@pytest.fixture(scope="module")
def servers(shared_cluster, tmp_path_factory):
    directory = tmp_path_factory.mktemp("sort")
    with shared_cluster.join(DOMAIN, {"people.yaml": people(["alice"], DOMAIN)}) as dev, \
            Dovecot(directory / "dovecot", ["alice"], PASSWORD, domain=DOMAIN) as dovecot, \
            mail.login(dev.node(0)["imaps"], USER, PASSWORD) as ours, dovecot.login(USER) as theirs:
        yield ours, theirs


@pytest.fixture(scope="module", params=[1, *(pytest.param(seed, marks=pytest.mark.long) for seed in (2, 3))])
def selected(request, servers):
    """Both servers with the same folder selected, in which UIDs and message numbers differ."""
    for client in servers:
        folder = f"seed-{request.param}"
        client.create(folder)
        for arrival, raw in corpus(request.param):
            assert client.append(folder, None, imaplib.Time2Internaldate(arrival), raw)[0] == "OK"
        client.select(folder)
        client.store("2,5,30", "+FLAGS", r"(\Deleted)")
        client.expunge()
        client.store("10:60", "+FLAGS", r"(\Seen)")
    return servers


def results(clients, command, response):
    """What each server answers, without the tag that an ESEARCH response repeats."""
    found = []
    for client in clients:
        status, detail = client._simple_command(*command.split(" ", 1))
        assert status == "OK", (command, detail)
        [line] = client.response(response)[1]
        found.append((line.split(b")", 1)[1] if response == "ESEARCH" else line).strip())
    return found


def test_sort_agrees_with_dovecot(selected):
    orders = [*KEYS, *(f"REVERSE {key}" for key in KEYS), "SUBJECT REVERSE DATE", "REVERSE FROM CC SIZE", "TO TO DATE"]
    for order in orders:
        for command in [f"SORT ({order}) UTF-8 ALL", f"UID SORT ({order}) US-ASCII UNSEEN NOT FROM bob"]:
            ours, theirs = results(selected, command, "SORT")
            assert ours == theirs != b"", command
    assert results(selected, "SORT (DATE) UTF-8 FLAGGED", "SORT") == [b"", b""]


def test_esort_agrees_with_dovecot(selected):
    for options in ["MIN", "MAX", "COUNT", "ALL", ""]:
        for command in [f"SORT RETURN ({options}) (REVERSE SIZE) UTF-8 SEEN",
                        f"UID SORT RETURN ({options}) (CC) UTF-8 ALL",
                        f"SORT RETURN ({options}) (DATE) UTF-8 FLAGGED"]:
            ours, theirs = results(selected, command, "ESEARCH")
            assert ours == theirs, command


@pytest.mark.parametrize("algorithm", ["REFERENCES", "ORDEREDSUBJECT"])
def test_threads_agree_with_dovecot(selected, algorithm):
    for command in [f"THREAD {algorithm} UTF-8 ALL", f"UID THREAD {algorithm} UTF-8 UNSEEN"]:
        ours, theirs = results(selected, command, "THREAD")
        assert ours.count(b"(") > 10
        assert ours == theirs, command


LOOSE_COMMANDS = [
    "UID SEARCH UNSEEN \r\n",
    "SEARCH SEEN\n",
    'SEARCH (UNSEEN)(FROM "bob")\r\n',
    'SEARCH  OR ( FROM "bob"SEEN )( NOT  LARGER "300" ) \n',
    'UID SEARCH UID "1:20" UNKEYWORD "a" UNKEYWORD \\Seen SINCE " 1-Mar-2026"\r\n',
    'SEARCH OR FROM a*%\\b FROM "\\bob"\r\n',
    "SORT ( REVERSE  SIZE )UTF-8 SEEN \r\n",
    "FETCH 1,3, ( RFC822.SIZE )\r\n",
    'STATUS "INBOX"(UNSEEN )\r\n',
]


def untagged(client, command):
    """The responses to a command that is sent as it is, with its line end."""
    client.send(f"loose {command}".encode())
    lines = []
    while (line := client.readline()).startswith(b"* "):
        lines.append(line)
    assert line.startswith(b"loose OK"), (command, line)
    # Dovecot creates a keyword that is searched for, and announces it.
    return [line for line in lines if not line.startswith((b"* FLAGS", b"* OK"))]


def test_loose_syntax_means_what_it_means_to_dovecot(selected):
    for client in selected:
        client.noop()
    for command in LOOSE_COMMANDS:
        ours, theirs = (untagged(client, command) for client in selected)
        assert ours == theirs != [], command


def test_mistakes_are_refused(selected):
    ours = selected[0]
    for command in ["SORT () UTF-8 ALL", "SORT (REVERSE) UTF-8 ALL", "SORT (COLOUR) UTF-8 ALL", "SORT (DATE) UTF-8",
                    "THREAD GUESS UTF-8 ALL"]:
        with pytest.raises(ours.error, match="BAD"):
            ours._simple_command(*command.split(" ", 1))
    status, [detail] = ours.sort("(DATE)", "KLINGON", "ALL")
    assert status == "NO" and b"[BADCHARSET" in detail
