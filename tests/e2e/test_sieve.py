"""Sieve scripts and automatic replies at delivery (docs/how-to/sieve.md), on real nodes (`quorumail dev`)."""

import concurrent.futures
import contextlib
import email
import email.policy
import json
import smtplib
import urllib.request
import uuid
from collections import Counter
from types import SimpleNamespace

import pytest

import mail
import managesieve
from dev import Dev, people
from filters import Rspamd
from test_backup import queue
from test_lists import PASSWORD
from test_remote import sink, with_relay
from test_trace import run, timeline
from test_verdicts import STRANGER, mailbox, scored

# More than the replicas of a partition, so each mailbox has a node without one.
NODES = 4
FRIEND = "friend@remote.example"
REQUIRE = (
    'require ["fileinto", "mailbox", "special-use", "copy", "imap4flags", "reject", "vacation", "duplicate",'
    ' "include", "envelope", "subaddress", "variables"];\n'
)
AWAY = {"subject": "Außer Haus", "text": "Back in July."}


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    directory = tmp_path_factory.mktemp("sieve")
    relay, controller = sink()
    with contextlib.ExitStack() as stack:
        stack.callback(controller.stop)
        cluster = json.loads(with_relay(controller.port))
        cluster["spec"] |= {
            "nodes": NODES,
            "filters": {"rspamd": stack.enter_context(Rspamd(directory / "rspamd")).spec(timeout="60s")},
        }
        resources = [
            json.dumps(cluster),
            people(["alice", "bob", "carol"]),
            mailbox("managed", sieve=REQUIRE + 'fileinto :create "Managed";'),
            mailbox(
                "away",
                displayName="Away",
                aliases=["gone@example.org"],
                autoReply=AWAY | {"start": "2020-01-01T00:00:00+02:00"},
            ),
            mailbox("back", autoReply=AWAY | {"end": "2020-01-01T00:00:00Z"}),
            mailbox("left", autoReply=AWAY, forwarding={"to": ["carol@example.org"], "keepCopy": False}),
            mailbox("mute", permissions={"send": False}),
            mailbox("limited", sendingLimits={"recipientsPerHour": 1}),
            mailbox("full", quota={"storage": "1Ki"}),
        ]
        files = {"all.yaml": "\n---\n".join(resources), "edited.yaml": mailbox("edited")}
        dev = stack.enter_context(Dev(directory, files, nodes=NODES))
        mail.wait_for(lambda: dev.status()["formatLevel"] >= 3, within=60, what="the format level for scripts")
        yield SimpleNamespace(dev=dev, relay=relay)


def use(world, name, script, node=0, **included):
    """Makes this the user's active script; none for None."""
    with managesieve.login(world.dev.node(node)["managesieve"], f"{name}@example.org", PASSWORD) as client:
        for script_name, text in {**included, "main": script or ""}.items():
            client.ok(f'PUTSCRIPT "{script_name}"', REQUIRE + text)
        client.ok('SETACTIVE ""' if script is None else 'SETACTIVE "main"')


def send(world, name, *others, node=0, sender=STRANGER, message=None, **fields):
    message = message or mail.message(sender, f"{name}@example.org", "hello")
    for field, value in fields.items():
        message[field.replace("_", "-")] = value
    recipients = [f"{local}@example.org" for local in (name, *others)]
    mail.send(world.dev.node(node)["smtp"], message, sender=sender, recipients=recipients, timeout=90)
    return message


def settle(world):
    # Twice, because a listing can miss a message while it moves from one partition's queue to another's.
    mail.wait_for(lambda: queue(world.dev) == [] == queue(world.dev), within=90, what="an empty queue")


def places(world, name, message):
    """The folder and the flags of each copy, sorted."""
    folders = mail.contents(mail.login(world.dev.node(1)["imaps"], f"{name}@example.org", PASSWORD))
    return sorted(
        " ".join([folder, *sorted(flag.decode() for flag in flags)])
        for folder, (_, messages) in folders.items()
        for flags, _, octets in messages.values()
        if message["X-Token"].encode() in octets
    )


def sent(world, message):
    """Reverse-path and recipients of all outgoing mail that is, answers or returns the message."""
    return sorted(
        (got.mail_from, *got.rcpt_tos) for got in world.relay.messages if message["Message-ID"].encode() in got.content
    )


def test_a_script_applies_on_every_node_as_soon_as_it_is_activated(world):
    for node in range(NODES):
        use(world, "alice", None, node)
        before = send(world, "alice", node=node)
        use(world, "alice", f'fileinto :create :flags "\\\\Seen work" "Node/{node}";', (node + 1) % NODES)
        after = send(world, "alice", node=node)
        assert (places(world, "alice", before), places(world, "alice", after)) == (
            ["INBOX"],
            [f"Node/{node} \\Seen work"],
        )


