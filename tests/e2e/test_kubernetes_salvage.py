"""The status of a MailCluster leads to the mail on a refused volume, and its claim outlasts a scale-down."""

import json
import os
import re
import signal
import subprocess
from pathlib import Path

import pytest
import yaml

import kubernetes
import mail
from dev import BIN

NAMESPACE, ANN = "mail-salvage", "ann@salvage.example"
SMTP, IMAPS = 2525, 2993
OF_THIS_MACHINE = ("DiskFilling", "DiskSlow", "DomainAuthBroken")
RESOURCES = [
    ("MailCluster", "mail", {"nodes": 3, "partitions": 2, "storage": {"size": "1Gi", "deletionPolicy": "Delete"}}),
    ("MailDomain", "salvage", {"domain": "salvage.example", "dkim": {"algorithms": ["Ed25519"]}}),
    ("Mailbox", "ann", {"address": ANN}),
]


@pytest.fixture
def kubectl(cluster):
    cluster.kubectl("create", "namespace", NAMESPACE)
    try:
        cluster.apply(yaml.safe_dump_all(
            {"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": {"name": name, "namespace": NAMESPACE},
             "spec": spec} for kind, name, spec in RESOURCES))
        yield lambda *words: cluster.kubectl("-n", NAMESPACE, *words)
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=180s", timeout=200)


def freeze(cluster, node):
    """Stops a mailnode. Returns its process, and its volume as seen from here."""
    process = cluster.process_of(f"mail-{node}", NAMESPACE, "mailnode")
    os.kill(process, signal.SIGSTOP)
    return process, Path(f"/proc/{process}/root/var/lib/quorumail")


def copy(source, target):
    subprocess.run(["cp", "-a", "--sparse=always", f"{source}/.", target], check=True)


def empty(volume):
    subprocess.run(["find", f"{volume}/", "-mindepth", "1", "-delete"], check=True)


@pytest.mark.long
def test_the_condition_leads_to_the_salvage_and_the_claim_is_kept(cluster, kubectl, tmp_path):
    def quorumail(*words, check=True):
        return kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, *words, env=cluster.env, check=check)

    def is_healthy():
        status = json.loads(quorumail("status", "-o", "json", check=False) or "{}")
        faults = [one for one in status.get("problems", []) if one["runbook"] not in OF_THIS_MACHINE]
        return status.get("formatLevel", 0) >= 5 and not faults

    def condition(kind):
        return cluster.condition("mailcluster", "mail", kind, NAMESPACE).get("message", "")

    def tokens(node):
        with mail.login(cluster.address(f"pod/mail-{node}", IMAPS, NAMESPACE), ANN, password) as client:
            return list(mail.tokens(client).elements())

    cluster.wait("Ready", "mailcluster/mail", "mailbox/ann", namespace=NAMESPACE)
    password = cluster.secret("ann-credentials", "password", NAMESPACE)
    mail.wait_for(is_healthy, within=240, every=1, what="a healthy cluster")
    quorumail("node", "drain", "0")
    frozen = [freeze(cluster, 0)]
    message = mail.message("x@elsewhere.example", ANN, "lost", token="lost")
    mail.send(cluster.address("pod/mail-1", SMTP, NAMESPACE), message)
    mail.wait_for(lambda: tokens(1) == ["lost"], what="the message")
    frozen += [freeze(cluster, 1), freeze(cluster, 2)]
    copy(frozen[1][1], tmp_path)
    for _, volume in frozen[1:]:
        empty(volume)
    for process, _ in frozen:
        os.kill(process, signal.SIGKILL)
    mail.wait_for(lambda: "quorumail node recover" in quorumail("status", check=False), 240, 1, "the loss")
    mail.wait_for(lambda: "quorumail node recover" in condition("Ready"), 120, 1, "the advice in the condition")
    quorumail("node", "recover", "--yes")
    mail.wait_for(is_healthy, within=240, every=1, what="a healthy cluster")
    assert tokens(0) == []

    process, volume = freeze(cluster, 1)
    empty(volume)
    copy(tmp_path, volume)
    os.kill(process, signal.SIGKILL)
    mail.wait_for(lambda: "quorumail node salvage 1" in condition("Degraded"), 240, 1, "the refusal")
    assert "Added: 1" in quorumail("node", "salvage", "1", "--yes")
    assert tokens(0) == ["lost"]

    kubectl("patch", "mailcluster/mail", "--type=merge", "-p", '{"spec": {"nodes": 1}}')
    kubectl("wait", "--for=delete", "pvc/data-mail-2", "pod/mail-1", "--timeout=300s")
    page = (kubernetes.ROOT / "docs" / "how-to" / "salvage.md").read_text()
    image = cluster.get("-n", NAMESPACE, "pod", "mail-0")["spec"]["containers"][0]["image"]
    pod = re.search(r"(?s)```yaml\n(.*?)```", page)[1].replace("IMAGE", image)
    cluster.kubectl("-n", NAMESPACE, "apply", "-f", "-", input=pod.replace("claimName: old", "claimName: data-mail-1"))
    kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/salvage", "--timeout=180s")
    assert "To add: 0\nAlready in the cluster: 1\n" in kubectl("logs", "salvage")
    assert "deletionTimestamp" not in cluster.get("-n", NAMESPACE, "pvc", "data-mail-1")["metadata"]
