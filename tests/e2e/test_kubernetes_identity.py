"""Passwords, DKIM keys and suspensions follow the data when resources are renamed, pruned, moved or recovered."""

import json
import os
import time

import pytest

import mail
import test_kubernetes_backup
from backups import policy, resource, secrets_of_backups
from test_kubernetes_operator import only_local
from test_kubernetes_standby import ANN, Site

s3 = test_kubernetes_backup.s3
OLD, NEW, LOST = "identity-old", "identity-new", "identity-lost"
VOLUME = "identity"
BOB = "bob@sites.example"


def install(site, *more, storage=(), **spec):
    """Applies what Git would have. The deletion of an account purges it at once, so that no revival hides it."""
    namespace, purged = site.namespace, {"deletionPolicy": "Delete"}
    spec = {"nodes": 1, "partitions": 1, "storage": {"size": "1Gi", **dict(storage)}, **spec}
    domain = {"domain": "sites.example", "dkim": {"algorithms": ["Ed25519"]}, **purged}
    site.cluster.apply("\n---\n".join([
        json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}),
        *more,
        resource("MailDomain", "sites", domain, namespace),
        resource("Mailbox", "ann", {"address": ANN, **purged}, namespace),
        resource("MailCluster", "mail", spec, namespace),
    ]))
    site.wait_for_accounts()


def bob(site, name, **spec):
    return resource("Mailbox", name, {"address": BOB, **spec}, site.namespace)


def secret_of(site, name):
    site.cluster.wait("Ready", f"mailbox/{name}", namespace=site.namespace, within=90)
    return site.cluster.secret(f"{name}-credentials", "password", site.namespace)


def opens(site, password):
    return mail.opens(site.address(993), BOB, password)


def with_mail(site):
    """Sends a message, and returns Ann's password, her mail and the DKIM records."""
    site.send()
    password = site.password()
    mail.wait_for(lambda: site.contents(password)["INBOX"][1], what="the message")
    return password, site.contents(password), mail.wait_for(site.dkim_records)


def uid(site):
    return site.cluster.get("-n", site.namespace, "mailcluster", "mail")["status"].get("clusterUid")


def delete(cluster, *namespaces):
    cluster.kubectl("delete", "namespace", *namespaces, "--ignore-not-found", "--timeout=180s", timeout=200)


@pytest.fixture
def storage(cluster, tmp_path):
    """`spec.storage` for a PersistentVolume that outlives its namespace."""
    only_local(cluster, "has its nodes on one machine")
    folder = tmp_path / VOLUME
    folder.mkdir()
    os.chown(folder, 10001, 10001)
    cluster.apply(json.dumps({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": VOLUME},
                              "provisioner": "kubernetes.io/no-provisioner"}))
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": VOLUME}, "spec": {
        "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": VOLUME,
        "persistentVolumeReclaimPolicy": "Retain", "hostPath": {"path": str(folder), "type": "Directory"}}}))
    yield {"storageClassName": VOLUME}
    delete(cluster, OLD, NEW)
    cluster.kubectl("delete", f"pv/{VOLUME}", f"storageclass/{VOLUME}", "--timeout=60s")


