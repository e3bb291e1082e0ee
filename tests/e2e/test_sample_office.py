"""`quorumail dev --sample`: the office that a new user finds."""

import email.policy
import json
import os
import re
import smtplib
import socket
import subprocess

import pytest

import dav
import jmap
import mail
import portal
from dev import BIN, Dev, free_offset, people
from network_namespace import Network
from sample_office import ALICE, PASSWORD, Office
from terminal import Terminal
from test_domain_auth import Dns

# Runs a command with an empty /etc/resolv.conf.
WITHOUT_NAME_SERVER = ["unshare", "--mount", "sh", "-c", 'mount --bind /dev/null /etc/resolv.conf && exec "$@"', "sh"]


@pytest.fixture(scope="module")
def offline(tmp_path_factory):
    """The office on a machine with only a loopback interface, and the socket that gets its DNS queries."""
    with Network() as network, network.entered(), socket.socket(type=socket.SOCK_DGRAM) as name_server:
        name_server.bind(("127.0.0.1", 53))
        name_server.setblocking(False)
        with Office(tmp_path_factory.mktemp("office"), "--nodes", "1", by=WITHOUT_NAME_SERVER) as office:
            yield office, name_server


def inbox(office):
    _, messages = mail.contents(mail.login(office.node(0)["imaps"], ALICE, PASSWORD))["INBOX"]
    return b"".join(body for _, _, body in messages.values())


def test_the_office_is_complete_offline_and_sends_nothing_out(offline):
    office, name_server = offline
    wanted = [b"Welcome to Quorumail", b"Floor plan.pdf", b"Budget.csv", b"To: <team@example.org>", b"Housewarming"]
    mail.wait_for(lambda: all(map(inbox(office).__contains__, wanted)), what="Alice's mail")
    assert "bob@example.org" in office.run("list", "held", "news@example.org").stdout
    mail.wait_for(lambda: "my new phone" in office.run("ticket", "list").stdout, what="the ticket")
    calendar = dav.connect(office, ALICE, PASSWORD)
    mail.wait_for(lambda: "Plan the move" in calendar.copy_of("sample-meeting@example.org")[1], what="the meeting")
    repository = ["--from", office.data / "backups", "--key-file", office.data / "backup.key"]
    [backup] = json.loads(office.run("backup", "list", *repository, "-o", "json").stdout)
    assert backup["messages"] > 20

    with pytest.raises(smtplib.SMTPException, match="sends no mail to other domains"):
        mail.submit(office.node(0)["submission"], ALICE, PASSWORD, mail.message(ALICE, "pat@partner.example", "Hi"))
    assert json.loads(office.run("queue", "list", "--class", "remote", "-o", "json").stdout) == []
    with pytest.raises(BlockingIOError):
        name_server.recv(512)


def test_outside_members_that_an_owner_adds_get_no_mail_either(offline):
    office, name_server = offline
    alice, node, team = portal.signed_in(office, ALICE, PASSWORD), office.node(0), "team@example.org"
    assert "is a member now" in alice.post(f"/account/lists/{team}", {"add": "pat@partner.example"}).visible
    with pytest.raises(smtplib.SMTPException, match="sends no mail to other domains"):
        mail.submit(node["submission"], ALICE, PASSWORD, mail.message(ALICE, team, "Plans"))
    # No outgoing rule applies to mail from outside.
    mail.send(node["smtp"], mail.message("far@far.example", team, "Offer"))
    held = alice.get(f"/account/lists/{team}").field("all")
    assert alice.post(f"/account/lists/{team}", {"decide": "approve", "all": held}).status == 200
    mail.wait_for(lambda: "127.0.0.1" in office.run("queue", "list", "-o", "json").stdout, what="the relay's failure")
    with pytest.raises(BlockingIOError):
        name_server.recv(512)
    alice.post(f"/account/lists/{team}", {"remove": "pat@partner.example"})
    office.run("queue", "delete", "--all", "--class", "remote")


def test_the_things_to_try_work(offline):
    office, _ = offline
    webmail, search = jmap.connect(office, ALICE, PASSWORD), {"text": "skylight", "subject": "Office move"}
    mail.wait_for(lambda: webmail.call("Email/query", filter=search)["ids"], what="the word in the PDF")
    assert len(webmail.call("Email/query", filter={"subject": "Office move"}, collapseThreads=True)["ids"]) == 1

    client = mail.login(office.node(0)["imaps"], ALICE, PASSWORD)
    client.select("INBOX")
    found = mail.wait_for(lambda: client.search(None, "FROM news TEXT Housewarming")[1][0], what="the notice")
    notice = email.message_from_bytes(client.fetch(found, "(BODY[])")[1][0][1], policy=email.policy.default)
    reply = mail.message(ALICE, notice["Reply-To"] or notice["From"], f"Re: {notice['Subject']}")
    reply.set_content("approve")
    mail.submit(office.node(0)["submission"], ALICE, PASSWORD, reply)
    mail.wait_for(lambda: b"Subject: [news] Housewarming" in inbox(office), what="the approved post")


