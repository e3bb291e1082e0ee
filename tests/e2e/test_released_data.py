"""Today's programs open the data directory and the backup repository that the released version wrote."""

import contextlib
import shutil
import subprocess
import urllib.request

import pytest
import yaml

import mail
import release
import released_data as sample
from dev import BIN, Dev
from released_data import PASSWORD, ask
from test_domain_auth import verify_all
from test_remote import sink


@pytest.fixture
def relay():
    handler, controller = sink()
    yield handler.messages, controller.port
    controller.stop()


@contextlib.contextmanager
def mailnode(dev):
    """Runs the node of a stopped `quorumail dev` alone, so that no resources are applied to its accounts."""
    directory = dev.directory / "data" / "node-0"
    with open(directory / "mailnode.log", "ab") as log:
        process = subprocess.Popen([BIN / "mailnode", "--config", directory / "mailnode.yaml"], stdout=log, stderr=log)

    def is_ready():
        if process.poll() is not None:
            pytest.fail(f"the mailnode exited:\n{(directory / 'mailnode.log').read_text()[-4000:]}")
        with urllib.request.urlopen(f"http://{dev.node(0)['http']}/readyz", timeout=10):
            return True

    try:
        mail.wait_for(is_ready, within=90, what="a ready mailnode")
        yield
    finally:
        process.kill()
        process.wait()


@pytest.fixture
def empty(tmp_path, relay):
    """A stopped cluster of one node without accounts, with fresh certificates and free ports."""
    with Dev(tmp_path / "dev", {"cluster.yaml": sample.cluster(relay[1])}, nodes=None) as dev:
        pass
    return dev


@pytest.fixture
def place(tmp_path):
    place = sample.repository(tmp_path / "backups")
    sample.unpack("repository", place.directory)
    return place


def install_sample(dev):
    node = dev.directory / "data" / "node-0"
    shutil.rmtree(node / "data")
    sample.unpack("data", node)
    config = yaml.safe_load((node / "mailnode.yaml").read_text())
    config["cluster"] = yaml.safe_load((node / "data" / "identity.yaml").read_text())["cluster"]
    # A higher generation replaces the addresses in the sample. Its deleted mail must not expire.
    config.update(generation=config["generation"] + 1, deletedMail={"keep": f"{100 * 365 * 24}h"})
    (node / "mailnode.yaml").write_text(yaml.safe_dump(config))
    return node / "data"


def wait_for_raised_level(dev):
    mail.wait_for(lambda: dev.status()["formatLevel"] > release.LEVEL, every=0.5, what="a raised format level")


def check_accounts_and_queue(dev, relayed):
    """Routing, suspension, the queued message and the DKIM keys are those of the sample."""
    sample.check_routing(dev)
    assert not mail.opens(dev.node(0)["imaps"], "dora@example.org", PASSWORD)
    [entry] = ask(dev, "queue", "list", "--class", "held")
    ask(dev, "queue", "release", entry["id"])
    mail.wait_for(lambda: relayed, what="the queued message at the relay")
    assert relayed[0].rcpt_tos == [sample.FRIEND] and b"X-Token: queued" in relayed[0].content
    message = mail.message("alice@example.org", sample.FRIEND, "signed")
    mail.submit(dev.node(0)["submission"], "alice@example.org", PASSWORD, message)
    mail.wait_for(lambda: len(relayed) == 2, what="a new message at the relay")
    assert verify_all(relayed[1].content, sample.expected()["dkim"]) == [True, True]


@pytest.mark.parametrize("index", ["kept", "rebuilt from the journal"])
def test_a_data_directory_of_the_release_opens_whole(empty, relay, index):
    data = install_sample(empty)
    if index != "kept":
        shutil.rmtree(data / "index")
    with mailnode(empty):
        wait_for_raised_level(empty)
        assert sample.mailboxes(empty) == sample.expected()["mailboxes"]
        check_accounts_and_queue(empty, relay[0])
        ask(empty, "mailbox", "undelete", "alice@example.org", "--all")
        client = sample.login(empty, "alice")
        assert mail.tokens(client, "Projects/2026") == {f"note-{number}": 1 for number in range(5)}
        client.logout()
        before = sample.mailboxes(empty)
    # The journal now has commands of both encodings.
    with mailnode(empty):
        assert sample.mailboxes(empty) == before


@pytest.mark.parametrize(("until", "state"), [([], "mailboxesInBackup"), (["--until", "latest"], "mailboxes")])
def test_a_backup_and_an_archive_of_the_release_restore_whole(empty, relay, place, until, state):
    assert place.run("backup", "verify", "--depth", "full")["damage"] == []
    with mailnode(empty):
        wait_for_raised_level(empty)
        assert place.run("restore", "--all", "--verify", *until, dev=empty)["problems"] == []
        assert sample.mailboxes(empty) == sample.expected()[state]
        check_accounts_and_queue(empty, relay[0])


def test_a_repository_of_the_release_takes_new_backups(empty, place, tmp_path):
    install_sample(empty)
    with mailnode(empty):
        wait_for_raised_level(empty)
        new = place.backup(empty)["id"]
    assert {backup["id"] for backup in place.list()} == {new, sample.expected()["backup"]}
    assert place.run("backup", "verify", "--depth", "full")["damage"] == []
    old, restored = (
        place.run("restore", "--all", "--backup", backup, "--to-maildir", str(tmp_path / backup))
        for backup in [sample.expected()["backup"], new]
    )
    assert (restored["problems"], restored["messages"]) == ([], old["messages"] + 1)
