"""What those who look after a mail service see of it on a real Kubernetes: alerts of a real Prometheus, the command line, what is said of
unusual names, lists, records for external-dns. Prometheus takes minutes to be sure, and the other tests go on meanwhile."""

import concurrent.futures
import contextlib
import json
import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from smtp_server import Controller

import kubernetes
import mail
from backups import DAILY
from dev import BIN
from prometheus import Prometheus, monitoring, service_monitors, unclassified, without_suppression
from rules import LONG
from test_kubernetes_backup import bucket, s3, secrets_of_backups  # noqa: F401 (s3 is a fixture)
from test_kubernetes_operator import OPERATOR, SYSTEM, as_list, holder, only_local, thing
from test_remote import free_port

PASSWORD = "correct horse battery staple"


def namespace(name):
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def secret(name, of, **values):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "namespace": of}, "stringData": values}


class Relay:
    """Takes mail for others at an address that pods reach; puts it off while `is_away`, and refuses what is for refused.example."""

    def __init__(self, host):
        self.is_away, self.messages = False, []
        self.controller = Controller(self, hostname=host, port=free_port())
        self.controller.start()
        self.spec = {"host": host, "port": self.controller.port}

    async def handle_DATA(self, server, session, envelope):
        if envelope.rcpt_tos[0].endswith("@refused.example"):
            return "550 5.1.1 no such user"
        if self.is_away:
            return "451 4.3.0 later"
        self.messages.append(envelope)
        return "250 2.0.0 kept"


# ---- alerts -------------------------------------------------------------------------------------------------------

WATCHED, HOST = "watched", "mail.watched.example"
DOMAINS = ["watched.example", *(f"{part}.watched.example" for part in ["east", "north", "west"])]
# Where mail leaves from, and where it would leave from if somebody changed that: a block list has this one.
GOOD, BAD = "192.0.2.1", "192.0.2.25"
LISTS = "$ORIGIN lists.example.\n@ 5 IN SOA ns hostmaster 1 3600 600 86400 5\n25.2.0.192 5 IN A 127.0.0.2\n"
BROKEN = {"ProbeFailing", "UptimeBudgetBurn", "UptimeBudgetBurnSlow", "DomainAuthBroken", "BlockListed", "MailboxNearQuota", "MailboxFull",
          "RemoteQueueStuck", "BadQueueNotEmpty", "BounceSurge", "DeliverabilityBelowTarget", "CertificateExpiring", "CertificateExpired",
          "BackupOverdue", "ArchiveLagging", "ArchiveBroken", "RehearsalFailed", "OperatorStuck", "ChangeWaiting", "RemoteQueueOld",
          "ReceiverRefusesMail", "ReceiverDefersMail", "OutboundMailDelayed", "MxRecordMissing",
          "MailnodeScrapeFailing", "BackupFailing"}
# How full and how fast the disk of this machine is has nothing to do with it.
OF_THE_DISK = {"DiskFilling", "DiskSlow"}


def sooner(rules):
    """Windows hold one probe of every domain, and what takes a quarter of an hour or hours takes a minute."""
    # Everything breaks at once here; tests/oncall checks that causes suppress their consequences.
    rules = unclassified(without_suppression(rules))
    rules = re.sub(r"for: \S+", "for: 5s", rules)
    rules = re.sub(r"\[\d+[mhd](:\d+s)?\]", r"[70s\1]", rules)
    rules = re.sub(r"> (600|900|1800|4 \* 3600|86400)\b", "> 60", rules)
    # All mail goes by a relay, which is no big receiver.
    rules = rules.replace(', receiver!="other"', "").replace('{receiver!="other"}', "")
    rules = rules.replace("offset 53m", "offset 1m")
    rules = re.sub(r"> 5\b", "> 2", rules)
    return rules.replace("+ 90\n", "+ 50\n")


def until(ask, wanted, within):
    """Waits until that is the answer; says what it is when it is not."""
    with contextlib.suppress(AssertionError):
        mail.wait_for(lambda: ask() == wanted, within=within, every=1)
    found = ask()
    assert found == wanted, f"{ask.__name__}: {found} after {within} s"


