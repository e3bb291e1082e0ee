"""The console's pages with 10,000 mailboxes and 50,000 tickets against those of an empty desk, and its memory.

BENCH_MAILBOXES, BENCH_TICKETS, BENCH_NODES and BENCH_REQUESTS set the sizes. A missed goal is reported, not raised.

`console.py` starts `quorumail dev` twice, with three nodes (`BENCH_NODES`). The empty desk has six mailboxes and one
ticket. The full one also has 10,000 mailboxes without mail (`BENCH_MAILBOXES`) and 50,000 imported tickets of two years
(`BENCH_TICKETS`), of which the newest 2% are open. An Admin requests each page 30 times (`BENCH_REQUESTS`) on one TLS
connection, and the script compares the medians. Queues, quarantine, lists and approvals are empty in both runs.

The memory is that of the `quorumail dev` process, which serves the console and runs the desk's background work. It also
holds the parsed resource files, and no Kubernetes caches, so it only approximates the operator's.
"""

import http.client
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import urlsplit

# First, because the test kit has the name of this script.
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))

from console import (  # noqa: E402
    ADMIN,
    AGENT,
    ALICE,
    PASSWORD,
    Console,
    Response,
    Session,
    eventually,
    mailbox,
    passwords,
)
from dev import BIN  # noqa: E402
from mail import no_verification  # noqa: E402

MAILBOXES = int(os.environ.get("BENCH_MAILBOXES", "10000"))
TICKETS = int(os.environ.get("BENCH_TICKETS", "50000"))
NODES = int(os.environ.get("BENCH_NODES", "3"))
REQUESTS = int(os.environ.get("BENCH_REQUESTS", "30"))
GOAL_RATIO, GOAL_MIB = 5, 200
SETUP_TIMEOUT = 1800
TOPICS = ["password", "printer", "spam", "quota", "forwarding", "newsletter", "phone"]

# {middle} is the ticket in the middle, and {last} the last page of mailboxes.
PAGES = [
    "/",
    "/mailboxes/",
    "/mailboxes/?page={last}",
    "/mailboxes/?q=user42",
    f"/mailboxes/{ALICE}",
    "/domains/",
    "/domains/example.org",
    "/lists/",
    "/held/",
    "/queues/",
    f"/trace/?to={ALICE}",
    "/quarantine/",
    "/backups/",
    "/restore/",
    "/desk/",
    "/desk/?state=closed",
    "/desk/?owner=none",
    "/desk/?q=printer",
    "/desk/?q=nowhere",
    "/desk/?text=on&state=all&q=yesterday+printer",
    "/desk/?text=on&q=nowhere",
    f"/mailboxes/{ALICE}/details",
    f"/leaver/?user={ALICE}",
    "/checks/log",
    "/desk/{middle}",
    "/approvals/",
    "/reset/",
    "/unused/",
    "/incidents/",
    "/checks/",
    "/reports/",
    "/audit/",
    "/status/",
]


