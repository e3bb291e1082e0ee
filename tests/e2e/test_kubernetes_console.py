"""The console and the support desk on Kubernetes, with the rights that the chart grants."""

import email
import email.policy
import http.client
import json
import re
import ssl

import pytest

import kubernetes
import mail
from console import ADMIN, ALICE, DESK, PASSWORD, Session, documents, mailbox, manifest, passwords
from dev import BIN

NAMESPACE, SYSTEM = "helpdesk", "quorumail-system"
URL = "https://support.example.org"
STAFF = [{"address": ADMIN, "role": "Admin"}]


def desk(name="support", **spec):
    return manifest("SupportDesk", name, {"address": DESK, "staff": STAFF} | spec, NAMESPACE)


def operators(cluster):
    pods = cluster.get("-n", SYSTEM, "pods", "-l", "app.kubernetes.io/component=operator")["items"]
    return [pod["metadata"]["name"] for pod in pods if "deletionTimestamp" not in pod["metadata"]]


def wait_for_reason(cluster, kind, name, reason):
    def has_it():
        return cluster.condition(kind, name, namespace=NAMESPACE).get("reason") == reason

    mail.wait_for(has_it, within=90, every=0.3, what=f"reason {reason} of {kind} {name}")


@pytest.fixture(scope="module")
def helpdesk(cluster):
    spec = {"nodes": 1, "partitions": 2, "storage": {"size": "1Gi", "deletionPolicy": "Delete"}}
    try:
        kubernetes.install_chart(cluster, "console.enabled=true", f"console.url={URL}", "console.plainHttp=true")
        cluster.apply(documents([
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}},
            manifest("MailCluster", "mail", spec, NAMESPACE),
            manifest("MailDomain", "example-org", {"domain": "example.org"}, NAMESPACE),
            passwords(NAMESPACE), mailbox(ADMIN, NAMESPACE), mailbox(ALICE, NAMESPACE), desk(),
        ]))
        wait_for_reason(cluster, "supportdesk", "support", "MailboxNotFound")
        cluster.apply(documents([mailbox(DESK, NAMESPACE)]))
        objects = ["mailcluster/mail", "mailbox/admin", "mailbox/alice", "supportdesk/support"]
        cluster.wait("Ready", *objects, namespace=NAMESPACE)
        for port in [587, 993]:
            kubernetes.wait_port(cluster.address("service/mail", port, NAMESPACE))
        kubernetes.wait_port(cluster.address("service/quorumail-console", 443, SYSTEM))
        # A new cluster needs a few seconds to reach the format level that the desk's records require.
        mail.wait_for(lambda: quorumail(cluster, "audit", check=False), within=60, every=1, what="the desk's records")
        yield cluster
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--timeout=180s", timeout=200)
        kubernetes.install_chart(cluster)


def quorumail(cluster, *command, check=True):
    line = [str(BIN / "quorumail"), *cluster.context, "-n", NAMESPACE, "-o", "json", *command]
    return kubernetes.run(*line, env=cluster.env, timeout=60, check=check)


def visitor(cluster):
    return Session(f"https://{cluster.address('service/quorumail-console', 443, SYSTEM)}")


def staff(cluster):
    session = visitor(cluster)
    response = session.log_in(ADMIN)
    assert response.status == 303, response.visible
    return session


def test_every_replica_serves_the_same_certificate_session_and_status_page(helpdesk):
    session = staff(helpdesk)
    certificate = helpdesk.secret("quorumail-console-self-signed", "tls.crt", SYSTEM)
    pods = operators(helpdesk)
    assert len(pods) == 2, pods
    for pod in pods:
        address = helpdesk.address(f"pod/{pod}", 8090, SYSTEM)
        presented = ssl.get_server_certificate(mail.split(address), timeout=10)
        assert ssl.PEM_cert_to_DER_cert(presented) == ssl.PEM_cert_to_DER_cert(certificate), pod
        session.url = f"https://{address}"
        assert DESK in session.get("/mailboxes/").visible, pod
        assert Session(session.url).get("/status/").status == 200, pod