def test_renames_a_prune_and_a_move_keep_passwords_and_dkim_keys(cluster, storage, s3):
    old, new = Site(cluster, OLD), Site(cluster, NEW)
    install(old, bob(old, "first"), storage=storage)
    (password, before, records), of_bob = with_mail(old), secret_of(old, "first")

    # A rename in either order.
    cluster.apply(bob(old, "second"))
    old.reaches("Ready", "Conflict", "mailbox", "second")
    old.kubectl("delete", "mailbox/first", "--timeout=60s")
    assert secret_of(old, "second") == of_bob
    old.kubectl("delete", "mailbox/second", "--timeout=60s")
    cluster.apply(bob(old, "third"))
    assert secret_of(old, "third") == of_bob
    mail.wait_for(lambda: opens(old, of_bob), every=1, what="the login after the renames")

    # A rename keeps a suspension, unless the manifest lifts it.
    old.kubectl("patch", "mailbox/third", "--type=merge", "-p", json.dumps({"spec": {"suspended": True}}))
    mail.wait_for(lambda: not opens(old, of_bob), every=1, what="the suspension")
    old.kubectl("delete", "mailbox/third", "--timeout=60s")
    cluster.apply(bob(old, "fourth"))
    assert secret_of(old, "fourth") == of_bob and not opens(old, of_bob)
    assert cluster.get("-n", OLD, "mailbox", "fourth")["spec"]["suspended"]
    old.kubectl("delete", "mailbox/fourth", "--timeout=60s")
    cluster.apply(bob(old, "fifth", suspended=False))
    mail.wait_for(lambda: opens(old, of_bob), every=1, what="the login after the suspension")

    # In the order of Flux, and slowly enough for a round in between.
    old.kubectl("delete", "mailbox/ann", "maildomain/sites", "--wait=false")
    time.sleep(1)
    old.kubectl("delete", "mailcluster/mail", "--cascade=foreground", "--timeout=90s")
    old.kubectl("wait", "--for=delete", "mailbox/ann", "maildomain/sites", "--timeout=60s")
    install(old, storage=storage)
    assert (old.contents(password), old.dkim_records()) == (before, records)

    cluster_uid = mail.wait_for(lambda: uid(old), what="the cluster UID")
    delete(cluster, OLD)
    cluster.kubectl("patch", f"pv/{VOLUME}", "--type=merge", "-p", json.dumps({"spec": {"claimRef": None}}))
    install(new, bob(new, "bob"), storage=storage)
    assert (new.contents(password), new.dkim_records(), uid(new)) == (before, records, cluster_uid)
    assert secret_of(new, "bob").startswith("$argon2id$") and opens(new, of_bob)

    new.kubectl("delete", "secret/bob-credentials")
    mail.wait_for(lambda: not opens(new, of_bob), every=1, what="the end of a leaked password")
    replaced = secret_of(new, "bob")
    new.kubectl("delete", "mailbox/bob", "--timeout=60s")
    cluster.apply(bob(new, "successor", holder="another-bob"))
    of_successor = secret_of(new, "successor")
    mail.wait_for(lambda: opens(new, of_successor), every=1, what="the login of the next holder")
    assert not opens(new, replaced)

    # The UID has the old namespace, but a new cluster in this one must find its predecessor.
    backups = "\n---\n".join([*secrets_of_backups(NEW), policy(s3, prefix="moved", namespace=NEW)])
    cluster.apply(backups)
    cluster.wait("LastBackupSucceeded", "backuppolicy/nightly", namespace=NEW)
    delete(cluster, NEW)
    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NEW}}))
    cluster.apply(backups)
    cluster.apply(resource("MailCluster", "mail", {"nodes": 1, "storage": {"size": "1Gi"}}, NEW))
    assert cluster_uid in new.reaches("Ready", "VolumesEmpty")


def test_a_recovery_after_the_deletion_of_the_namespace_keeps_accounts_keys_and_suspensions(cluster, s3):
    site = Site(cluster, LOST)
    backups = policy(s3, prefix="identity", namespace=LOST, continuous={"maxLag": "2s"})

    def apply_git():
        install(site, *secrets_of_backups(LOST), backups, bob(site, "bob"), recoverFrom={"backupPolicy": "nightly"})

    def suspend(suspended):
        site.kubectl("patch", "mailbox/bob", "--type=merge", "-p", json.dumps({"spec": {"suspended": suspended}}))
        mail.wait_for(lambda: opens(site, of_bob) != suspended, every=1, what=f"suspended: {suspended}")

    try:
        apply_git()
        (password, before, records), of_bob = with_mail(site), secret_of(site, "bob")
        cluster.wait("ArchivingHealthy", "backuppolicy/nightly", namespace=LOST)
        suspend(True)
        now = time.time()
        mail.wait_for(lambda: test_kubernetes_backup.archived(cluster, LOST, after=now),
                      within=90, every=1, what="the suspension in the archive")
        delete(cluster, LOST)

        apply_git()
        assert (site.contents(password), site.dkim_records()) == (before, records)
        secret_of(site, "bob")
        assert cluster.get("-n", LOST, "mailbox", "bob")["spec"]["suspended"] and not opens(site, of_bob)
        assert cluster.get("-n", LOST, "events", "--field-selector=reason=SuspensionKept")["items"]
        suspend(False)
    finally:
        delete(cluster, LOST)
