"""What a team relies on that runs its own mail on a shared Kubernetes: an operator with rights in one namespace does all of it there, and
nothing anywhere else."""

import json
import os
import re
import signal

import pytest

import kubernetes
import mail
from backups import resource, secret, secrets_of_backups
from prometheus import Prometheus, without_waits
from test_kubernetes_operator import OPERATOR, replicas

# Whose mail it is, where its operator runs, and what is none of its business.
TEAM, SYSTEM, ELSEWHERE = "team", "team-operator", "team-elsewhere"
# Watched too in the last test: a tenant, and a namespace that is deleted.
TENANT, DELETED = "team-tenant", "team-deleted"
PASSWORD = "correct horse battery staple"
PEOPLE = ["ada", "ben"]


def namespace(name):
    return json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})


def wishes(of):
    """A mail service with people and a mailing list."""
    spec = {"nodes": 1, "partitions": 2, "storage": {"size": "1Gi", "deletionPolicy": "Delete"}, "allowedNamespaces": ["*"]}
    people = [resource("Mailbox", name, {"address": f"{name}@{of}.example", "passwordSecretRef": {"name": "people", "key": "all"}}, of)
              for name in PEOPLE]
    return [namespace(of), resource("MailCluster", "mail", spec, of), resource("MailDomain", "site", {"domain": f"{of}.example"}, of),
            secret("people", of, all=PASSWORD), *people,
            resource("MailingList", "all", {"address": f"all@{of}.example", "posting": "Anyone", "memberSelector": {}}, of)]


def versions(cluster, of):
    """What is in a namespace, and in which version."""
    found = cluster.get("-n", of, "quorumail,secrets,services,statefulsets,pods")["items"]
    return {(one["kind"], one["metadata"]["name"]): one["metadata"]["resourceVersion"] for one in found}


@pytest.fixture(scope="module")
def alone(cluster):
    """No operator looks after all namespaces meanwhile."""
    try:
        replicas(cluster, 0)
        yield cluster
    finally:
        replicas(cluster, 2)


@pytest.fixture(scope="module")
def elsewhere(alone):
    """What is there that the team's operator must not touch."""
    try:
        alone.apply("\n---\n".join(wishes(ELSEWHERE)))
        yield versions(alone, ELSEWHERE)
    finally:
        # Before there is an operator again that would begin with it.
        alone.kubectl("-n", ELSEWHERE, "delete", "quorumail", "--all", "--timeout=30s")
        alone.kubectl("delete", "namespace", ELSEWHERE, "--ignore-not-found", "--wait=false")


@pytest.fixture(scope="module")
def team(alone, elsewhere):
    """The chart a second time, under the same name: nothing of it is outside of these two namespaces."""
    backups = {"schedule": "0 5 1 1 *", "target": {"volume": {"size": "1Gi"}}, "encryptionKeySecretRef": {"name": "backup-key"}}
    stray = {"domain": "stray.example", "clusterRef": {"name": "mail", "namespace": ELSEWHERE}}
    try:
        alone.apply("\n---\n".join([*wishes(TEAM), *secrets_of_backups(TEAM), resource("BackupPolicy", "kept", backups, TEAM),
                                    resource("MailDomain", "stray", stray, TEAM)]))
        kubernetes.install_chart(alone, f"operator.watchNamespace={TEAM}", "operator.readZones=false", "crds.install=false",
                                 "operator.replicas=1", r"operator.logLevel=info\,quorumail_operator=debug", namespace=SYSTEM)
        yield alone
    finally:
        alone.kubectl("delete", "namespace", TEAM, SYSTEM, TENANT, DELETED, "--ignore-not-found", "--wait=false")


def has(team, name, token):
    client = mail.login(team.address("service/mail", 993, TEAM), f"{name}@{TEAM}.example", PASSWORD)
    found = token in mail.tokens(client)
    client.logout()
    return found


