"""The operator leaves foreign objects alone, accounts stay with their cluster, and a pruned Mailbox keeps its password.
The tests share one MailCluster and run in order."""

import json

import pytest

import mail
from backups import resource, secret
from test_kubernetes_operator import replicas

NAMESPACE = "ownership"
SPEC = {"nodes": 1, "partitions": 1, "storage": {"size": "1Gi", "deletionPolicy": "Delete"}}
SIMILAR_LABELS = {"app.kubernetes.io/name": "mailnode", "app.kubernetes.io/instance": "mail"}


def kubectl(cluster, *args):
    return cluster.kubectl("-n", NAMESPACE, *args)


def get(cluster, *args):
    return cluster.get("-n", NAMESPACE, *args)


def manifest(version, kind, name, spec):
    metadata = {"name": name, "namespace": NAMESPACE, "labels": SIMILAR_LABELS}
    return json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec})


def mailbox(name, **spec):
    return resource("Mailbox", name, {"address": f"{name}@own.example", **spec}, NAMESPACE)


def reports(cluster, kind, name, reason, words):
    def matches():
        ready = cluster.condition(kind, name, namespace=NAMESPACE)
        assert ready.get("reason") == reason and words in ready["message"], ready
        return True

    mail.wait_for(matches, within=60, every=0.5, what=f"{reason} on {kind} {name}")


def opens(cluster, name, password):
    return mail.opens(cluster.address("service/mail", 993, NAMESPACE), f"{name}@own.example", password)


def create(cluster, name, **spec):
    """Applies a Mailbox, and returns its generated password once that works."""
    cluster.apply(mailbox(name, **spec))
    cluster.wait("Ready", f"mailbox/{name}", namespace=NAMESPACE, within=90)
    password = cluster.secret(f"{name}-credentials", "password", NAMESPACE)
    mail.wait_for(lambda: opens(cluster, name, password), every=1, what=f"the login of {name}")
    return password


@pytest.fixture(scope="module")
def space(cluster):
    cluster.kubectl("create", "namespace", NAMESPACE)
    yield cluster
    cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=120s")


@pytest.fixture(scope="module")
def served(space):
    space.apply(resource("MailCluster", "mail", SPEC, NAMESPACE))
    space.apply(resource("MailDomain", "own", {"domain": "own.example"}, NAMESPACE))
    space.wait("Ready", "mailcluster/mail", "maildomain/own", namespace=NAMESPACE, within=180)
    return space


def test_foreign_objects_are_reported_and_left_unchanged(space):
    app = {"app": "postfix"}
    pods = {"metadata": {"labels": app}, "spec": {"containers": [{"name": "postfix", "image": "postfix"}]}}
    # In the order in which the operator meets them.
    foreign = [
        ("apps/v1", "StatefulSet", "mail", {"replicas": 0, "selector": {"matchLabels": app}, "template": pods}),
        ("v1", "PersistentVolumeClaim", "data-mail-0",
         {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "resources": {"requests": {"storage": "1Gi"}}}),
        ("v1", "Service", "mail", {"selector": app, "ports": [{"port": 25}]}),
    ]
    space.apply("\n---\n".join(manifest(*one) for one in foreign))
    before = {kind: get(space, kind.lower(), name) for _, kind, name, _ in foreign}
    space.apply(resource("MailCluster", "mail", SPEC, NAMESPACE))

    for _, kind, name, _ in foreign:
        reports(space, "mailcluster", "mail", "Conflict", f"{kind} {name} already exists")
        found = get(space, kind.lower(), name)
        assert found["spec"] == before[kind]["spec"]
        assert found["metadata"]["labels"] == SIMILAR_LABELS and "ownerReferences" not in found["metadata"]
        kubectl(space, "delete", kind.lower(), name, "--timeout=60s")


def test_objects_that_lost_their_owner_in_a_restore_are_adopted(served):
    objects = [(kind, one["metadata"]["name"]) for kind in ["service", "configmap", "serviceaccount", "statefulset"]
               for one in get(served, kind, "-l", "quorumail.io/cluster=mail")["items"]]
    assert len({kind for kind, _ in objects}) == 4
    for kind, name in objects:
        kubectl(served, "patch", kind, name, "--type=merge", "-p", json.dumps({"metadata": {"ownerReferences": None}}))

    mail.wait_for(lambda: all("ownerReferences" in get(served, *one)["metadata"] for one in objects),
                  within=60, every=0.5, what="the owners")