class Watched:
    """A MailCluster with all that can be watched, and the ways to break it and to mend it."""

    def __init__(self, cluster, store, directory):
        self.cluster, self.store, self.directory = cluster, store, directory
        self.relay = Relay(store.host)
        self.zones = cluster.zones()
        self.records, self.serial = "", 0

    def apply(self, *things):
        self.cluster.apply(as_list(things))

    def patch(self, kind, name, spec):
        self.cluster.kubectl("-n", WATCHED, "patch", kind, name, "--type=merge", "-p", json.dumps({"spec": spec}))

    def quorumail(self, *command):
        """What the command line says, of what is well and of what is not."""
        line = [str(BIN / "quorumail"), "-n", WATCHED, "--cluster", "watched", "-o", "json", *command]
        done = subprocess.run(line, env=self.cluster.env, capture_output=True, text=True, timeout=60)
        assert done.returncode in (0, 1) and done.stdout, done.stderr
        return done.stdout

    def certificate(self, host, days):
        """Of the host, and signed by itself; in the pod at once."""
        config = self.directory / "openssl.conf"
        config.write_text(f"[req]\ndistinguished_name=dn\nx509_extensions=ext\n[dn]\n[ext]\nbasicConstraints=CA:FALSE\nsubjectAltName=DNS:{host}\n")
        subprocess.run(["openssl", "req", "-x509", "-config", config, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes",
                        "-subj", f"/CN={host}", "-days", str(days), "-keyout", "tls.key", "-out", "tls.crt"],
                       cwd=self.directory, check=True, capture_output=True)
        files = {key: (self.directory / key).read_text() for key in ["tls.crt", "tls.key"]}
        self.apply({**secret("given", WATCHED, **files), "type": "kubernetes.io/tls"})
        # A kubelet looks again at what a pod mounts when the pod changes, and else within minutes.
        self.cluster.kubectl("-n", WATCHED, "annotate", "pod", "watched-0", "--overwrite", f"example.org/certificate={host}-{days}", check=False)

    def domain(self, number, policy="None"):
        spec = {"domain": DOMAINS[number], "dmarc": {"policy": policy}, "dkim": {"algorithms": ["Ed25519"]}}
        return thing("MailDomain", DOMAINS[number].split(".")[0], spec, namespace=WATCHED)

    def mailbox(self, name, **spec):
        return thing("Mailbox", name, {"address": f"{name}@watched.example", "passwordSecretRef": {"name": "people", "key": "all"}, **spec},
                     namespace=WATCHED)

    def policy(self, name, **spec):
        return thing("BackupPolicy", name, {"schedule": DAILY, "target": bucket(self.store, f"watched-{name}"),
                                            "encryptionKeySecretRef": {"name": "backup-key"}, **spec}, namespace=WATCHED)

    def may_apply(self, may):
        """Whether the operator has all rights that MailClusters take. It lacks some where it was upgraded without its chart; mail is served."""
        rules = self.cluster.get("clusterrole", OPERATOR)["rules"]
        rule = next(rule for rule in rules if "serviceaccounts" in rule["resources"])
        # What is as it was applied last is only read.
        taken = ["get", "patch"]
        rule["verbs"] = [verb for verb in rule["verbs"] if verb not in taken] + taken * may
        self.cluster.kubectl("patch", "clusterrole", OPERATOR, "--type=merge", "-p", json.dumps({"rules": rules}))

    def set_up(self):
        self.apply(namespace(WATCHED))
        self.certificate(HOST, 90)
        spec = {"nodes": 1, "partitions": 2, "hostname": HOST, "storage": {"size": "1Gi", "deletionPolicy": "Delete"},
                "tls": {"secretName": "given"}, "monitoring": {"blockLists": {"lists": ["lists.example"], "addresses": [GOOD]}},
                "smtp": {"relay": self.relay.spec, "retry": {"initial": "1s", "max": "4s"}}}
        self.apply(thing("MailCluster", "watched", spec, namespace=WATCHED), *(self.domain(number) for number in range(len(DOMAINS))),
                   secret("people", WATCHED, all=PASSWORD), self.mailbox("alice"), self.mailbox("full", quota={"messages": 3}),
                   # What cannot be delivered is told to nobody.
                   self.mailbox("noreply", permissions={"receive": False}))
        self.cluster.apply("\n---\n".join(secrets_of_backups(WATCHED)))
        # The last one is for a MailCluster that the report is not about.
        self.apply(self.policy("archived", continuous={"maxLag": "5s"}), self.policy("rehearsed"),
                   self.policy("others", clusterRef={"name": "another"}, suspend=True))
        (self.zones / "db.lists.example").write_text(LISTS)
        self.cluster.wait("Ready", "mailcluster/watched", "mailbox/alice", "mailbox/full", "mailbox/noreply", namespace=WATCHED)
        names = [domain.split(".")[0] for domain in DOMAINS]
        self.cluster.wait("Ready", *(f"maildomain/{name}" for name in names), namespace=WATCHED, within=60)
        # The way to a new Service is made by and by.
        kubernetes.wait_port(self.address(25))
        # What it says is ready to paste.
        line = [str(BIN / "quorumail"), "-n", WATCHED, "domain", "dns", "--zone"]
        records = mail.wait_for(lambda: (text := kubernetes.run(*line, env=self.cluster.env)).count("_domainkey") == len(DOMAINS) and text,
                                within=30, every=1, what="the records of every domain")
        self.records = records
        self.publish(records)

    def publish(self, records):
        # The name server reloads a zone whose serial number has changed.
        self.serial += 1
        records = re.sub(r" \d+ IN ", " 5 IN ", records)
        soa = f"watched.example. 5 IN SOA ns.watched.example. hostmaster.watched.example. {self.serial} 3600 600 86400 5\n"
        (self.zones / "db.watched.example").write_text(f"{soa}{records}\n{HOST}. 5 IN A {GOOD}\n")

    def address(self, port):
        return self.cluster.address("service/watched", port, namespace=WATCHED)

    def submit(self, name, recipients):
        sender = f"{name}@watched.example"
        mail.submit(self.address(587), sender, PASSWORD, mail.message(sender, recipients[0], "out"), recipients=recipients)

    def receive(self, name):
        mail.send(self.address(25), mail.message("x@elsewhere.example", f"{name}@watched.example", "in"))

    def break_(self):
        self.publish(re.sub(r"(?m)^watched\.example\.\s.*\sMX\s.*$", "", self.records))
        # A rehearsal that times out. It comes first, because it starts only while the MailCluster is Ready.
        self.patch("backuppolicy", "rehearsed", {"rehearsal": {"schedule": DAILY, "deadline": "1s"}})
        self.cluster.wait("RehearsalSucceeded=False", "backuppolicy/rehearsed", namespace=WATCHED, within=90)
        self.may_apply(False)
        # Somebody puts the wrong certificate there, one that ends tomorrow: mail programs refuse to connect.
        self.certificate("other.watched.example", 1)
        self.patch("mailcluster", "watched", {"monitoring": {"blockLists": {"addresses": [GOOD, BAD]}}})
        # Its record is not changed.
        self.patch("maildomain", "watched", {"dmarc": {"policy": "Reject"}})
        self.relay.is_away = True
        self.submit("alice", [f"friend{number}@later.example" for number in range(60)])
        # A mailbox that is full, for which a report waits, and one that takes none.
        self.receive("full")
        self.submit("full", ["nobody@refused.example"])
        self.submit("noreply", [f"nobody{number}@refused.example" for number in range(60)])
        # Nobody is where the bucket was: no backup can be made or read, and nothing archived.
        self.store.gate.refuse()
        self.store.stop()
        self.apply(self.policy("late"))
        # Something else holds on to what is to go.
        held = self.mailbox("held")
        held["metadata"]["finalizers"] = ["example.org/of-another-program"]
        self.apply(held)
        self.cluster.kubectl("-n", WATCHED, "delete", "mailbox/held", "--wait=false")

    def mend(self):
        self.publish(self.records)
        self.may_apply(True)
        self.certificate(HOST, 90)
        self.store.start()
        self.store.gate.listen()
        self.patch("mailcluster", "watched", {"monitoring": {"blockLists": {"addresses": [GOOD]}}})
        self.patch("maildomain", "watched", {"dmarc": {"policy": "None"}})
        self.relay.is_away = False
        self.patch("mailbox", "full", {"quota": {"messages": 100}})
        self.quorumail("queue", "delete", "--all", "--class", "bad")
        self.cluster.kubectl("-n", WATCHED, "patch", "mailbox/held", "--type=merge", "-p", '{"metadata": {"finalizers": null}}')
        self.patch("backuppolicy", "rehearsed", {"rehearsal": {"schedule": "* * * * *", "deadline": "10m"}})

    def hangs(self, fired):
        """The only mailnode hangs until that is so."""
        process = self.cluster.process_of("watched-0", WATCHED, "mailnode")
        os.kill(process, signal.SIGSTOP)
        try:
            # Kubernetes starts it anew after a minute.
            mail.wait_for(fired, within=55, every=1, what="an alert on a MailCluster that serves nobody")
        finally:
            os.kill(process, signal.SIGCONT)
        self.cluster.wait("Ready", "mailcluster/watched", namespace=WATCHED, within=60)

    def jobs(self):
        """What the chart's ServiceMonitors ask for, and of the mail services only this one."""
        mine = [{"source_labels": ["namespace"], "regex": f"{SYSTEM}|{WATCHED}", "action": "keep"}]
        return [{**job, "metric_relabel_configs": mine} for job in service_monitors(self.cluster, [SYSTEM, WATCHED])]

    def alert(self):
        """All of it: well, broken, and mended, and no panel of a dashboard is empty all the time. What `quorumail status` said when it
        was broken."""
        self.set_up()
        self.receive("full")
        self.receive("full")
        # Who pastes the records and gives the host its address is done.
        self.cluster.wait("DnsVerified", *(f"maildomain/{domain.split('.')[0]}" for domain in DOMAINS), namespace=WATCHED, within=90)
        with Prometheus(self.directory, self.jobs(), cut=sooner) as prometheus:
            # Prometheus counts what came after the first.
            self.submit("alice", ["nobody@refused.example"])

            def firing():
                return prometheus.firing() - OF_THE_DISK

            def is_watched():
                passed = prometheus.query('increase(quorumail_probe_results_total{result="ok"}[70s]) > 0')
                known = ["quorumail_recovery_point_age_seconds", "count(quorumail_backup_last_success_timestamp_seconds) == 2",
                         'quorumail_block_list_addresses{state="clear"} == 1', 'quorumail_delivery_recipients_total{outcome="bounced"}',
                         # The mailnode is behind two Services. Neither has it scraped twice, or gives its name to what SMTP counts.
                         "count(quorumail_ready) == 1", 'quorumail_smtp_messages_accepted_total{service="submission"}']
                return len(passed) == len(DOMAINS) and all(prometheus.query(series) for series in known)

            mail.wait_for(is_watched, within=180, every=1, what="figures of all that is watched")
            until(firing, set(), within=90)
            self.hangs(lambda: "MailClusterNotReady" in prometheus.firing())
            self.break_()

            def silent():
                fired = prometheus.query('max_over_time(ALERTS{alertstate="firing"}[10m])')
                return BROKEN - {one["metric"]["alertname"] for one in fired}

            until(silent, set(), within=180)
            # One mailbox that is full wakes nobody: delivery works.
            assert not prometheus.query('max_over_time(ALERTS{alertname="LocalQueueStuck", alertstate="firing"}[10m])')
            told = json.loads(self.quorumail("status", "--prometheus", f"http://127.0.0.1:{prometheus.port}", "--prometheus-wait", "30s"))

            def unanswered():
                # Nothing rots here, and nothing is restored but by rehearsals.
                return prometheus.unanswered(WATCHED, "watched", but="quorumail_(repairs|restore)_")

            # Some panels tell only of what is wrong, and others of what goes well.
            while_broken = unanswered()
            self.mend()
            until(firing, set(), within=300)

            def empty_panels():
                return while_broken & unanswered()

            until(empty_panels, set(), within=60)
            report = json.loads(self.quorumail("report", "--since", "15m", "--prometheus", f"http://127.0.0.1:{prometheus.port}"))
            told_of = {policy["name"]: policy for policy in report["policies"]}
            assert told_of.keys() == {f"{WATCHED}/{name}" for name in ["archived", "rehearsed", "late"]}, told_of
            rehearsed = told_of[f"{WATCHED}/rehearsed"]
            assert rehearsed["rehearsalSucceeded"] == 1 and rehearsed["rehearsalSeconds"] > 0 and rehearsed["last"] and rehearsed["storedBytes"], rehearsed
            # Pruned by mistake, while its domains and mailboxes stay.
            self.cluster.kubectl("-n", WATCHED, "delete", "mailcluster/watched", "--wait=false")
            mail.wait_for(lambda: "MailClusterMissing" in prometheus.firing(severity="critical"),
                          within=120, every=1, what="an alert on the lost cluster")
            return told

    def clear(self):
        self.may_apply(True)
        self.relay.controller.stop()
        for name in ["db.watched.example", "db.lists.example"]:
            (self.zones / name).unlink(missing_ok=True)
        self.cluster.kubectl("delete", "namespace", WATCHED, "--wait=false")


