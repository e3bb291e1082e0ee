"""Distribution groups, nested lists, and messages that only some recipients refuse (`quorumail dev`)."""

import collections
import contextlib
import email
import email.policy
import json
import smtplib
import socket
import subprocess

import pytest

import dav
import mail
from console import PASSWORD, documents, mailbox, manifest, passwords
from dev import BIN, Dev
from filters import Rspamd, points
from mail_dns import Dns
from smtp_server import Controller

ANN, BOB, CARL, DORA, LAX = (f"{name}@example.org" for name in ["ann", "bob", "carl", "dora", "lax"])
SAM, TINA = "sam@second.example", "tina@club.example"
SALES, STAFF = "sales@example.org", "staff@example.org"
# Only the first passes SPF.
CUSTOMER, STRANGER = "customer@proven.test", "stranger@unproven.test"
PARTNER, GONE = "partner@remote.test", "gone@remote.test"
ZONE = {"proven.test": "v=spf1 ip4:127.0.0.0/8 -all"}


def mailing_list(address, *members, owner=None, **spec):
    members = [{"address": member} for member in members] + ([{"address": owner, "role": "Owner"}] if owner else [])
    return manifest("MailingList", address.split("@")[0], {"address": address, "members": members, **spec})


def group(address, *members, posting="Anyone", **spec):
    return mailing_list(address, *members, type="Group", posting=posting, **spec)


def of_club(resource):
    resource["metadata"]["namespace"] = "club"
    resource["spec"]["clusterRef"] = {"name": "mail", "namespace": "default"}
    return resource


def resources(relay_port, rspamd):
    cluster = {
        "nodes": 1,
        "partitions": 2,
        "smtp": {"relay": {"host": "127.0.0.1", "port": relay_port, "tls": "None"}},
        "filters": {"rspamd": rspamd.spec(timeout="60s")},
        "allowedNamespaces": ["club"],
        "allowedDomains": [{"namespace": "club", "domains": ["club.example"]}],
    }
    keys = {"dkim": {"algorithms": ["Ed25519"]}}
    return [
        manifest("MailCluster", "mail", cluster),
        manifest("MailDomain", "example", {"domain": "example.org", **keys}),
        manifest("MailDomain", "second", {"domain": "second.example", **keys}),
        of_club(manifest("MailDomain", "club", {"domain": "club.example", **keys})),
        passwords(),
        passwords("club"),
        mailbox(ANN, permissions={"sendAs": [STAFF]}),
        *(mailbox(address) for address in (BOB, CARL, DORA, SAM)),
        mailbox(LAX, filters={"thresholds": {"junk": 8}}),
        of_club(mailbox(TINA)),
        group(SALES, BOB, LAX, PARTNER),
        group(STAFF, ANN, BOB, posting="Members", bannedSenders=["troll@proven.test"]),
        group("guests@example.org", BOB, posting="Members", allowedSenders=[CUSTOMER]),
        group("outside@example.org", PARTNER),
        group("stale@example.org", BOB, GONE, "nobody@example.org", owner=CARL),
        group("all@example.org", ANN, "team@example.org", "branch@second.example", posting="Members"),
        group("team@example.org", CARL, PARTNER, "all@example.org", posting="Owners"),
        group("branch@second.example", SAM, PARTNER, "all@example.org", posting="Organisation"),
        group("front@example.org", BOB, "board@second.example"),
        group("board@second.example", SAM, posting="Members"),
        of_club(group("lure@club.example", TINA, STAFF)),
        mailing_list("forum@example.org", ANN, "circle@example.org"),
        mailing_list("circle@example.org", DORA),
    ]