def test_mail_becomes_a_ticket_that_the_console_and_the_cli_show(helpdesk):
    subject = "My phone cannot send"
    mail.submit(helpdesk.address("service/mail", 587, NAMESPACE), ALICE, PASSWORD, mail.message(ALICE, DESK, subject))
    session = staff(helpdesk)
    mail.wait_for(lambda: subject in session.get("/desk/").visible, within=60, every=0.5, what="the ticket")
    assert subject in quorumail(helpdesk, "ticket", "list")


def test_the_restore_form_brings_a_mailbox_back_from_a_backup(helpdesk):
    lost, imaps = mail.message(ALICE, ALICE, "Minutes"), helpdesk.address("service/mail", 993, NAMESPACE)
    with mail.login(imaps, ALICE, PASSWORD) as client:
        assert client.create("Minutes")[0] == client.append("Minutes", None, None, lost.as_bytes())[0] == "OK"
    policy = {"schedule": "0 3 1 1 *", "target": {"volume": {"size": "1Gi"}},
              "encryptionKeySecretRef": {"name": "backup-key"}}
    helpdesk.kubectl("-n", NAMESPACE, "create", "secret", "generic", "backup-key", f"--from-literal=key={'7a' * 32}")
    helpdesk.apply(documents([manifest("BackupPolicy", "nightly", policy, NAMESPACE)]))
    helpdesk.apply(documents([manifest("MailBackup", "before", {"policyRef": {"name": "nightly"}}, NAMESPACE)]))
    session = staff(helpdesk)
    mail.wait_for(lambda: "backup/before" in session.get("/restore/backup").text, within=240, every=1, what="a backup")
    with mail.login(imaps, ALICE, PASSWORD) as client:
        assert client.delete("Minutes")[0] == "OK"

    form = {"address": ALICE, "source": "backup/before", "folder": "Minutes"}
    assert f"The restore of {ALICE} has started" in session.post("/restore/backup", form).text
    # A running restore shows its count too, at first 0.
    mail.wait_for(lambda: "1 messages restored to the folder" in session.get("/restore/").visible, within=120, every=1,
                  what="the result on the page")
    with mail.login(imaps, ALICE, PASSWORD) as client:
        [folder] = [name for name in mail.folders(client)[0] if re.fullmatch("Restored .*/Minutes", name)]
        mail.wait_for(lambda: mail.tokens(client, f'"{folder}"') == {lost["X-Token"]: 1}, what="the message")
    assert "restore.backup" in quorumail(helpdesk, "audit")


def test_an_investigator_recalls_a_message_with_the_cli_and_undoes_that_in_the_console(helpdesk):
    helpdesk.apply(documents([desk(investigators=[ADMIN])]))
    message, session = mail.message("it@evil.example", ALICE, "Act now"), staff(helpdesk)
    with mail.login(helpdesk.address("service/mail", 993, NAMESPACE), ALICE, PASSWORD) as client:
        assert client.append("INBOX", None, None, message.as_bytes())[0] == "OK"
        done = quorumail(helpdesk, "recall", "--as", ADMIN, "--reason", "phishing", "--sender", message["From"])
        assert message["X-Token"] not in mail.tokens(client)
        assert json.loads(done)["complete"]
        path = "/recall/" + json.loads(done)["id"]
        mail.wait_for(lambda: session.get(path).status == 200, what="the investigator's role")
        session.post(path, {"action": "undo", "reason": "genuine"})
        mail.wait_for(lambda: message["X-Token"] in mail.tokens(client), what="the message")


