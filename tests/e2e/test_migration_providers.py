"""MailMigration from Google and Microsoft, against stand-ins."""

import base64
import json
import subprocess

import mail
from console import ALICE, PASSWORD, documents, eventually, mailbox, manifest, passwords
from directories import certify
from old_system import rows
from provider_imap import Provider, TokenEndpoint
from test_import_providers import MESSAGES
from test_legacy_route import cluster, running
from test_migration import here


def migrating(directory, provider, secrets, **login):
    server = {"host": "127.0.0.1", "port": provider.server_address[1], "security": "None"}
    resources = [cluster(), manifest("MailDomain", "d", {"domain": "example.org"}), passwords(**secrets)]
    resources += [mailbox(ALICE), manifest("MailMigration", "cloud", {"server": server, "interval": "1s"} | login)]
    return running(directory, {"all.yaml": documents(resources)})


def wait_for_phase(dev, phase):
    return eventually(lambda: (row := rows(dev).get("alice")) and row["phase"] == phase and row)


def test_a_google_service_account_follows_labels_and_stays_below_the_daily_limit(tmp_path):
    _, key = certify(tmp_path, "127.0.0.1")
    with Provider(MESSAGES) as gmail, TokenEndpoint(gmail) as tokens:
        file = json.dumps({"client_email": "mover@test", "private_key": key.read_text(), "token_uri": tokens.url})
        login = {"keySecretRef": {"name": "people", "key": "file"}}
        with migrating(tmp_path, gmail, {"file": file}, google=login) as dev, here(dev, ALICE) as imap:
            assert wait_for_phase(dev, "Synced")["copied"] == len(MESSAGES)
            gmail.messages = MESSAGES | {"new": []}
            eventually(lambda: not mail.tokens(imap) and mail.tokens(imap, "Archive")["new"] == 1)
            gmail.stated_size = 150_000_000
            gmail.messages = gmail.messages | {f"video{number}": ["\\Inbox"] for number in range(20)}
            assert "daily download limit" in wait_for_phase(dev, "Throttled")["error"]
            assert len(mail.tokens(imap)) == 13
    signed, signature = tokens.forms[0]["assertion"].rsplit(".", 1)
    expected = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", key], input=signed.encode())
    assert base64.urlsafe_b64decode(signature + "==") == expected
    claims = json.loads(base64.urlsafe_b64decode(signed.split(".")[1] + "=="))
    assert (claims["iss"], claims["sub"], claims["aud"]) == ("mover@test", ALICE, tokens.url)


def test_microsoft_client_credentials_renew_a_token_that_expires_during_a_pass(tmp_path):
    with Provider(MESSAGES) as exchange, TokenEndpoint(exchange) as tokens:
        exchange.before_body = lambda: setattr(exchange, "bearer", "second")
        login = {"tokenUrl": tokens.url, "clientId": "mover", "clientSecretRef": {"name": "people"}}
        with migrating(tmp_path, exchange, {}, microsoft=login) as dev:
            assert wait_for_phase(dev, "Synced")["copied"] == len(MESSAGES)
    scope = "https://outlook.office365.com/.default"
    form = {"grant_type": "client_credentials", "scope": scope, "client_id": "mover", "client_secret": PASSWORD}
    assert tokens.forms[0] == form