def tickets(count: int, mailboxes: int) -> str:
    """Tickets of the last two years. The newest 2 % are open, and half of those have no owner."""
    now, lines = datetime.now(UTC).replace(microsecond=0), []
    for number in range(count):
        received = now - timedelta(seconds=(count - number) * 730 * 86400 // max(count, 1000))
        topic = TOPICS[number % len(TOPICS)]
        ticket = {
            "requester": f"user{number % max(mailboxes, 1)}@example.org",
            "subject": f"A question about {topic}, number {number}",
            "text": f"Since yesterday I have a problem with {topic}. Could you have a look?\n" * 5,
            "receivedAt": received.isoformat(),
        }
        if number < count * 98 // 100:
            closed = (received + timedelta(hours=3)).isoformat()
            ticket |= {"owner": AGENT, "respondedAt": closed, "closedAt": closed}
        elif number % 2:
            ticket["owner"] = AGENT
        lines.append(json.dumps(ticket) + "\n")
    return "".join(lines)


@contextmanager
def desk(mailbox_count: int, ticket_count: int) -> Iterator[Console]:
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, Console(directory, nodes=NODES) as console:
        # A ready-made hash, because hashing 10,000 passwords takes minutes.
        hashed = subprocess.check_output(["openssl", "passwd", "-6", PASSWORD], text=True).strip()
        spec = {"passwordSecretRef": {"name": "people", "key": "hash"}}
        users = [mailbox(f"user{n}@example.org", displayName=f"User {n}", **spec) for n in range(mailbox_count)]
        if users:
            console.apply(passwords(hash=hashed), *users)
            session, last = console.login(ADMIN), max(user["spec"]["address"] for user in users)
            eventually(lambda: "Messages 0" in session.get(f"/mailboxes/{last}").visible, SETUP_TIMEOUT)
        command = [BIN / "quorumail", "--dev", console.dev.directory / "data", "ticket", "import", "-"]
        text = tickets(ticket_count, mailbox_count)
        subprocess.run(command, input=text, text=True, check=True, stdout=subprocess.DEVNULL, timeout=SETUP_TIMEOUT)
        yield console


@contextmanager
def page_reader(session: Session) -> Iterator[Callable[[str], Response]]:
    """Yields a function that requests a path. It keeps one connection: a TLS handshake would flatter the ratios."""
    cookies = "; ".join(f"{name}={value}" for name, value in session.cookies.items())
    server = urlsplit(session.url)
    connection = http.client.HTTPSConnection(server.hostname, server.port, timeout=120, context=no_verification())

    def read(path: str) -> Response:
        connection.request("GET", path, headers={"Cookie": cookies})
        response = connection.getresponse()
        return Response(response.status, path, response.headers, response.read())

    with closing(connection):
        yield read


def page_times(session: Session, mailbox_count: int, ticket_count: int) -> dict[str, float]:
    """The median time of each page in milliseconds."""
    last = f"/desk/?text=on&state=all&q=yesterday+{ticket_count}"
    eventually(lambda: f"#{ticket_count} " in session.get(last).visible, SETUP_TIMEOUT)
    times = {}
    with page_reader(session) as read:
        for page in PAGES:
            path, samples = page.format(middle=(ticket_count + 1) // 2, last=mailbox_count // 50 + 1), []
            for _ in range(REQUESTS):
                begun = time.perf_counter()
                response = read(path)
                samples.append((time.perf_counter() - begun) * 1000)
                if response.status != 200:
                    raise RuntimeError(f"{path} returned {response.status}: {response.visible}")
            times[page] = statistics.median(samples)
    return times


def memory(console: Console) -> dict[str, float]:
    """Current and peak resident memory of the process that serves the console, in MiB."""
    lines = Path(f"/proc/{console.dev.process.pid}/status").read_text().splitlines()
    fields = dict(line.split(":", 1) for line in lines)
    return {name: int(fields[key].split()[0]) / 1024 for name, key in [("resident", "VmRSS"), ("peak", "VmHWM")]}


def measure(mailbox_count: int, ticket_count: int) -> dict[str, dict[str, float]]:
    print(f"measuring with {mailbox_count:,} more mailboxes and {ticket_count:,} ticket(s) ...", flush=True)
    with desk(mailbox_count, ticket_count) as console:
        return {"ms": page_times(console.login(ADMIN),  mailbox_count, ticket_count), "mib": memory(console)}


def report(empty: dict[str, dict[str, float]], full: dict[str, dict[str, float]]) -> None:
    ratios = {page: full["ms"][page] / empty["ms"][page] for page in PAGES}
    print(f"\n{'page':48}{'empty, ms':>12}{'full, ms':>12}{'ratio':>8}")
    for page, ratio in ratios.items():
        mark = "  missed" if ratio > GOAL_RATIO else ""
        print(f"{page:48}{empty['ms'][page]:12.1f}{full['ms'][page]:12.1f}{ratio:8.1f}{mark}")
    worst = max(ratios, key=ratios.get)
    print(f"\nhighest ratio: {ratios[worst]:.1f} for {worst} (goal: at most {GOAL_RATIO})")
    print(
        f"memory: {full['mib']['resident']:.0f} MiB, peak {full['mib']['peak']:.0f} MiB; "
        f"{empty['mib']['resident']:.0f} MiB when empty (goal: under {GOAL_MIB} MiB)"
    )
    print("\n" + json.dumps({"mailboxes": MAILBOXES, "tickets": TICKETS, "empty": empty, "full": full}))


if __name__ == "__main__":
    # One ticket, so that the page of a ticket has a baseline.
    report(measure(0, 1), measure(MAILBOXES, TICKETS))
