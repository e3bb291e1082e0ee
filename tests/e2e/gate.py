"""A way to a server that a test can close in the middle of what passes through it."""

import contextlib
import socket
import threading

PIECE = 16 << 10


class Gate:
    """Listens at a host and passes everything on to a server there, in both directions."""

    def __init__(self, host, server):
        self.server = server
        self.changed = threading.Condition()
        # Bytes that may still pass; none: all. And whether something waits.
        self.left, self.waits = None, False
        with socket.create_server((host, 0)) as free:
            port = free.getsockname()[1]
        # Asked for by its number, it stays taken while nobody listens.
        self.listener = socket.create_server((host, port))
        self.address = f"{host}:{port}"
        self.listen()

    def listen(self):
        self.listener.listen(64)
        threading.Thread(target=self.accept, daemon=True).start()

    def refuse(self):
        """Whoever comes is refused, as where nobody listens, until `listen`. What passes through already goes on."""
        self.listener.shutdown(socket.SHUT_RDWR)

    def accept(self):
        while True:
            try:
                client, _ = self.listener.accept()
            except OSError:
                return
            host, port = self.server.rsplit(":", 1)
            try:
                server = socket.create_connection((host, int(port)), timeout=5)
            except OSError:
                client.close()
                continue
            server.settimeout(None)
            # Before anything is carried: whoever carries closes both when one ends.
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            for source, sink in [(client, server), (server, client)]:
                threading.Thread(target=self.carry, args=(source, sink), daemon=True).start()

    def carry(self, source, sink):
        try:
            while data := source.recv(PIECE):
                with self.changed:
                    while self.left is not None and self.left < len(data):
                        self.left, self.waits = 0, True
                        self.changed.notify_all()
                        self.changed.wait()
                    if self.left is not None:
                        self.left -= len(data)
                try:
                    sink.sendall(data)
                except OSError:
                    # A server may reply and close before it has read everything. The other direction still has
                    # to carry that reply, and closes both ends when it is done.
                    return
        except OSError:
            pass
        for end in (source, sink):
            with contextlib.suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)
            end.close()

    @contextlib.contextmanager
    def closing(self, after):
        """Lets so many bytes more pass, and then nothing before the end."""
        with self.changed:
            self.left, self.waits = after, False
        try:
            yield
        finally:
            self.open()

    def wait_closed(self, within=60):
        with self.changed:
            assert self.changed.wait_for(lambda: self.waits, timeout=within), "less passed through than was expected"

    def open(self):
        with self.changed:
            self.left = None
            self.changed.notify_all()

    def close(self):
        self.open()
        self.listener.close()
