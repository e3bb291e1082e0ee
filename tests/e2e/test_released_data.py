"""Today's programs open the data directory and the backup repository that each released version wrote."""

import contextlib
import json
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import yaml

import mail
import released_data as sample
import released_features as features
import released_level4 as level4
import released_level5 as level5
import released_level6 as level6
import released_takeover as takeover
import released_unfinished as unfinished
from console import DESK, documents
from dev import BIN, Dev, libfaketime, people
from imap_wire import metric
from issuer import Issuer
from release import CURRENT_LEVEL, LAST_WITH_LOWER_LEVEL, RELEASES
from released_data import PASSWORD, ask
from test_domain_auth import Dns, verify_all
from test_remote import sink

each_release = pytest.mark.parametrize("release", RELEASES, ids=str)
from_level_4 = pytest.mark.parametrize("release", [release for release in RELEASES if release.level >= 4], ids=str)
from_level_5 = pytest.mark.parametrize("release", [release for release in RELEASES if release.level >= 5], ids=str)
from_level_6 = pytest.mark.parametrize("release", [release for release in RELEASES if release.level >= 6], ids=str)


@pytest.fixture
def expected(release):
    shown = sample.expected(release)
    # Version 0.4.0 showed recalled mail with the reason of a filter.
    for part in filter(lambda part: isinstance(part, dict), shown.values()):
        for held in part.get("quarantine", []):
            if held["detail"].startswith("recalled: "):
                held["reason"] = "recalled"
    return shown


@pytest.fixture
def clock_offset(expected, monkeypatch):
    """Sets the clock of all programs to shortly after the sample was written, if it has records that expire."""
    if "written" not in expected:
        return 0
    # In whole steps of one-time codes.
    offset = (expected["written"] + 120 - int(time.time())) // 30 * 30
    monkeypatch.setenv("LD_PRELOAD", libfaketime("libfaketimeMT.so.1"))
    monkeypatch.setenv("FAKETIME", f"{offset:+}")
    monkeypatch.setenv("FAKETIME_DONT_FAKE_MONOTONIC", "1")
    return offset


@pytest.fixture
def relay():
    handler, controller = sink()
    yield handler.messages, controller.port
    controller.stop()


@contextlib.contextmanager
def mailnode(dev, until=None, node=0):
    """Runs a node of a stopped `quorumail dev` alone, so that no resources are applied to its accounts.

    Waits until the node is ready, or for the condition `until`."""
    directory = dev.directory / "data" / f"node-{node}"
    with open(directory / "mailnode.log", "ab") as log:
        process = subprocess.Popen([BIN / "mailnode", "--config", directory / "mailnode.yaml"], stdout=log, stderr=log)

    def has_started():
        if process.poll() is not None:
            pytest.fail(f"the mailnode exited:\n{(directory / 'mailnode.log').read_text()[-4000:]}")
        if until:
            return until()
        with urllib.request.urlopen(f"http://{dev.node(node)['http']}/readyz", timeout=10):
            return True

    try:
        mail.wait_for(has_started, within=90, what="a ready mailnode")
        yield
    finally:
        process.kill()
        process.wait()
        for leftover in Path("/dev/shm").glob(f"*faketime_*_{process.pid}"):
            leftover.unlink()


@pytest.fixture
def issuer(request, tmp_path, clock_offset):
    """The identity provider of the sample, if a test asks for it by a parameter."""
    with Issuer(tmp_path, level4.ISSUER) if hasattr(request, "param") else contextlib.nullcontext() as issuer:
        yield issuer


@pytest.fixture
def empty(tmp_path, relay, release, clock_offset, issuer):
    """A stopped cluster of one node without accounts, with fresh certificates and free ports."""
    files = {"cluster.yaml": sample.cluster(release, relay[1])}
    if issuer:
        files["cluster.yaml"] = documents([sample.cluster(release, relay[1], sso=issuer.spec()), issuer.secret()])
    if release.level >= 3:
        # The CLI finds a desk through the state directory of `quorumail dev`.
        staff = [{"address": features.ERIN, "role": "Admin"}]
        desk = sample.resource("SupportDesk", "support", address=DESK, staff=staff, **level5.INVESTIGATORS)
        files["desk.yaml"] = f"{people(['support', 'erin'])}---\n{desk}"
    with contextlib.closing(Dns({})) as dns:
        with Dev(tmp_path / "dev", files, nodes=None, extra=["--dns-server", dns.address]) as dev:
            pass
        shutil.rmtree(dev.directory / "data" / "node-0" / "data")
        yield dev


@pytest.fixture
def place(tmp_path, release):
    place = sample.repository(tmp_path / "backups")
    sample.unpack(release, "repository", place.directory)
    return place


