"""The console's pages that `large.py` times, the tickets that fill them, and a client that requests them."""

import http.client
import json
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import UTC, datetime, timedelta
from urllib.parse import urlsplit

from console import AGENT, ALICE, Response, Session
from mail import no_verification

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