@pytest.fixture(scope="module")
def alerts(cluster, s3, tmp_path_factory):  # noqa: F811
    """What comes of it, later."""
    watched = Watched(cluster, s3, tmp_path_factory.mktemp("watched"))
    with concurrent.futures.ThreadPoolExecutor(1) as thread:
        yield thread.submit(watched.alert)
    watched.clear()


# ---- meanwhile ----------------------------------------------------------------------------------------------------

DESK = "desk"
# As a quota would, it forbids one DNSEndpoint.
REFUSING = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: refusing}
spec:
  matchConstraints:
    resourceRules: [{apiGroups: [externaldns.k8s.io], apiVersions: ["*"], operations: [CREATE], resources: [dnsendpoints]}]
  validations: [{expression: "object.metadata.name != 'refused'", reason: Forbidden}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: refusing}
spec: {policyName: refusing, validationActions: [Deny]}
"""
# An external-dns that is installed has this type.
ENDPOINTS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: dnsendpoints.externaldns.k8s.io
  annotations: {api-approved.kubernetes.io: "https://github.com/kubernetes-sigs/external-dns/pull/2007"}
spec:
  group: externaldns.k8s.io
  scope: Namespaced
  names: {kind: DNSEndpoint, listKind: DNSEndpointList, plural: dnsendpoints, singular: dnsendpoint}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            apiVersion: {type: string}
            kind: {type: string}
            metadata: {type: object}
            spec:
              type: object
              properties:
                endpoints:
                  type: array
                  items:
                    type: object
                    properties:
                      dnsName: {type: string}
                      labels: {type: object, additionalProperties: {type: string}}
                      providerSpecific:
                        type: array
                        items: {type: object, properties: {name: {type: string}, value: {type: string}}}
                      recordTTL: {type: integer, format: int64}
                      recordType: {type: string}
                      setIdentifier: {type: string}
                      targets: {type: array, items: {type: string}}
            status: {type: object, properties: {observedGeneration: {type: integer, format: int64}}}
"""


