"""Mail through Debian's rspamd, clamd, spamd and opendkim, while they work and while they fail."""

import concurrent.futures
import contextlib
import email
import json
import smtplib
import subprocess
import urllib.request
from types import SimpleNamespace

import dkim
import pytest

import mail
from dev import BIN, Dev, people
from filters import GTUBE, SOFT_REJECT, VIRUS, VIRUS_NAME, Clamd, Opendkim, Rspamd, Spamd, points, zipped
from gate import Gate
from prometheus import Prometheus
from test_mail_log import event, events

PASSWORD = "a password"
ALICE, BOB, OUTSIDER = "alice@example.org", "bob@example.org", "someone@elsewhere.example"
PROBE = "quorumail-probe-0123456789abcdef"
# Far longer than any scan takes, and shorter than a client waits.
TIMEOUT = "8s"


def resources(filters):
    cluster = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "mail"},
               "spec": {"partitions": 2, "filters": filters}}
    return {"cluster.yaml": json.dumps(cluster), "people.yaml": people(["alice", "bob", PROBE])}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Three nodes with all four kinds of filter. They reach clamd through a gate."""
    directory = tmp_path_factory.mktemp("filters")
    with contextlib.ExitStack() as stack:
        rspamd = stack.enter_context(Rspamd(directory / "rspamd"))
        clamd = stack.enter_context(Clamd(directory / "clamd", max_stream="1M"))
        spamd = stack.enter_context(Spamd(directory / "spamd"))
        opendkim = stack.enter_context(Opendkim(directory / "opendkim"))
        gate = stack.enter_context(contextlib.closing(Gate("127.0.0.1", clamd.address)))
        filters = {"rspamd": rspamd.spec(), "clamav": {"address": gate.address, "timeout": TIMEOUT},
                   "spamassassin": spamd.spec(learn=True), "milters": [opendkim.spec(name="dkim")]}
        dev = stack.enter_context(Dev(directory, resources(filters), nodes=3))
        yield SimpleNamespace(dev=dev, rspamd=rspamd, clamd=clamd, spamd=spamd, opendkim=opendkim, gate=gate)


def compose(text="Hello.", sender=OUTSIDER, recipient=BOB, attachment=None):
    msg = mail.message(sender, recipient, "filters")
    msg.set_content(text + "\n")
    if attachment is not None:
        msg.add_attachment(attachment, maintype="application", subtype="zip", filename="invoice.zip")
    return msg


def send(dev, msg, node=0):
    """Returns the reply to DATA. Mail from alice is submitted."""
    try:
        if msg["From"] == ALICE:
            mail.submit(dev.node(node)["submission"], ALICE, PASSWORD, msg)
        else:
            mail.send(dev.node(node)["smtp"], msg)
    except smtplib.SMTPDataError as error:
        return f"{error.smtp_code} {error.smtp_error.decode()}"
    return "250"


def copies(dev, msg, node=0):
    """The folder and the bytes of each copy of the message in its recipient's mailbox."""
    folders = mail.contents(mail.login(dev.node(node)["imaps"], msg["To"], PASSWORD))
    token = msg["X-Token"].encode()
    return [(name, raw) for name, (_, messages) in folders.items() for *_, raw in messages.values() if token in raw]


def delivered(dev, msg):
    [(folder, raw)] = mail.wait_for(lambda: copies(dev, msg), what="the delivery")
    return folder, email.message_from_bytes(raw), raw


def results(dev, msg):
    """The queue id of an accepted message, and its `filtered` events by filter."""
    queue_id = event(dev, event="accepted", message_id=msg["Message-ID"])["id"]
    return queue_id, {one["filter"]: one for one in events(dev, event="filtered", id=queue_id)}


def status(dev):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "status"]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False).stdout


def metrics(dev):
    with urllib.request.urlopen(f"http://{dev.node(0)['http']}/metrics", timeout=30) as response:
        return response.read().decode()


def wait_until_filters_pass(dev):
    line = "filters: clamav ok, milter/dkim ok, rspamd ok, spamassassin ok\n"
    mail.wait_for(lambda: line in status(dev), every=0.5, what="passing probes")


def test_every_filter_passes_its_probe(site):
    wait_until_filters_pass(site.dev)
    assert 'quorumail_filter_up{filter="clamav"} 1' in metrics(site.dev)
    assert "Eicar-Test-Signature" in site.clamd.log.read_text()