def test_notifications_and_header_edits_apply_at_delivery(world):
    use(world, "alice", f"""require ["enotify", "editheader"]; fileinto "Archive";
        notify :from "bob@example.org" :message "Ping" "mailto:{FRIEND},alice@example.org?body=Look";
        addheader "X-Seen-By" "Jörg"; redirect "{FRIEND}"; keep;""")
    message = send(world, "alice", "carol")
    send(world, "alice", Auto_Submitted="auto-generated")
    settle(world)
    [notice] = [got for got in world.relay.messages if b"auto-notified" in got.content]
    assert notice.mail_from == "<>" and b"Subject: Ping" in notice.content and b"bob@" not in notice.content
    token = message["X-Token"].encode()
    assert [b"X-Seen-By: =?" in got.content for got in world.relay.messages if token in got.content] == [True]
    for name, folder, is_edited in [("alice", "INBOX", True), ("alice", "Archive", False), ("carol", "INBOX", False)]:
        _, stored = mail.contents(mail.login(world.dev.node(1)["imaps"], f"{name}@example.org", PASSWORD))[folder]
        assert [b"X-Seen-By" in octets for *_, octets in stored.values() if token in octets] == [is_edited]


def test_copies_go_to_each_folder_once_whether_or_not_the_message_was_queued(world):
    use(
        world,
        "alice",
        'include "tags"; fileinto :specialuse "\\\\Archive" "none"; fileinto "Archive"; keep; fileinto "inbox";',
        tags='if envelope :detail :matches "to" "*" { fileinto :create "Tags/${1}"; }',
    )
    messages = [send(world, "alice+shop"), send(world, "alice+shop", "carol")]
    settle(world)
    for message in messages:
        assert places(world, "alice", message) == ["Archive", "INBOX", "Tags/shop"]


@pytest.mark.parametrize(
    "script, cause",
    [
        ('fileinto "Missing";', "folder Missing does not exist"),
        ('set "to" "#users/bob@example.org/INBOX"; fileinto :create "${to}";', "own folders"),
        ('discard;\ninclude "main";', 'line 3: the script "main" includes itself'),
        ('redirect "nobody@example.org";', "does not exist"),
    ],
)
def test_a_failure_keeps_the_message_and_the_trace_names_the_cause(world, script, cause):
    use(world, "alice", script)
    message = send(world, "alice")
    events = timeline(world.dev, message, {"filter": "sieve", "result": "error"})
    assert any(cause in event.get("detail", "").replace("\\", "") for event in events), events
    assert places(world, "alice", message) == ["INBOX"]


def test_a_full_mailbox_defers_the_message_and_does_not_take_it_for_a_duplicate(world):
    use(world, "full", 'if duplicate { discard; } else { fileinto "Archive"; }')
    message = mail.message(STRANGER, "full@example.org", "large")
    for _ in range(2):
        with pytest.raises(smtplib.SMTPDataError, match=r"5\.2\.2"):
            send(world, "full", message=message)


def test_reject_refuses_in_the_dialogue_or_else_with_a_bounce(world):
    use(world, "alice", "reject text:\nNot\nwanted\n.\n;")
    with pytest.raises(smtplib.SMTPDataError) as refusal:
        send(world, "alice")
    assert refusal.value.args == (550, b"5.7.1 Not wanted")
    message = send(world, "alice", "carol")
    settle(world)
    assert (places(world, "alice", message), places(world, "carol", message)) == ([], ["INBOX"])
    assert sent(world, message) == [("<>", STRANGER)] and b"Not wanted" in world.relay.messages[-1].content


def test_a_duplicate_is_recognized_on_any_node(world):
    use(world, "alice", "if duplicate { discard; }")
    message, other = send(world, "alice"), send(world, "alice")
    send(world, "alice", node=2, message=message)
    assert places(world, "alice", message) == places(world, "alice", other) == ["INBOX"]


def test_a_redirect_is_sent_in_the_name_of_the_mailbox_if_it_may_send(world):
    for name, expected in [("alice", ([], [("alice@example.org", FRIEND)])), ("mute", (["INBOX"], []))]:
        use(world, name, f'redirect "{FRIEND}";')
        message = send(world, name)
        settle(world)
        assert (places(world, name, message), sent(world, message)) == expected


def test_a_redirect_loop_ends_with_one_copy(world):
    use(world, "alice", 'redirect "bob@example.org";')
    use(world, "bob", 'redirect "alice@example.org";')
    message, returned = send(world, "alice"), send(world, "bob", Delivered_To="bob@example.org")
    settle(world)
    assert [places(world, name, message) for name in ["alice", "bob"]] == [["INBOX"], []]
    assert [places(world, name, returned) for name in ["alice", "bob"]] == [[], ["INBOX"]]


def test_spam_causes_no_outgoing_mail_and_stays_in_quarantine(world):
    use(world, "alice", f'redirect "{FRIEND}"; vacation "away";')
    use(world, "bob", 'reject "no";')
    junk = scored(7)
    junk.replace_header("To", "alice@example.org")
    send(world, "alice", "bob", message=junk)
    settle(world)
    assert (places(world, "alice", junk), places(world, "bob", junk), sent(world, junk)) == (["Junk"], ["Junk"], [])
    use(world, "alice", 'fileinto "Archive";')
    held = send(world, "alice", message=scored(12))
    timeline(world.dev, held, {"place": "quarantine"})
    assert places(world, "alice", held) == []