def test_a_mailbox_a_domain_and_the_mail_of_an_address_are_shown(offline):
    office, _ = offline
    shown = office.run("mailbox", "show", "Postmaster@example.org").stdout
    assert re.match(r"Address: +alice@example.org\nName: +Alice Sample\n", shown) and "KiB of 1" in shown, shown
    assert json.loads(office.run("mailbox", "show", ALICE, "-o", "json").stdout)["quotaBytes"] == 1 << 30
    for address, status, words in [("news@example.org", 1, "mailing list"), ("x@example.org", 1, "no mailbox"),
                                   ("alice", 2, "not a mail address")]:
        assert words in office.run("mailbox", "show", address, status=status).stderr

    assert office.run("domain", "list").stdout.splitlines()[1].split()[:2] == ["example.org", "mail.example.org"]
    for flags in [["-o", "json"], ["--zone"], ["--wrong"]]:
        assert office.run("domain", "list", *flags).stdout == office.run("domain", "dns", *flags).stdout

    def senders():
        traced = json.loads(office.run("trace", "bob@example.org", "-o", "json").stdout)["messages"]
        return {message["from"] for message in traced}

    mail.wait_for(lambda: senders() >= {"bob@example.org", "carol@example.org"}, what="mail in both directions")
    assert "specify a repository with --to" in office.run("backup", "now", status=2).stderr


def test_printed_resources_can_be_appended_to_the_sample(offline):
    office, _ = offline
    commands = ["domain create Example.NET", "mailbox create alice@example.net --quota 2Gi --alias al@example.net",
                "list create all@example.net --group --owner alice@example.net --member bob@example.org"]
    printed = "".join(office.run(*command.split()).stdout for command in commands)
    assert "domain is not served" in office.run("mailbox", "show", "al@example.net", status=1).stderr
    with open(office.data / "sample.yaml", "a") as sample:
        sample.write(printed)
    mail.wait_for(lambda: "bob@example.org" in office.run("list", "members", "all@example.net").stdout)
    assert "of 2" in office.run("mailbox", "show", "al@example.net").stdout
    assert "Alice Sample" in office.run("mailbox", "show", ALICE).stdout
    for wrong, words in [("mailbox create alice", "local-part@domain"), ("domain create a..b", "host name"),
                         ("mailbox create a@example.org --quota lots", "not a size")]:
        refused = office.run(*wrong.split(), status=2)
        assert refused.stdout == "" and words in refused.stderr, refused


@pytest.mark.long
def test_without_a_name_server_mail_for_another_domain_is_deferred(tmp_path):
    def attempts():
        command = [BIN / "quorumail", "--dev", tmp_path / "data", "trace", "pat@partner.example", "-o", "json"]
        messages = json.loads(subprocess.check_output(command, timeout=30))["messages"]
        return {event["result"] for message in messages for event in message["events"] if event["kind"] == "delivery"}

    with Network() as network, network.entered():
        with Dev(tmp_path, {"resources.yaml": people(["alice"])}, by=WITHOUT_NAME_SERVER) as dev:
            message = mail.message(ALICE, "pat@partner.example", "Hello")
            mail.submit(dev.node(0)["submission"], ALICE, "a password", message)
            assert mail.wait_for(attempts, within=90, every=0.5, what="a delivery attempt") == {"deferred"}


@pytest.mark.long
def test_a_terminal_gets_a_few_lines_with_the_link_first(tmp_path):
    dns = Dns({})
    command = [BIN / "quorumail", "dev", "--sample", "--nodes", "1", "--base-port", str(free_offset())]
    with Terminal() as terminal:
        process = subprocess.Popen([*command, "--dns-server", dns.address], env={**os.environ, "TMPDIR": str(tmp_path)},
                                   stdout=terminal.theirs, stderr=terminal.theirs)
        try:
            lines = terminal.shown(rb"Ready\. .*\n").decode().splitlines()
            assert re.match(r"Webmail +https://127.0.0.1:\d+/mail/ ", lines[0]) and len(lines) <= 10, lines
            [backup] = [line.removeprefix("Backup") for line in lines if line.startswith("Backup")]
            mail.wait_for(lambda: " sample " in subprocess.getoutput(backup), every=0.5, what="the backup")
        finally:
            process.terminate()
            process.wait(60)
            dns.close()


def test_bash_completes_commands_and_options():
    script = """source <(quorumail completion bash)
        COMP_WORDS=(quorumail mailbox sho) COMP_CWORD=2; _quorumail quorumail sho mailbox; echo "${COMPREPLY[@]}"
        COMP_WORDS=(quorumail drill --y) COMP_CWORD=2; _quorumail quorumail --y drill; echo "${COMPREPLY[@]}" """
    completed = subprocess.check_output(["bash", "-c", script], env={"PATH": f"{BIN}:/usr/bin:/bin"}, timeout=30)
    assert completed.split() == [b"show", b"--yes"]


def test_an_invalid_mailcluster_stops_the_start_instead_of_being_left_out(tmp_path):
    spec = {"smtp": {"relay": {"host": "127.0.0.1", "port": 1}}, "organisation": {"logo": "iVBORw0KGgoA" * 6000}}
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "m"}, "spec": spec}
    (tmp_path / "cluster.yaml").write_text(json.dumps(cluster))
    command = [BIN / "quorumail", "dev", "-f", tmp_path / "cluster.yaml", "--base-port", str(free_offset())]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 2 and "at most 45 KiB" in done.stderr, done.stderr
