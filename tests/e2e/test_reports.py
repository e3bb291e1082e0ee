"""DMARC reports, TLS reports and complaints: those that arrive are counted and shown, and ours are sent."""

import email
import email.policy
import gzip
import io
import json
import os
import signal
import smtplib
import subprocess
import urllib.request
import uuid
import zipfile
import zlib
from email.message import EmailMessage
from pathlib import Path
from xml.etree import ElementTree

import pytest

import mail
from dev import BIN, Dev
from test_domain_auth import Dns, records, verify_all
from test_remote import sink
from test_tenants import PASSWORD, domain, mailbox, resource

SAMPLES = Path(__file__).resolve().parents[2] / "mailnode/formats/feedback/tests/samples"
DMARC, TLS, COMPLAINT = ((SAMPLES / name).read_text() for name in ["dmarc.xml", "tls.json", "complaint.eml"])
RUA, REPORTER = "reports@example.org", "noreply@receiver.example"
NAMES = {
    "receiver.example": "v=spf1 ip4:127.0.0.0/8 -all",
    "_dmarc.receiver.example": "v=DMARC1; p=none; rua=mailto:rua@receiver.example",
    "forged.example": "v=spf1 -all",
    "_dmarc.forged.example": "v=DMARC1; p=none",
    "good.example": "v=spf1 ip4:127.0.0.0/8 -all",
    "_dmarc.good.example": "v=DMARC1; p=reject; rua=mailto:rua@good.example,mailto:rua@unasked.example",
    "bounces.example": "v=spf1 -all",
    "_dmarc.bounces.example": "v=DMARC1; p=none; rua=mailto:rua@bounces.example",
    "_dmarc.own.example": f"v=DMARC1; p=none; rua=mailto:{RUA}",
    "own.example._report._dmarc.example.org": "v=DMARC1",
}


def resources(relay_port):
    objects = [
        resource("MailCluster", "mail", "mail", nodes=3, partitions=2, hostname="mail.example.org",
                 smtp={"relay": {"host": "127.0.0.1", "port": relay_port}, "dmarc": "Enforce"},
                 reports={"from": "sender@example.org"}, allowedNamespaces=["other"]),
        domain("mail", "example.org", dmarc={"rua": RUA}),
        *(domain("mail", f"{name}.example") for name in ["own", "ignored", "hostile"]),
        mailbox("mail", RUA, aliases=["abuse@example.org", "sender@example.org"]),
        domain("other", "tenant.example"),
        mailbox("other", "reports@tenant.example"),
        *({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "people", "namespace": namespace},
           "stringData": {"all": PASSWORD}} for namespace in ["mail", "other"]),
    ]
    return {"all.yaml": "\n---\n".join(map(json.dumps, objects))}


@pytest.fixture(scope="module")
def dev(tmp_path_factory):
    relay, controller = sink()
    dns = Dns(NAMES)
    files = resources(controller.port)
    try:
        with Dev(tmp_path_factory.mktemp("reports"), files, nodes=3, extra=["--dns-server", dns.address]) as dev:
            dev.relay = relay
            yield dev
    finally:
        controller.stop()
        dns.close()


def quorumail(dev, *arguments):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=120)


def reports(dev, name, *arguments):
    done = quorumail(dev, "domain", "reports", name, "-o", "json", *arguments)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def counted(dev, result):
    name = f'quorumail_reports_received_total{{result="{result}"}} '
    texts = (urllib.request.urlopen(f"http://{node}/metrics", timeout=30).read().decode() for node in dev.all("http"))
    return sum(int(line.removeprefix(name)) for text in texts for line in text.splitlines() if line.startswith(name))


def report(file, content_type="application/gzip", sender=REPORTER, to=RUA):
    message = EmailMessage()
    message["From"], message["To"], message["X-Token"] = sender, to, uuid.uuid4().hex
    message["Subject"] = "Report Domain: example.org Submitter: receiver.example"
    message.set_content("A report is attached.")
    message.add_attachment(file, *content_type.split("/"), filename="report")
    return message


def arrives(dev, message, result, node=0):
    """Sends a message and waits until it is counted with this result."""
    before = counted(dev, result)
    mail.send(dev.node(node)["smtp"], message, sender=message["From"].addresses[0].addr_spec)
    mail.wait_for(lambda: counted(dev, result) == before + 1, within=60, what=f"a report that is {result}")


def about(name, text=DMARC):
    return gzip.compress(text.replace("example.org", name).encode())


