"""The install page leads to a service that Flux rebuilds after the whole Kubernetes was lost.

It replaces the Kubernetes that the other tests share, so it runs last.
"""

import time

import yaml

import kubernetes
import mail
import portal
import test_kubernetes_backup
from backups import ACCESS_KEY, BUCKET, SECRET_KEY, resource
from dev import BIN
from flux import Flux, Repository
from kubernetes import documented
from test_kubernetes_operator import only_local

s3 = test_kubernetes_backup.s3
USER = "postmaster@example.org"
OWN_PASSWORD = "a password that only its user knows"


def for_this_machine(path):
    """The local Kubernetes has no filter image, no issuer and small volumes. A shorter lag saves waiting."""
    documents = list(yaml.safe_load_all(path.read_text()))
    specs = {document["kind"]: document.get("spec") for document in documents}
    del specs["MailCluster"]["filters"], specs["MailCluster"]["tls"]
    specs["MailCluster"]["storage"]["size"] = "1Gi"
    specs["BackupPolicy"]["continuous"]["maxLag"] = "3s"
    path.write_text(yaml.safe_dump_all(documents))


def change_password(cluster, current):
    client = portal.Client(f"https://{cluster.address('service/mail', 443)}")
    mail.wait_for(lambda: client.sign_in(USER, current).status == 303, every=1, what="a session")
    form = {"address": USER, "current": current, "new": OWN_PASSWORD, "repeat": OWN_PASSWORD}
    assert "was changed" in client.post("/account/password", form).visible


def served(cluster):
    """The user's mail, and the domain's DKIM records."""
    records = cluster.get("-n", "mail", "maildomain", "example-org")["status"]["dnsRecords"]
    imaps = cluster.address("service/mail", 993)
    contents = mail.wait_for(lambda: mail.contents(mail.login(imaps, USER, OWN_PASSWORD)),
                             within=60, every=1, what="a login with the user's own password")
    return contents, sorted(record["value"] for record in records if "._domainkey." in record["name"])


def test_flux_rebuilds_the_service_of_the_install_page_on_a_new_kubernetes(cluster, s3, tmp_path_factory):
    only_local(cluster, "may be destroyed")
    files, repository = tmp_path_factory.mktemp("files"), Repository(tmp_path_factory.mktemp("repository"))

    def step(heading, block=0, **replacements):
        commands = documented("install.md", heading, block)
        for old, new in replacements.items():
            assert old in commands
            commands = commands.replace(old, new)
        return cluster.shell(f"PATH={BIN}:$PATH\n{commands}", files)

    cluster.kubectl("delete", "namespace", "mail", "--ignore-not-found", "--timeout=180s", timeout=200)
    step("## 2. Write the files", **{
        "KEY_ID=...": f"KEY_ID={ACCESS_KEY}", "ACCESS_KEY=...": f"ACCESS_KEY={SECRET_KEY}",
        "https://s3.example.org/mail-backups": f"http://{s3.address}/{BUCKET}"})
    for_this_machine(files / "mail.yaml")
    step("## 5. Start the service")
    generated = step("## 5. Start the service", 1)
    change_password(cluster, generated)
    check = f"! {BIN}/quorumail -n mail status --production"
    mail.wait_for(lambda: "v=DMARC1; p=reject" in cluster.shell(check), within=90, every=2, what="the missing record")

    cluster.wait("LastBackupSucceeded", "backuppolicy/nightly")
    # The first backup may precede the generated Secret.
    cluster.apply(resource("MailBackup", "with-secret", {"policyRef": {"name": "nightly"}}, namespace="mail"))
    cluster.kubectl("-n", "mail", "wait", "mailbackup/with-secret", "--for=jsonpath={.status.phase}=Succeeded",
                    "--timeout=90s")
    mail.send(cluster.address("service/mail", 25), mail.message("x@elsewhere.example", USER, "after the backup"))
    before = mail.wait_for(lambda: (found := served(cluster))[0]["INBOX"][1] and found, what="the message")
    now = time.time()
    mail.wait_for(lambda: test_kubernetes_backup.archived(cluster, "mail", after=now),
                  within=90, every=1, what="the archive")

    cluster.close()
    kubernetes.run(cluster.tool, "down")
    kubernetes.run(cluster.tool, "up", timeout=900)
    assert not cluster.kubectl("get", "pvc,crd", "-A", "-o", "name").strip()
    kubernetes.install(cluster)
    (files / "mail.yaml").rename(repository.path / "mail.yaml")
    repository.commit("Install the mail service")
    with Flux(cluster, repository).running("mail", tmp_path_factory.mktemp("flux")) as flux:
        cluster.kubectl("wait", "--for=create", "namespace/mail", "--timeout=90s")
        cluster.kubectl("-n", "mail", "wait", "--for=create", "mailcluster/mail", "--timeout=90s")
        mail.wait_for(lambda: cluster.condition("mailcluster", "mail").get("reason") == "SecretNotFound",
                      within=90, every=1, what="a cluster that waits for its Secrets")
        cluster.kubectl("apply", "-f", str(files / "mail-secrets.yaml"))
        flux.ready()
        mail.wait_for(lambda: step("## 5. Start the service", 1) == generated, within=60, every=1,
                      what="the generated password in its Secret")
        cluster.wait("Ready", "mailbox/postmaster")
        assert served(cluster) == before