class Desk:
    """A MailCluster for those who answer for accounts."""

    def __init__(self, cluster, relay):
        self.cluster, self.relay = cluster, relay

    def apply(self, *things):
        self.cluster.apply(as_list(things))

    def mailbox(self, name, address, **labels):
        return thing("Mailbox", name, {"address": address, "passwordSecretRef": {"name": "people", "key": "all"}}, namespace=DESK, labels=labels)

    def address(self, port):
        return self.cluster.address("service/desk", port, namespace=DESK)

    def quorumail(self, *command, **more):
        return kubernetes.run(str(BIN / "quorumail"), "-n", DESK, *command, env=self.cluster.env, timeout=90, **more)

    def opens(self, who, password=PASSWORD):
        return mail.opens(self.address(993), who, password)

    def has(self, who, token):
        client = mail.login(self.address(993), who, PASSWORD)
        found = mail.tokens(client)[token]
        client.logout()
        return found


@pytest.fixture(scope="module")
def desk(cluster, alerts, s3):  # noqa: F811
    relay = Relay(s3.host)
    found = Desk(cluster, relay)
    spec = {"nodes": 1, "partitions": 2, "storage": {"size": "1Gi", "deletionPolicy": "Delete"}, "smtp": {"relay": relay.spec}}
    found.apply(namespace(DESK), thing("MailCluster", "desk", spec, namespace=DESK), secret("people", DESK, all=PASSWORD),
                thing("MailDomain", "desk", {"domain": "desk.example", "aliases": ["desk.test"], "dmarc": {"rua": "reports@desk.example"}}, namespace=DESK),
                found.mailbox("ida", "ida@desk.example", team="red"), found.mailbox("ole", "ole@desk.example", team="red"),
                found.mailbox("una", "una@desk.example", team="blue"), thing("Mailbox", "made", {"address": "made@desk.example"}, namespace=DESK))
    cluster.wait("Ready", "mailcluster/desk", "maildomain/desk", "mailbox/ida", "mailbox/ole", "mailbox/una", "mailbox/made", namespace=DESK)
    kubernetes.wait_port(found.address(993))
    yield found
    relay.controller.stop()
    cluster.kubectl("delete", "namespace", DESK, "--wait=false")