def test_a_pruned_mailbox_keeps_its_password_and_a_new_holder_does_not_get_it(served):
    password = create(served, "ann")
    kubectl(served, "delete", "mailbox/ann", "--cascade=foreground", "--timeout=60s")
    assert create(served, "ann") == password

    uid = get(served, "secret", "ann-credentials")["metadata"]["uid"]
    kubectl(served, "delete", "mailbox/ann", "--timeout=60s")
    assert create(served, "ann", holder="another-ann") != password
    assert get(served, "secret", "ann-credentials")["metadata"]["uid"] != uid
    assert not opens(served, "ann", password)


def test_a_maildomain_with_another_object_name_keeps_its_dkim_keys(served):
    def keys(name):
        served.apply(resource("MailDomain", name, {"domain": "renamed.example"}, NAMESPACE))
        served.wait("Ready", f"maildomain/{name}", namespace=NAMESPACE, within=90)
        return get(served, "secret", f"{name}-dkim")["data"]

    before = keys("before")
    kubectl(served, "delete", "maildomain/before", "--wait=false")
    assert keys("after") == before
    kubectl(served, "delete", "secret", "after-dkim")
    kubectl(served, "wait", "--for=create", "secret/after-dkim", "--timeout=60s")
    assert get(served, "secret", "after-dkim")["data"] != before


def test_a_certificate_that_the_spec_names_is_no_longer_the_operators(served):
    named = json.dumps({"spec": {"tls": {"secretName": "mail-tls"}}})
    kubectl(served, "patch", "mailcluster/mail", "--type=merge", "-p", named)
    mail.wait_for(lambda: not get(served, "secret", "mail-tls")["metadata"].get("ownerReferences"), what="no owner")


def test_accounts_stay_with_their_cluster_beside_a_second_one(served):
    leaver = create(served, "leaver")
    served.apply(secret("bob", NAMESPACE, password="the first password"))
    served.apply(mailbox("bob", passwordSecretRef={"name": "bob"}))
    served.wait("Ready", "mailbox/bob", namespace=NAMESPACE, within=60)

    # It waits for its Secret, and so starts no pod.
    served.apply(resource("MailCluster", "another", {**SPEC, "tls": {"secretName": "absent"}}, NAMESPACE))
    recorded = r"--for=jsonpath={.metadata.annotations.quorumail\.io/default-cluster}=mail"
    kubectl(served, "wait", recorded, "mailcluster/another", "mailcluster/mail", "--timeout=30s")
    try:
        replicas(served, 0)
        served.apply(secret("bob", NAMESPACE, password="the second password"))
    finally:
        replicas(served, 2)

    mail.wait_for(lambda: opens(served, "bob", "the second password"), within=90, every=2, what="the changed password")
    kubectl(served, "delete", "mailbox/leaver", "--timeout=60s")
    assert not opens(served, "leaver", leaver)
    create(served, "joiner")
    served.apply(resource("MailDomain", "unclear", {"domain": "unclear.example"}, NAMESPACE))
    reports(served, "maildomain", "unclear", "ClusterNotFound", "several MailClusters")


def test_a_mailcluster_with_another_name_does_not_get_the_accounts(served):
    password = create(served, "stayer")
    kubectl(served, "delete", "mailcluster/another", "maildomain/unclear", "--timeout=60s")
    # The certificate's Secret outlives the cluster, because an earlier test has named it in the spec.
    kept = {**SPEC, "tls": {"secretName": "mail-tls"}, "storage": {"size": "1Gi", "deletionPolicy": "Retain"}}
    served.apply(resource("MailCluster", "mail", kept, NAMESPACE))
    mail.wait_for(lambda: not get(served, "pvc", "data-mail-0")["metadata"].get("ownerReferences"), what="a kept claim")
    kubectl(served, "delete", "mailcluster/mail", "--cascade=foreground", "--timeout=90s")

    # A foreign pod keeps its mailnode from starting.
    pod = {"schedulerName": "none", "containers": [{"name": "postfix", "image": "postfix"}]}
    served.apply(manifest("v1", "Pod", "renamed-0", pod))
    served.apply(resource("MailCluster", "renamed", SPEC, NAMESPACE))
    reports(served, "mailbox", "stayer", "ClusterNotFound", "belong to MailCluster mail")
    reports(served, "mailcluster", "renamed", "MailnodesNotReachable", "was not created by the operator")

    served.apply(resource("MailCluster", "mail", kept, NAMESPACE))
    kubectl(served, "delete", "mailcluster/renamed")
    served.wait("Ready", "mailcluster/mail", "mailbox/stayer", namespace=NAMESPACE, within=180)
    assert opens(served, "stayer", password)
