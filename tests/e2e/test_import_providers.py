"""Users and their mail from Google and Microsoft, against stand-ins."""

import json
import subprocess
import time

import pytest

import mail
from console import eventually
from dev import people
from provider_imap import PLACEHOLDER, Provider, body
from test_import import PASSWORD, command, here, imported, refused
from test_password_reset import cli

DOMAIN, NAMES = "providers.example", ["alice", "bob", "carol", "dave"]
ALICE, BOB, CAROL, DAVE = (f"{name}@{DOMAIN}" for name in NAMES)
MESSAGES = {
    "new": ["\\Inbox", "\\Important"],
    "filed": ["Big projects"],
    "sent": ["\\Sent"],
    "archived": [],
    "starred": ["\\Starred"],
    "hidden": ["Not shown in IMAP"],
}
WAYS = {"import": [], "sync": ["--sync"]}


@pytest.fixture(scope="module")
def dev(shared_cluster):
    names = [*NAMES, *(f"{case}-{way}" for case in ["exchange", "damaged", "takeout"] for way in WAYS)]
    with shared_cluster.join(DOMAIN, {"people.yaml": people(names, DOMAIN)}) as dev:
        eventually(lambda: dev.status()["formatLevel"] >= 4)
        yield dev


@pytest.fixture
def provider():
    with Provider(MESSAGES) as provider:
        yield provider


@pytest.fixture
def source(provider, tmp_path):
    (tmp_path / "token").write_text(provider.bearer)
    address = f"127.0.0.1:{provider.server_address[1]}"
    return ["--from-imap", address, "--security", "none", "--token-file", tmp_path / "token"]


def test_gmail_without_a_visible_label_arrives_in_archive(dev, provider, source):
    assert [imported(dev, ALICE, *source)["messages"] for _ in range(2)] == [len(MESSAGES), 0]
    with mail.login(dev.node(0)["imaps"], ALICE, PASSWORD) as imap:
        assert set(mail.tokens(imap, "Archive")) == {"archived", "starred", "hidden"}
    del provider.folders["[Gmail]/All Mail"]
    assert "Show in IMAP" in refused(dev, ALICE, *source)


def test_an_import_waits_as_long_as_a_throttling_server_suggests(dev, provider, source):
    requests = []

    def throttle():
        requests.append(time.monotonic())
        return "BAD Request is throttled. Suggested Backoff Time: 2000 milliseconds" if len(requests) == 1 else None

    provider.before_body = throttle
    assert imported(dev, BOB, *source)["messages"] == len(MESSAGES)
    assert requests[1] - requests[0] >= 2


def test_an_expired_token_is_read_again(dev, provider, source):
    def expire():
        provider.bearer = "second"
        source[-1].write_text(provider.bearer)

    provider.before_body = expire
    assert imported(dev, CAROL, *source)["messages"] == len(MESSAGES)


def test_refusals_are_quoted_and_the_daily_limit_ends_the_import_at_once(dev, provider, source):
    provider.before_body = lambda: "NO The item is corrupt"
    output = refused(dev, DAVE, *source)
    assert "The item is corrupt" in output and "reconnecting" not in output
    replies = [None, "NO [OVERQUOTA] Account exceeded command or bandwidth limits."]
    provider.before_body = lambda: replies.pop(0) if replies else None
    assert "bandwidth limits" in refused(dev, DAVE, *source)
    assert imported(dev, DAVE, *source)["messages"] == len(MESSAGES) - 1


def findings(dev, address, *words):
    """The names and reasons of the losses, and the names of the exclusions. Exactly a loss must fail the command."""
    done = subprocess.run(command(dev, address, *words), capture_output=True, text=True, timeout=120, check=False)
    found = json.loads(done.stdout)["inventory"]["findings"]
    losses = {finding["name"]: finding["reason"] for finding in found if finding["state"] == "missing"}
    assert done.returncode == (1 if losses else 0), done
    return losses, {finding["name"] for finding in found if finding["state"] == "excluded"}


def counts(dev, address):
    return {folder: len(messages) for folder, messages in here(dev, address).items()}


