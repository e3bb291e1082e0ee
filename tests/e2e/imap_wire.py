"""An IMAP client that sends exactly the given bytes, for what imaplib cannot express."""

import re
import socket
import time
import urllib.request

import mail

PASSWORD = "a password"


def literal(data, prefix=b""):
    """A non-synchronizing literal; with the prefix `~`, a literal8."""
    return b"%s{%d+}\r\n%s" % (prefix, len(data), data)


def metric(node, name):
    """The value of a series of a node of `quorumail dev`; None if it has none."""
    with urllib.request.urlopen(f"http://{node['http']}/metrics", timeout=30) as response:
        found = re.search(rf"^{re.escape(name)} (\S+)$", response.read().decode(), re.MULTILINE)
    return found and float(found[1])


class Wire:
    """A logged-in session. Responses are text in Latin-1, with their literals in place."""

    def __init__(self, node, user):
        plain = socket.create_connection(mail.split(node["imaps"]), timeout=60)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = mail.no_verification().wrap_socket(plain)
        self.file = self.socket.makefile("rb")
        self.line()
        self.ok(f'LOGIN {user}@example.org "{PASSWORD}"')

    def send(self, *parts):
        self.socket.sendall(b"".join(part.encode() if isinstance(part, str) else part for part in parts))

    def line(self):
        response = last = self.file.readline()
        assert response, "the server closed the connection"
        while announced := re.search(rb"\{(\d+)\}\r\n$", last):
            response += self.file.read(int(announced[1]))
            response += (last := self.file.readline())
        return response[:-2].decode("latin-1")

    def until(self, pattern):
        """The responses up to and including the first that matches."""
        lines, end = [], time.monotonic() + 60
        while not lines or not re.search(pattern, lines[-1]):
            assert time.monotonic() < end, f"no {pattern} in {lines}"
            lines.append(self.line())
        return lines

    def finish(self):
        """The untagged responses, and the tagged one without its tag."""
        *untagged, tagged = self.until("^t ")
        return untagged, tagged[2:]

    def run(self, *parts):
        self.send("t ", *parts, "\r\n")
        return self.finish()

    def ok(self, *parts):
        untagged, status = self.run(*parts)
        assert status.startswith("OK"), status
        return untagged

    def status(self, *parts):
        return self.run(*parts)[1]

    def append(self, folder, body=b"Subject: x\r\n\r\nx\r\n", flags=""):
        self.ok(f"APPEND {folder} ({flags}) ", literal(body))

    def count(self, folder):
        return int(re.search(r"MESSAGES (\d+)", "".join(self.ok(f"STATUS {folder} (MESSAGES)")))[1])

    def bodies(self, folder, item="BODY.PEEK[]"):
        """Selects a folder and returns a section of each message."""
        self.ok(f"SELECT {folder}")
        lines = [line for line in self.ok(f"UID FETCH 1:* {item}") if " FETCH " in line[:20]]
        return [line.split("}\r\n", 1)[1][:-1].encode("latin-1") for line in lines]

    def idle(self):
        self.send("t IDLE\r\n")
        self.until(r"^\+")

    def close(self):
        self.file.close()
        self.socket.close()