def test_the_command_line_gives_passwords_and_suspends(desk):
    for who in ["ida@desk.example", "made@desk.example"]:
        new = desk.quorumail("mailbox", "passwd", who).strip()
        assert len(new) >= 12 and new != PASSWORD
        mail.wait_for(lambda: desk.opens(who, new), within=30, every=0.5, what=f"the password that was made for {who}")
    assert not desk.opens("ida@desk.example"), "the password of the time before"
    desk.quorumail("mailbox", "passwd", "ida@desk.example", "--stdin", input=PASSWORD + "\n")
    mail.wait_for(lambda: desk.opens("ida@desk.example"), within=30, every=0.5, what="the password that was given")

    def aliases(*wanted):
        desk.cluster.kubectl("-n", DESK, "patch", "mailbox", "ole", "--type=merge", "-p", json.dumps({"spec": {"aliases": wanted}}))

    # Whatever else is wrong with it: desk.test is an alias of desk.example, and the mailnodes refuse an address there.
    aliases("ole@desk.test")
    desk.quorumail("mailbox", "suspend", "ole@desk.example")
    mail.wait_for(lambda: not desk.opens("ole@desk.example"), within=30, every=0.5, what="a mailbox that is suspended")
    mail.wait_for(lambda: "use ole@desk.example instead" in desk.cluster.condition("mailbox", "ole", namespace=DESK)["message"], within=30, every=0.5,
                  what="what to ask for instead")
    aliases()
    desk.quorumail("mailbox", "suspend", "ole@desk.example", "--undo")
    mail.wait_for(lambda: desk.opens("ole@desk.example"), within=30, every=0.5, what="a mailbox that is not any more")
    with pytest.raises(RuntimeError, match="nobody@desk.example"):
        desk.quorumail("mailbox", "passwd", "nobody@desk.example")
    rows = json.loads(desk.quorumail("-o", "json", "probe", "desk.example"))
    assert [(row["domain"], row["passed"]) for row in rows] == [("desk.example", True)], rows


