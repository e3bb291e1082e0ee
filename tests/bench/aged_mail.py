"""The mail of aged.py: five years of small messages. A seed gives every IMAP server the same mail.

Mailbox sizes are log-normal. All mailboxes get one year's mail before any gets the next, by MULTIAPPEND (RFC 3502), so
a mailbox is spread over the journal, although in longer runs than real mail. Afterwards the users expunge a further
tenth, flag some old mail, and search their INBOX at each address, which builds each replica's full-text index."""

import calendar
import imaplib
import itertools
import math
import random
import statistics
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from email.utils import formatdate

from workday_clients import Clients, Corpus, ok

YEARS = range(2020, 2025)
YEAR_SECONDS = 365 * 86_400
# The largest of 2,000 mailboxes has about 65 times the messages of the median one.
SIGMA = 1.2
# Shares of a year's mail.
FOLDERS = {"INBOX": 30, "Sent": 15, "Projects": 10, "Archive/{year}": 45}
FLAGS = {r"\Seen": 76, r"\Seen \Answered": 12, r"\Seen $Forwarded": 4, "": 8}
DELETED_SHARE, REPLY_SHARE = 0.1, 0.3
# The lines of a body. With its header, a message has about 1 KiB.
MIN_LINES, MAX_LINES = 2, 18
CORRESPONDENTS = 200
CONNECTIONS, APPENDED_AT_ONCE = 16, 200
TIMEOUT = 900


def mailbox_sizes(users: list[str], messages: int, seed: int) -> dict[str, int]:
    """Quantiles instead of samples, so that each mailbox has the same share of any total."""
    normal = statistics.NormalDist(sigma=SIGMA)
    weights = [math.exp(normal.inv_cdf((rank + 0.5) / len(users))) for rank in range(len(users))]
    random.Random(seed).shuffle(weights)
    sums = list(itertools.accumulate(weights, initial=0))
    bounds = [round(messages * each / sums[-1]) for each in sums]
    return {user: end - start for user, (start, end) in zip(users, itertools.pairwise(bounds), strict=True)}


def folder_mail(corpus: Corpus, rng: random.Random, user: str, year: int, count: int) -> Iterator[bytes]:
    """The arguments of APPEND for `count` messages, and for some more that are flagged as deleted."""
    flags = rng.choices(list(FLAGS), FLAGS.values(), k=count)
    flags += [r"\Seen \Deleted"] * sum(rng.random() < DELETED_SHARE for _ in range(count))
    rng.shuffle(flags)
    start, subject, root = calendar.timegm((year, 1, 1, 0, 0, 0)), None, None
    for number, flag_list in enumerate(flags):
        at = start + int((number + rng.random()) / len(flags) * YEAR_SECONDS)
        message_id = f"<{rng.getrandbits(96):x}@client.test>"
        if root and rng.random() < REPLY_SHARE:
            thread = [f"Subject: Re: {subject}", f"In-Reply-To: {root}", f"References: {root}"]
        else:
            subject, root = rng.choice(corpus.lines), message_id
            thread = [f"Subject: {subject}"]
        text = "\r\n".join([
            f"From: {corpus.words[rng.randrange(CORRESPONDENTS)]}@client.test", f"To: {user}", *thread,
            f"Date: {formatdate(at)}", f"Message-ID: {message_id}", "MIME-Version: 1.0", "Content-Type: text/plain", "",
            *rng.choices(corpus.lines, k=rng.randint(MIN_LINES, MAX_LINES)), "",
        ])
        date = time.strftime("%d-%b-%Y %H:%M:%S +0000", time.gmtime(at))
        yield f' ({flag_list}) "{date}" {{{len(text)}+}}\r\n{text}'.encode()


def append_all(client: imaplib.IMAP4, folder: str, messages: Iterator[bytes]) -> None:
    """imaplib has no MULTIAPPEND."""
    while batch := b"".join(itertools.islice(messages, APPENDED_AT_ONCE)):
        client.send(f"m APPEND {folder}".encode() + batch + b"\r\n")
        while (line := client.readline()).startswith(b"*"):
            pass
        if not line.startswith(b"m OK"):
            raise imaplib.IMAP4.error(f"APPEND to {folder} ended with {line!r}")


class Generator:
    """Fills the mailboxes with `sizes` messages each."""

    def __init__(self, clients: Clients, sizes: dict[str, int], seed: int) -> None:
        self.clients, self.sizes, self.seed = clients, sizes, seed
        # By user: the messages of each folder that has any.
        self.folders: dict[str, Counter[str]] = {user: Counter() for user in sizes}

    def fill(self) -> None:
        # The largest first, so that no year ends with a single connection.
        users = sorted(self.sizes, key=self.sizes.get, reverse=True)
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            for year in YEARS:
                start, added = time.monotonic(), sum(pool.map(self.add_year, users, itertools.repeat(year)))
                print(f"  {year}: {added:,} messages in {time.monotonic() - start:,.0f} s", flush=True)
            list(pool.map(self.use, users))

    def add_year(self, user: str, year: int) -> int:
        rng, folders = random.Random(f"{self.seed} {user} {year}"), self.folders[user]
        count = (self.sizes[user] + YEARS.index(year)) // len(YEARS)
        if count:
            with self.clients.imap(user, timeout=TIMEOUT) as client:
                for pattern, share in Counter(rng.choices(list(FOLDERS), FOLDERS.values(), k=count)).items():
                    folder = pattern.format(year=year)
                    if folder not in ("INBOX", "Sent", *folders):
                        ok(client.create(folder))
                    append_all(client, folder, folder_mail(self.clients.corpus, rng, user, year, share))
                    folders[folder] += share
        return count

    def use(self, user: str) -> None:
        """Fails unless every folder is left with its number of messages."""
        rng = random.Random(f"{self.seed} {user}")
        with self.clients.imap(user, timeout=TIMEOUT) as client:
            for folder, expected in self.folders[user].items():
                count = int(ok(client.select(folder))[-1])
                if (left := count - sum(map(bool, ok(client.expunge())))) != expected:
                    raise imaplib.IMAP4.error(f"{folder} of {user} has {left} messages instead of {expected}")
                if flagged := sorted(rng.sample(range(1, left + 1), min(left // 30, 500))):
                    ok(client.store(",".join(map(str, flagged)), "+FLAGS.SILENT", r"(\Flagged)"))
        for address in self.clients.server.imaps:
            with self.clients.imap(user, address, TIMEOUT) as client:
                ok(client.select(readonly=True))
                ok(client.search(None, "TEXT", "absent"))
