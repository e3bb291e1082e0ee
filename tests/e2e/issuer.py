"""An OpenID Connect provider on loopback: oauth2-mock-server, through issuer.mjs."""

import http.client
import json
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

from console import TLS
from dev import ROOT

CLIENT_ID, CLIENT_SECRET, AUDIENCE = "quorumail", "client-secret-marker", "mail-programs"


class Issuer:
    """Has a self-signed certificate for `localhost`, which browsers take for another site than 127.0.0.1.

    With `address`, a loopback IP address and a port, it has that URL instead."""

    def __init__(self, directory, address=()):
        key, self.certificate = directory / "issuer.key", directory / "issuer.crt"
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
        name = f"IP:{address[0]}" if address else "DNS:localhost"
        command += f" -addext subjectAltName={name} -addext basicConstraints=critical,CA:FALSE"
        subprocess.run([*command.split(), "-keyout", key, "-out", self.certificate], check=True, capture_output=True)
        tools = subprocess.run([ROOT / "tests" / "node-tools.sh"], check=True, stdout=subprocess.PIPE, text=True)
        command = ["node", Path(__file__).with_suffix(".mjs"), tools.stdout.strip(), key, self.certificate]
        command += map(str, address)
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.url = json.loads(self.process.stdout.readline())
        self.tokens = []

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()

    def _ask(self, **request):
        print(json.dumps(request), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def set(self, **state):
        """Sets the `claims` of the next sign-ins, or whether it is `down`. Returns those, and the `authorization`
        header of the last token request."""
        return self._ask(set=state)

    def token(self, address, key="RS256", forged=False, **claims):
        """An access token, signed with the key of that algorithm."""
        claims = {"aud": AUDIENCE, "email": address} | claims
        self.tokens.append(self._ask(token={"key": key, "forged": forged, "claims": claims}))
        return self.tokens[-1]

    def confirm(self, authorization_url):
        """Confirms a sign-in as its user would. Returns the URL that the browser is sent back to."""
        assert authorization_url.startswith(f"{self.url}/authorize?"), authorization_url
        url = urlsplit(authorization_url)
        connection = http.client.HTTPSConnection("127.0.0.1", url.port, timeout=60, context=TLS)
        try:
            connection.request("GET", f"{url.path}?{url.query}&confirmed=1")
            return connection.getresponse().headers["Location"]
        finally:
            connection.close()

    def spec(self):
        """`spec.sso` of a MailCluster."""
        return {
            "issuer": self.url,
            "clientId": CLIENT_ID,
            "clientSecretRef": {"name": "sso", "key": "secret"},
            "caSecretRef": {"name": "sso"},
            "audiences": [AUDIENCE],
            "displayName": "Example ID",
        }

    def secret(self):
        """The Secret that it refers to."""
        values = {"secret": CLIENT_SECRET, "ca.crt": self.certificate.read_text()}
        return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "sso"}, "stringData": values}
