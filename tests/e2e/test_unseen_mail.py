"""Acknowledged mail ends where somebody sees it, where forwarding, the quarantine, limits and suspension meet."""

import json
import subprocess
from types import SimpleNamespace

import pytest

import mail
import portal
from dev import BIN, Dev, people
from repository import Directory
from test_backup import queue
from test_jmap_email import User, envelope
from test_lists import PASSWORD, found, mailing_list
from test_remote import sink, with_relay
from test_sieve import send, settle, use
from test_verdicts import mailbox

FRIEND, BOB, DENIED = "friend@remote.example", "bob@example.org", "offers@denied.example"
SUSPECT = {"X_Quorumail_Suspect": "the message is not authenticated"}


def cluster(port):
    resource = json.loads(with_relay(port))
    resource["spec"] |= {"nodes": 1, "partitions": 2}
    return json.dumps(resource)


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    relay, controller = sink()
    deny, limit = {"deny": [DENIED]}, {"recipientsPerHour": 2}
    resources = [
        cluster(controller.port),
        people(["alice", "bob"]),
        mailbox("near", forwarding={"to": [BOB], "keepCopy": False}, filters=deny),
        mailbox("far", forwarding={"to": [FRIEND], "keepCopy": False}, filters=deny),
        *(mailbox(name, sendingLimits=limit) for name in ["script", "page", "poster"]),
        mailbox("chain", forwarding={"to": ["strict@example.org"], "keepCopy": False}, filters=deny),
        mailbox("moved", filters=deny, sendingLimits=limit),
        mailbox("strict", filters=deny),
        mailing_list("club", ["poster@example.org", BOB]),
    ]
    files = {"all.yaml": "\n---\n".join(resources)} | {f"{name}.yaml": mailbox(name) for name in ["leaver", "reused"]}
    with Dev(tmp_path_factory.mktemp("unseen"), files, nodes=1) as dev:
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 4, within=60, what="format level 4")
        yield SimpleNamespace(dev=dev, relay=relay, port=controller.port)
    controller.stop()


def run(dev, *words, code=0):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *words]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == code, done.stdout + done.stderr
    return done.stderr if code else done.stdout


def copies(world, name, message):
    return len(found(world.dev, name, "X-Token", message["X-Token"], node=0))


def relayed(world, text):
    return [one.content for one in world.relay.messages if text.encode() in one.content]


def held(dev, count):
    """Waits until the queue consists of so many held entries."""
    mail.wait_for(lambda: [one["recipients"][0]["class"] for one in queue(dev)] == ["held"] * count, what="held mail")
    return queue(dev)


def submit(world, name, *to):
    message = mail.message(f"{name}@example.org", to[0], "hello")
    mail.submit(world.dev.node(0)["submission"], f"{name}@example.org", PASSWORD, message, recipients=list(to))
    return message


def test_a_users_forwarding_is_not_their_own_sending(world):
    portal.signed_in(world.dev, "page@example.org").post("/account/forwarding", {"to": BOB})
    messages = [send(world, "page") for _ in range(5)] + [send(world, "page", **SUSPECT), submit(world, "page", BOB)]
    settle(world)
    assert [copies(world, "bob", message) for message in messages] == [1] * 7


def test_deleting_a_senders_mail_returns_their_incoming_mail(world):
    use(world, "script", f'redirect "{FRIEND}";')
    incoming = [send(world, "script") for _ in range(5)]
    held(world.dev, 3)
    own = [submit(world, "script", BOB) for _ in range(3)]
    assert run(world.dev, "queue", "delete", "--sender", "script@example.org") == "4 changed\n"
    assert [copies(world, "script", one) + len(relayed(world, one["X-Token"])) for one in incoming] == [1] * 5
    assert [copies(world, "bob", one) + copies(world, "script", one) for one in own] == [1, 1, 0]


@pytest.mark.long
def test_a_released_post_still_counts_as_its_members(world):
    post = submit(world, "poster", "club@example.org", "alice@example.org", FRIEND)
    assert run(world.dev, "queue", "release", "--sender", "poster@example.org") == "1 changed\n"
    mail.wait_for(lambda: copies(world, "bob", post), what="the list's copy")


@pytest.mark.parametrize(("how", "reason"), [(SUSPECT, "may be forged"), ({"sender": "<>"}, "It is a bounce")])
def test_mail_that_must_not_leave_reaches_a_local_target_and_is_announced_to_others(world, how, reason):
    near, *far = (
        send(world, name, message=mail.message(FRIEND, BOB, "cron"), **how) for name in ["near", "far", "far"]
    )
    settle(world)
    assert (copies(world, "bob", near), copies(world, "near", near)) == (1, 0)
    assert [(copies(world, "far", one), relayed(world, one["X-Token"])) for one in far] == [(1, [])] * 2
    assert sum(reason.encode() in one for one in relayed(world, "Mail is waiting in far@example.org")) == 1


def test_the_digest_and_released_mail_reach_the_targets(world):
    large = mail.message(DENIED, BOB, "offer")
    large.add_attachment(b"x" * 900_000, maintype="application", subtype="pdf")
    send(world, "near", "far", "alice", sender=DENIED, message=large)
    forged = send(world, "far", "alice", sender=DENIED, **SUSPECT)
    settle(world)
    for _ in range(2):
        run(world.dev, "quarantine", "digest")
    ids = [one["id"] for one in json.loads(run(world.dev, "quarantine", "list", "-o", "json"))]
    run(world.dev, "quarantine", "release", *ids)
    run(world.dev, "quarantine", "release", ids[0], code=1)
    settle(world)
    subject = "in your quarantine"
    assert len(found(world.dev, "bob", "Subject", subject, node=0)) == len(relayed(world, subject)) == 1
    assert [copies(world, name, large) for name in ["bob", "near", "far"]] == [1, 0, 0]
    [plain], [attached] = (relayed(world, one["X-Token"]) for one in (large, forged))
    assert plain.startswith(b"Delivered-To: far@example.org\r\n") and b"Return-Path" not in plain
    assert b"message/rfc822" in attached


