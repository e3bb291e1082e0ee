"""A standby, a recovery, a rollback and cold storage on Kubernetes. Namespaces stand in for sites."""

import contextlib
import json
import os
import shutil
import signal
from pathlib import Path

import pytest

import kubernetes
import mail
import test_kubernetes_backup
from backups import ACCESS_KEY, BUCKET, SECRET_KEY, bucket, policy, resource, secret, secrets_of_backups
from dev import BIN

ANN = "ann@sites.example"
s3 = test_kubernetes_backup.s3


class Site:
    """A namespace with a MailCluster of one node, and a Mailbox with a generated password."""

    def __init__(self, cluster, namespace):
        self.cluster, self.namespace = cluster, namespace

    def create(self, spec):
        spec = {"nodes": 1, "partitions": 2, "storage": {"size": "1Gi", "deletionPolicy": "Delete"}, **spec}
        domain = {"domain": "sites.example", "dkim": {"algorithms": ["Ed25519"]}}
        self.cluster.kubectl("create", "namespace", self.namespace)
        self.cluster.apply("\n---\n".join([
            *secrets_of_backups(self.namespace),
            secret("wrong-key", self.namespace, key="the passphrase of another repository"),
            resource("MailCluster", "mail", spec, self.namespace),
            resource("MailDomain", "sites", domain, self.namespace),
            resource("Mailbox", "ann", {"address": ANN}, self.namespace),
        ]))

    def kubectl(self, *arguments):
        return self.cluster.kubectl("-n", self.namespace, *arguments)

    def patch(self, **spec):
        self.kubectl("patch", "mailcluster/mail", "--type=merge", "-p", json.dumps({"spec": spec}))

    def reaches(self, type_, reason, kind="mailcluster", name="mail"):
        def condition():
            found = self.cluster.condition(kind, name, type_, self.namespace)
            assert found.get("reason") == reason, found
            return found

        return mail.wait_for(condition, within=240, every=1, what=f"{type_} {reason}")["message"]

    def wait_for_accounts(self):
        self.cluster.wait("Ready", "mailcluster/mail", "maildomain/sites", "mailbox/ann", namespace=self.namespace)

    def address(self, port):
        return self.cluster.address("service/mail", port, self.namespace)

    def send(self):
        kubernetes.wait_port(self.address(25))
        mail.send(self.address(25), mail.message("x@elsewhere.example", ANN, "hello", size=100_000))

    def password(self):
        return self.cluster.secret("ann-credentials", "password", self.namespace)

    def contents(self, password):
        return mail.wait_for(lambda: mail.contents(mail.login(self.address(993), ANN, password)),
                             within=90, every=1, what="the mail")

    def dkim_records(self):
        records = self.cluster.get("-n", self.namespace, "maildomain", "sites")["status"].get("dnsRecords", [])
        return {record["name"]: record["value"] for record in records if "._domainkey." in record["name"]}


@pytest.fixture
def site(cluster, s3):
    namespaces = []

    def create(name, **spec):
        created = Site(cluster, f"mail-{name}")
        namespaces.append(created.namespace)
        created.create(spec)
        return created

    yield create
    cluster.kubectl("delete", "namespace", *namespaces, "--ignore-not-found", "--timeout=180s", timeout=200)


def source(s3, prefix, key="backup-key"):
    return {**bucket(s3, prefix), "encryptionKeySecretRef": {"name": key}}


def test_a_planned_switch_keeps_mail_passwords_and_dkim_keys_and_fences_the_primary(cluster, s3, site):
    primary = site("primary")
    primary.wait_for_accounts()
    primary.send()
    cluster.apply(policy(s3, prefix="sites", namespace=primary.namespace, continuous={"maxLag": "2s"}))
    cluster.wait("ArchivingHealthy", "backuppolicy/nightly", namespace=primary.namespace)

    standby = site("standby", standby={"source": source(s3, "sites", key="wrong-key")})
    standby.reaches("Ready", "WrongKey")
    assert not cluster.get("-n", standby.namespace, "pods")["items"]
    standby.patch(standby={"source": source(s3, "sites")})
    assert "lag" in standby.reaches("Standby", "Following")

    primary.send()
    password = primary.password()
    before, records = primary.contents(password), mail.wait_for(primary.dkim_records)
    kubernetes.run(str(BIN / "quorumail"), "-n", primary.namespace, "standby", "demote", env=cluster.env, timeout=180)
    primary.reaches("Ready", "Demoted")
    standby.patch(standby={"promote": True})
    assert "nothing was lost" in standby.reaches("Standby", "Promoted")
    assert standby.contents(password) == before
    primary.reaches("Ready", "Fenced")

    assert "reconcileAccounts" in standby.reaches("Ready", "Pending", "mailbox", "ann")
    standby.patch(standby={"reconcileAccounts": True})
    standby.wait_for_accounts()
    standby.patch(standby=None)
    standby.reaches("RemoteBodies", "AllLocal")
    assert standby.contents(password) == before
    assert mail.wait_for(standby.dkim_records) == records
    standby.send()