def test_a_list_reaches_members_by_their_labels_and_elsewhere(desk):
    spec = {"address": "red@desk.example", "posting": "Anyone", "memberSelector": {"matchLabels": {"team": "red"}},
            "members": [{"address": "friend@elsewhere.example"}]}
    desk.apply(thing("MailingList", "red", spec, namespace=DESK))
    desk.cluster.wait("Ready", "mailinglist/red", namespace=DESK, within=60)

    def post():
        msg = mail.message("someone@another.example", "red@desk.example", "to all")
        mail.send(desk.address(25), msg)
        return msg["X-Token"]

    def copies(token):
        return [one for one in desk.relay.messages if token.encode() in one.content]

    token = post()
    for who in ["ida@desk.example", "ole@desk.example"]:
        mail.wait_for(lambda: desk.has(who, token) == 1, within=30, every=0.5, what=f"the copy of {who}")
    copy, = mail.wait_for(lambda: copies(token), within=30, every=0.5, what="the copy for elsewhere")
    assert copy.rcpt_tos == ["friend@elsewhere.example"] and copy.mail_from.endswith("@desk.example"), (copy.mail_from, copy.rcpt_tos)
    assert b"List-Id:" in copy.content
    assert not desk.has("una@desk.example", token)
    # Who changes teams changes lists.
    desk.cluster.kubectl("-n", DESK, "label", "mailbox", "una", "ole", "--overwrite", "team=red")
    desk.cluster.kubectl("-n", DESK, "label", "mailbox", "ole", "--overwrite", "team=blue")
    mail.wait_for(lambda: {row["address"] for row in json.loads(desk.quorumail("-o", "json", "list", "members", "red@desk.example"))}
                  == {"ida@desk.example", "una@desk.example", "friend@elsewhere.example"}, within=30, every=0.5, what="the members of now")
    token = post()
    mail.wait_for(lambda: desk.has("una@desk.example", token) == 1, within=30, every=0.5, what="a copy for who is new")
    assert not desk.has("ole@desk.example", token)


def test_a_list_of_10000_members_is_applied(desk):
    spec = {"address": "crowd@desk.example", "posting": "Owners", "members": [{"address": f"m{n}@elsewhere.example"} for n in range(10_000)]}
    # As the guide says: without --server-side all of it would stand in an annotation as well, which is too small.
    desk.cluster.kubectl("apply", "--server-side", "-f", "-", input=json.dumps(thing("MailingList", "crowd", spec, namespace=DESK)))
    desk.cluster.wait("Ready", "mailinglist/crowd", namespace=DESK, within=180)
    # The operator asks for figures every minute.
    mail.wait_for(lambda: desk.cluster.get("-n", DESK, "mailinglist", "crowd")["status"].get("members") == 10_000, within=180, every=1,
                  what="10,000 members in the status")
    # Whoever lists what is there reads all of it.
    desk.cluster.kubectl("-n", DESK, "delete", "mailinglist/crowd", "--wait=false")


def test_a_mailbox_that_asks_for_the_address_of_a_list_keeps_no_other_change_waiting(desk):
    crew = {"address": "crew@desk.example", "members": [{"address": "ida@desk.example", "role": "Owner"}]}
    desk.apply(thing("MailingList", "crew", crew, namespace=DESK))
    desk.cluster.wait("Ready", "mailinglist/crew", namespace=DESK, within=60)

    def ask(aliases):
        patch = json.dumps({"spec": {"aliases": aliases}})
        desk.cluster.kubectl("-n", DESK, "patch", "mailbox", "made", "--type=merge", "-p", patch)

    def told(kind, name, type_, reason):
        def look():
            found = desk.cluster.condition(kind, name, type_, namespace=DESK)
            return found if found.get("reason") == reason else None
        return mail.wait_for(look, within=60, every=0.5, what=f"{reason} of {kind} {name}")["message"]

    # The mailbox is older, and the address is served.
    ask(["crew@desk.example"])
    assert "belongs to MailingList crew" in told("mailbox", "made", "Ready", "Conflict")
    new = desk.quorumail("mailbox", "passwd", "made@desk.example").strip()
    mail.wait_for(lambda: desk.opens("made@desk.example", new), within=30, every=0.5, what="the new password")
    desk.apply(thing("MailingList", "crew", {**crew, "members": [*crew["members"], {"address": "gone@desk.example"}]}, namespace=DESK))
    assert "gone@desk.example" in told("mailinglist", "crew", "Degraded", "MemberNotFound")
    members = {row["address"] for row in json.loads(desk.quorumail("-o", "json", "list", "members", "crew@desk.example"))}
    assert members == {"ida@desk.example", "gone@desk.example"}
    ask(None)
    desk.cluster.wait("Ready", "mailbox/made", "mailinglist/crew", namespace=DESK, within=60)


