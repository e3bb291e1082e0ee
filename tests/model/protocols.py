"""Adapts the clients of the other suites: a request succeeds, or raises `Denied` or `Unknown`."""

import contextlib
import http.client
import poplib
import re
import smtplib
import time
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import jmap
import mail
import managesieve
import portal
import wire
from checks import Violation

Json = Any
# Seconds. Longer than the product's own timeouts.
REQUEST_TIMEOUT = 90
# Seconds after which a lack of progress is a failure, even on an overloaded machine.
PROGRESS_TIMEOUT = 300
KEYWORDS = {"\\Seen": "$seen", "\\Flagged": "$flagged", "work": "work"}
TEMPORARY_JMAP_ERRORS = ("serverUnavailable", "serverPartialFail")


class Denied(Exception):
    """A permanent refusal: the request had no effect."""


class Unknown(Exception):
    """A temporary error or a lost connection: the request may have an effect, now or later."""


class Login(NamedTuple):
    node: dict[str, Any]
    address: str
    password: str


@contextlib.contextmanager
def classified() -> Iterator[None]:
    try:
        yield
    except wire.Refused as error:
        is_final = re.match(r"t\d+ ", str(error)) and not wire.may_have_happened(str(error))
        raise (Denied if is_final else Unknown)(str(error)) from error
    except smtplib.SMTPResponseException as error:
        raise (Denied if error.smtp_code >= 500 else Unknown)(str(error)) from error
    except poplib.error_proto as error:
        # poplib reports the server's replies as bytes, and a closed connection as text.
        is_final = isinstance(error.args[0], bytes) and b"[SYS/TEMP]" not in error.args[0]
        raise (Denied if is_final else Unknown)(str(error)) from error
    except (OSError, wire.Broken, http.client.HTTPException) as error:
        raise Unknown(repr(error)) from error
    except AssertionError as error:
        if "the connection was closed" not in str(error):
            raise
        raise Unknown(str(error)) from error


def outcome(request: Callable[[], object]) -> str:
    try:
        with classified():
            request()
    except Denied:
        return "refused"
    except Unknown:
        return "unknown"
    return "ok"


def persist[T](subject: str, request: Callable[[], T], timeout: float = PROGRESS_TIMEOUT) -> T:
    """Repeats a read or an idempotent request until its outcome is known."""
    deadline, pause = time.monotonic() + timeout, 0.05
    while True:
        is_last = time.monotonic() > deadline
        try:
            with classified():
                return request()
        except Unknown as error:
            if is_last:
                raise Violation(f"waited {timeout} s for {subject}: {error}") from error
        time.sleep(pause)
        pause = min(pause * 1.3, 1)


def wait_while(subject: str, obstacle: Callable[[], object], timeout: float = PROGRESS_TIMEOUT) -> None:
    def request() -> None:
        if found := obstacle():
            raise Unknown(found)

    persist(subject, request, timeout)


def succeeds(subject: str, request: Callable[[], object]) -> bool:
    try:
        persist(subject, request)
    except Denied:
        return False
    return True


def body(token: str) -> bytes:
    """Some bodies are large enough to be stored once for several recipients."""
    return f"This is {token}.\r\n".encode() * (300 if token.endswith("7") else 1 + int(token[-2:]))


def message(token: str, sender: str = "stranger@elsewhere.test") -> bytes:
    header = f"From: {sender}\r\nSubject: {token}\r\nMessage-ID: <{token}@model.test>\r\nX-Token: {token}\r\n\r\n"
    return header.encode() + body(token)


def token_of(content: bytes) -> str:
    found = re.search(rb"^X-Token: (\S+)", content.partition(b"\r\n\r\n")[0], re.MULTILINE)
    return found[1].decode() if found else ""


def imap(login: Login) -> contextlib.closing[wire.Imap]:
    return contextlib.closing(wire.Imap(login.node["imaps"], login.address, login.password, REQUEST_TIMEOUT))


def untagged(client: wire.Imap, command: str) -> str:
    return "\n".join(line for line, _ in client.command(command)[1])


@contextlib.contextmanager
def pop3(login: Login) -> Iterator[poplib.POP3]:
    client = poplib.POP3_SSL(*mail.split(login.node["pop3s"]), timeout=REQUEST_TIMEOUT, context=mail.no_verification())
    try:
        client.user(login.address)
        client.pass_(login.password)
        yield client
    finally:
        with contextlib.suppress(OSError):
            client.close()


def smtp(address: str) -> contextlib.closing[smtplib.SMTP]:
    return contextlib.closing(smtplib.SMTP(*mail.split(address), "client.model.test", REQUEST_TIMEOUT))