def test_the_automatic_reply_is_signed_and_sent_once_to_each_person(world):
    first = send(world, "gone")
    settle(world)
    assert sent(world, first) == [("<>", STRANGER)] and places(world, "away", first) == ["INBOX"]
    reply = email.message_from_bytes(world.relay.messages[-1].content, policy=email.policy.default)
    assert (reply["From"], reply["Subject"], reply.get_content().strip()) == ("Away <gone@example.org>", *AWAY.values())
    assert reply["Auto-Submitted"] == "auto-replied" and " d=example.org;" in reply["DKIM-Signature"]
    unanswered = [
        send(world, "away", node=2),
        send(world, "away", sender=FRIEND, List_Id="<a.example>"),
        send(world, "back"),
    ]
    forwarded = send(world, "left")
    settle(world)
    assert [sent(world, message) for message in unanswered] == [[], [], []]
    assert sent(world, forwarded) == [("<>", STRANGER)] and places(world, "carol", forwarded) == ["INBOX"]


def test_a_users_own_settings_come_before_those_of_the_resource(world):
    use(world, "managed", 'if exists "X-Own" { keep; }')
    assert places(world, "managed", send(world, "managed")) == ["Managed"]
    assert places(world, "managed", send(world, "managed", X_Own="yes")) == ["INBOX"]
    use(world, "away", 'vacation :from "carol@example.org" "My own words.";')
    message = send(world, "away", sender=FRIEND)
    settle(world)
    reply = world.relay.messages[-1].content
    assert sent(world, message) == [("<>", FRIEND)] and b"My own words." in reply and b"carol@" not in reply


def test_an_invalid_script_of_a_resource_is_reported_and_its_other_changes_apply(world):
    world.dev.write("edited.yaml", mailbox("edited", aliases=["new@example.org"], sieve="keep;\nfileinto 1;"))
    message = mail.wait_for(lambda: send(world, "new"), what="the new alias")
    assert places(world, "edited", message) == ["INBOX"]
    log = world.dev.directory / "dev.log"
    mail.wait_for(lambda: "spec.sieve is not applied: line 2: fileinto needs" in log.read_text(), what="the report")


def metrics(world, node):
    return urllib.request.urlopen(f"http://{world.dev.node(node)['http']}/metrics", timeout=30).read().decode()


def test_each_action_takes_effect_once_although_the_leader_is_killed(world):
    use(
        world,
        "bob",
        'require "vacation-seconds"; if duplicate { discard; stop; }\n'
        'fileinto :create :copy "Copies"; redirect :copy "carol@example.org"; vacation :seconds 0 "away";',
    )
    [usage] = json.loads(run(world.dev, "mailbox", "usage", "bob@example.org", "-o", "json"))
    leads = f'quorumail_group_leads{{group="{usage["partition"]}"}} 1'
    [leader, *_] = mail.wait_for(
        lambda: [node for node in range(NODES) if leads in metrics(world, node)], what="a leader"
    )
    tokens = [uuid.uuid4().hex for _ in range(40)]

    def submit(number):
        """The token, if the message is acknowledged. A reply repeats the subject."""
        message = mail.message("edited@example.org", "bob@example.org", tokens[number])
        with contextlib.suppress(OSError):
            mail.submit(world.dev.node(number % NODES)["submission"], "edited@example.org", PASSWORD, message)
            return tokens[number]

    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        results = [pool.submit(submit, number) for number in range(len(tokens))]
        concurrent.futures.wait(results[:16])
        killed = world.dev.node(leader)["pid"]
        world.dev.kill(leader)
        acknowledged = {result.result() for result in results} - {None}
    mail.wait_for(lambda: world.dev.node(leader)["pid"] != killed, within=60, what="the restart")

    def counts(name, folder):
        _, stored = mail.contents(mail.login(world.dev.node(leader)["imaps"], f"{name}@example.org", PASSWORD))[folder]
        return Counter(token for _, _, octets in stored.values() for token in tokens if token.encode() in octets)

    def all_counts():
        settle(world)
        found = [counts("bob", "INBOX"), counts("bob", "Copies"), counts("carol", "INBOX"), counts("edited", "INBOX")]
        return all(acknowledged <= set(one) == set(found[0]) for one in found) and found

    found = mail.wait_for(all_counts, within=120, what="all actions of the acknowledged messages")
    assert len(acknowledged) >= 16 and all(set(one.values()) == {1} for one in found), found


def test_a_redirect_beyond_the_sending_limit_is_held(world):
    """Last, because it leaves a message in the queue."""
    use(world, "limited", f'redirect "{FRIEND}";')
    first = send(world, "limited")
    settle(world)
    second = send(world, "limited")
    timeline(world.dev, second, {"kind": "held"})
    assert (sent(world, first), sent(world, second)) == ([("limited@example.org", FRIEND)], [])
    assert any(
        'quorumail_sieve_actions_total{action="redirect",result="done"}' in metrics(world, node)
        for node in range(NODES)
    )