def test_names_of_any_script_and_any_length_are_served(desk):
    books, long, longest, readers = "info@xn--bcher-kva.example", "a@" + LONG, "a" * 64 + "@" + LONG, "l" * 32 + "@xn--bcher-kva.example"
    desk.apply(
        thing("MailDomain", "books", {"domain": "xn--bcher-kva.example", "aliases": ["xn--bcher-kva.test"]}, namespace=DESK),
        thing("MailDomain", "d" * 248, {"domain": LONG}, namespace=DESK),
        desk.mailbox("books", books), desk.mailbox("m" * 240, long), desk.mailbox("longest", longest),
        thing("MailingList", "l" * 253, {"address": readers, "posting": "Anyone", "members": [{"address": books}]}, namespace=DESK))
    desk.cluster.wait("Ready", "maildomain/books", "maildomain/" + "d" * 248, "mailbox/books", "mailbox/" + "m" * 240, "mailbox/longest",
                      "mailinglist/" + "l" * 253, namespace=DESK, within=60)
    for to, reader in [(books, books), ("info@xn--bcher-kva.test", books), (readers, books), (long, long), (longest, longest)]:
        msg = mail.message("x@elsewhere.example", to, "hello")
        mail.send(desk.address(25), msg)
        mail.wait_for(lambda: desk.has(reader, msg["X-Token"]) == 1, within=30, every=0.5, what=f"mail for {to}")


def upgrades():
    """Every `helm upgrade` that the documentation has people type, except that of a published chart: test_publish.py
    pulls that from a registry on loopback."""
    pages = "".join(page.read_text() for page in sorted((kubernetes.ROOT / "docs").rglob("*.md")))
    commands = re.findall(r"(?m)^ +(helm upgrade (?:.*\\\n)*.*)$", pages)
    return [command for command in commands if "oci://" not in command]


def test_the_types_of_prometheus_operator_take_what_the_chart_renders_and_helm_what_the_guides_say(cluster):
    only_local(cluster, "is known to have no operator of Prometheus")
    folder = Path(shutil.which("kubectl", path=cluster.env["PATH"])).with_name("prometheus-operator-crds")
    types = [f"--filename={folder}/monitoring.coreos.com_{kind}.yaml" for kind in ["servicemonitors", "prometheusrules"]]
    try:
        cluster.kubectl("apply", *types)
        cluster.kubectl("wait", "--for=condition=Established", "--timeout=30s", *types)
        told = cluster.kubectl("apply", "--dry-run=server", "-f", "-", input=monitoring(cluster))
        for command in upgrades():
            would = cluster.shell(f"{command} --dry-run=server")
            assert "--install" not in command or "image: registry.example.org/" in would, f"no registry has the image of this: {command}"
    finally:
        cluster.kubectl("delete", "--ignore-not-found", "--timeout=60s", *types)
    for name in ["service/quorumail-operator", "servicemonitor.monitoring.coreos.com/quorumail-operator",
                 "servicemonitor.monitoring.coreos.com/quorumail-mailnodes", "prometheusrule.monitoring.coreos.com/quorumail"]:
        assert f"{name} created (server dry run)" in told, told


def test_what_breaks_fires_and_what_is_mended_resolves(alerts):
    told = alerts.result()
    pages = {problem.get("runbook") for problem in told["problems"]}
    assert pages >= {"ProbeFailing", "CertificateExpiring", "BadQueueNotEmpty", "QueueStuck", "BackupOverdue", "ArchiveLagging"}, told["problems"]


