"""The weekly check and the monthly report, on a cluster whose clock is moved ahead."""

import email
import email.policy
import re
from datetime import UTC, datetime, timedelta

import pytest

import mail
from console import ADMIN, AGENT, ALICE, BOB, PASSWORD, VIEWER, Console, eventually, mailbox, manifest, passwords
from dev import libfaketime
from test_remote import sink

OWNER = "owner@club.example"
MARKUP = "<script>alert(1)</script> Looked at the queue."


def first_of_next_month(moment):
    return (moment.replace(day=1) + timedelta(days=32)).replace(day=1, hour=12, minute=0)


# The tests take place in the next month, so that none of them meets the end of a day.
MONTH = first_of_next_month(datetime.now(UTC))
REPORT = f"/reports/{MONTH:%Y-%m}"


def resources(relay_port):
    cluster = {"clusterRef": {"name": "mail", "namespace": "default"}}
    spec = {"nodes": 1, "partitions": 2, "smtp": {"relay": {"host": "127.0.0.1", "port": relay_port}}}
    spec |= {"allowedNamespaces": ["club"], "allowedDomains": [{"namespace": "club", "domains": ["club.example"]}]}
    desk = {"address": "help@club.example", "staff": [{"address": OWNER, "role": "Admin"}]}
    domain = {"domain": "club.example", "dkim": {"algorithms": ["Ed25519"]}}
    return [
        manifest("MailCluster", "mail", spec),
        mailbox(BOB, permissions={"receive": False}),
        passwords("club"),
        manifest("MailDomain", "club", domain | cluster, "club"),
        *(mailbox(address, "club", **cluster) for address in (desk["address"], OWNER)),
        manifest("SupportDesk", "help", desk | cluster, "club"),
    ]


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    directory = tmp_path_factory.mktemp("routine")
    clock = directory / "clock"

    def move_to(moment):
        (directory / "next").write_text(f"+{(moment - datetime.now(UTC)).total_seconds():.0f}")
        (directory / "next").rename(clock)

    clock.write_text("+0")
    dated = ["env", f"LD_PRELOAD={libfaketime()}", f"FAKETIME_TIMESTAMP_FILE={clock}", "FAKETIME_CACHE_DURATION=1"]
    dated.append("FAKETIME_DONT_FAKE_MONOTONIC=1")
    handler, controller = sink()
    spec = {"monthlyReport": {"recipients": [ALICE], "day": 2}}
    try:
        with Console(directory, spec, resources(controller.port), nodes=1, by=dated) as console:
            for address in (AGENT, OWNER):
                session = console.login(address)
                eventually(lambda session=session: "Measured on 0" not in latest_report(session))
            console.move_to, console.relay = move_to, handler
            console.now = lambda: datetime.now(UTC) + timedelta(seconds=int(clock.read_text()))
            move_to(MONTH + timedelta(days=13))
            eventually(lambda: f"{MONTH:%B %Y}" in console.login(AGENT).get("/reports/").visible)
            yield console
    finally:
        controller.stop()


def latest_report(session):
    return session.get(re.search(r'href="(/reports/[\d-]+)"', session.get("/reports/").text)[1]).visible


def received(desk, address, subject):
    messages = mail.contents(mail.login(desk.dev.node(0)["imaps"], address, PASSWORD))["INBOX"][1].values()
    parsed = [email.message_from_bytes(raw, policy=email.policy.default) for *_, raw in messages]
    return [message for message in parsed if subject in message["Subject"]]


def send_out(desk, sender, answer):
    """Sends a message to another server, which gives this answer."""
    desk.relay.answers.append(answer)
    message = mail.message(sender, "friend@remote.example", "Hello")
    mail.submit(desk.dev.node(0)["submission"], sender, PASSWORD, message)
    eventually(lambda: not desk.relay.answers)