def test_clean_mail_arrives_without_the_verdicts_that_its_sender_forged(site):
    msg = compose()
    for name in ("X-Spam-Score", "X-Spamd-Result", "X-Rspamd-Action", "X-Virus-Scanned"):
        msg[name] = "forged"
    assert send(site.dev, msg) == "250"
    folder, stored, raw = delivered(site.dev, msg)
    assert (folder, stored["X-Spam-Flag"], stored["X-Spam-Status"]) == ("INBOX", "NO", "No, score=0")
    assert b"forged" not in raw and raw.startswith(b"Return-Path:")
    queue_id, found = results(site.dev, msg)
    names = ["clamav", "rspamd", "spamassassin", "milter/dkim"]
    assert [found[name]["verdict"] for name in names] == ["clean"] * 4
    envelope = {"id": queue_id, "ip": "127.0.0.1", "helo": "client.test.example", "from": OUTSIDER, "to": BOB}
    assert {**envelope, "user": "nil"} in site.rspamd.envelopes()


def test_spam_goes_to_junk_with_its_score(site):
    msg = compose(points(7))
    assert send(site.dev, msg) == "250"
    folder, stored, _ = delivered(site.dev, msg)
    assert (folder, stored["X-Spam-Flag"], stored["X-Spam-Level"]) == ("Junk", "YES", "*" * 7)
    _, found = results(site.dev, msg)
    assert (found["rspamd"]["detail"], found["spamassassin"]["detail"]) == ("TEST_SCORE(7.0)", "TEST_7")


@pytest.mark.parametrize(("text", "reply"), [(GTUBE, "55"), (SOFT_REJECT, "451 4.7.1 Try again later")], ids=["5", "4"])
def test_the_action_of_rspamd_is_the_reply(site, text, reply):
    msg = compose(text)
    assert send(site.dev, msg).startswith(reply)
    assert not copies(site.dev, msg)


@pytest.mark.parametrize("sender", [OUTSIDER, ALICE])
def test_a_virus_inside_a_zip_is_refused(site, sender):
    msg = compose(sender=sender, attachment=zipped(VIRUS))
    reply = send(site.dev, msg)
    assert reply.startswith("55"), reply
    assert not copies(site.dev, msg)
    found = mail.wait_for(lambda: events(site.dev, event="filtered", filter="clamav", verdict="malware"))
    assert found[-1]["detail"].startswith(VIRUS_NAME)


def test_a_message_over_the_limit_of_clamd_is_refused_permanently(site):
    assert send(site.dev, compose(attachment=bytes(2 << 20))).startswith("552 5.3.4 the message is too large or")


def test_a_milter_signs_submitted_mail(site):
    msg = compose("A line.\n" * 20_000, sender=ALICE)
    msg["Cc"] = ", ".join(f"folded-{number}@example.org" for number in range(9))
    assert send(site.dev, msg) == "250"
    _, stored, raw = delivered(site.dev, msg)
    index = ["s=milter" in signature for signature in stored.get_all("DKIM-Signature")].index(True)
    assert dkim.DKIM(raw).verify(index, dnsfunc=lambda *_, **__: site.opendkim.record.encode())
    queue_id, _ = results(site.dev, msg)
    assert [one["user"] for one in site.rspamd.envelopes() if one["id"] == queue_id] == [ALICE]


def send_signed(site, msg, appended=b""):
    """Sends a message to port 25 with a signature that covers X-Spam-Status, and then `appended`."""
    raw = msg.as_bytes(policy=msg.policy.clone(linesep="\r\n"))
    key = (site.opendkim.directory / "milter.private").read_bytes()
    signature = dkim.sign(raw, b"milter", b"example.org", key, include_headers=[b"from", b"x-spam-status"])
    with smtplib.SMTP(*mail.split(site.dev.node(0)["smtp"]), timeout=30, local_hostname="client.test") as client:
        client.sendmail(OUTSIDER, [BOB], signature + raw + appended)


def test_a_signature_over_a_verdict_field_is_verified_before_the_field_is_removed(site):
    msg = compose(sender="carol@example.org")
    msg["X-Spam-Status"] = "signed by the sender"
    send_signed(site, msg)
    _, stored, raw = delivered(site.dev, msg)
    assert "dkim=pass" in stored["Authentication-Results"] and b"signed by the sender" not in raw


def test_mail_that_a_milter_discards_is_acknowledged_and_logged_but_not_stored(site):
    msg = compose(sender="carol@example.org")
    send_signed(site, msg, appended=b"Not signed.\r\n")
    assert results(site.dev, msg)[1]["milter/dkim"]["verdict"] == "discard"
    assert not copies(site.dev, msg)


def test_moving_mail_into_junk_trains_spamassassin(site):
    msg = compose("Nobody asked for these words.")
    assert send(site.dev, msg) == "250"
    with mail.login(site.dev.node(0)["imaps"], BOB, PASSWORD) as client:
        client.select("INBOX")
        _, [uid] = client.uid("SEARCH", "HEADER", "X-Token", msg["X-Token"])
        assert client.uid("MOVE", uid, "Junk")[0] == "OK"
    mail.wait_for(lambda: "Tell: Setting local" in site.spamd.log.read_text(), what="the training")