def test_cold_mail_outlives_its_policy_can_be_recovered_and_comes_back(cluster, s3, site):
    cold = site("cold")
    cold.wait_for_accounts()
    cold.send()
    password = cold.password()
    before = cold.contents(password)
    cluster.apply(policy(s3, prefix="cold", namespace=cold.namespace))
    cluster.wait("LastBackupSucceeded", "backuppolicy/nightly", namespace=cold.namespace)
    cold.patch(coldStorage={"after": "1s"})
    cold.reaches("RemoteBodies", "ColdStorage")

    cold.kubectl("delete", "backuppolicy/nightly", "secret/backup-key", "secret/backup-credentials")
    cold.reaches("RemoteBodies", "PolicyNotFound")
    cold.kubectl("delete", "pod/mail-0")
    assert cold.contents(password) == before
    cold.patch(coldStorage=None)

    recovered = site("recovered", partitions=1, recovery={"source": source(s3, "cold"), "reconcileAccounts": True})
    recovered.reaches("Ready", "PartitionMismatch")
    recovered.patch(partitions=2)
    recovered.wait_for_accounts()
    for each in (recovered, cold):
        each.reaches("RemoteBodies", "AllLocal")
        assert each.contents(password) == before


@contextlib.contextmanager
def frozen_volume(site, then):
    """Stops the mailnode and yields its volume. Afterwards the mailnode gets the signal `then`."""
    [container] = site.cluster.get("-n", site.namespace, "pod", "mail-0")["spec"]["containers"]
    [mount] = [one["mountPath"] for one in container["volumeMounts"] if one["name"] == "data"]
    pid = site.cluster.process_of("mail-0", site.namespace, "mailnode")
    os.kill(pid, signal.SIGSTOP)
    try:
        states = Path(f"/proc/{pid}/task")
        mail.wait_for(lambda: all("(stopped)" in (task / "status").read_text() for task in states.iterdir()))
        yield Path(f"/proc/{pid}/root{mount}")
    finally:
        os.kill(pid, then)


def test_a_rolled_back_volume_gets_an_event_and_a_backup_and_its_mail_can_be_salvaged(cluster, s3, site, tmp_path):
    def successful_backups():
        runs = cluster.get("-n", forked.namespace, "mailbackups")["items"]
        return sum(run.get("status", {}).get("phase") == "Succeeded" for run in runs)

    def messages():
        return len(forked.contents(password)["INBOX"][1])

    forked = site("forked")
    forked.wait_for_accounts()
    forked.send()
    password = forked.password()
    cluster.apply(policy(s3, prefix="forked", namespace=forked.namespace, continuous={"maxLag": "2s"}))
    cluster.wait("ArchivingHealthy", "backuppolicy/nightly", namespace=forked.namespace)
    mail.wait_for(lambda: successful_backups() == 1, within=120, every=1, what="the first backup")
    with frozen_volume(forked, signal.SIGCONT) as volume:
        kubernetes.run("cp", "-a", "--sparse=always", f"{volume}/.", str(tmp_path / "snapshot"))
    forked.send()
    mail.wait_for(lambda: messages() == 2, what="the second message")
    cluster.apply(resource("MailBackup", "abandoned", {"policyRef": {"name": "nightly"}}, forked.namespace))
    mail.wait_for(lambda: successful_backups() == 2, within=120, every=1, what="the second backup")

    with frozen_volume(forked, signal.SIGKILL) as volume:
        for entry in volume.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        kubernetes.run("cp", "-a", "--sparse=always", f"{tmp_path}/snapshot/.", str(volume))

    mail.wait_for(lambda: successful_backups() == 3, within=240, every=1, what="a backup of the new history")
    assert cluster.get("-n", forked.namespace, "events", "--field-selector", "reason=HistoryForked")["items"]
    assert messages() == 1
    (tmp_path / "key").write_text("a passphrase that nobody guesses")
    repository = ["--from", f"s3://{BUCKET}/forked", "--endpoint", f"http://{s3.address}", "--path-style"]
    kubernetes.run(str(BIN / "quorumail"), "-n", forked.namespace, "standby", "salvage", *repository,
                   "--key-file", str(tmp_path / "key"), timeout=180,
                   env=cluster.env | {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY})
    assert messages() == 2


def test_a_recovery_onto_used_empty_volumes_stays_closed_also_after_a_restore_of_the_namespace(cluster, s3, site):
    lost = site("lost", storage={"size": "1Gi", "deletionPolicy": "Retain"})
    lost.wait_for_accounts()
    lost.send()
    password = lost.password()
    before = lost.contents(password)
    cluster.apply(policy(s3, prefix="lost", namespace=lost.namespace))
    cluster.wait("LastBackupSucceeded", "backuppolicy/nightly", namespace=lost.namespace)
    lost.kubectl("delete", "pvc/data-mail-0", "pod/mail-0")
    lost.reaches("Ready", "VolumesEmpty")
    with pytest.raises(RuntimeError, match="has not opened"):
        kubernetes.run(str(BIN / "quorumail"), "-n", lost.namespace, "verify", env=cluster.env)

    # The StatefulSet returns as Velero creates it, and must then get another kind of volume.
    restored, spec = (cluster.get("-n", lost.namespace, kind, "mail") for kind in ["statefulset", "mailcluster"])
    lost.kubectl("delete", "mailcluster/mail", "statefulset/mail", "pod/mail-0", "--ignore-not-found")
    restored["metadata"] = {key: restored["metadata"][key] for key in ["name", "namespace", "labels"]}
    cluster.kubectl("create", "-f", "-", input=json.dumps(restored | {"status": None}))
    recovery = {"source": source(s3, "lost"), "reconcileAccounts": True}
    cluster.apply(resource("MailCluster", "mail", spec["spec"] | {"recovery": recovery}, lost.namespace))

    def advice():
        message = lost.reaches("Ready", "VolumesEmpty")
        return "nothing was loaded" in message and message.split("`")[1]

    cluster.shell(mail.wait_for(advice, within=240, every=1), kubernetes.ROOT)
    lost.wait_for_accounts()
    assert lost.contents(password) == before
