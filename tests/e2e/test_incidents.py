"""Incidents: an outage from the probes to the review, Alertmanager's webhook, maintenance and the status page."""

import contextlib
import email
import email.policy
import http.server
import json
import os
import shlex
import signal
import threading
from datetime import UTC, datetime, timedelta
from xml.etree import ElementTree

import pytest

import mail
import repository
from console import ADMIN, AGENT, ALICE, BOB, PASSWORD, VIEWER, Console, eventually, manifest, passwords
from dev import BIN

TOKEN = "token-of-the-test"
SCRIPT = "<script>alert(1)</script>"
ATOM = "{http://www.w3.org/2005/Atom}"
ONE_NODE = manifest("MailCluster", "dev", {"nodes": 1, "partitions": 2})


class Receiver(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.server.received.append(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def desk_with_webhook(directory, *resources, **options):
    """A console whose notices go to Bob by mail, and to a webhook that keeps them in `console.notices`."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.received = []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        secret = passwords(hook=f"http://127.0.0.1:{server.server_port}/secret-path", token=TOKEN)
        spec = {
            "notifications": {"mail": [BOB], "webhooks": [{"urlSecretRef": {"name": "people", "key": "hook"}}]},
            "alertmanager": {"tokenSecretRef": {"name": "people", "key": "token"}},
        }
        try:
            with Console(directory, desk=spec, resources=[secret, *resources], **options) as console:
                console.notices = server.received
                yield console
        finally:
            server.shutdown()


@pytest.fixture(scope="module")
def desk(tmp_path_factory):
    with desk_with_webhook(tmp_path_factory.mktemp("incidents"), ONE_NODE, nodes=1) as console:
        yield console


def status(console):
    return console.visitor().get("/status/").visible


def feed(console):
    return ElementTree.fromstring(console.visitor().get("/status/feed.atom").body)


def incident(console, name):
    return console.json("incident", "show", name)["status"]


def is_delivered(console, name):
    notices = incident(console, name)["notices"]
    return all(each["state"] == "Sent" for notice in notices for each in notice["deliveries"])


def subjects(console, address):
    messages = mail.contents(mail.login(console.dev.node(0)["imaps"], address, PASSWORD))["INBOX"][1].values()
    return [email.message_from_bytes(raw, policy=email.policy.default)["Subject"] for *_, raw in messages]


def instant(**offset):
    return (datetime.now(UTC) + timedelta(**offset)).strftime("%Y-%m-%dT%H:%M:%SZ")


def test_an_outage_opens_an_incident_that_staff_lead_to_the_review(tmp_path):
    # `quorumail dev` restarts a killed node, but the node does not start while this file exists.
    hold, mailnode = tmp_path / "hold", tmp_path / "mailnode"
    mailnode.write_text(
        f"#!/bin/sh\nwhile [ -e {shlex.quote(str(hold))} ]; do sleep 0.2; done\n"
        f'exec {shlex.quote(str(BIN / "mailnode"))} "$@"\n'
    )
    mailnode.chmod(0o755)
    cluster = manifest("MailCluster", "dev", {"partitions": 2})
    with (
        desk_with_webhook(tmp_path, cluster, nodes=3, extra=["--mailnode", mailnode]) as console,
        console.browser() as browser,
    ):
        eventually(lambda: "Everything is working" in status(console))
        assert console.json("incident", "list") == []

        hold.touch()
        console.dev.kill(1)
        console.dev.kill(2)
        [opened] = eventually(lambda: list(console.notices), within=120)
        name = opened["notice"]["incident"]
        assert opened["text"].startswith("Incident opened: Probes fail") and f"/incidents/{name}" in opened["text"]
        eventually(lambda: "There is an outage" in status(console) and "has detected a problem" in status(console))

        browser.log_in(AGENT, PASSWORD)
        browser.open("/incidents/")
        browser.audit_page()
        browser.click("Probes fail")
        assert "Everybody is affected" in browser.all("#findings")[0].text
        browser.audit_page()
        browser.click("Save assessment")

        browser.fill("Headline", "Mail is not available")
        browser.fill("Expected to be fixed within", "30 minutes")
        browser.click("Publish notice")
        eventually(lambda: any(each["text"].startswith("Incident: Mail is not available") for each in console.notices))
        assert "node 1 is unreachable" in browser.all("#server")[0].text
        assert "IMAP" in browser.all("#network")[0].text
        assert "Waiting Mail" in browser.text
        browser.screenshot("incident-troubleshoot")
        browser.click("Save findings")
        browser.fill("New log entry", "Rack 7 has no power.")
        browser.click("Add to log")
        console.json("incident", "log", name, "Called the electrician.")

        browser.open("/status/")
        assert "Mail is not available" in browser.text and "expected until" in browser.text
        assert not any(internal in browser.driver.page_source for internal in ["Rack 7", "quorum.", "node 1", AGENT])
        browser.audit_page()
        browser.screenshot("status-outage")

        # Nobody can confirm a fix that does not work.
        browser.open(f"/incidents/{name}")
        browser.fill("What fixed it?", "The power is back.")
        browser.click("Mark as fixed")
        assert "Failing" in browser.text and "no quorum" in browser.text
        browser.click("Confirm that it works")
        assert "The probes do not pass yet" in browser.text

        hold.unlink()
        eventually(lambda: incident(console, name).get("recovered"), within=120)
        agent, admin = console.login(AGENT), console.login(ADMIN)
        eventually(lambda: "Probes Passing Delayed mail Delivered" in admin.get(f"/incidents/{name}").visible)
        browser.click("Check again")
        browser.audit_page()

        def confirm(session):
            return session.post(f"/incidents/{name}", {"action": "confirm"})

        # A notice that is on its way counts as delayed mail for a moment.
        eventually(lambda: confirm(agent).status == 200)
        assert "A second person must confirm" in confirm(agent).visible
        eventually(lambda: confirm(admin).status == 200)

        browser.open(f"/incidents/{name}")
        browser.click("Publish summary")
        assert "Staff responded after" in browser.all("#response")[0].text
        browser.fill("Cause", "Two nodes share one power supply.")
        browser.fill("Prevention", "Move one node to another rack.")
        browser.click("Save review and close")
        browser.audit_page()
        browser.open("/incidents/new/maintenance")
        browser.audit_page()

        eventually(lambda: "Everything is working" in status(console) and "are resolved" in status(console))
        assert "100 % uptime" not in status(console).split("Reading mail")[1].split("Webmail")[0]
        assert [entry.findtext(f"{ATOM}title") for entry in feed(console).iter(f"{ATOM}entry")] == [
            "Resolved: Mail is not available"
        ]
        [closed] = console.json("incident", "list")
        assert closed["status"]["phase"] == "Closed"
        assert [each["by"] for each in closed["status"]["confirmations"]] == [AGENT, ADMIN]

        # The notices that waited for the cluster arrive, each once, and so do the entries of the audit trail.
        eventually(lambda: is_delivered(console, name) and len(subjects(console, BOB)) >= 3)
        kinds = sorted(subject.split(":")[0] for subject in subjects(console, BOB))
        assert kinds == ["Incident", "Incident opened", "Resolved"]
        assert [each["notice"]["kind"] for each in console.notices] == ["Opened", "Update", "Summary"]
        eventually(lambda: console.audit("incident.assess"))
        assert "secret-path" not in json.dumps(closed) + (tmp_path / "dev.log").read_text()


@pytest.mark.long
def test_slow_nodes_are_no_outage_and_a_relapse_is_announced(tmp_path):
    with desk_with_webhook(tmp_path, manifest("MailCluster", "dev", {"partitions": 2}), nodes=3) as console:

        def signal_majority(number):
            for node in (1, 2):
                os.kill(console.dev.node(node)["pid"], number)

        eventually(lambda: "Everything is working" in status(console))
        agent = console.login(AGENT)
        signal_majority(signal.SIGSTOP)
        threading.Timer(0.7, signal_majority, [signal.SIGCONT]).start()
        assert "no quorum" not in agent.get("/").visible
        for count in (1, 2):
            signal_majority(signal.SIGSTOP)
            try:
                eventually(lambda count=count: len(console.notices) == count, within=120)
            finally:
                signal_majority(signal.SIGCONT)
            eventually(lambda: incident(console, console.notices[0]["notice"]["incident"]).get("recovered"), 120)
        assert "Relapse" in console.notices[1]["text"] and len(console.json("incident", "list")) == 1


def alert(console, state="firing", token=TOKEN, body=None, **labels):
    one = {
        "status": state,
        "labels": {"alertname": "QueueStuck", "pod": "mail-0"} | labels,
        "annotations": {"summary": f"Mail waits {SCRIPT} <!channel>"},
        "startsAt": "2026-01-05T10:00:00.123Z",
        "endsAt": "0001-01-01T00:00:00Z",
    }
    group = '{}:{alertname="QueueStuck"}'
    body = body or json.dumps({"version": "4", "groupKey": group, "status": state, "alerts": [one]})
    headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
    return console.visitor().request("POST", "/alertmanager", body, headers)


def test_alertmanager_opens_one_incident_for_a_group_of_alerts(desk):
    def from_alerts():
        return [each["name"] for each in desk.json("incident", "list") if each["spec"]["source"] == "Alertmanager"]

    assert [alert(desk, token=token).status for token in (None, "wrong")] == [401, 401]
    assert alert(desk, body='{"alerts": 1}').status == 400
    assert alert(desk, "resolved").status == 200
    assert from_alerts() == []

    name = json.loads(alert(desk).body)["incident"]
    assert [alert(desk).status, alert(desk, pod="mail-1").status, alert(desk, "resolved").status] == [200] * 3
    assert from_alerts() == [name]
    assert [each["firing"] for each in incident(desk, name)["alerts"]] == [False, True]

    [notice] = eventually(lambda: [each for each in desk.notices if each["notice"]["incident"] == name])
    assert "&lt;!channel&gt;" in notice["text"] and "<" not in notice["text"]
    page = desk.login(VIEWER).get(f"/incidents/{name}")
    assert SCRIPT in page.visible and SCRIPT not in page.text and "pod=mail-0" in page.visible
    assert "QueueStuck" not in desk.visitor().get("/status/").text

    # An alert that still fires does not bring a dismissed incident back.
    assert desk.json("incident", "dismiss", name, "Known.")["status"]["phase"] == "Dismissed"
    assert alert(desk, pod="mail-1").status == 200
    assert from_alerts() == [name]


def test_a_refused_form_keeps_what_was_typed(desk):
    agent = desk.login(AGENT)
    fields = {"title": "New switch", "description": "Typed text", "web": "on", "start": instant(hours=2)[:16]}
    refused = agent.post("/incidents/new/maintenance", fields | {"end": instant(hours=1)[:16]})
    assert refused.status == 422 and "after the start" in refused.visible and "Typed text" in refused.visible
    planned = agent.post("/incidents/new/maintenance", fields | {"end": instant(hours=3)[:16]})
    assert "Scheduled" in planned.visible

    page = agent.post("/incidents/new/outage", {"title": f"{ALICE} cannot send", "sending": "on"})
    early = agent.post(page.url, {"action": "summarize", "summary": "Too early"})
    assert early.status == 422 and "Too early" in early.visible
    assert agent.get("/incidents/..%2Fstate").status == 404
    eventually(lambda: "New switch" in status(desk))
    assert ALICE not in status(desk)


def test_maintenance_from_a_manifest_is_announced_and_follows_its_edits(desk):
    def work(**window):
        spec = {"title": f"New disks {SCRIPT}", "description": "Mail & more\x01", "components": ["Reading"]}
        return manifest("MailIncident", "disks", spec | {"maintenance": window})

    desk.apply(work(start=instant(days=1), end=instant(days=2)))
    eventually(lambda: f"New disks {SCRIPT} Scheduled" in status(desk))
    assert f"Scheduled: New disks {SCRIPT}" in [title.text for title in feed(desk).iter(f"{ATOM}title")]
    eventually(lambda: f"Planned maintenance: New disks {SCRIPT}" in subjects(desk, BOB))

    desk.apply(work(start=instant(minutes=-1), end=instant(hours=1)))
    eventually(lambda: "Reading mail Maintenance" in status(desk))
    desk.json("incident", "finish", "disks")
    eventually(lambda: f"New disks {SCRIPT} Completed" in status(desk))
    assert len(incident(desk, "disks")["notices"]) == 3


def test_incidents_reappear_after_a_restore_and_deleted_ones_do_not(desk, tmp_path):
    def copied():
        """The names in the desk's list of incidents that it has copied into its records."""
        known = desk.dev.directory / "data" / "console" / "cluster" / "state" / "incidents"
        return json.loads(known.read_text()) if known.exists() else []

    spec = {"title": "Past work", "maintenance": {"start": instant(days=-2), "end": instant(days=-1)}}
    desk.dev.write("past.yaml", json.dumps(manifest("MailIncident", "past", spec)))
    eventually(lambda: "past" in copied())
    desk.dev.write("past.yaml", "")
    name = desk.json("incident", "open", "Slow mail", "--start", instant(days=-3))["name"]
    eventually(lambda: name in copied() and "past" not in copied())
    before, place = desk.json("incident", "show", name), repository.Directory(tmp_path / "backups")
    place.backup(desk.dev)

    with Console(tmp_path / "new", resources=[ONE_NODE], nodes=1) as new:
        place.run("restore", "--all", dev=new.dev)
        eventually(lambda: before in new.json("incident", "list"))
        assert "past" not in [each["name"] for each in new.json("incident", "list")]
