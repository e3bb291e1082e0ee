"""A small JMAP client (RFC 8620) for tests."""

import base64
import http.client
import json
import urllib.parse
from dataclasses import dataclass

from mail import no_verification, split, wait_for

CORE = "urn:ietf:params:jmap:core"
MAIL = "urn:ietf:params:jmap:mail"
SUBMISSION = "urn:ietf:params:jmap:submission"
VACATION = "urn:ietf:params:jmap:vacationresponse"
QUOTA = "urn:ietf:params:jmap:quota"
VAPID = "urn:ietf:params:jmap:webpush-vapid"
WEBMAIL = "https://quorumail.io/jmap/webmail"
ALL = [CORE, MAIL, SUBMISSION, VACATION, QUOTA, WEBMAIL]


class MethodError(AssertionError):
    """A method-level error; `type` is its name."""

    def __init__(self, error):
        super().__init__(error)
        self.type = error["type"]


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    def json(self):
        return json.loads(self.body)


def connect(dev, user, password="a password", node=0):  # noqa: S107
    """A client for one node, once that node serves JMAP to this user."""
    client = Client(dev.node(node)["https"], user, password)
    wait_for(lambda: client.http("GET", "/.well-known/jmap").status != 503, within=60, what="JMAP")
    client.refresh()
    return client


def reference(call, name, path):
    """A result reference to the call at this position of a request."""
    return {"resultOf": str(call), "name": name, "path": path}


class Client:
    """Uses Basic authentication. After `refresh()`, `session` is the session object and `account` the user's own."""

    def __init__(self, address, user, password):
        self.address = address
        self.authorization = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        self.session = self.account = None

    def connection(self):
        return http.client.HTTPSConnection(*split(self.address), context=no_verification(), timeout=90)

    def http(self, method, path, body=None, headers=None):
        connection = self.connection()
        try:
            connection.request(method, path, body, {"Authorization": self.authorization, **(headers or {})})
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())
        finally:
            connection.close()

    def refresh(self):
        response = self.http("GET", "/.well-known/jmap")
        assert response.status == 200, response
        self.session = response.json()
        self.account = self.session["primaryAccounts"][MAIL]
        return self.session

    def account_of(self, address):
        """The id of the account with this name, which may be shared; None if there is none."""
        return next((key for key, account in self.refresh()["accounts"].items() if account["name"] == address), None)

    def post(self, request):
        """Sends a Request object as it is."""
        return self.http("POST", "/jmap/api", json.dumps(request).encode(), {"Content-Type": "application/json"})

    def request(self, *calls, using=ALL):
        """Sends (name, arguments) pairs, by default for the own account. Returns (name, arguments) of all responses."""
        calls = [[name, {"accountId": self.account, **arguments}, str(i)] for i, (name, arguments) in enumerate(calls)]
        response = self.post({"using": using, "methodCalls": calls})
        assert response.status == 200, response
        return [(name, arguments) for name, arguments, _ in response.json()["methodResponses"]]

    def call(self, name, /, **arguments):
        """The response of one method. Raises MethodError."""
        answered, result = self.request((name, arguments))[0]
        if answered == "error":
            raise MethodError(result)
        return result

    def error(self, name, /, **arguments):
        """The type of the error that a method must fail with."""
        answered, result = self.request((name, arguments))[0]
        assert answered == "error", result
        return result["type"]

    def mailboxes(self, account=None):
        """The Mailbox objects by role, or by name if they have none."""
        found = self.call("Mailbox/get", accountId=account or self.account)["list"]
        return {mailbox["role"] or mailbox["name"]: mailbox for mailbox in found}

    def upload(self, content, media_type="application/octet-stream", account=None):
        """Returns the blob id."""
        response = self.http("POST", f"/jmap/upload/{account or self.account}", content, {"Content-Type": media_type})
        assert response.status == 201, response
        return response.json()["blobId"]

    def download(self, blob, name="blob", media_type="application/octet-stream", account=None):
        """Returns the Response."""
        name, media_type = (urllib.parse.quote(text, safe="") for text in (name, media_type))
        return self.http("GET", f"/jmap/download/{account or self.account}/{blob}/{name}?type={media_type}")

    def events(self, types="*", closeafter="no", ping=0, last_id=None):
        """Opens a push stream."""
        connection = self.connection()
        headers = {"Authorization": self.authorization, **({"Last-Event-ID": last_id} if last_id else {})}
        connection.request("GET", f"/jmap/events?types={types}&closeafter={closeafter}&ping={ping}", headers=headers)
        return Events(connection)


class Events:
    """An open EventSource, as a context manager. `last_id` is the id of the latest event."""

    def __init__(self, connection):
        self.connection = connection
        self.response = connection.getresponse()
        assert self.response.status == 200, (self.response.status, self.response.read())
        self.last_id = None

    def next(self):
        """The name and data of the next event; None at the end of the stream."""
        fields = {}
        while line := self.response.readline():
            name, _, value = line.decode().rstrip("\n").partition(":")
            if name:
                fields[name] = value.strip()
            elif line == b"\n" and "data" in fields:
                self.last_id = fields.get("id", self.last_id)
                return fields["event"], json.loads(fields["data"])
        return None

    def until(self, account, kind, state):
        """Reads events until one reports this state."""
        while event := self.next():
            if event[0] == "state" and event[1]["changed"].get(account, {}).get(kind) == state:
                return
        raise AssertionError(f"the stream ended before {kind} reached {state}")

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.response.close()
        self.connection.close()