def probe(dev):
    command = [BIN / "quorumail", "--dev", dev.directory / "data", "probe"]
    return subprocess.run(command, capture_output=True, text=True, timeout=90, check=False)


def test_uptime_probes_pass_and_their_mailbox_is_no_way_around_the_virus_scanner(site):
    done = probe(site.dev)
    assert done.returncode == 0, done.stdout
    msg = compose(VIRUS.decode(), recipient=f"{PROBE}@example.org")
    assert send(site.dev, msg).startswith("55")


def test_mail_is_accepted_while_a_spam_filter_is_down(site):
    site.rspamd.stop()
    try:
        msg = compose(points(7))
        assert send(site.dev, msg) == "250"
        assert delivered(site.dev, msg)[0] == "Junk"
        assert results(site.dev, msg)[1]["rspamd"]["verdict"] == "error"
        mail.wait_for(lambda: "mail is accepted without it" in status(site.dev), every=0.5, what="the warning")
    finally:
        site.rspamd.start()


def test_mail_is_deferred_while_the_virus_scanner_is_down(site):
    msg = compose()
    site.clamd.stop()
    try:
        assert send(site.dev, msg).startswith("451 4.3.0")
        assert "content filter is unavailable" in probe(site.dev).stdout
        mail.wait_for(lambda: "mail is deferred" in status(site.dev), every=0.5, what="the warning")
        assert 'quorumail_filter_up{filter="clamav"} 0' in metrics(site.dev)
    finally:
        site.clamd.start()
    assert send(site.dev, msg) == "250"
    assert delivered(site.dev, msg)[0] == "INBOX"
    wait_until_filters_pass(site.dev)


def test_mail_is_deferred_when_the_virus_scanner_is_too_slow(site):
    msg = compose()
    with site.gate.closing(after=0):
        assert send(site.dev, msg).startswith("451 4.3.0")
    event(site.dev, event="filtered", filter="clamav", detail="no reply within 8.0s")
    assert not copies(site.dev, msg)


def test_a_node_killed_during_a_scan_has_acknowledged_nothing_and_the_retry_arrives_once(site):
    msg = compose("A line.\n" * 20_000)
    # More than the nodes' own probes send.
    with concurrent.futures.ThreadPoolExecutor() as pool, site.gate.closing(after=50_000):
        sending = pool.submit(send, site.dev, msg, 2)
        site.gate.wait_closed()
        site.dev.kill(2)
        assert isinstance(sending.exception(60), smtplib.SMTPServerDisconnected)
    assert send(site.dev, msg) == "250"
    assert delivered(site.dev, msg)[0] == "INBOX"


@pytest.fixture(scope="module")
def neglected(tmp_path_factory):
    """One node, with rspamd as a milter and a clamd whose signatures are old and incomplete."""
    directory = tmp_path_factory.mktemp("neglected")
    clamd = Clamd(directory / "clamd", knows_eicar=False)
    clamd.add_daily_database(age_days=5)
    with clamd, Rspamd(directory / "rspamd") as rspamd:
        filters = {"clamav": clamd.spec(), "milters": [{"name": "rspamd", "address": rspamd.milter}]}
        with Dev(directory, resources(filters), nodes=1) as dev:
            yield dev


@pytest.mark.long
def test_a_milter_refuses_with_its_own_reply_and_keeps_its_own_verdict_fields(neglected):
    assert send(neglected, compose(GTUBE)) == "554 5.7.1 Gtube pattern"
    assert send(neglected, compose(SOFT_REJECT)) == "451 4.7.1 Try again later"
    msg = compose(points(7))
    msg["X-Spam"] = "No"
    assert send(neglected, msg) == "250"
    assert delivered(neglected, msg)[1].get_all("X-Spam") == ["Yes"]


@pytest.mark.long
def test_a_blind_scanner_and_old_signatures_show_in_status_alerts_and_the_weekly_check(neglected, tmp_path):
    mail.wait_for(lambda: "did not detect the EICAR test file" in status(neglected), every=0.5, what="the warning")
    assert "(runbook VirusSignaturesOld)" in status(neglected)
    target = {"targets": neglected.all("http"), "labels": {"namespace": "dev", "mailcluster": "dev"}}
    with Prometheus(tmp_path, [{"job_name": "mailnodes", "static_configs": [target]}]) as prometheus:
        mail.wait_for(lambda: {"FilterFailing", "VirusSignaturesOld"} <= prometheus.firing(), within=60, what="alerts")
        command = [BIN / "quorumail", "report", "--since", "10m", "--prometheus", f"http://127.0.0.1:{prometheus.port}"]
        report = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True).stdout
    assert "**failed:** filters pass their probes: failing: clamav" in report, report
    assert "**failed:** virus signatures under 3 days old: 5 days old" in report, report