def install_sample(release, dev):
    node = dev.directory / "data" / "node-0"
    sample.unpack(release, "data", node)
    if release.level >= 4:
        level4.sealing_key(dev).write_text(sample.expected(release)["kept"]["sealingKey"])
    return adopt_data(node)


def install_site(release, dev, name, part="takeover"):
    """Installs a cluster of the sample `takeover` or `fork`, and returns the repository that it has mounted."""
    node, place = dev.directory / "data" / "node-0", sample.repository(dev.directory / part)
    sample.unpack(release, part, dev.directory)
    (place.directory / name).rename(node / "data")
    adopt_data(node)
    mounted = {"backups": {"keyFile": str(place.key), "directory": str(place.objects)}}
    (node / "repository.yaml").write_text(yaml.safe_dump(mounted))
    return place


def adopt_data(node):
    config = yaml.safe_load((node / "mailnode.yaml").read_text())
    config["cluster"] = yaml.safe_load((node / "data" / "identity.yaml").read_text())["cluster"]
    # A higher generation replaces the addresses in the sample. Its deleted mail must not expire.
    config.update(generation=config["generation"] + 1, deletedMail={"keep": f"{100 * 365 * 24}h"})
    (node / "mailnode.yaml").write_text(yaml.safe_dump(config))
    return node / "data"


def wait_for_current_level(dev):
    mail.wait_for(lambda: dev.status()["formatLevel"] == CURRENT_LEVEL, every=0.5, what="today's format level")


def check_same(found, expected):
    assert features.comparable(found, expected) == expected


def check_level_4(dev, expected):
    """Call it before `check_accounts_and_queue`."""
    if "backedUp4" in expected:
        check_same(level4.backed_up(dev), expected["backedUp4"])
        level4.check_settings(dev)


def check_level_5(dev, expected, has_blocks=True):
    """Call it before `check_accounts_and_queue`."""
    if "backedUp5" in expected:
        check_same(level5.backed_up(dev), expected["backedUp5"])
        if has_blocks:
            level5.check_block(dev)
        level5.check_settings(dev, expected["kept"])


def check_level_6(dev, expected):
    if "backedUp6" in expected:
        check_same(level6.backed_up(dev), expected["backedUp6"])
        level6.check_settings(dev)


def check_accounts_and_queue(dev, relayed, expected):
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
    assert verify_all(relayed[1].content, expected["dkim"]) == [True, True]


@each_release
@pytest.mark.parametrize("index", ["kept", "rebuilt from the journal"])
def test_a_data_directory_of_the_release_opens_whole(release, expected, clock_offset, empty, relay, index):
    data = install_sample(release, empty)
    if index != "kept":
        shutil.rmtree(data / "index")
    with mailnode(empty):
        wait_for_current_level(empty)
        assert sample.mailboxes(empty) == expected["mailboxes"]
        if release.level >= 3:
            assert expected["keyKinds"]["absent"] == []
            check_same(features.backed_up(empty), expected["backedUp"])
            check_same(features.on_disk(empty, expected["kept"]), expected["onDisk"])
            [joined] = ask(empty, "mailbox", "access", features.ERIN)["listAdditions"]["unattributed"]
            assert (joined["address"], joined["detail"]) == (features.HUGO, "Origin not recorded")
        if release.level >= 4:
            check_same(level4.on_disk(empty, expected["kept"]), expected["onDisk4"])
        if release.level >= 5:
            level5.check_compression(empty)
        check_level_4(empty, expected)
        check_level_5(empty, expected)
        check_level_6(empty, expected)
        check_accounts_and_queue(empty, relay[0], expected)
        if release.level >= 3:
            features.check_settings(empty, expected["kept"], clock_offset)
            features.check_limits(empty)
        if release.level >= 4:
            level4.check_limits(empty)
        ask(empty, "mailbox", "undelete", "alice@example.org", "--all")
        client = sample.login(empty, "alice")
        assert mail.tokens(client, "Projects/2026") == {f"note-{number}": 1 for number in range(5)}
        client.logout()
        before = sample.mailboxes(empty)
    # The journal now has commands of both encodings.
    with mailnode(empty):
        assert sample.mailboxes(empty) == before


@each_release
@pytest.mark.parametrize(("until", "state"), [
    pytest.param([], "mailboxesInBackup", marks=pytest.mark.long),
    (["--until", "latest"], "mailboxes"),
])
def test_a_backup_and_an_archive_of_the_release_restore_whole(
    release, expected, clock_offset, empty, relay, place, until, state
):
    assert place.run("backup", "verify", "--depth", "full")["damage"] == []
    with mailnode(empty):
        wait_for_current_level(empty)
        assert place.run("restore", "--all", "--verify", *until, dev=empty)["problems"] == []
        assert sample.mailboxes(empty) == expected[state]
        if release.level >= 3:
            check_same(features.backed_up(empty), expected["backedUp"])
            features.check_settings(empty, expected["kept"], clock_offset)
        check_level_4(empty, expected)
        check_level_5(empty, expected, has_blocks=False)
        check_level_6(empty, expected)
        check_accounts_and_queue(empty, relay[0], expected)


