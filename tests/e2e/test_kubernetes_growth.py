"""More partitions for a running MailCluster."""

import json

import pytest

import mail
from test_kubernetes_operator import only_local, thing
from test_kubernetes_recovery import PASSWORD, mailcluster, well_with_mail

NAMESPACE = "mail-grown"
CARL = "carl@kept.example"


@pytest.fixture
def kept(cluster):
    only_local(cluster, "has room for another MailCluster")
    try:
        yield well_with_mail(cluster, NAMESPACE, mailcluster(nodes=3, namespace=NAMESPACE, partitions=2))
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--ignore-not-found", "--timeout=180s", timeout=200)


def processes(kept):
    pods = [kept.pod(f"kept-{number}") for number in range(3)]
    return [(pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"]) for pod in pods]


def test_partitions_grow_without_a_restart_and_come_back_with_the_volumes(kept):
    cluster, pods, held = kept.cluster, processes(kept), kept.held()
    grown = json.dumps(mailcluster(namespace=NAMESPACE, partitions=4))

    cluster.apply(grown)

    assert kept.wait_until_well()["partitions"]["available"] == 4
    assert (processes(kept), kept.held()) == (pods, held)
    with pytest.raises(RuntimeError, match="partitions cannot shrink"):
        cluster.apply(json.dumps(mailcluster(namespace=NAMESPACE, partitions=3)))
    spec = {"address": CARL, "passwordSecretRef": {"name": "people", "key": "ann"}}
    cluster.apply(json.dumps(thing("Mailbox", "carl", spec, namespace=NAMESPACE)))
    cluster.wait("Ready", "mailbox/carl", namespace=NAMESPACE, within=120)
    mail.wait_for(lambda: cluster.get("-n", NAMESPACE, "mailbox", "carl")["status"].get("partition") in (3, 4),
                  within=90, every=1, what="a mailbox in a new partition")
    message = mail.message("x@elsewhere.example", CARL, "in a new partition")
    mail.send(kept.smtp(), message)

    # The claims remember that the mailnodes' configuration must have two partitions.
    cluster.kubectl("-n", NAMESPACE, "delete", "mailcluster/kept", "--timeout=60s")
    mail.wait_for(lambda: not any(kept.names(kind) for kind in ["statefulset", "pod", "configmap"]),
                  within=120, every=1, what="the end of the MailCluster")
    cluster.apply(grown)

    assert kept.wait_until_well()["partitions"]["available"] == 4

    def carls_mail():
        with mail.login(cluster.address("service/kept", 993, NAMESPACE), CARL, PASSWORD) as client:
            return mail.tokens(client)

    assert mail.wait_for(carls_mail, within=60, every=1, what="the mail of Carl") == {message["X-Token"]: 1}