def test_an_overdue_check_is_announced_and_signed_off_once(desk):
    for address in (AGENT, ADMIN):
        [reminder] = eventually(lambda address=address: received(desk, address, "weekly check is overdue"))
        assert "/checks/" in reminder.get_content() and reminder["Auto-Submitted"] == "auto-generated"
    assert received(desk, VIEWER, "weekly check") == []
    # Bob cannot receive his bounce, so it ends in the bad queue.
    send_out(desk, BOB, "550 5.1.1 no such user")
    agent, tenant = desk.login(AGENT), desk.login(OWNER)
    eventually(lambda: "Bad queue Problem Undeliverable bounces: 1 recipient" in agent.get("/checks/").visible)
    seen = agent.get("/checks/").visible
    for finding in ["is overdue", "Local queue Fine", "Webmail Fine", "Anti-virus Not used", "log events"]:
        assert finding in seen, seen
    seen = tenant.get("/checks/").visible
    assert "Bad queue Fine" in seen and "log events" not in seen, seen

    with desk.browser(AGENT) as browser:
        browser.open("/checks/")
        browser.audit_page()
        browser.screenshot("weekly-check")
        browser.click("Sign off the check")
        assert "Write in the notes" in browser.text
        browser.fill("Notes", MARKUP)
        browser.click("Sign off the check")
        assert f"by {AGENT}" in browser.text and MARKUP in browser.text
        browser.audit_page()
        browser.click("Earlier checks")
        assert "problem" in browser.text
        browser.audit_page()

    again = agent.post("/checks/", {"number": 1, "notes": "My own notes"})
    assert again.status == 422 and "in the meantime" in again.visible and "My own notes" in again.visible
    assert "is overdue" not in agent.get("/checks/").visible
    assert [(entry["actor"], entry["target"]) for entry in desk.audit("check.sign")] == [(AGENT, "weekly check 1")]
    assert (agent.get("/checks/2").status, tenant.get("/checks/1").status) == (404, 404)


def test_the_report_counts_across_a_restart_and_is_mailed_once_on_its_day(desk):
    def deliveries(session):
        found = re.search(r"accepted the mail for (\d+) of (\d+)", session.get(REPORT).visible)
        return tuple(map(int, found.groups())) if found else (0, 0)

    agent, tenant = desk.login(AGENT), desk.login(OWNER)
    send_out(desk, OWNER, "250 2.0.0 kept")
    eventually(lambda: deliveries(tenant) == (1, 1) and deliveries(agent)[0] == 1)
    total = deliveries(agent)[1]
    process = desk.dev.node(0)["pid"]
    desk.dev.kill(0)
    eventually(lambda: desk.dev.node(0)["pid"] != process and desk.run("audit", "--limit", "1").returncode == 0)
    send_out(desk, ALICE, "550 5.1.1 no such user")
    eventually(lambda: deliveries(agent) == (1, total + 1))
    eventually(lambda: "SPF of club.example" in tenant.get(REPORT).visible)
    seen = tenant.get(REPORT).visible
    assert deliveries(tenant) == (1, 1) and "Backups" not in seen and "example.org" not in seen, seen
    assert [agent.get(f"/reports/{month}").status for month in ("2001-01", "2999-01", "x")] == [404] * 3

    # The uptime history is saved every five minutes.
    desk.move_to(desk.now() + timedelta(minutes=6))
    eventually(lambda: "Test messages watched the service" in agent.get(REPORT).visible)

    subject = f"report for {MONTH:%B %Y}"
    assert received(desk, ALICE, subject) == []
    desk.move_to(first_of_next_month(MONTH) + timedelta(days=1))
    [report] = eventually(lambda: received(desk, ALICE, subject))
    text = report.get_body().get_content()
    assert re.search(r"Deliverability: \d\d\.\d\d % \(target 98 %\) - MISSED", text), text
    assert re.search(r"Uptime: \d+\.\d\d % \(target 99.9 %\)", text), text
    assert "SPF compliance: 0.00 % (target 100 %) - MISSED" in text and "DMARC of example.org" in text, text
    assert "Satisfaction: unknown (target 95 %)" in text and "no BackupPolicy" in text
    [attachment] = report.iter_attachments()
    assert attachment.get_payload(decode=True) == desk.login(VIEWER).get(f"{REPORT}/download").body

    with desk.browser(VIEWER) as browser:
        browser.open("/reports/")
        browser.audit_page()
        browser.click(f"{MONTH:%B %Y}")
        assert f"mailed to {ALICE}" in browser.text
        browser.audit_page()
        browser.screenshot("monthly-report")
    assert [entry["target"] for entry in desk.audit("report.send")].count(f"monthly report {MONTH:%Y-%m}") == 1
    assert len(received(desk, ALICE, subject)) == 1
