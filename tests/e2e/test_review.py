"""The review of mail that rules hold, with the cluster's desk and a tenant's desk (`quorumail dev`)."""

import email
import email.policy
import uuid

import pytest
import yaml

import mail
from console import ADMIN, AGENT, ALICE, BOB, PASSWORD, VIEWER, Console, eventually, mailbox, manifest, passwords
from test_remote import sink

pytestmark = pytest.mark.long

AWAY, CHAIR, DORA, FAR = "away@example.org", "chair@club.example", "dora@club.example", "far@elsewhere.test"
EVE = "eve@club.example"
PAGE, DECIDE, READ = "/quarantine/?reason=rule", "/quarantine/queued", "/quarantine/queued/read"
SCRIPT = "<script>alert(1)</script>"
# The first rule also matches the subject of the desk's own notice.
RULES = """
- {name: review, direction: Outgoing, when: {subject: [review]}, then: {quarantine: true}}
- {name: offers, direction: Incoming, when: {subject: [offer]}, then: {quarantine: true}}
"""
CLUB_RULES = "- {name: minutes, direction: Outgoing, when: {subject: [minutes]}, then: {quarantine: true}}"


def resources(relay_port):
    cluster = {
        "partitions": 2,
        "smtp": {"relay": {"host": "127.0.0.1", "port": relay_port}},
        "allowedNamespaces": ["club"],
        "allowedDomains": [{"namespace": "club", "domains": ["club.example"]}],
    }
    home = {"clusterRef": {"name": "mail", "namespace": "default"}}
    club_desk = {"address": "help@club.example", "staff": [{"address": CHAIR, "role": "Admin"}]}
    return [
        manifest("MailCluster", "mail", cluster),
        mailbox(AWAY, forwarding={"to": [FAR]}),
        manifest("MailPolicy", "all", {"rules": yaml.safe_load(RULES)}),
        passwords("club"),
        manifest("MailDomain", "club", {"domain": "club.example"} | home, "club"),
        *[mailbox(address, "club", **home) for address in ("help@club.example", CHAIR, DORA, EVE)],
        manifest("MailPolicy", "own", {"rules": yaml.safe_load(CLUB_RULES)} | home, "club"),
        manifest("SupportDesk", "club", club_desk | home, "club"),
    ]


@pytest.fixture(scope="module")
def console(tmp_path_factory):
    remote, server = sink()
    try:
        with Console(tmp_path_factory.mktemp("review"), resources=resources(server.port)) as console:
            console.remote = remote
            console.viewer, console.agent, console.admin, console.tenant = map(
                console.login, [VIEWER, AGENT, ADMIN, CHAIR]
            )
            yield console
    finally:
        server.stop()


def send(console, sender, recipient, subject):
    """Returns a word that only this message's subject has."""
    word = uuid.uuid4().hex[:12]
    message = mail.message(sender, recipient, f"{subject} {word}", size=100)
    if sender == FAR:
        mail.send(console.dev.node(0)["smtp"], message, recipients=[recipient])
    else:
        mail.submit(console.dev.node(0)["submission"], sender, PASSWORD, message)
    return word


def hold(console, sender, recipient, subject):
    """Sends a message that a rule holds, and returns its word and its queue ID."""

    def held():
        return {entry["id"] for entry in console.json("queue", "list", "--class", "held")}

    before, word = held(), send(console, sender, recipient, subject)
    [entry] = eventually(lambda: held() - before)
    return word, entry


def inbox(console, address, subject):
    """The messages whose subject has this text."""
    with mail.login(console.dev.node(0)["imaps"], address, PASSWORD) as client:
        client.select()
        numbers = client.search(None, "ALL")[1][0].split()
        raw = [client.fetch(number, "(BODY.PEEK[])")[1][0][1] for number in numbers]
    messages = [email.message_from_bytes(content, policy=email.policy.default) for content in raw]
    return [message for message in messages if subject in message["Subject"]]


def is_relayed(console, word):
    return any(word.encode() in sent.content for sent in console.remote.messages)


def decide(session, action, entry):
    return session.post(DECIDE, {"action": action, "id": entry, "confirmed": "yes"})


