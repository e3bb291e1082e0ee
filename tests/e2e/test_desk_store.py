"""What a support desk keeps in the cluster: its outgoing mail leaves once and signed, and a restore brings it back."""

import email
import email.policy
import re
import time

import pytest

import mail
import repository
from console import ADMIN, AGENT, ALICE, BOB, DESK, PASSWORD, Console, eventually, mailbox, manifest
from test_backup import archiving, complete, instant
from test_domain_auth import records, verify_all
from test_remote import sink

PICTURE = b"\x89PNG" + bytes(range(256)) * 6000


def cluster(relay_port):
    spec = {"nodes": 1, "partitions": 3, "smtp": {"relay": {"host": "127.0.0.1", "port": relay_port}}}
    return manifest("MailCluster", "dev", spec | {"filters": {"blockedAttachments": {"extensions": ["exe"]}}})


@pytest.fixture(scope="module")
def relay():
    handler, controller = sink()
    yield handler, controller.port
    controller.stop()


@pytest.fixture(scope="module")
def desk(tmp_path_factory, relay):
    with Console(tmp_path_factory.mktemp("desk"), resources=[cluster(relay[1])], nodes=1) as console:
        yield console


def imap(console, address):
    return mail.login(console.dev.node(0)["imaps"], address, PASSWORD)


def inbox(console, address):
    messages = mail.contents(imap(console, address))["INBOX"][1].values()
    return [email.message_from_bytes(raw, policy=email.policy.default) for *_, raw in messages]


def tickets(console):
    return {each["subject"]: each["number"] for each in console.json("ticket", "list", "--state", "all")}


def request(console, sender, subject, **content):
    """Mails a request, and returns the number of its ticket."""
    message = mail.message(sender, DESK, subject, **content)
    mail.submit(console.dev.node(0)["submission"], sender, PASSWORD, message)
    return eventually(lambda: tickets(console).get(subject))


def enter(console, requester, subject, *flags):
    ticket = console.json("ticket", "open", "--requester", requester, "--subject", subject, "-m", "Help", *flags)
    return ticket["number"]


def reply(session, number, text, files=()):
    token = session.get(f"/desk/{number}").field("token")
    response = session.post(f"/desk/{number}/reply", {"token": token, "text": text}, files=list(files))
    assert response.status == 200, response.visible


def attachments(session, number):
    paths = re.findall(rf'href="(/desk/{number}/files/\d+/\d+)"', session.get(f"/desk/{number}").text)
    return [session.get(path).body for path in paths]


def may_send(console, allowed):
    def is_allowed():
        try:
            mail.submit(console.dev.node(0)["submission"], DESK, PASSWORD, mail.message(DESK, ADMIN, "a try"))
        except OSError:
            return False
        return True

    console.apply(mailbox(DESK, permissions={"send": allowed}))
    eventually(lambda: is_allowed() == allowed)


def test_mail_leaves_signed_and_a_refused_message_holds_up_no_other(desk, relay):
    def relayed():
        return [each for each in relay[0].messages if each.rcpt_tos == ["carol@remote.example"]]

    agent = desk.login(AGENT)
    number = enter(desk, "carol@remote.example", "A tool, please", "--silent")
    reply(agent, number, "Run this.", [("files", ("tool.exe", b"MZ"))])
    reply(agent, number, "Or ask us.")
    eventually(lambda: "1 message could not be sent" in agent.get("/checks/").visible)
    [envelope] = eventually(relayed)
    assert envelope.mail_from == DESK and b"Or ask us." in envelope.content
    assert verify_all(envelope.content, records(desk.dev)) == [True, True]


def test_a_bounce_returns_to_the_desk_and_opens_no_ticket(desk):
    before = tickets(desk)
    enter(desk, "nobody@example.org", "To nobody")
    eventually(lambda: any(each.get_content_type() == "multipart/report" for each in inbox(desk, DESK)))
    request(desk, BOB, "After the bounce")
    assert tickets(desk).keys() - before.keys() == {"To nobody", "After the bounce"}


def test_mail_in_junk_is_a_request_only_once_it_is_moved_to_the_inbox(desk):
    client = imap(desk, DESK)
    assert client.append("Junk", None, None, bytes(mail.message(BOB, DESK, "Not spam")))[0] == "OK"
    request(desk, BOB, "After the junk")
    assert "Not spam" not in tickets(desk)
    client.select("Junk")
    assert client.uid("MOVE", "1:*", "INBOX")[0] == "OK"
    client.logout()
    eventually(lambda: "Not spam" in tickets(desk))


def test_a_lost_cluster_gets_its_tickets_back_and_sends_no_old_mail(desk, relay, tmp_path):
    agent, place = desk.login(AGENT), repository.Directory(tmp_path / "backups")
    number = request(desk, ALICE, "With a picture", attachment=PICTURE)
    eventually(lambda: inbox(desk, ALICE))
    # A mail client moves the request away, and a reply stays in the outbox.
    client = imap(desk, DESK)
    client.select("INBOX")
    assert client.uid("MOVE", client.uid("SEARCH", "SUBJECT", "picture")[1][0].decode(), "Archive")[0] == "OK"
    client.logout()
    may_send(desk, False)
    reply(agent, number, "Held back.", [("files", ("guide.pdf", b"%PDF\xff"))])
    assert attachments(agent, number) == [PICTURE, b"%PDF\xff"]

    place.backup(desk.dev)
    archiving(place, desk.dev)
    request(desk, BOB, "After the backup")
    before, ticket, trail = tickets(desk), desk.json("ticket", "show", number), desk.audit()
    until = time.time() + 0.01
    complete(desk.dev, after=until)
    enter(desk, BOB, "Too late", "--silent")
    complete(desk.dev, after=time.time())

    may_send(desk, True)
    eventually(lambda: [each for each in inbox(desk, ALICE) if "Held back." in each.get_body().get_content()])

    with Console(tmp_path / "new", resources=[cluster(relay[1])], nodes=1) as new:
        restore = ["restore", "--all", "--until", instant(until)]
        restored = place.run(*restore, dev=new.dev)
        assert restored["problems"] == [] and restored["deskRecords"] > 0, restored
        assert (tickets(new), new.json("ticket", "show", number)) == (before, ticket)
        assert trail and all(entry in new.audit() for entry in trail)
        assert attachments(new.login(AGENT), number) == [PICTURE, b"%PDF\xff"]

        new.json("ticket", "close", number)
        assert place.run(*restore, dev=new.dev)["deskRecords"] == 0
        assert number not in [each["number"] for each in new.json("ticket", "list")]
        assert request(new, ALICE, "After the restore") == max(before.values()) + 1
        assert tickets(new).keys() - before.keys() == {"After the restore"}
        eventually(lambda: any("After the restore" in each["Subject"] for each in inbox(new, ALICE)))
        assert not any("Held back." in each.get_body().get_content() for each in inbox(new, ALICE))