def test_an_operator_with_rights_in_one_namespace_runs_mail_lists_and_backups_there(team):
    # While the mailnode starts.
    told = team.helm("test", "quorumail", "--namespace", SYSTEM, "--logs", "--timeout", "1m")
    assert told.count("served; fields not checked") == 12 and f"Lease {SYSTEM}/{OPERATOR}-{TEAM}" in told, told
    team.wait("Ready", "mailcluster/mail", "maildomain/site", *(f"mailbox/{name}" for name in PEOPLE), "mailinglist/all", namespace=TEAM, within=90)
    for port in [25, 993]:
        kubernetes.wait_port(team.address("service/mail", port, TEAM))
    msg = mail.message("x@elsewhere.example", f"all@{TEAM}.example", "to all of us")
    mail.send(team.address("service/mail", 25, TEAM), msg)
    for name in PEOPLE:
        mail.wait_for(lambda name=name: has(team, name, msg["X-Token"]), within=20, what=f"the copy of {name}")
    team.wait("Ready", "backuppolicy/kept", namespace=TEAM, within=90)
    team.kubectl("-n", TEAM, "wait", "mailbackups", "-l", "quorumail.io/backup-policy=kept", "--for=condition=Ready", "--timeout=10s")


def test_it_asks_for_nothing_that_it_may_not_do_and_leaves_other_namespaces_alone(team, elsewhere):
    stray = team.condition("maildomain", "stray", namespace=TEAM)
    assert stray["reason"] == "ClusterNotFound" and f"watches only namespace {TEAM}" in stray["message"], stray
    # The finalizers go as well.
    team.kubectl("-n", TEAM, "delete", "mailboxes,mailinglists,maildomains", "--all", "--timeout=60s")
    log = team.kubectl("-n", SYSTEM, "logs", f"deployment/{OPERATOR}")
    refused = [line for line in log.splitlines() if "forbidden" in line.lower()]
    assert "reconciling" in log and not refused, refused
    assert versions(team, ELSEWHERE) == elsewhere


def test_an_operator_that_hangs_fires_and_resolves_when_it_works_again(team, tmp_path):
    [pod] = team.get("-n", SYSTEM, "pods", "-l", "app.kubernetes.io/component=operator")["items"]
    jobs = [{"job_name": "operator", "static_configs": [{"targets": [f"{pod['status']['podIP']}:8080"]}]}]

    def sooner(rules):
        return re.sub(r"\[3m:30s\]", "[5s:1s]", without_waits(rules))

    with Prometheus(tmp_path, jobs, cut=sooner) as prometheus:
        mail.wait_for(lambda: prometheus.query("quorumail_operator_leader == 1"), what="an operator at work")
        mail.wait_for(lambda: "OperatorDown" not in prometheus.firing(), what="no alert")
        process = team.process_of(pod["metadata"]["name"], SYSTEM, "operator")
        os.kill(process, signal.SIGSTOP)
        try:
            mail.wait_for(lambda: "OperatorDown" in prometheus.firing(), what="the alert")
        finally:
            os.kill(process, signal.SIGCONT)
        # It may have lost its lease, and begins anew.
        mail.wait_for(lambda: "OperatorDown" not in prometheus.firing(), within=90, what="the end of the alert")


def test_an_operator_for_several_namespaces_serves_a_tenant_and_outlives_one_of_them(team, elsewhere):
    of_team = {"clusterRef": {"name": "mail", "namespace": TEAM}}

    def mailbox(name):
        return resource("Mailbox", name, {"address": f"{name}@tenant.example", **of_team}, TENANT)

    team.apply("\n---\n".join([namespace(TENANT), namespace(DELETED), mailbox("ada"),
                               resource("MailDomain", "site", {"domain": "tenant.example", **of_team}, TENANT)]))
    try:
        team.helm("upgrade", "quorumail", str(kubernetes.ROOT / "charts" / "quorumail"), "--namespace", SYSTEM, "--reuse-values",
                  f"--set=operator.watchNamespaces={{{TENANT},{DELETED}}}", "--wait")
        team.wait("Ready", "mailbox/ada", namespace=TENANT, within=90)
        team.kubectl("delete", "namespace", DELETED, "--timeout=60s")
        # A new operator lists everything again.
        team.kubectl("-n", SYSTEM, "delete", "pods", "-l", "app.kubernetes.io/component=operator")
        team.apply(mailbox("ben"))
        team.wait("Ready", "mailbox/ben", namespace=TENANT, within=90)
        log = team.kubectl("-n", SYSTEM, "logs", f"deployment/{OPERATOR}")
        assert any("ignoring a namespace" in line and DELETED in line for line in log.splitlines()), log
        assert versions(team, ELSEWHERE) == elsewhere
    finally:
        team.kubectl("-n", TENANT, "delete", "mailboxes,maildomains", "--all", "--timeout=60s")