def positive(reply: tuple[int, bytes]) -> None:
    if reply[0] // 100 != 2:
        raise smtplib.SMTPResponseException(*reply)


@contextlib.contextmanager
def submission(login: Login) -> Iterator[smtplib.SMTP]:
    with smtp(login.node["submission"]) as client:
        client.starttls(context=mail.no_verification())
        positive(client.ehlo())
        positive(client.docmd("AUTH PLAIN", managesieve.plain(login.address, login.password)))
        yield client


def envelope(client: smtplib.SMTP, sender: str, recipients: list[str]) -> None:
    client.ehlo_or_helo_if_needed()
    positive(client.rset())
    positive(client.mail(sender))
    for recipient in recipients:
        positive(client.rcpt(recipient))


def transmit(client: smtplib.SMTP, token: str, sender: str, recipients: list[str]) -> None:
    envelope(client, sender, recipients)
    positive(client.data(message(token, sender)))


class Sieve(managesieve.Client):
    def ok(self, text: str, literal: str | None = None) -> list[str]:
        status, lines = self.command(text, literal)
        if not status.startswith("OK"):
            raise (Denied if status.startswith("NO") and "TRYLATER" not in status else Unknown)(status)
        return lines


@contextlib.contextmanager
def sieve(login: Login) -> Iterator[Sieve]:
    with Sieve(login.node["managesieve"]) as client:
        client.starttls().ok(f'AUTHENTICATE "PLAIN" "{managesieve.plain(login.address, login.password)}"')
        yield client


def require_status(status: int, *expected: int) -> None:
    if status not in expected:
        raise (Unknown if status in (408, 429, 503) else Denied)(f"HTTP {status}")


def browser(login: Login) -> contextlib.nullcontext[portal.Client]:
    client = portal.Client(f"https://{login.node['https']}")
    form = client.get(portal.LOGIN)
    require_status(form.status, 200)
    fields = {"csrf": form.field("csrf"), "address": login.address, "password": login.password}
    require_status(client.post(portal.LOGIN, fields, follow=False).status, 303)
    return contextlib.nullcontext(client)


def jmap_failure(error: Json) -> Exception:
    return (Unknown if error["type"] in TEMPORARY_JMAP_ERRORS else Denied)(error)


class Jmap(jmap.Client):
    """Works in the user's own account, or in that of the address `owner`."""

    def __init__(self, login: Login, owner: str | None = None) -> None:
        super().__init__(login.node["https"], login.address, login.password)
        # One connection for all requests: handshakes would take most of the test's time.
        self.persistent = self.connection()
        self.account = self.account_of(owner or login.address)
        if self.account is None:
            raise Denied(f"the JMAP session of {login.address} has no account {owner or login.address}")

    def http(self, method: str, path: str, body: bytes | None = None, headers: Json = None) -> jmap.Response:
        self.persistent.request(method, path, body, {"Authorization": self.authorization, **(headers or {})})
        reply = self.persistent.getresponse()
        response = jmap.Response(reply.status, reply.headers, reply.read())
        require_status(response.status, 200, 201)
        return response

    def call(self, name: str, /, **arguments: Json) -> Json:
        try:
            return super().call(name, **arguments)
        except jmap.MethodError as error:
            raise jmap_failure(error.args[0]) from error

    def change(self, name: str, /, **arguments: Json) -> Json:
        """As `call`, but a SetError raises too."""
        result = self.call(name, **arguments)
        for failures in ("notCreated", "notUpdated", "notDestroyed"):
            for error in (result.get(failures) or {}).values():
                raise jmap_failure(error)
        return result

    def folder_ids(self) -> dict[str, str]:
        return {folder["name"]: folder["id"] for folder in self.mailboxes().values()}

    def find(self, token: str) -> str:
        ids = self.call("Email/query", filter={"subject": token})["ids"]
        if len(ids) != 1:
            raise Denied(f"Email/query finds {token} {len(ids)} times")
        return ids[0]


class SessionKind(NamedTuple):
    open: Callable[[Login], contextlib.AbstractContextManager[Any]]
    # A request that needs a valid login.
    use: Callable[[Any, Login], object]


SESSIONS = {
    "IMAP": SessionKind(imap, lambda client, _: client.command("STATUS INBOX (MESSAGES)")),
    "POP3": SessionKind(pop3, lambda client, _: client.stat()),
    "ManageSieve": SessionKind(sieve, lambda client, _: client.ok("LISTSCRIPTS")),
    "SMTP": SessionKind(submission, lambda client, login: envelope(client, login.address, [])),
    "browser": SessionKind(
        browser, lambda client, _: require_status(client.get("/account/security", follow=False).status, 200)
    ),
}