@each_release
@pytest.mark.long
def test_a_backup_and_an_archive_of_the_release_recover_whole(release, expected, clock_offset, empty, relay, place):
    # From a directory, because an S3 server refuses requests from a clock that is set back.
    node, source = empty.directory / "data" / "node-0", {"keyFile": str(place.key), "directory": str(place.objects)}
    (node / "repository.yaml").write_text(yaml.safe_dump({"source": source}))
    (node / "standby.yaml").write_text(yaml.safe_dump({"mode": "Recovery", "source": place.list()[0]["clusterUid"]}))
    with mailnode(empty):
        assert sample.mailboxes(empty) == expected["mailboxes"]
        if release.level >= 3:
            check_same(features.backed_up(empty), expected["backedUp"])
            check_same(ask(empty, "mailbox", "deleted"), expected["onDisk"]["mailbox deleted"])
        check_level_4(empty, expected)
        check_level_5(empty, expected)
        check_level_6(empty, expected)
        check_accounts_and_queue(empty, relay[0], expected)
        if release.level >= 3:
            features.check_settings(empty, expected["kept"], clock_offset)
        ask(empty, "standby", "status", "--wait", "copied")
        place.backup(empty)
    assert place.run("backup", "verify", "--depth", "full")["damage"] == []


@each_release
@pytest.mark.long
def test_a_repository_of_the_release_takes_new_backups(release, expected, empty, place, tmp_path):
    install_sample(release, empty)
    with mailnode(empty):
        wait_for_current_level(empty)
        new = place.backup(empty)["id"]
    assert {backup["id"] for backup in place.list()} == {new, expected["backup"]}
    assert place.run("backup", "verify", "--depth", "full")["damage"] == []
    old, restored = (
        place.run("restore", "--all", "--backup", backup, "--to-maildir", str(tmp_path / backup))
        for backup in [expected["backup"], new]
    )
    assert (restored["problems"], restored["messages"]) == ([], old["messages"] + 1)


@from_level_4
@pytest.mark.long
@pytest.mark.parametrize("issuer", ["provider"], indirect=True)
def test_a_mailbox_of_the_release_stays_bound_to_its_user_at_the_identity_provider(release, issuer, empty, place):
    data = install_sample(release, empty)
    with mailnode(empty):
        assert level4.admitted(empty, issuer) == ["lea"]
    shutil.rmtree(data)
    with mailnode(empty):
        wait_for_current_level(empty)
        assert place.run("restore", "--all", dev=empty)["problems"] == []
        assert level4.admitted(empty, issuer) == ["lea"]


@from_level_4
def test_a_promoted_standby_of_the_release_keeps_its_cold_mail_pins_fence_and_erasure(release, expected, empty):
    place, expected = install_site(release, empty, "standby"), expected["takeover"]
    check_same(place.run("backup", "pin", "list"), expected["pins"])
    assert takeover.pending_erasure(place, expected["backup"]) == expected["purgedBefore"]
    assert "pin" in place.run("backup", "delete", expected["backup"], "--force", fails=True)
    assert place.run("backup", "verify", "--depth", "full")["damage"] == []
    with mailnode(empty):
        wait_for_current_level(empty)
        assert takeover.inbox(empty) == expected["inbox"]
        assert ask(empty, "standby", "status")["standby"]["completeUntil"] == expected["completeUntil"]
        # Only the fence says where the old primary's log was cut.
        assert place.run("standby", "salvage", dev=empty)["messages"] == 1
        client = sample.login(empty, "alice")
        assert sorted(mail.tokens(client).elements()) == ["in-archive", "in-backup", "new", "stray"]
        client.logout()
        ask(empty, "standby", "status", "--wait", "copied")


@from_level_4
@pytest.mark.long
def test_a_fenced_primary_of_the_release_stays_closed_without_its_repository(release, empty):
    shutil.rmtree(install_site(release, empty, "primary").objects)

    def is_fenced():
        with pytest.raises(urllib.error.HTTPError) as refusal:
            urllib.request.urlopen(f"http://{empty.node(0)['http']}/readyz", timeout=10)
        return b"fenced:" in refusal.value.read()

    with mailnode(empty, until=is_fenced), pytest.raises(OSError):
        mail.send(empty.node(0)["smtp"], mail.message("x@elsewhere.example", "alice@example.org", "refused"))