def test_records_are_handed_to_external_dns_where_it_is_installed(desk):
    cluster = desk.cluster
    cluster.apply(ENDPOINTS)
    try:
        cluster.kubectl("wait", "--for=condition=Established", "crd/dnsendpoints.externaldns.k8s.io", "--timeout=30s")
        # It is looked for every ten minutes, and when an operator begins.
        cluster.kubectl("-n", SYSTEM, "delete", "pod", holder(cluster), "--timeout=60s")

        def handed():
            return {one["metadata"]["name"]: one for one in cluster.get("-n", DESK, "dnsendpoints")["items"]}

        def endpoints():
            return handed().get("desk", {}).get("spec", {}).get("endpoints")

        found = {(one["dnsName"], one["recordType"]): one["targets"] for one in mail.wait_for(endpoints, within=60, every=0.5, what="a DNSEndpoint")}
        wanted = cluster.get("-n", DESK, "maildomain", "desk")["status"]["dnsRecords"]
        assert set(found) == {(record["name"], record["type"]) for record in wanted}
        # The MailCluster has no hostname: the name of its Service is nothing to tell the world.
        assert {type_ for _, type_ in found} == {"TXT"}, found
        assert found["_dmarc.desk.test", "TXT"] == ["v=DMARC1; p=none; rua=mailto:reports@desk.example"], found
        assert found["desk.test._report._dmarc.desk.example", "TXT"] == ["v=DMARC1"], found
        verified = cluster.condition("maildomain", "desk", "DnsVerified", namespace=DESK)
        assert verified["reason"] == "HostnameNotSet" and "spec.hostname" in verified["message"], verified
        # Who claims a domain that another has does not speak for it. It is looked up after it would have been handed over.
        desk.apply(thing("MailDomain", "late", {"domain": "desk.example"}, namespace=DESK))

        def looked_up(name="late"):
            status = cluster.get("-n", DESK, "maildomain", name).get("status", {})
            return any("checkedAt" in record for record in status.get("dnsRecords", []))

        mail.wait_for(looked_up, within=60, every=0.5, what="a look at the records of the other MailDomain")
        assert cluster.condition("maildomain", "late", namespace=DESK)["reason"] == "Conflict"
        assert "late" not in handed()
        cluster.kubectl("-n", DESK, "delete", "maildomain", "late", "--timeout=60s")
        # That one is refused keeps no other waiting, such as the next.
        cluster.apply(REFUSING)
        trial = "{apiVersion: externaldns.k8s.io/v1alpha1, kind: DNSEndpoint, metadata: {name: refused}}"
        mail.wait_for(lambda: "created" not in cluster.kubectl("-n", DESK, "create", "--dry-run=server", "-f", "-", input=trial, check=False),
                      every=0.5, what="a policy that is in force")
        desk.apply(thing("MailDomain", "refused", {"domain": "refused.test"}, namespace=DESK))
        mail.wait_for(lambda: looked_up("refused"), within=60, every=0.5, what="a look at the records that are not handed over")
        assert "refused" not in handed()
        cluster.kubectl("-n", DESK, "delete", "maildomain", "refused", "--timeout=60s")
        # One that only lacks an alias is served, and speaks for its own names.
        desk.apply(thing("MailDomain", "partly", {"domain": "partly.test", "aliases": ["desk.example", "own.test"]}, namespace=DESK))
        spoken_for = mail.wait_for(lambda: {one["dnsName"] for one in handed().get("partly", {}).get("spec", {}).get("endpoints", [])},
                                   within=60, every=0.5, what="a DNSEndpoint of the domain that lacks an alias")
        assert cluster.condition("maildomain", "partly", namespace=DESK)["reason"] == "AliasConflict"
        assert {"partly.test", "own.test"} <= spoken_for and not [name for name in spoken_for if name.endswith("desk.example")], spoken_for
        cluster.kubectl("-n", DESK, "delete", "maildomain", "partly", "--timeout=60s")
        # Its mailboxes are served on, and have to be found.
        cluster.kubectl("-n", DESK, "delete", "maildomain", "desk", "--cascade=foreground", "--timeout=60s")
        left = handed()["desk"]
        assert left["spec"]["endpoints"] and "ownerReferences" not in left["metadata"], left
        # Who would have it for an alias is served without it for as long as that is so.
        desk.apply(thing("MailDomain", "heir", {"domain": "heir.test", "aliases": ["desk.example"]}, namespace=DESK))

        def told():
            ready = cluster.condition("maildomain", "heir", namespace=DESK)
            return ready.get("reason") not in [None, "Pending"] and ready

        ready = mail.wait_for(told, within=60, every=0.5, what="word of the heir")
        assert (ready["reason"], "desk.example is a domain of its own" in ready["message"]) == ("AliasConflict", True), ready
        mail.send(desk.address(25), mail.message("x@elsewhere.example", "ida@desk.example", "to the domain of before"))
    finally:
        cluster.kubectl("delete", "--ignore-not-found", "-f", "-", input=REFUSING)
        cluster.kubectl("delete", "crd", "dnsendpoints.externaldns.k8s.io", "--timeout=60s")
