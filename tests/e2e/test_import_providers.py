"""Users and their mail from Google and Microsoft, against stand-ins."""

import time

import pytest

import mail
from dev import Dev, people
from provider_imap import Provider
from test_import import ALICE, BOB, CAROL, DAVE, NAMES, PASSWORD, imported, refused
from test_password_reset import cli

MESSAGES = {
    "new": ["\\Inbox", "\\Important"],
    "filed": ["Big projects"],
    "sent": ["\\Sent"],
    "archived": [],
    "starred": ["\\Starred"],
    "hidden": ["Not shown in IMAP"],
}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    with Dev(tmp_path_factory.mktemp("providers"), {"people.yaml": people(NAMES[:4])}, nodes=1) as dev:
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
    assert "The item is corrupt" in refused(dev, DAVE, *source)
    replies = [None, "NO [OVERQUOTA] Account exceeded command or bandwidth limits."]
    provider.before_body = lambda: replies.pop(0) if replies else None
    assert "bandwidth limits" in refused(dev, DAVE, *source)
    assert imported(dev, DAVE, *source)["messages"] == len(MESSAGES) - 1


def test_a_list_of_users_becomes_mailboxes(dev, tmp_path):
    users = tmp_path / "users.csv"
    users.write_text("Email,Name,Aliases,Password\nj.o@example.org,No,jo@example.org,hunter2\nj-o@example.org,\"A: #\"")
    done = cli(dev, "mailbox", "from-csv", users)
    assert done.returncode == 0 and "hunter2" not in done.stdout + done.stderr, done
    dev.write("users.yaml", done.stdout)
    for address in ["j.o@example.org", "j-o@example.org", "jo@example.org"]:
        message = mail.message("a@elsewhere.test", address, "Welcome")
        mail.wait_for(lambda message=message: mail.send(dev.node(0)["smtp"], message) is None, what=address)