@from_level_5
def test_a_forked_cluster_of_the_release_continues_its_history_and_salvages_the_abandoned_one(release, expected, empty):
    place, expected = install_site(release, empty, "forked", "fork"), expected["fork"]
    with mailnode(empty):
        wait_for_current_level(empty)
        assert takeover.inbox(empty) == expected["inbox"]
        check_same(empty.status()["verification"], expected["verification"])
        assert "fork" not in place.backup(empty)
        assert {copy["result"] for copy in place.run("verify", "--full", dev=empty)["copies"]} == {"equal"}
        # Only the lineage says where the histories parted. Without an archive, a salvage may be limited to mail.
        salvage = json.loads(place.start(["standby", "salvage"], empty).communicate(timeout=120)[0])
        assert all(problem.startswith("only mail was salvaged") for problem in salvage["problems"]), salvage
        with sample.login(empty, "alice") as client:
            assert sorted(mail.tokens(client).elements()) == ["abandoned", "common", "last", "new"]


@from_level_5
def test_the_tips_of_the_release_reveal_a_volume_that_was_rolled_back(release, expected, empty):
    place = install_site(release, empty, "behind", "fork")
    # The last backup would reveal it too, but its tips outlive it.
    place.run("backup", "delete", max(backup["id"] for backup in place.list()), "--force")
    with mailnode(empty):
        wait_for_current_level(empty)
        assert place.backup(empty)["fork"]["abandoned"] == expected["fork"]["uid"]


@from_level_5
@pytest.mark.long
def test_the_policies_of_the_release_stay_in_force_without_their_resources(release, clock_offset, place, tmp_path):
    files = {"all.yaml": documents([people(["alice"]), level5.accounts()]), "cluster.yaml": sample.cluster(release, 1)}
    with (
        contextlib.closing(Dns({})) as dns,
        Dev(tmp_path / "dev", files, nodes=None, extra=["--dns-server", dns.address]) as dev,
    ):
        wait_for_current_level(dev)
        assert place.run("restore", "--all", dev=dev)["problems"] == []
        # The next round reads the stored policies, and puts their settings into the mailboxes again.
        dev.write("all.yaml", files["all.yaml"])
        mail.wait_for(lambda: "MailPolicy records stays in force" in (dev.directory / "dev.log").read_text(), within=90)
        level5.check_policies(dev)


@from_level_6
@pytest.mark.parametrize("source", ["data", pytest.param("backup", marks=pytest.mark.long)])
def test_a_post_that_waited_in_the_release_is_in_the_next_digest(
    release, clock_offset, empty, place, monkeypatch, source
):
    if source == "data":
        install_sample(release, empty)
    else:
        with mailnode(empty):
            wait_for_current_level(empty)
            assert place.run("restore", "--all", dev=empty)["problems"] == []
    monkeypatch.setenv("FAKETIME", f"{clock_offset + 24 * 60 * 60:+}")
    with mailnode(empty):
        level6.check_digest(empty)


@from_level_6
def test_a_post_that_the_release_held_during_its_expansion_stays_held(release, empty):
    node = empty.directory / "data" / "node-0"
    sample.unpack(release, "unfinished", empty.directory)
    (empty.directory / "unfinished" / "expanding").rename(node / "data")
    adopt_data(node)
    with mailnode(empty):
        unfinished.check_expanding(empty)


@from_level_6
@pytest.mark.long
def test_a_refill_that_the_release_began_keeps_the_bodies_that_it_received(release, clock_offset, tmp_path):
    with Dev(tmp_path, {"cluster.yaml": sample.resource("MailCluster", "dev", nodes=3, partitions=2)}, None) as dev:
        pass
    sample.unpack(release, "unfinished", tmp_path)
    with contextlib.ExitStack() as nodes:
        for number in range(3):
            node = tmp_path / "data" / f"node-{number}"
            shutil.rmtree(node / "data")
            (tmp_path / "unfinished" / node.name).rename(node / "data")
            adopt_data(node)
            # Only the last one is waited for, because none is ready alone.
            nodes.enter_context(mailnode(dev, until=(lambda: True) if number < 2 else None, node=number))
        unfinished.check_refill(dev)


@pytest.mark.parametrize("release", [LAST_WITH_LOWER_LEVEL], ids=str)
def test_a_limit_keeps_the_level_of_the_release_until_it_is_lifted(release, empty):
    data = install_sample(release, empty)
    limit = data.with_name("format-level.json")
    limit.write_text('{"limit": 0}')
    with mailnode(empty):
        # Longer than the coordinator's interval between two surveys.
        time.sleep(2.5)
        assert metric(empty.node(0), "quorumail_format_level_held") == 1
        assert yaml.safe_load((data / "identity.yaml").read_text())["level"] == release.level
        limit.write_text(f'{{"limit": {CURRENT_LEVEL}}}')
        wait_for_current_level(empty)
