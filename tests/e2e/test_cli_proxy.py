"""HTTPS_PROXY and NO_PROXY for `quorumail`, with a mock proxy and a mock API server that forwards to a real node."""

import base64
import contextlib
import hashlib
import http.server
import json
import os
import socket
import ssl
import subprocess
import threading

import pytest

import mail
from dev import BIN, people

# Connections to it stay on this machine, but unlike 127.0.0.1 it is not exempt from the proxy.
DOMAIN = "proxy.example"
API_HOST = "0.0.0.0"
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"


def pump(read, write):
    with contextlib.suppress(OSError):
        while data := read():
            write(data)


def relay(upstream, read, write):
    """Copies both ways between a socket and a client, until the client is done."""
    threading.Thread(target=pump, args=(lambda: upstream.recv(16384), write), daemon=True).start()
    pump(read, upstream.sendall)


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass


class Proxy(Handler):
    def do_CONNECT(self):
        self.server.requests.append((self.path, self.headers["Proxy-Authorization"]))
        with socket.create_connection(self.server.target) as upstream:
            self.server.upstreams.append(upstream.getsockname())
            self.send_response(200)
            self.end_headers()
            relay(upstream, lambda: self.rfile.read1(16384), self.wfile.write)
        self.close_connection = True


class Api(Handler):
    def do_GET(self):
        path = self.path.split("?")[0]
        if path.endswith("/portforward"):
            return self.forward()
        body = json.dumps(self.server.objects[path.rsplit("/", 1)[1]]).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def forward(self):
        """Port forwarding over a WebSocket: the first byte of a message is its channel, 0 for data, 1 for errors."""
        self.server.requests.append(self.client_address)
        accept = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()
        self.send_response(101)
        self.send_header("Connection", "Upgrade")
        self.send_header("Upgrade", "websocket")
        self.send_header("Sec-WebSocket-Accept", base64.b64encode(accept).decode())
        self.send_header("Sec-WebSocket-Protocol", "v4.channel.k8s.io")
        self.end_headers()
        for channel in (b"\0", b"\1"):
            self.send_frame(channel + (9443).to_bytes(2, "little"))
        with socket.create_connection(self.server.target) as upstream:
            relay(upstream, lambda: self.read_frame()[1:], lambda data: self.send_frame(b"\0" + data))
        self.close_connection = True

    def send_frame(self, payload):
        length = bytes([len(payload)]) if len(payload) < 126 else b"\x7e" + len(payload).to_bytes(2)
        self.wfile.write(b"\x82" + length + payload)

    def read_frame(self):
        head = self.rfile.read(2)
        if head[:1] != b"\x82":
            return b""
        length = head[1] & 127
        if length >= 126:
            length = int.from_bytes(self.rfile.read(2 if length == 126 else 8))
        mask = self.rfile.read(4)
        return bytes(byte ^ mask[i % 4] for i, byte in enumerate(self.rfile.read(length)))


@contextlib.contextmanager
def serve(handler, target, tls=None):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        server.target, server.requests, server.upstreams = target, [], []
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture(scope="module")
def api(shared_cluster):
    with shared_cluster.join(DOMAIN, {"people.yaml": people(["alice"], DOMAIN)}) as dev:
        pki = dev.directory / "data" / "pki"
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(pki / "public/tls.crt", pki / "public/tls.key")
        files = {file.name: base64.b64encode(file.read_bytes()).decode() for file in (pki / "operator").iterdir()}
        with serve(Api, mail.split(dev.node(0)["admin"]), tls) as server:
            server.objects = {"mail-operator-tls": {"metadata": {}, "data": files},
                              "pods": {"metadata": {}, "items": [{"metadata": {"name": "mail-0"}}]}}
            yield server


@pytest.fixture
def proxy(api):
    with serve(Proxy, api.server_address) as server:
        server.host = f"127.0.0.1:{server.server_port}"
        yield server


def list_mailboxes(api, directory, variables, host=API_HOST, **cluster):
    cluster |= {"server": f"https://{host}:{api.server_port}", "insecure-skip-tls-verify": True}
    config = {"current-context": "test", "contexts": [{"name": "test", "context": {"cluster": "test"}}],
              "clusters": [{"name": "test", "cluster": cluster}]}
    (directory / "kubeconfig").write_text(json.dumps(config))
    environment = {name: value for name, value in os.environ.items() if not name.upper().endswith("_PROXY")}
    environment |= {"KUBECONFIG": str(directory / "kubeconfig"), **variables}
    command = [BIN / "quorumail", "--cluster", "mail", "mailbox", "usage"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)


@pytest.mark.parametrize(("variables", "host", "is_proxied"), [
    ({"HTTPS_PROXY": "http://{}"}, API_HOST, True),
    ({"https_proxy": "{}"}, API_HOST, True),
    ({"HTTPS_PROXY": "http://{}", "NO_PROXY": "localhost,127.0.0.1"}, API_HOST, True),
    ({"HTTPS_PROXY": "http://{}", "NO_PROXY": f"localhost,{API_HOST}"}, API_HOST, False),
    ({"HTTPS_PROXY": "http://{}", "no_proxy": "*"}, API_HOST, False),
    ({"HTTPS_PROXY": "http://{}"}, "127.0.0.1", False),
])
def test_the_environment_chooses_the_proxy(api, proxy, tmp_path, variables, host, is_proxied):
    done = list_mailboxes(api, tmp_path, {name: value.format(proxy.host) for name, value in variables.items()}, host)
    assert f"alice@{DOMAIN}" in done.stdout, done.stderr
    assert bool(proxy.requests) == is_proxied


def test_the_kubeconfigs_proxy_wins_and_carries_port_forwarding(api, proxy, tmp_path):
    api.requests.clear()
    done = list_mailboxes(api, tmp_path, {"NO_PROXY": "*"}, **{"proxy-url": f"http://user:secret@{proxy.host}"})
    assert f"alice@{DOMAIN}" in done.stdout, done.stderr
    assert set(proxy.requests) == {(f"{API_HOST}:{api.server_port}", "Basic dXNlcjpzZWNyZXQ=")}
    assert api.requests and all(client in proxy.upstreams for client in api.requests)


def test_an_invalid_no_proxy_is_named(api, proxy, tmp_path):
    done = list_mailboxes(api, tmp_path, {"HTTPS_PROXY": f"http://{proxy.host}", "NO_PROXY": "localhost,"})
    assert done.returncode == 1 and "NO_PROXY is invalid" in done.stderr, done.stderr
