"""A stand-in for the IMAP servers of Gmail and Exchange Online, written from their documentation."""

import base64
import http.server
import json
import socketserver
import threading
from urllib.parse import parse_qsl

# By name: the attribute, and the label of its messages.
FOLDERS = {
    "INBOX": ("", "\\Inbox"),
    "Big projects": ("", "Big projects"),
    "[Gmail]/Sent Mail": ("\\Sent", "\\Sent"),
    "[Gmail]/Starred": ("\\Flagged", "\\Starred"),
    "[Gmail]/All Mail": ("\\All", None),
}


def body(name):
    return f"X-Token: {name}\r\nSubject: {name}\r\n\r\nText\r\n"


class Provider(socketserver.ThreadingTCPServer):
    """`messages` has the labels of each message. `before_body` may return a refusal for a FETCH of bodies."""

    daemon_threads = True
    stated_size = None

    def __init__(self, messages):
        super().__init__(("127.0.0.1", 0), Session)
        self.messages, self.folders, self.bearer, self.before_body = messages, dict(FOLDERS), "first", lambda: None
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def names(self, quoted_folder):
        _, label = self.folders[quoted_folder.split('"')[1]]
        return [name for name, labels in self.messages.items() if label is None or label in labels]


class Session(socketserver.StreamRequestHandler):
    def send(self, line):
        self.wfile.write(f"{line}\r\n".encode())

    def handle(self):
        self.send("* OK ready")
        for line in self.rfile:
            tag, command, *arguments = line.decode().rstrip().split(" ", 2)
            self.send(f"{tag} {getattr(self, command.lower())(*arguments) or 'OK done'}")

    def capability(self):
        self.send("* CAPABILITY IMAP4rev1 AUTH=XOAUTH2 X-GM-EXT-1")

    def authenticate(self, _):
        self.send("+ ")
        self.bearer = base64.b64decode(self.rfile.readline()).decode().split("Bearer ")[1].strip("\x01")
        return None if self.bearer == self.server.bearer else "NO AUTHENTICATE failed."

    def list(self, _):
        for name, (attribute, _) in self.server.folders.items():
            self.send(f'* LIST ({attribute}) "/" "{name}"')

    def status(self, arguments):
        self.send(f"* STATUS {arguments.rsplit(' (')[0]} (MESSAGES {len(self.server.names(arguments))} UIDVALIDITY 1)")

    def lsub(self, _):
        return "OK no subscriptions"

    def examine(self, folder):
        self.selected = self.server.names(folder)
        self.send(f"* {len(self.selected)} EXISTS\r\n* OK [UIDVALIDITY 1]")

    def fetch(self, arguments):
        for name in self.selected:
            uid, size = list(self.server.messages).index(name) + 1, self.server.stated_size or len(body(name))
            items = f'UID {uid} FLAGS () INTERNALDATE "01-Jan-2026 00:00:00 +0000" RFC822.SIZE {size}'
            if "HEADER.FIELDS" in arguments:
                items += f' BODY[HEADER.FIELDS (SUBJECT)] "Subject: {name}"'
            if "X-GM-LABELS" in arguments:
                items += f" X-GM-LABELS ({' '.join(map(json.dumps, self.server.messages[name]))})"
            self.send(f"* {uid} FETCH ({items})")

    def uid(self, arguments):
        if "BODY.PEEK[]" not in arguments:
            return self.fetch(arguments)
        if refusal := self.server.before_body():
            return refusal
        if self.bearer != self.server.bearer:
            return "BAD Session invalidated - AccessTokenExpired"
        for uid in arguments.split()[1].split(","):
            text = body(list(self.server.messages)[int(uid) - 1])
            self.send(f"* {uid} FETCH (UID {uid} BODY[] {{{len(text)}}}\r\n{text})")
        return None


class TokenEndpoint(http.server.HTTPServer):
    """Issues the provider's current token, and keeps the forms that asked for it."""

    def __init__(self, provider):
        super().__init__(("127.0.0.1", 0), TokenRequest)
        self.provider, self.forms, self.url = provider, [], f"http://127.0.0.1:{self.server_port}/token"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    __exit__ = Provider.__exit__


class TokenRequest(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.forms.append(dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode())))
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"access_token": self.server.provider.bearer, "expires_in": 3599}).encode())