class Relay:
    """Refuses GONE, and keeps all other mail."""

    def __init__(self):
        self.messages = []

    async def handle_RCPT(self, server, session, envelope, address, options):
        if address == GONE:
            return "550 5.1.1 no such user"
        envelope.rcpt_tos.append(address)
        return "250 2.1.5 ok"

    async def handle_DATA(self, server, session, envelope):
        self.messages.append(envelope)
        return "250 2.0.0 kept"


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    directory, relay = tmp_path_factory.mktemp("groups"), Relay()
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    with contextlib.ExitStack() as stack:
        controller = Controller(relay, hostname="127.0.0.1", port=port, ready_timeout=30)
        controller.start()
        stack.callback(controller.stop)
        dns = stack.enter_context(contextlib.closing(Dns(ZONE)))
        rspamd = stack.enter_context(Rspamd(directory / "rspamd"))
        files = {"all.yaml": documents(resources(port, rspamd))}
        cluster = stack.enter_context(Dev(directory, files, extra=["--dns-server", dns.address]))
        cluster.relay, cluster.sessions = relay, {}
        yield cluster


def run(dev, *words):
    program = [str(BIN / "quorumail"), "--dev", str(dev.directory / "data")]
    return subprocess.run([*program, *words], capture_output=True, timeout=60)