def test_an_applied_mailbox_waits_for_its_approver(helpdesk):
    helpdesk.apply(documents([desk(approvers={"mailboxes": [ADMIN]})]))
    generation = helpdesk.get("-n", NAMESPACE, "supportdesk", "support")["metadata"]["generation"]
    helpdesk.kubectl("-n", NAMESPACE, "wait", "supportdesk/support", "--timeout=60s",
                     f"--for=jsonpath={{.status.observedGeneration}}={generation}")
    carol, imaps = "carol@example.org", helpdesk.address("service/mail", 993, NAMESPACE)
    helpdesk.apply(documents([mailbox(carol, NAMESPACE)]))
    wait_for_reason(helpdesk, "mailbox", "carol", "AwaitingApproval")
    assert not mail.opens(imaps, carol, PASSWORD)

    def link():
        _, messages = mail.contents(mail.login(imaps, ADMIN, PASSWORD))["INBOX"]
        for _, _, raw in messages.values():
            text = email.message_from_bytes(raw, policy=email.policy.default).get_body(["plain"]).get_content()
            if found := re.search(rf"{re.escape(URL)}/approve/\S+", text):
                return found[0]
        return None

    url, approver = mail.wait_for(link, within=120, every=1, what="the approver's link"), visitor(helpdesk)
    decided = approver.post(url, {"decision": "approve", "request": approver.get(url).field("request")})
    assert decided.status == 200, decided.visible
    helpdesk.wait("Ready", "mailbox/carol", namespace=NAMESPACE, within=90)
    mail.wait_for(lambda: mail.opens(imaps, carol, PASSWORD), every=1, what="carol's login")


def test_staff_edit_resources_and_the_api_server_validates_them(helpdesk):
    session, path = staff(helpdesk), f"/mailboxes/{ALICE}"
    assert "Saved" in session.edit(f"{path}/details", {"quota": "2 GB"}).visible
    assert helpdesk.get("-n", NAMESPACE, "mailbox", "alice")["spec"]["quota"] == {"storage": "2G"}
    away = {"autoReply.text": "Away", "autoReply.start": "2027-02-01T00:00", "autoReply.end": "2027-01-01T00:00"}
    assert "Until:" in session.edit(f"{path}/out-of-office", away).visible
    assert f"{ALICE} Agent" in session.edit("/access/staff", {"address": ALICE, "role": "Agent"}).visible
    assert "was added" in session.edit("/new-domain", {"domain": "example.net"}).visible
    session.edit(f"/leaver/?user={ALICE}", {"date": "2026-01-01"})
    mail.wait_for(lambda: "Archived" in session.get(path).visible, every=0.5, what="the archive")
    assert helpdesk.get("-n", NAMESPACE, "supportdesk", "support")["spec"]["staff"] == STAFF


def test_a_gateway_reaches_the_console_over_plain_http(helpdesk):
    connection = http.client.HTTPConnection(helpdesk.address("service/quorumail-console-http", 80, SYSTEM), timeout=30)
    for path, text in [("/healthz", b"ok"), ("/login", b"Password")]:
        connection.request("GET", path)
        assert text in connection.getresponse().read()


def test_the_status_reports_the_scope_and_mistakes(helpdesk):
    def current_status():
        """An earlier test may just have changed the staff."""
        found = helpdesk.get("-n", NAMESPACE, "supportdesk", "support")
        return found["status"]["observedGeneration"] == found["metadata"]["generation"] and found["status"]

    status = mail.wait_for(current_status, every=0.5, what="the status of the current generation")
    assert (status["scope"], status["staff"], status["url"]) == ("Cluster", 1, URL), json.dumps(status)
    helpdesk.apply(documents([desk("vice")]))
    wait_for_reason(helpdesk, "supportdesk", "vice", "Conflict")
    helpdesk.kubectl("-n", NAMESPACE, "delete", "supportdesk", "vice")
    helpdesk.apply(documents([desk(businessHours={"timeZone": "Europe/Atlantis"})]))
    wait_for_reason(helpdesk, "supportdesk", "support", "InvalidSpec")
    assert staff(helpdesk).get("/").status == 200, "the console stays up"
    for pod in operators(helpdesk):
        log = helpdesk.kubectl("-n", SYSTEM, "logs", pod)
        assert not [line for line in log.splitlines() if "is forbidden" in line and NAMESPACE in line]