@pytest.mark.parametrize("way", WAYS)
def test_exchanges_placeholders_are_losses_until_retried_and_its_calendar_is_no_mail(dev, provider, source, way):
    address, not_mail = f"exchange-{way}@{DOMAIN}", {"Kalender", "Kalender/Geburtstage", "Kontakte", "Aufgaben"}
    provider.messages = {"good": ["\\Inbox"], "broken": ["\\Inbox"], "event": ["Kalender"], "minutes": ["Agenda"]}
    provider.be_exchange("Agenda", *not_mail)
    provider.served["broken"] = PLACEHOLDER
    losses, excluded = findings(dev, address, *source, *WAYS[way])
    [(name, reason)] = losses.items()
    assert name.startswith("UID 2") and "IMAP4 protocol failed" in reason and excluded == not_mail
    assert counts(dev, address) == {"INBOX": 1, "Agenda": 1}
    provider.served.clear()
    assert findings(dev, address, *source, *WAYS[way]) == ({}, not_mail)
    assert counts(dev, address) == {"INBOX": 2, "Agenda": 1}


@pytest.mark.parametrize("way", WAYS)
def test_omitted_and_truncated_messages_are_losses_and_delete_nothing(dev, provider, source, way):
    address = f"damaged-{way}@{DOMAIN}"
    provider.messages = {name: ["\\Inbox"] for name in ["good", "cut", "omitted"]}
    provider.be_exchange()
    provider.greeting = "ready"
    provider.served["cut"], provider.omitted = body("cut")[:-5], {"omitted"}
    losses, _ = findings(dev, address, *source, *WAYS[way])
    assert len(losses) == 2 and "truncated" in str(losses), losses
    assert counts(dev, address) == {"INBOX": 1}
    provider.served, provider.omitted = {}, {"good"}
    assert len(findings(dev, address, *source, *WAYS[way])[0]) == 1
    assert counts(dev, address) == {"INBOX": 3}
    provider.omitted = set()
    assert findings(dev, address, *source, *WAYS[way])[0] == {}


@pytest.mark.parametrize("first", WAYS)
def test_takeout_and_passes_store_each_message_once_in_either_order(dev, provider, source, tmp_path, first):
    address, labels = f"takeout-{first}@{DOMAIN}", {"new": "Inbox", "filed": "Big projects", "archived": "Archived"}
    provider.messages, provider.stated_size = {name: MESSAGES[name] for name in labels}, 5000
    separator = "From 1@xxx Thu Jan 01 00:00:00 +0000 2026\r\nX-GM-THRID: 1\r\n"
    mbox = "".join(f"{separator}X-Gmail-Labels: {label}\r\n{body(name)}\r\n" for name, label in labels.items())
    (tmp_path / "All.mbox").write_bytes(mbox.encode())
    steps = [["--from-mbox", tmp_path / "All.mbox"], [*source, "--sync"]]
    for words in steps if first == "import" else reversed(steps):
        imported(dev, address, *words)
        assert counts(dev, address) == {"INBOX": 1, "Big projects": 1, "Archive": 1}


def test_a_dry_run_notices_gmails_folder_size_limit(dev, provider, source):
    provider.messages = {f"message{number}": ["\\Inbox"] for number in range(1040)}
    assert imported(dev, ALICE, *source, "--dry-run")[0]["messages"] == 1040
    provider.folder_limit = 1000
    assert "folder size limit" in refused(dev, ALICE, *source, "--dry-run")


def test_a_list_of_users_becomes_mailboxes(dev, tmp_path):
    users = tmp_path / "users.csv"
    users.write_text(f'Email,Name,Aliases,Password\nj.o@{DOMAIN},No,jo@{DOMAIN},hunter2\nj-o@{DOMAIN},"A: #"')
    done = cli(dev, "mailbox", "from-csv", users)
    assert done.returncode == 0 and "hunter2" not in done.stdout + done.stderr, done
    dev.write("users.yaml", done.stdout)
    for address in [f"j.o@{DOMAIN}", f"j-o@{DOMAIN}", f"jo@{DOMAIN}"]:
        message = mail.message("a@elsewhere.test", address, "Welcome")
        mail.wait_for(lambda message=message: mail.send(dev.node(0)["smtp"], message) is None, what=address)
