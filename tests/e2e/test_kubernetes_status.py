"""The status says whether mail passes, why pods do not start, and that a cluster hibernates. The tests share one
MailCluster."""

import json
import subprocess
from collections.abc import Callable, Iterator
from typing import Any

import pytest

import mail
from backups import resource, secret
from dev import BIN
from gitops import kstatus
from test_kubernetes_standby import Site

NAMESPACE = "mail-status"
Object = dict[str, Any]


@pytest.fixture(scope="module")
def site(cluster) -> Iterator[Site]:
    """One node with `deletionPolicy: Delete`, a message, and a backup on a volume."""
    created = Site(cluster, NAMESPACE)
    try:
        created.create({})
        policy = {"schedule": "@daily", "target": {"volume": {"size": "1Gi"}},
                  "encryptionKeySecretRef": {"name": "backup-key"}}
        cluster.apply(resource("BackupPolicy", "nightly", policy, NAMESPACE))
        created.wait_for_accounts()
        created.send()
        mail.wait_for(lambda: inbox(created), what="the message")
        cluster.wait("LastBackupSucceeded", "backuppolicy/nightly", namespace=NAMESPACE)
        yield created
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=180s", timeout=200)


def get(site: Site, *what: str) -> Object:
    return site.cluster.get("-n", NAMESPACE, *what)


def inbox(site: Site) -> dict[int, Any]:
    return site.contents(site.password())["INBOX"][1]


def eventually(condition: Callable[[], Any], what: str) -> Any:
    return mail.wait_for(condition, within=120, every=0.5, what=what)


def says(site: Site, kind: str, name: str, words: str) -> Object:
    """The condition Ready, once its message has these words."""
    def ready() -> Object:
        found = site.cluster.condition(kind, name, namespace=NAMESPACE)
        assert words in found.get("message", ""), found
        return found

    return eventually(ready, f"{kind} {name} to say {words!r}")


def test_a_paused_cluster_is_not_ready_while_its_service_leads_nowhere(site):
    assert says(site, "mailcluster", "mail", "answers SMTP")["status"] == "True"
    site.kubectl("annotate", "mailcluster/mail", "quorumail.io/paused=true")
    site.reaches("Paused", "Annotation")
    try:
        narrowed = {"spec": {"selector": {"other": "pods"}}}
        site.kubectl("patch", "service/mail", "--type=merge", "-p", json.dumps(narrowed))
        assert "no mailnode as a ready endpoint" in site.reaches("Ready", "ServiceNotReady")

        # The endpoint is back, but port 25 leads to a port of the pod on which nothing listens.
        site.kubectl("patch", "service/mail", "--type=json", "-p", json.dumps([
            {"op": "remove", "path": "/spec/selector/other"},
            {"op": "replace", "path": "/spec/ports/0/targetPort", "value": 2999},
        ]))
        assert says(site, "mailcluster", "mail", "but not through")["status"] == "False"
    finally:
        site.kubectl("annotate", "mailcluster/mail", "quorumail.io/paused-")
    site.reaches("Ready", "Quorum")


def test_hibernation_keeps_the_mail_and_a_quota_that_prevents_waking_is_named(cluster, site):
    def kept() -> list[str]:
        return sorted(one["metadata"]["uid"] for kind in ["pvc", "services"] for one in get(site, kind)["items"])

    def uid_of_mail() -> str:
        return get(site, "mailcluster", "mail")["status"]["clusterUid"]

    before = inbox(site), kept(), uid_of_mail()
    site.patch(hibernate=True)
    site.reaches("Ready", "Hibernated")
    # The object of a pod that has ended stays until the kubelet removes it.
    assert not get(site, "pods", "--field-selector=status.phase!=Succeeded,status.phase!=Failed")["items"]
    eventually(lambda: not get(site, "pods")["items"], "the removal of the pods")
    assert kstatus(get(site, "mailcluster", "mail")) == "InProgress"
    assert says(site, "backuppolicy", "nightly", "spec.hibernate")["status"] == "True"
    status = subprocess.run([BIN / "quorumail", "-n", NAMESPACE, "status"], env=cluster.env,
                            capture_output=True, text=True, timeout=30, check=False)
    assert status.returncode == 1 and "MailCluster mail is hibernated" in status.stdout, status
    cluster.apply(resource("MailBackup", "after-waking", {"policyRef": {"name": "nightly"}}, NAMESPACE))
    says(site, "mailbackup", "after-waking", "is hibernated")

    site.kubectl("create", "quota", "limits", "--hard=limits.cpu=10")
    eventually(lambda: get(site, "resourcequota", "limits").get("status", {}).get("used"), "the quota to be in force")
    site.patch(hibernate=False)
    for kind, name in [("mailcluster", "mail"), ("backuppolicy", "nightly"), ("mailbackup", "after-waking")]:
        assert says(site, kind, name, "must specify limits.cpu")["status"] == "False"

    site.kubectl("delete", "quota", "limits")
    cluster.wait("Ready", "mailcluster/mail", "mailbackup/after-waking", namespace=NAMESPACE)
    assert (inbox(site), kept(), uid_of_mail()) == before


def test_a_requested_backup_precedes_hibernation_and_waking_does_not_keep_a_refused_template(cluster, site):
    before = inbox(site)
    cluster.apply(resource("MailBackup", "the-last", {"policyRef": {"name": "nightly"}}, NAMESPACE))
    site.patch(hibernate=True)
    site.reaches("Ready", "Hibernated")
    assert get(site, "mailbackup", "the-last")["status"]["phase"] == "Succeeded"

    site.patch(hibernate=False, podTemplate={"priorityClassName": "absent"}, update={"progressDeadline": "30s"})
    assert "absent" in site.reaches("Degraded", "UpdateFailed")
    site.reaches("Ready", "Quorum")
    assert inbox(site) == before

    site.patch(hibernate=True)
    site.reaches("Ready", "Hibernated")
    site.patch(hibernate=False)
    woken = eventually(lambda: (spec := get(site, "statefulset", "mail")["spec"])["replicas"] and spec, "a pod")
    assert "priorityClassName" not in woken["template"]["spec"]
    site.patch(podTemplate=None, update=None)
    site.reaches("Ready", "Quorum")


def test_a_mailnode_restarts_without_the_secret_of_its_relay(cluster, site):
    def pod() -> Object:
        return get(site, "pod", "mail-0")

    cluster.apply(secret("relay", NAMESPACE, username="mail", password="the relay's password"))
    site.patch(smtp={"relay": {"host": "relay.example.test", "secretRef": {"name": "relay"}}})
    eventually(lambda: any(volume["name"] == "relay" for volume in pod()["spec"]["volumes"]), "a pod with the relay")
    site.kubectl("delete", "secret/relay")
    site.kubectl("delete", "pod/mail-0")
    assert eventually(lambda: inbox(site), "IMAP")
