"""Thousands of IMAP clients that wait in IDLE over TLS, and reconnect to another node when theirs is gone."""

import asyncio
import ipaddress
import itertools
import random
import socket
import ssl
import threading
from collections import Counter
from collections.abc import Callable
from contextlib import closing
from typing import Self

from bench import PASSWORD
from workday_clients import CURVE

import mail

# A client gives up on an attempt after this many seconds.
TIMEOUT = 120
MAX_BACKOFF = 30
# Only the first connections are paced. After a failure, all clients return at once.
CONNECTING_AT_ONCE = 32
# With more, this one process would take longer for a handshake than a node waits, and never finish any.
HANDSHAKES_AT_ONCE = 1000
# Below a node's limit of connections from one address.
CLIENTS_PER_ADDRESS = 200
FIRST_SOURCE = ipaddress.IPv4Address("127.0.1.1")
# The outcomes of an attempt that did not reach IDLE. RFC 9051 7.1.5; RFC 5530 3.
DEFERRED, DROPPED, REFUSED = "told to wait", "dropped", "refused"


class Rejection(Exception):
    """A node's negative response."""


class Connection:
    """A non-blocking TLS socket. A stream of asyncio would take 256 KiB of buffer."""

    def __init__(self) -> None:
        self.socket, self.input = socket.socket(), b""
        self.socket.setblocking(False)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def close(self) -> None:
        self.socket.close()

    async def complete[T](self, operation: Callable[[], T]) -> T:
        """Repeats an operation until it has its input. The few bytes that a client writes never block."""
        loop, descriptor = asyncio.get_running_loop(), self.socket.fileno()
        while True:
            try:
                return operation()
            except ssl.SSLWantReadError:
                readable = asyncio.Event()
                loop.add_reader(descriptor, readable.set)
                try:
                    await readable.wait()
                finally:
                    loop.remove_reader(descriptor)

    async def line(self) -> bytes:
        while b"\n" not in self.input:
            if not (data := await self.complete(lambda: self.socket.recv(4096))):
                raise ConnectionResetError
            self.input += data
        line, _, self.input = self.input.partition(b"\n")
        if line.startswith((b"* BYE", b"a NO", b"a BAD")):
            raise Rejection(line)
        return line

    async def connect(self, source: str, server: str, tls: ssl.SSLContext) -> None:
        self.socket.bind((source, 0))
        await asyncio.get_running_loop().sock_connect(self.socket, mail.split(server))
        self.socket = tls.wrap_socket(self.socket, do_handshake_on_connect=False)
        await self.complete(self.socket.do_handshake)
        await self.line()

    async def start_idle(self, user: str) -> None:
        for command in (f'LOGIN {user} "{PASSWORD}"', "SELECT INBOX", "IDLE"):
            self.socket.sendall(f"a {command}\r\n".encode())
            while not (await self.line()).startswith((b"a OK", b"+")):
                pass


class IdleClients:
    """One client for each entry of `users`, all in one thread. Each attempt goes to the next of `servers`."""

    def __init__(self, users: list[str], servers: list[str]) -> None:
        self.users, self.servers = users, servers
        self.tls = mail.no_verification()
        self.tls.set_ecdh_curve(CURVE)
        # By server: the clients in IDLE.
        self.idle = Counter(dict.fromkeys(servers, 0))
        # By outcome: the attempts that failed.
        self.failures = Counter(dict.fromkeys([DEFERRED, DROPPED, REFUSED], 0))
        self.handshakes = asyncio.Semaphore(HANDSHAKES_AT_ONCE)
        self.stop = threading.Event()
        self.thread = threading.Thread(target=lambda: asyncio.run(self.run()))

    def __enter__(self) -> Self:
        self.thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop.set()
        self.thread.join()

    async def run(self) -> None:
        tasks = []
        for number, user in enumerate(self.users):
            while number - self.idle.total() >= CONNECTING_AT_ONCE and not self.stop.is_set():
                await asyncio.sleep(0.005)
            tasks.append(asyncio.create_task(self.client(number, user)))
        await asyncio.to_thread(self.stop.wait)

    async def client(self, number: int, user: str) -> None:
        source, backoff = str(FIRST_SOURCE + number // CLIENTS_PER_ADDRESS), 0
        for turn in itertools.count(number):
            server = self.servers[turn % len(self.servers)]
            with closing(Connection()) as connection:
                try:
                    async with asyncio.timeout(TIMEOUT):
                        async with self.handshakes:
                            await connection.connect(source, server, self.tls)
                        await connection.start_idle(user)
                except Rejection as rejection:
                    is_temporary = rejection.args[0].startswith((b"* BYE", b"a NO [UNAVAILABLE]"))
                    self.failures[DEFERRED if is_temporary else REFUSED] += 1
                except OSError:
                    self.failures[DROPPED] += 1
                else:
                    backoff = 0
                    await self.wait_in_idle(connection, server)
                    continue
            backoff = min(MAX_BACKOFF, 2 * backoff or 1)
            await asyncio.sleep(random.uniform(backoff / 2, backoff))

    async def wait_in_idle(self, connection: Connection, server: str) -> None:
        """Returns when the session has ended."""
        self.idle[server] += 1
        try:
            while True:
                await connection.line()
        except OSError, Rejection:
            self.idle[server] -= 1
