"""Single sign-on against a real Keycloak on loopback."""

import html
import json
import os
import re
import signal
import subprocess
from http.client import HTTPConnection
from urllib.parse import urlencode, urlsplit

import pytest

import mail
import portal
from console import ALICE, documents, eventually, mailbox, manifest, passwords
from dev import ROOT, Dev
from imap_wire import metric
from test_password_reset import cli
from test_remote import free_port
from test_sign_in import SECURITY
from test_sso import imap_login

AUDIENCE = {"included.client.audience": "mail", "access.token.claim": "true"}
CLIENT = {
    "clientId": "mail",
    "publicClient": True,
    "redirectUris": ["*"],
    "directAccessGrantsEnabled": True,
    "protocolMappers": [
        {"name": "aud", "protocol": "openid-connect", "protocolMapper": "oidc-audience-mapper", "config": AUDIENCE}
    ],
}
PROFILE = {"email": ALICE, "firstName": "A", "lastName": "B", "enabled": True}
USERS = [
    PROFILE | {"username": name, "emailVerified": verified, "credentials": [{"type": "password", "value": name}]}
    for name, verified in [("first", True), ("successor", True), ("unverified", False)]
]
REALM = {"realm": "staff", "enabled": True, "duplicateEmailsAllowed": True, "loginWithEmailAllowed": False}


def request(url, form=None, cookies=""):
    connection = HTTPConnection(urlsplit(url).netloc, timeout=120)
    headers = {"Content-Type": "application/x-www-form-urlencoded", "Cookie": cookies}
    connection.request("POST" if form else "GET", "/" + url.split("/", 3)[3], form and urlencode(form), headers)
    return connection.getresponse()


@pytest.fixture
def keycloak(tmp_path):
    """The URL of its realm."""
    archive = subprocess.check_output([ROOT / "tests/keycloak.sh"], text=True).strip()
    home, port = tmp_path / "keycloak", free_port()
    (home / "data/import").mkdir(parents=True)
    subprocess.run(["tar", "-xf", archive, "--strip-components=1", "-C", home], check=True)
    (home / "data/import/staff-realm.json").write_text(json.dumps(REALM | {"clients": [CLIENT], "users": USERS}))
    command = [home / "bin/kc.sh", "start-dev", "--import-realm", "--http-host=127.0.0.1", f"--http-port={port}"]
    environment = os.environ | {"JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1"}
    url = f"http://127.0.0.1:{port}/realms/staff"
    with subprocess.Popen(command, env=environment, start_new_session=True) as process:
        try:
            mail.wait_for(lambda: process.poll() or request(url).status == 200, within=600, every=1, what="Keycloak")
            yield url
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def token(issuer, name):
    form = {"grant_type": "password", "client_id": "mail", "username": name, "password": name}
    return json.load(request(f"{issuer}/protocol/openid-connect/token", form))["access_token"]


def sign_in(client, name):
    page = request(client.get("/account/sso?fresh=1", follow=False).headers["Location"])
    cookies = "; ".join(line.split(";")[0] for line in page.headers.get_all("Set-Cookie"))
    action = html.unescape(re.search(r'action="([^"]+)"', page.read().decode())[1])
    back = request(action, {"username": name, "password": name}, cookies).headers["Location"]
    return client.get(back, follow=False).status


@pytest.mark.long
def test_a_mailbox_opens_only_for_the_user_of_keycloak_that_it_is_bound_to(keycloak, tmp_path):
    spec = {"nodes": 1, "partitions": 2, "sso": {"issuer": keycloak, "clientId": "mail"}}
    domain = manifest("MailDomain", "example-org", {"domain": "example.org", "dkim": {"algorithms": []}})
    resources = [manifest("MailCluster", "mail", spec), domain, passwords(), mailbox(ALICE)]
    tokens = {user["username"]: token(keycloak, user["username"]) for user in USERS}
    with Dev(tmp_path / "dev", {"all.yaml": documents(resources)}, nodes=1) as dev:
        eventually(lambda: metric(dev.node(0), "quorumail_format_level") >= 4)
        client = portal.Client(portal.url(dev))
        assert [sign_in(client, name) for name in ["unverified", "first", "successor"]] == [403, 303, 403]
        assert client.post(f"{SECURITY}/app-password", {"name": "Phone"}).status == 200
        assert [name for name in tokens if imap_login(dev, ALICE, tokens[name]) == "OK"] == ["first"]
        assert cli(dev, "mailbox", "reset", ALICE).returncode == 0
        assert [sign_in(client, name) for name in ["successor", "first"]] == [303, 403]
