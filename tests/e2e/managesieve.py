"""A small ManageSieve client (RFC 5804)."""

import base64
import re
import socket

import mail


class Client:
    """One connection. `capabilities` holds the latest list that the server has sent unasked."""

    def __init__(self, address, source=None, preamble=b""):
        self.socket = socket.create_connection(mail.split(address), 30, source and (source, 0))
        self.socket.sendall(preamble)
        self.file = self.socket.makefile("rb")
        self.read_capabilities()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def line(self):
        """The next line without its CRLF, with each literal's content in place of the literal."""
        line = self.file.readline()
        assert line.endswith(b"\r\n"), f"the connection was closed after {line!r}"
        if literal := re.search(rb"\{(\d+)\}\r\n$", line):
            return (line[: literal.start()] + self.file.read(int(literal[1]))).decode() + self.line()
        return line[:-2].decode()

    def response(self):
        """The final line of a response, and the lines before it."""
        lines = []
        while not re.match(r"(OK|NO|BYE)\b", line := self.line()):
            lines.append(line)
        return line, lines

    def read_capabilities(self):
        self.greeting, lines = self.response()
        self.capabilities = {
            name: value for name, value, *_ in (re.findall(r'"([^"]*)"', line) + [None] for line in lines)
        }

    def command(self, text, literal=None):
        """Sends a command, with `literal` as its last argument."""
        request = text.encode()
        if literal is not None:
            literal = literal if isinstance(literal, bytes) else literal.encode()
            request += b" {%d+}\r\n%s" % (len(literal), literal)
        self.socket.sendall(request + b"\r\n")
        return self.response()

    def ok(self, text, literal=None):
        """The lines of a response that must be positive."""
        status, lines = self.command(text, literal)
        assert status.startswith("OK"), (text, status)
        return lines

    def starttls(self, pipelined=""):
        self.ok("STARTTLS" + pipelined)
        self.file.close()
        self.socket = mail.no_verification().wrap_socket(self.socket)
        self.file = self.socket.makefile("rb")
        self.read_capabilities()
        return self


def plain(user, password):
    return base64.b64encode(f"\0{user}\0{password}".encode()).decode()


def login(address, user, password, **connection):
    client = Client(address, **connection).starttls()
    client.ok(f'AUTHENTICATE "PLAIN" "{plain(user, password)}"')
    return client