def test_sender_and_admins_hear_of_held_mail_and_an_admin_reads_and_releases_it(console):
    word, entry = hold(console, ALICE, FAR, f"review {SCRIPT}")
    [notice] = eventually(lambda: inbox(console, ALICE, word))
    assert notice["Subject"].startswith("Held for review") and FAR in notice.get_content()
    notices = eventually(lambda: inbox(console, ADMIN, "waiting for your review"))
    assert PAGE in notices[0].get_content() and not inbox(console, AGENT, "waiting for your review")

    listed = console.admin.get(PAGE)
    assert word in listed.visible and SCRIPT not in listed.text
    assert "All replicas hold the same line" in console.admin.post(READ, {"read": entry}).visible
    assert [(one["actor"], one["target"]) for one in console.audit("queue.read")] == [(ADMIN, ALICE)]
    assert not is_relayed(console, word)
    assert "1 message released" in decide(console.admin, "release", entry).visible
    eventually(lambda: is_relayed(console, word))
    assert decide(console.admin, "refuse", entry).status == 404


def test_an_agent_neither_reads_nor_releases_nor_refuses_what_a_rule_holds(console):
    agent, (word, entry) = console.agent, hold(console, BOB, FAR, "review")
    for session in (console.viewer, agent):
        listed = session.get(PAGE).visible
        assert "rule default/all/review" in listed and word not in listed
    assert agent.post(READ, {"read": entry}).status == decide(agent, "release", entry).status == 403
    for action in ("release", "bounce", "delete"):
        assert agent.post("/queues/", {"action": action, "id": entry, "confirmed": "yes"}).status == 403
    assert agent.post("/queues/sender", {"action": "delete", "sender": BOB, "confirmed": "yes"}).status == 403
    assert agent.post("/queues/sender", {"action": "release", "sender": BOB}).status == 400
    for selection in (["--mailing", entry], ["--domain", "elsewhere.test"]):
        assert console.run("queue", "release", *selection).returncode == 1
    assert console.json("queue", "show", entry)["recipients"][0]["class"] == "held"
    assert console.run("queue", "release", entry).returncode == 0
    eventually(lambda: is_relayed(console, word))


def test_a_refusal_returns_a_users_mail_and_puts_a_forward_into_the_inbox(console):
    word, entry = hold(console, BOB, FAR, "review")
    assert "1 message refused" in decide(console.admin, "refuse", entry).visible
    eventually(lambda: any(word in str(one) and "5.0.0" in str(one) for one in inbox(console, BOB, "")))
    forwarded, entry = hold(console, FAR, AWAY, "review")
    assert "1 message refused" in decide(console.admin, "refuse", entry).visible
    assert [str(one["From"]) for one in inbox(console, AWAY, forwarded)].count(FAR) == 1
    assert not is_relayed(console, word) and not is_relayed(console, forwarded)


def test_the_page_shows_incoming_and_outgoing_mail_and_only_an_admin_refuses_either(console):
    incoming, (outgoing, entry) = send(console, FAR, ALICE, "offer"), hold(console, ALICE, FAR, "review")
    listed = console.admin.get(PAGE).visible
    assert incoming in listed and outgoing in listed
    [quarantined] = console.json("quarantine", "list", "--reason", "rule")
    fields = {"action": "delete", "id": quarantined["id"], "confirmed": "yes"}
    assert console.agent.post("/quarantine/", fields).status == 403
    assert "1 message deleted" in console.admin.post("/quarantine/", fields).visible
    assert "1 message refused" in decide(console.admin, "refuse", entry).visible


def test_a_tenant_releases_only_what_its_own_rule_holds(console):
    tenant = console.tenant
    own, own_entry = hold(console, DORA, FAR, "minutes")
    _, stopped_by_cluster = hold(console, DORA, FAR, "minutes review")
    foreign, foreign_entry = hold(console, ALICE, DORA, "review")
    eventually(lambda: inbox(console, CHAIR, "waiting for your review"))
    listed = tenant.get(PAGE).visible
    assert own in listed and foreign not in listed
    assert tenant.post(READ, {"read": foreign_entry}).status == decide(tenant, "refuse", foreign_entry).status == 404
    assert decide(tenant, "release", stopped_by_cluster).status == 403
    assert "1 message released" in decide(tenant, "release", own_entry).visible
    eventually(lambda: is_relayed(console, own))


def test_a_tenant_cannot_release_the_mail_of_a_secured_or_suspended_account(console):
    _, entry = hold(console, DORA, FAR, "minutes")
    console.apply(mailbox(DORA, "club", suspended=True, clusterRef={"name": "mail", "namespace": "default"}))
    eventually(lambda: f"the account {DORA} is suspended" in console.tenant.get(PAGE).visible)
    assert decide(console.tenant, "release", entry).status == 403

    _, entry = hold(console, EVE, FAR, "minutes")
    console.json("mailbox", "secure", EVE)
    assert decide(console.tenant, "release", entry).status == 403
