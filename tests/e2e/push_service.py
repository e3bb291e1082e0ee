"""A stand-in for a push service and for a list's unsubscribe page, with the receiver's side of RFC 8291 and 8292."""

import base64
import http.server
import json
import os
import ssl
import subprocess
import threading
from collections import defaultdict

from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.hkdf import HKDF


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def point(octets):
    return ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), octets)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body, statuses = self.rfile.read(int(self.headers["Content-Length"])), self.server.statuses[self.path]
        self.send_response(statuses.pop(0) if statuses else 201)
        self.send_header("Location", "/redirected")
        self.send_header("Content-Length", "0")
        self.end_headers()
        self.server.requests[self.path].append((self.headers, body))


class PushService(http.server.ThreadingHTTPServer):
    """By path, it records `requests` and answers with the next of `statuses`. Start the nodes `by` its `launcher`."""

    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), Handler)
        self.pem = directory / "push.pem"
        options = "-newkey rsa:2048 -nodes -subj /CN=push -addext basicConstraints=CA:FALSE"
        subprocess.run(["openssl", "req", "-x509", *options.split(), "-addext", "subjectAltName=IP:127.0.0.1",
                        "-keyout", self.pem, "-out", self.pem], check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.pem)
        self.socket = context.wrap_socket(self.socket, server_side=True)
        self.url = f"https://127.0.0.1:{self.server_port}"
        self.launcher = ["env", f"SSL_CERT_FILE={self.pem}", f"QUORUMAIL_TEST_HTTPS_PORT={self.server_port}"]
        self.requests, self.statuses = defaultdict(list), defaultdict(list)
        self.key, self.secret = ec.generate_private_key(ec.SECP256R1()), os.urandom(16)
        form = serialization.Encoding.X962, serialization.PublicFormat.UncompressedPoint
        self.public = self.key.public_key().public_bytes(*form)
        keys = {"p256dh": self.public, "auth": self.secret}
        self.keys = {name: base64.urlsafe_b64encode(value).decode() for name, value in keys.items()}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def pushed(self, path, client):
        """The messages so far, which must be signed with the key in the client's session."""
        key = client.session["capabilities"]["urn:ietf:params:jmap:webpush-vapid"]["applicationServerKey"]
        return [self._open(headers, body, key) for headers, body in self.requests[path]]

    def _open(self, headers, body, key):
        token, signature = headers["Authorization"].removeprefix("vapid t=").removesuffix(f", k={key}").rsplit(".", 1)
        numbers = divmod(int.from_bytes(decode(signature)), 1 << 256)
        point(decode(key)).verify(utils.encode_dss_signature(*numbers), token.encode(), ec.ECDSA(hashes.SHA256()))
        assert json.loads(decode(token.split(".")[1]))["aud"] == self.url and int(headers["TTL"]) > 0
        salt, sender = body[:16], body[21:86]
        shared = self.key.exchange(ec.ECDH(), point(sender))
        secret = HKDF(hashes.SHA256(), 32, self.secret, b"WebPush: info\0" + self.public + sender).derive(shared)
        key, nonce = (HKDF(hashes.SHA256(), size, salt, f"Content-Encoding: {name}\0".encode()).derive(secret)
                      for size, name in [(16, headers["Content-Encoding"]), (12, "nonce")])
        return json.loads(AESGCM(key).decrypt(nonce, body[86:], None)[:-1])