def quarantined(world, name):
    listing = run(world.dev, "quarantine", "list", "--mailbox", f"{name}@example.org", "-o", "json")
    return [one["id"] for one in json.loads(listing)]


def test_a_released_message_is_not_quarantined_again(world):
    message = mail.message(DENIED, BOB, "offer")
    message["X-Quorumail-Assessment"] = "quarantine=released"
    send(world, "chain", "alice", sender=DENIED, message=message)
    settle(world)
    [entry] = quarantined(world, "chain")
    run(world.dev, "quarantine", "release", entry)
    settle(world)
    assert quarantined(world, "strict") == []
    assert len(found(world.dev, "strict", "X-Token", message["X-Token"], node=0, folder="Junk")) == 1


def test_the_digest_and_released_mail_follow_a_sieve_redirect(world):
    dev, target = world.dev, "alice@example.org"
    messages = []
    for _ in range(5):
        messages.append(send(world, "moved", "bob", sender=DENIED))
        settle(world)  # Queued messages are delivered in any order.
    use(world, "moved", f'redirect "{target}";')
    run(dev, "quarantine", "digest")
    settle(world)
    assert [len(found(dev, name, "Subject", "your quarantine", node=0)) for name in ["alice", "moved"]] == [1, 0]
    scripts = [
        f'require "envelope"; if envelope "from" "{DENIED}" {{ redirect "{target}"; }}',
        f'redirect "{target}"; keep;',
        f'if header "subject" "other" {{ redirect "{target}"; }} else {{ discard; }}',
        'redirect "nobody@example.org";',
        f'redirect "{target}";',
    ]
    for script, entry in zip(scripts, quarantined(world, "moved"), strict=True):
        use(world, "moved", script)
        run(dev, "quarantine", "release", entry)
    held(dev, 1)
    run(dev, "queue", "release", "--sender", "moved@example.org")
    settle(world)
    assert [copies(world, "alice", one) for one in messages] == [1, 1, 0, 0, 1]
    assert [copies(world, "moved", one) for one in messages] == [0, 1, 1, 1, 0]


def schedule(dev, address, seconds):
    user = User(dev, address)
    draft = user.draft(FRIEND)
    return user.send(draft, envelope(address, FRIEND, HOLDFOR=str(seconds)))["id"][1:], draft["token"]


def test_only_a_retry_by_id_overrides_a_schedule(world):
    entry, token = schedule(world.dev, BOB, 3600)
    before = queue(world.dev)
    assert run(world.dev, "queue", "retry", "--all", "--class", "remote") == "0 changed\n"
    for action in ["hold", "release"]:
        assert run(world.dev, "queue", action, entry) == "1 changed\n"
    assert queue(world.dev) == before
    run(world.dev, "queue", "retry", entry)
    settle(world)
    assert relayed(world, token)


def test_mail_of_a_suspended_or_deleted_account_is_held(world):
    dev, leaver = world.dev, "leaver@example.org"
    entries = [schedule(dev, leaver, 3600) for _ in range(2)]
    states = {"suspended": mailbox("leaver", suspended=True), "deleted": ""}
    for (entry, token), (state, resource) in zip(entries, states.items(), strict=True):
        dev.write("leaver.yaml", resource)
        mail.wait_for(lambda state=state: state in diagnosis(dev, leaver), what=f"a {state} account")
        run(dev, "queue", "retry", entry)
        mail.wait_for(lambda state=state: state in run(dev, "queue", "list", "--class", "held"), what="the hold")
        assert state in run(dev, "queue", "release", "--sender", leaver, code=1)
        assert run(dev, "queue", "release", "--all", "--class", "held") == "0 changed\n"
        assert not relayed(world, token)
        run(dev, "queue", "release", entry)
        run(dev, "queue", "retry", entry)
        mail.wait_for(lambda token=token: relayed(world, token), what="the approved message")


def diagnosis(dev, address):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "diagnose", address]
    return subprocess.run(command, capture_output=True, text=True, timeout=60).stdout


@pytest.mark.long
def test_the_next_holder_of_an_address_gets_no_mail_that_waited_for_the_previous_one(world):
    dev, address = world.dev, "reused@example.org"
    waiting = submit(world, "poster", address, "alice@example.org", FRIEND)
    dev.write("reused.yaml", "")
    mail.wait_for(lambda: "deleted" in diagnosis(dev, address), what="the deletion")
    dev.write("reused.yaml", mailbox("reused", holder="newcomer"))
    mail.wait_for(lambda: copies(world, "reused", waiting) == 0, what="the new holder's login")
    run(dev, "queue", "release", "--sender", "poster@example.org")
    settle(world)
    assert copies(world, "reused", waiting) == 0
    assert any(address in str(one) for one in found(dev, "poster", "Return-Path", "<>", node=0))


@pytest.mark.long
def test_an_entry_keeps_its_account_and_schedule_across_a_move_and_a_restore(world, tmp_path):
    settle(world)
    schedule(world.dev, "poster@example.org", 3600)
    run(world.dev, "mailbox", "move", "poster@example.org")
    place = Directory(tmp_path / "repository")
    place.backup(world.dev)
    with Dev(tmp_path / "fresh", {"cluster.yaml": cluster(world.port)}, nodes=1) as fresh:
        assert place.run("restore", "--all", dev=fresh)["problems"] == []
        assert run(fresh, "queue", "release", "--sender", "poster@example.org") == "1 changed\n"
        assert queue(fresh) == queue(world.dev)
