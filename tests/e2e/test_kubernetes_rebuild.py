"""The same resources start a mail service and recover it. A deleted namespace stands in for a lost Kubernetes."""

import json
import time

import pytest

import kubernetes
import mail
import test_kubernetes_backup
from backups import policy, resource, secret, secrets_of_backups
from dev import BIN
from test_kubernetes_standby import ANN, Site

s3 = test_kubernetes_backup.s3
RECOVER_FROM = {"recoverFrom": {"backupPolicy": "nightly"}}


class GitSite(Site):
    """A site whose resources are applied together, the MailCluster first."""

    def __init__(self, cluster, namespace, s3, prefix):
        super().__init__(cluster, namespace)
        self.s3, self.prefix = s3, prefix

    def policy(self, **spec):
        return policy(self.s3, prefix=self.prefix, namespace=self.namespace, **spec)

    def apply(self, spec, *others):
        spec = {"nodes": 1, "partitions": 2, "storage": {"size": "1Gi"},
                "smtp": {"relay": {"host": "127.0.0.1", "port": 1}}, **spec}
        domain = {"domain": "sites.example", "dkim": {"algorithms": ["Ed25519"]}}
        self.cluster.apply("\n---\n".join([
            json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}),
            resource("MailCluster", "mail", spec, self.namespace),
            resource("MailDomain", "sites", domain, self.namespace),
            resource("Mailbox", "ann", {"address": ANN}, self.namespace),
            *others,
        ]))

    def sync(self):
        self.apply(RECOVER_FROM, self.policy(continuous={"maxLag": "2s"}), *secrets_of_backups(self.namespace))

    def lose(self):
        self.cluster.kubectl("delete", "namespace", self.namespace, "--ignore-not-found", "--timeout=180s", timeout=200)

    def cli(self, *arguments):
        return kubernetes.run(str(BIN / "quorumail"), "-n", self.namespace, *arguments, env=self.cluster.env)

    def wait_for_archive(self):
        """Until the bucket has a backup, and the archive all that was acknowledged before."""
        for condition in ["LastBackupSucceeded", "ArchivingHealthy"]:
            self.cluster.wait(condition, "backuppolicy/nightly", namespace=self.namespace)
        now = time.time()
        mail.wait_for(lambda: test_kubernetes_backup.archived(self.cluster, self.namespace, after=now),
                      within=90, every=1, what="the archive")

    def has_no_pods(self):
        return not self.cluster.get("-n", self.namespace, "pods")["items"]

    def follow(self, message):
        """Runs the last command that a condition's message gives."""
        self.cluster.shell(message.split("`")[-2], kubernetes.ROOT)


@pytest.fixture
def site(cluster, s3):
    sites = []

    def create(name, prefix):
        sites.append(GitSite(cluster, f"mail-{name}", s3, prefix))
        return sites[-1]

    yield create
    for each in sites:
        each.lose()


def test_the_same_files_recover_two_disasters_and_a_second_copy_stays_closed(site):
    production, staging = site("git", "git"), site("git-staging", "git")
    production.sync()
    production.wait_for_accounts()
    password, records = production.password(), mail.wait_for(production.dkim_records)
    production.wait_for_archive()
    production.send()
    outgoing = mail.message(ANN, "x@elsewhere.example", "waits for the relay")
    mail.submit(production.address(587), ANN, password, outgoing)

    staging.sync()
    staging.reaches("Ready", "PredecessorRunning")

    for disaster in range(2):
        before = production.contents(password)
        production.wait_for_archive()
        production.lose()
        if disaster == 0:
            wrong = [secrets_of_backups(production.namespace)[0],
                     secret("backup-key", production.namespace, key="the passphrase of another repository")]
            production.apply(RECOVER_FROM)
            production.reaches("Ready", "PolicyNotFound")
            production.apply(RECOVER_FROM, production.policy(), *wrong)
            production.reaches("Ready", "WrongKey")
            assert production.has_no_pods()
        production.sync()
        production.wait_for_accounts()
        assert production.contents(password) == before
        assert mail.wait_for(production.dkim_records) == records
        assert "x@elsewhere.example" in production.cli("queue", "list", "--class", "held")
        production.send()

    staging.reaches("Ready", "PredecessorRunning")
    assert staging.has_no_pods()

    # A copy that has never seen production run does not take its place either.
    staging.lose()
    production.wait_for_archive()
    uid = production.cluster.get("-n", production.namespace, "mailcluster", "mail")["status"]["clusterUid"]
    assert uid in production.cli("backup", "predecessor")
    production.lose()
    staging.sync()
    assert uid in staging.reaches("Ready", "NotConfirmed") and staging.has_no_pods()


def test_without_the_field_a_new_cluster_stays_closed_until_a_way_on_is_chosen(cluster, site):
    plain = site("plain", "plain")
    backups = [plain.policy(), *secrets_of_backups(plain.namespace)]
    plain.apply({}, *backups[1:])
    plain.wait_for_accounts()
    plain.send()
    password = plain.password()
    before = plain.contents(password)
    cluster.apply(backups[0])
    cluster.wait("LastBackupSucceeded", "backuppolicy/nightly", namespace=plain.namespace)

    # The policy arrives after the cluster has opened, and backs that up while it is empty.
    plain.lose()
    plain.apply({})
    plain.wait_for_accounts()
    plain.apply({}, *backups)
    message = plain.reaches("Ready", "VolumesEmpty")
    mail.wait_for(lambda: not cluster.get("-n", plain.namespace, "endpoints", "mail").get("subsets"),
                  what="a closed Service")
    plain.reaches("Predecessor", "NotRecovered", "backuppolicy", "nightly")
    plain.follow(message)
    plain.wait_for_accounts()
    cluster.wait("LastBackupSucceeded", "backuppolicy/nightly", namespace=plain.namespace)

    plain.lose()
    plain.apply({}, *backups)
    assert "recoverFrom" in plain.reaches("Ready", "VolumesEmpty")
    assert plain.has_no_pods()
    plain.patch(**RECOVER_FROM)
    plain.follow(plain.reaches("Ready", "NotConfirmed"))
    plain.wait_for_accounts()
    assert plain.contents(password) == before
