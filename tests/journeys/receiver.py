"""An SMTP server on loopback that replies to each recipient as a test tells it to."""

from __future__ import annotations

import socketserver
from collections import Counter

ACCEPTED = "250 2.0.0 OK"


class Receiver(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, replies: dict[str, str]) -> None:
        super().__init__(("127.0.0.1", 0), Session)
        # By recipient, the reply to RCPT. Others are accepted.
        self.replies = replies
        # By recipient, the number of RCPT commands.
        self.attempts: Counter[str] = Counter()
        # The recipients and the content of each accepted message.
        self.messages: list[tuple[list[str], bytes]] = []


class Session(socketserver.StreamRequestHandler):
    server: Receiver

    def handle(self) -> None:
        recipients: list[str] = []
        self.reply("220 receiver.example")
        for line in self.rfile:
            verb, reply = line[:4].upper(), ACCEPTED
            if verb == b"MAIL":
                recipients = []
            elif verb == b"RCPT":
                recipient = line.decode().partition("<")[2].partition(">")[0]
                reply = self.server.replies.get(recipient, ACCEPTED)
                self.server.attempts[recipient] += 1
                if reply == ACCEPTED:
                    recipients.append(recipient)
            elif verb == b"DATA":
                self.reply("354 Go ahead")
                self.receive(recipients)
            elif verb == b"QUIT":
                self.reply("221 2.0.0 Bye")
                return
            self.reply(reply)

    def receive(self, recipients: list[str]) -> None:
        lines = []
        for line in self.rfile:
            if line == b".\r\n":
                self.server.messages.append((recipients, b"".join(lines)))
                return
            # RFC 5321 4.5.2
            lines.append(line.removeprefix(b"."))

    def reply(self, text: str) -> None:
        self.wfile.write(f"{text}\r\n".encode())