def test_reports_count_once_are_shown_and_come_back_from_a_backup(dev, tmp_path):
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w", zipfile.ZIP_DEFLATED) as writer:
        writer.writestr("report.xml", "\ufeff" + DMARC)
    arrives(dev, report(archive.getvalue(), "application/octet-stream"), "counted")
    arrives(dev, report(about("example.org")), "duplicate", node=1)
    arrives(dev, report(about("example.org", DMARC.replace("4711", "4712"))), "counted", node=2)
    arrives(dev, report(about("example.org", TLS), "application/tlsrpt+gzip"), "counted", node=1)
    arrives(dev, email.message_from_string(COMPLAINT, policy=email.policy.SMTP), "counted")

    found = reports(dev, "example.org")
    sources = [(row["address"], row["messages"], row["dmarc"], row["disposition"], row["reporters"])
               for row in found["sources"]]
    assert sources == [("2001:db8::7", 14, "fail", "reject", ["receiver.example"]),
                       ("192.0.2.1", 240, "pass", "none", ["receiver.example"])]
    assert [(row["resultType"], row["host"], row["sessions"]) for row in found["tlsFailures"]] == [
        ("certificate-expired", "mail.example.org", 3)]
    assert [(row["feedbackType"], row["sender"]) for row in found["complaints"]] == [("abuse", "alice@example.org")]
    table = quorumail(dev, "domain", "reports", "Example.org").stdout
    for text in ["240 messages passed, 14 failed", "unaligned (bulk.example.net)", "50 sessions succeeded, 3 failed"]:
        assert text in table, table
    assert reports(dev, "example.org", "--limit", "1")["omittedRows"] == 1
    assert reports(dev, "example.org", "--since", "2100-01-01T00:00:00Z")["sources"] == []
    unknown = quorumail(dev, "domain", "reports", "unknown.example")
    assert unknown.returncode == 1 and "no MailDomain for unknown.example" in unknown.stderr

    (tmp_path / "key").write_text("a passphrase that is long enough")
    repository = [(tmp_path / "repository").as_uri(), "--key-file", tmp_path / "key"]
    done = quorumail(dev, "backup", "now", "--to", *repository)
    assert done.returncode == 0, done.stderr
    with Dev(tmp_path / "new", {}, nodes=1) as new:
        for _ in range(2):
            done = quorumail(new, "restore", "--from", *repository, "--all")
            assert done.returncode == 0, done.stderr
            assert {**reports(new, "example.org"), "since": None} == {**found, "since": None}


def test_forged_foreign_and_oversized_reports_are_delivered_and_not_counted(dev):
    packer = zlib.compressobj(wbits=31)
    megabyte = packer.compress(b" " * 2**20) + packer.flush(zlib.Z_FULL_FLUSH)
    gigabyte = megabyte + (packer.compress(b" " * 2**20) + packer.flush(zlib.Z_FULL_FLUSH)) * 1023
    messages = [
        (report(about("ignored.example"), sender="noreply@forged.example"), "forged"),
        (report(about("tenant.example")), "foreign_domain"),
        (report(about("elsewhere.example")), "foreign_domain"),
        (report(about("ignored.example")[:-20]), "malformed"),
        (report(gigabyte), "too_large"),
    ]
    for message, result in messages:
        arrives(dev, message, result)
    arrives(dev, report(about("ignored.example"), to="reports@tenant.example"), "foreign_domain")
    for name in ["ignored.example", "tenant.example"]:
        assert quorumail(dev, "domain", "reports", name).stdout.startswith(f"No reports about {name}")
    with mail.login(dev.node(1)["imaps"], RUA, PASSWORD) as client:
        assert {message["X-Token"] for message, _ in messages} <= set(mail.tokens(client))
    arrives(dev, report(about("news.tenant.example"), to="reports@tenant.example"), "counted")
    assert reports(dev, "tenant.example")["sources"][0]["headerFrom"] == "news.tenant.example"


def test_a_report_cannot_write_escape_sequences_to_the_terminal(dev):
    arrives(dev, report(about("hostile.example", DMARC.replace("bulk.example.net", "&#27;[2J\x9b\u202e"))), "counted")
    for output in ["table", "json", "yaml"]:
        text = quorumail(dev, "domain", "reports", "hostile.example", "-o", output).stdout
        assert "?[2j??" in text and text.replace("\n", "").isprintable(), text


def test_a_node_sends_signed_dmarc_reports_before_it_stops(dev):
    def send(author, sender=None, to=RUA):
        mail.send(dev.node(2)["smtp"], mail.message(author, to, "hello"), sender=sender or author, recipients=[to])

    send("a@good.example")
    send("b@good.example")
    with pytest.raises(smtplib.SMTPDataError):
        send("a@news.good.example", sender="a@forged.example")
    send("a@own.example")
    # A reply to one of our reports, and a report: neither is reported.
    send("a@bounces.example", to="sender@example.org")
    arrives(dev, report(about("elsewhere.example")), "foreign_domain", node=2)
    pid = dev.node(2)["pid"]
    os.kill(pid, signal.SIGTERM)
    mail.wait_for(lambda: dev.node(2)["pid"] != pid, within=90, what="the node's restart")
    mail.wait_for(lambda: dev.relay.messages, within=90, what="a report at the relay")
    mail.wait_for(lambda: quorumail(dev, "queue", "list", "-o", "json").stdout.strip() == "[]",
                  within=90, what="an empty queue")

    assert {(envelope.mail_from, *envelope.rcpt_tos) for envelope in dev.relay.messages} == {
        ("sender@example.org", "rua@good.example")}
    content = dev.relay.messages[0].content
    assert verify_all(content, records(dev)) == [True]
    attachment, = email.message_from_bytes(content, policy=email.policy.SMTP).iter_attachments()
    assert attachment.get_filename().startswith("example.org!good.example!")
    root = ElementTree.fromstring(gzip.decompress(attachment.get_content()))
    assert (root.findtext("policy_published/domain"), root.findtext("policy_published/p")) == ("good.example", "reject")
    paths = ["identifiers/header_from", "row/count", "row/policy_evaluated/disposition", "row/policy_evaluated/spf",
             "row/policy_evaluated/dkim", "auth_results/spf/domain"]
    assert sorted([record.findtext(path) for path in paths] for record in root.iter("record")) == [
        ["good.example", "2", "none", "pass", "fail", "good.example"],
        ["news.good.example", "1", "reject", "fail", "fail", "forged.example"]]
    # The report about a hosted domain went to this cluster, which read it.
    own, = reports(dev, "own.example")["sources"]
    assert (own["messages"], own["dmarc"], own["reporters"]) == (1, "fail", ["example.org"])