def rows(dev, *words):
    done = run(dev, *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def letter(author, to, **fields):
    message = mail.message(author, to, "hello", size=1)
    for name, value in fields.items():
        message[name.replace("_", "-")] = value
    return message


def send(dev, message, *recipients, sender=None):
    mail.send(dev.node(0)["smtp"], message, sender, list(recipients), timeout=90)
    return message


def submit(dev, message, *recipients, user=None):
    mail.submit(dev.node(0)["submission"], user or message["From"], PASSWORD, message, recipients=list(recipients))
    return message


def refusal(action, *arguments, **options):
    with pytest.raises(smtplib.SMTPDataError) as refused:
        action(*arguments, **options)
    return f"{refused.value.smtp_code} {refused.value.smtp_error.decode()}"


def stored(dev, address, message, folder="INBOX"):
    """The messages of a folder that contain the token of `message`, as a bounce of it does too."""
    if address not in dev.sessions:
        dev.sessions[address] = mail.login(dev.node(0)["imaps"], address, PASSWORD)
    client = dev.sessions[address]
    if client.select(folder, readonly=True)[1] == [b"0"]:
        return []
    parts = [part[1] for part in client.fetch("1:*", "(BODY.PEEK[])")[1] if isinstance(part, tuple)]
    found = [raw for raw in parts if message["X-Token"].encode() in raw]
    return [email.message_from_bytes(raw, policy=email.policy.default) for raw in found]


def arrived(dev, address, message, folder="INBOX"):
    [only] = mail.wait_for(lambda: stored(dev, address, message, folder), what=f"mail for {address}")
    return only


def relayed(dev, address, message):
    return [one for one in dev.relay.messages if address in one.rcpt_tos and message["X-Token"].encode() in one.content]


def settle(dev):
    """Waits until only held mail is left. Mail moves between posts and queue entries, so it looks twice."""

    def is_idle():
        waiting = [to for entry in rows(dev, "queue", "list") for to in entry["recipients"] if to["class"] != "held"]
        return not waiting and not any(one["expanding"] for one in rows(dev, "list", "status"))

    mail.wait_for(lambda: is_idle() and is_idle(), within=60, what="the end of all deliveries")


def held(dev, to):
    """The id and the recipient of the only entry that is held for an address."""

    def entries():
        found = rows(dev, "queue", "list", "--class", "held")
        return [(entry["id"], one) for entry in found for one in entry["recipients"] if one["address"] == to]

    [only] = mail.wait_for(entries, what=f"a held copy for {to}")
    return only


def test_a_customers_mail_reaches_the_members_unchanged(dev):
    sent = send(dev, letter(CUSTOMER, SALES, Reply_To="desk@proven.test"))
    got = arrived(dev, BOB, sent)
    assert (got["Return-Path"], got["X-Loop"], got["List-Id"]) == (f"<{CUSTOMER}>", SALES, None)
    assert all(got.get_all(name) == [value] for name, value in sent.items()) and "DKIM-Signature" not in got

    [outside] = mail.wait_for(lambda: relayed(dev, PARTNER, sent), what="the outside member's copy")
    assert outside.mail_from.startswith("sales-bounces+") and outside.mail_from.endswith("@example.org")
    assert outside.content.endswith(sent.as_bytes(policy=email.policy.SMTP))
    assert b"X-Quorumail" not in outside.content and b"DKIM-Signature" not in outside.content


def test_a_users_mail_keeps_the_signature_of_its_own_domain(dev):
    sent = submit(dev, letter(SAM, SALES))
    [outside] = mail.wait_for(lambda: relayed(dev, PARTNER, sent), what="the outside member's copy")
    [signature] = email.message_from_bytes(outside.content).get_all("DKIM-Signature")
    assert "d=second.example" in signature


def test_a_proven_sender_gets_a_bounce_for_the_group_that_refuses(dev):
    assert refusal(send, dev, letter(CUSTOMER, STAFF), STAFF, "forum@example.org").startswith("550 5.7.2")
    sent = send(dev, letter(CUSTOMER, CARL, Cc=STAFF), CARL, STAFF)
    arrived(dev, CARL, sent)
    [bounce] = mail.wait_for(lambda: relayed(dev, CUSTOMER, sent), what="the bounce")
    assert b"Status: 5.7.2" in bounce.content and not stored(dev, BOB, sent)

    own = submit(dev, letter(DORA, CARL, Cc=STAFF), CARL, STAFF)
    arrived(dev, CARL, own)
    assert arrived(dev, DORA, own).get_content_type() == "multipart/report"


def test_the_refused_copy_of_an_unproven_sender_waits_for_an_administrator(dev):
    sent = send(dev, letter(STRANGER, BOB, Cc=STAFF), BOB, STAFF)
    arrived(dev, BOB, sent)
    entry, recipient = held(dev, STAFF)
    assert "not a member" in recipient["lastError"]
    run(dev, "queue", "release", "--all", "--class", "held")
    assert held(dev, STAFF)[0] == entry and not stored(dev, ANN, sent)

    assert run(dev, "queue", "release", entry).returncode == 0
    assert arrived(dev, ANN, sent)["From"] == STRANGER
    settle(dev)
    assert len(stored(dev, BOB, sent)) == 1 and not relayed(dev, STRANGER, sent)


def test_the_bounce_of_mail_sent_as_a_group_is_seen_and_no_other(dev):
    sent = submit(dev, letter(STAFF, GONE), user=ANN)
    for member in (ANN, BOB):
        bounce = arrived(dev, member, sent)
        assert (bounce["Return-Path"], bounce.get_content_type()) == ("<>", "multipart/report")

    # Another system bounces it later, with its header.
    sent = submit(dev, letter(STAFF, PARTNER), user=ANN)
    [left] = mail.wait_for(lambda: relayed(dev, PARTNER, sent), what="the sent message")
    late = letter("mailer-daemon@remote.test", STAFF)
    late.set_content("No such user.\n\n" + left.content.decode(), cte="7bit")
    arrived(dev, BOB, send(dev, late, sender="<>"))
    assert refusal(send, dev, letter("mailer-daemon@remote.test", STAFF), sender="<>").startswith("550 5.7.2")


def test_members_cannot_leave_and_a_suppliers_unsubscribe_link_stays_the_suppliers(dev):
    link = "<mailto:stop@proven.test>"
    newsletter = send(dev, letter(CUSTOMER, SALES, List_Unsubscribe=link))
    assert arrived(dev, BOB, newsletter).get_all("List-Unsubscribe") == [link]
    for part in ["leave", "join", "confirm+token"]:
        assert "is a group" in refusal(submit, dev, letter(BOB, f"sales-{part}@example.org"))
    assert run(dev, "list", "remove", SALES, BOB).returncode == 1
    arrived(dev, BOB, send(dev, letter(CUSTOMER, SALES)))


def test_spam_and_automatic_mail_are_treated_as_for_a_mailbox_and_spam_is_not_relayed(dev):
    spam = letter(CUSTOMER, SALES)
    spam.set_content(points(6))
    send(dev, spam)
    arrived(dev, BOB, spam, "Junk")
    assert "X-Quorumail-Suspect" not in arrived(dev, LAX, spam)
    arrived(dev, BOB, send(dev, letter(CUSTOMER, SALES, Auto_Submitted="auto-replied")))
    receipt = send(dev, letter(CUSTOMER, SALES, Auto_Submitted="auto-replied"), sender="<>")
    forged = send(dev, letter(ANN, SALES), sender=STRANGER)
    arrived(dev, BOB, receipt)
    settle(dev)
    assert not any(relayed(dev, PARTNER, message) for message in (spam, receipt, forged))
    assert "does not relay" in refusal(send, dev, spam, "outside@example.org")


def test_allowed_and_banned_senders_apply(dev):
    arrived(dev, BOB, send(dev, letter(CUSTOMER, "guests@example.org")))
    assert "not a member" in refusal(send, dev, letter(STRANGER, "guests@example.org"))
    assert "banned" in refusal(send, dev, letter("troll@proven.test", STAFF))


def test_groups_in_a_circle_across_two_domains_deliver_once_and_inner_members_may_post(dev):
    sent = submit(dev, letter(CARL, "all@example.org"))
    settle(dev)
    assert [arrived(dev, member, sent)["From"] for member in (ANN, CARL, SAM)] == [CARL] * 3
    assert len(relayed(dev, PARTNER, sent)) == 1
    assert "not a member" in refusal(submit, dev, letter(DORA, "all@example.org"))


def test_an_inner_group_of_another_domain_judges_the_original_author(dev):
    allowed, refused = (submit(dev, letter(author, "front@example.org")) for author in (SAM, DORA))
    assert arrived(dev, SAM, allowed)["From"] == SAM
    assert "board@second.example" in arrived(dev, DORA, refused).as_string()
    arrived(dev, BOB, refused)
    assert not stored(dev, SAM, refused)


def test_another_tenants_group_does_not_borrow_the_rights_of_an_author(dev):
    sent = submit(dev, letter(ANN, "lure@club.example"))
    arrived(dev, TINA, sent)
    assert arrived(dev, ANN, sent).get_content_type() == "multipart/report"
    assert not stored(dev, BOB, sent)


def test_a_nested_list_keeps_from_and_lets_its_members_post(dev):
    for author in (ANN, DORA):
        sent = submit(dev, letter(author, "forum@example.org"))
        assert [arrived(dev, member, sent)["From"] for member in (ANN, DORA)] == [author, author]


@pytest.mark.parametrize("to", [STAFF, "forum@example.org"])
def test_a_member_who_is_also_in_to_gets_one_copy(dev, to):
    author, member = (ANN, BOB) if to == STAFF else (DORA, ANN)
    sent = submit(dev, letter(author, member, Cc=to), member, to)
    settle(dev)
    assert [len(stored(dev, address, sent)) for address in (author, member)] == [1, 1]


def test_a_subaddress_reaches_a_group(dev):
    arrived(dev, BOB, send(dev, letter(CUSTOMER, "Sales+fair@example.org")))
    with pytest.raises(smtplib.SMTPRecipientsRefused):
        send(dev, letter(CUSTOMER, "forum+fair@example.org"))


def test_a_failing_member_is_reported_without_backscatter_and_stays_a_member(dev):
    sent = send(dev, letter(STRANGER, "stale@example.org"))
    entry, _ = held(dev, "nobody@example.org")
    settle(dev)
    assert sorted(one.get_content_type() for one in stored(dev, CARL, sent)) == ["multipart/report", "text/plain"]
    assert len(stored(dev, BOB, sent)) == 1 and not relayed(dev, STRANGER, sent)
    assert not any(member["bounces"] for member in rows(dev, "list", "members", "stale@example.org"))
    assert run(dev, "queue", "delete", entry).returncode == 0


def test_an_invitation_through_a_group_needs_the_proof_that_direct_mail_needs(dev):
    dora, bob = dav.connect(dev, DORA), dav.connect(dev, BOB)
    dora.put(f"{dora.calendar}fair.ics", dav.event("fair", *dav.people(DORA, SALES)))
    mail.wait_for(lambda: bob.copy_of("fair")[0], what="the member's copy of the meeting")

    forged = letter(DORA, SALES)
    content = dav.calendar("METHOD:REQUEST", *dav.entry("forged", *dav.people(DORA, SALES, BOB), day=1))
    forged.add_alternative(content, "calendar", params={"method": "REQUEST"}, cte="base64")
    send(dev, forged, sender=STRANGER)
    settle(dev)
    assert stored(dev, BOB, forged) + stored(dev, BOB, forged, "Junk")
    assert bob.copy_of("forged") == ("", "")


def test_mail_that_a_group_has_accepted_stays_a_groups_when_the_type_changes(dev):
    address = "changing@example.org"

    def declare(kind, *members):
        resource = mailing_list(address, *members, owner=CARL, type=kind, posting="Moderated")
        dev.write("changing.yaml", documents([resource]))
        wanted = (address, len(members) + 1)
        mail.wait_for(lambda: wanted in [(one["address"], one["members"]) for one in rows(dev, "list", "status")])

    declare("Group", BOB)
    sent = send(dev, letter(CUSTOMER, address))
    declare("List", BOB, DORA)
    [post] = rows(dev, "list", "held", address)
    assert run(dev, "list", "approve", address, post["id"]).returncode == 0
    got = arrived(dev, DORA, sent)
    assert (got["From"], got["Subject"], got["Return-Path"]) == (CUSTOMER, "hello", f"<{CUSTOMER}>")
    assert "List-Unsubscribe" not in got and "DKIM-Signature" not in got


@pytest.mark.long
def test_a_killed_leader_loses_no_copy_of_nested_groups(tmp_path):
    # A catch-all stands for all members, and so gets every copy.
    names = [f"m{number:04}@example.org" for number in range(900)]
    files = [
        manifest("MailCluster", "mail", {"partitions": 1}),
        manifest("MailDomain", "example", {"domain": "example.org", "catchAll": BOB}),
        passwords(),
        mailbox(BOB),
        group("all@example.org", *names[:500], "rest@example.org"),
        group("rest@example.org", *names[400:], "all@example.org"),
    ]
    with Dev(tmp_path, {"all.yaml": documents(files)}, nodes=3) as dev:

        def leaders():
            return [one["leader"] for one in dev.status()["groups"] if one["group"] == 1 and one["leader"] is not None]

        [leader] = mail.wait_for(leaders, what="a leader")
        other = dev.node((leader + 1) % 3)
        mail.submit(other["submission"], BOB, PASSWORD, letter(BOB, "all@example.org"))
        dev.kill(leader)

        def copies():
            with mail.login(other["imaps"], BOB, PASSWORD) as client:
                client.select("INBOX", readonly=True)
                parts = client.uid("FETCH", "1:*", "(BODY.PEEK[HEADER.FIELDS (X-Original-To)])")[1]
            fields = (email.message_from_bytes(part[1]) for part in parts if isinstance(part, tuple))
            return collections.Counter(field["X-Original-To"] for field in fields)

        mail.wait_for(lambda: len(copies()) == len(names), within=180, every=1, what="all copies")
        settle(dev)
        assert copies() == collections.Counter(names)
