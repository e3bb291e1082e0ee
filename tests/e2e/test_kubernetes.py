"""Promises of the platform, kept on a real Kubernetes."""

import concurrent.futures
import imaplib
import json
import os
import random
import smtplib
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest

import kubernetes
import mail
from dev import BIN
from gitops import health, kstatus

PASSWORD = "correct horse battery staple"
NAMESPACE = "mail"
LEFT = "left-behind"
# Seconds without an acknowledgement that a planned change may cost.
MOST_PAUSE = 5
SAMPLE = kubernetes.ROOT / "manifests" / "samples" / "quickstart.yaml"


@pytest.fixture(scope="module")
def service(cluster):
    """The quickstart sample, Ready."""
    cluster.kubectl("apply", "-f", str(SAMPLE))
    cluster.wait("Ready", "mailcluster/mail", "maildomain/example-org", "mailbox/alice", "mailbox/bob")
    # kube-proxy learns of a new Service a moment after its pods are Ready.
    for port in [25, 993]:
        kubernetes.wait_port(cluster.address("service/mail", port))
    yield cluster
    cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=180s", timeout=200)


def pods(cluster):
    found = cluster.get("-n", NAMESPACE, "pods", "-l", "app.kubernetes.io/name=mailnode")["items"]
    assert len(found) == 3, [p["metadata"]["name"] for p in found]
    return sorted(p["metadata"]["name"] for p in found)


def smtp(cluster):
    return cluster.address("service/mail", 25)


def open_imap(cluster, user="alice@example.org", password=PASSWORD, pod=None):
    target = (f"pod/{pod}", 2993) if pod else ("service/mail", 993)
    return mail.login(cluster.address(*target), user, password)


def mailbox(name, spec, **labels):
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox",
                       "metadata": {"name": name, "namespace": NAMESPACE, "labels": labels}, "spec": spec})


def leader_pod(cluster, partition):
    """The pod that says of itself that it leads a partition."""
    sample = f'quorumail_group_leads{{group="{partition}"}} 1'

    def leader():
        for pod in pods(cluster):
            base = cluster.address(f"pod/{pod}", 8080)
            if sample in urllib.request.urlopen(f"http://{base}/metrics", timeout=10).read().decode().splitlines():
                return pod
        return None

    return mail.wait_for(leader, within=30, what=f"a leader of partition {partition}")


def test_helm_test_tells_whether_the_operator_works_and_what_it_leaves_behind_can_be_ended(cluster):
    def helm_test():
        return cluster.helm("test", "quorumail", "--namespace", "quorumail-system", "--logs", "--timeout", "2m")

    told = helm_test()
    assert "Phase:          Succeeded" in told, told
    assert told.count("established, with every field of this version") == 12 and "renewed by quorumail-operator-" in told, told

    def scale(count):
        cluster.kubectl("-n", "quorumail-system", "scale", "deployment/quorumail-operator", f"--replicas={count}")
        cluster.kubectl("-n", "quorumail-system", "rollout", "status", "deployment/quorumail-operator", "--timeout=120s")

    scale(0)
    try:
        with pytest.raises(RuntimeError) as refused:
            helm_test()
        assert "not renewed by an operator within 15 s" in str(refused.value), refused.value
        # As after `helm uninstall` with a Mailbox that is still there.
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": LEFT}}))
        cluster.apply(json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "Mailbox", "spec": {"address": "left@example.org"},
                                  "metadata": {"name": "left", "namespace": LEFT, "finalizers": ["quorumail.io/directory"]}}))
        # Nobody has looked at it, and Flux, which judges by this, must not take it for ready.
        assert cluster.get("-n", LEFT, "mailbox", "left")["status"] == {"observedGeneration": -1}
        cluster.kubectl("delete", "namespace", LEFT, "--wait=false")
        mail.wait_for(lambda: "deletionTimestamp" in cluster.get("-n", LEFT, "mailbox", "left")["metadata"], within=60, what="a Mailbox that hangs")
        # As people do it where no operator is to come back.
        cluster.shell(kubernetes.documented("operator.md", "### What hangs without an operator"), timeout=60)
        cluster.kubectl("delete", "namespace", LEFT, "--ignore-not-found", "--timeout=60s")
    finally:
        scale(2)
    helm_test()


def test_what_the_chart_tells_people_to_apply_is_taken(service, tmp_path):
    notes = service.helm("get", "notes", "quorumail", "--namespace", "quorumail-system")
    assert "Before you uninstall this release" in notes, notes
    commands = [line.strip() for line in notes.splitlines() if line.startswith(("    quorumail ", "    kubectl "))]
    init, apply, *later = commands[:5]
    page = (kubernetes.ROOT / "docs/how-to/install.md").read_text()
    steps = service.shell(f"PATH={BIN}:$PATH\n{init} </dev/null", tmp_path)
    assert [command for command in [apply, *later] if command not in page or command not in steps] == []
    told = service.shell(f"{apply} --dry-run=server --force-conflicts", tmp_path)
    assert all(f"{kind}.quorumail.io/" in told for kind in ["mailcluster", "maildomain", "mailbox", "backuppolicy"]), told


def test_the_command_line_is_there_as_the_guide_installs_it(service, tmp_path):
    service.shell(f"HOME={tmp_path}\n" + kubernetes.documented("install-from-source.md", "## The program `quorumail`"))
    env = {**service.env, "PATH": f"{tmp_path}/.local/bin:{service.env['PATH']}"}
    told = kubernetes.run(service.kubectl_line()[0], "quorumail", *service.context, "-n", NAMESPACE, "mailbox", "usage", env=env, timeout=60)
    assert "alice@example.org" in told, told


def test_settings_for_mail_programs_are_served_at_port_80_and_nothing_that_is_not_public(service):
    address = service.address("service/mail", 80)
    kubernetes.wait_port(address)

    def ask(path):
        request = urllib.request.Request(f"http://{address}{path}", headers={"Host": "autoconfig.example.org"})
        try:
            return urllib.request.urlopen(request, timeout=10).read().decode()
        except urllib.error.HTTPError as error:
            return error.code

    assert "<hostname>mail.example.org</hostname>" in ask("/mail/config-v1.1.xml")
    assert [ask(path) for path in ["/metrics", "/readyz"]] == [404, 404]


@pytest.mark.core
def test_mail_sent_through_the_service_is_read_from_every_pod(service):
    attachment = random.Random(3).randbytes(200_000)
    msg = mail.message("someone@elsewhere.example", "alice@example.org", "with an attachment", attachment=attachment)
    mail.send(smtp(service), msg)
    sent = msg.as_bytes(policy=msg.policy.clone(linesep="\r\n"))
    for pod in pods(service):
        # The MailCluster is Ready with a majority; a pod serves once it is Ready itself.
        service.kubectl("-n", NAMESPACE, "wait", f"pod/{pod}", "--for=condition=Ready", "--timeout=120s")
        client = open_imap(service, pod=pod)
        client.select("INBOX", readonly=True)
        _, found = client.uid("SEARCH", "HEADER", "X-Token", msg["X-Token"])
        _, data = client.uid("FETCH", found[0].split()[0], "(BODY.PEEK[])")
        assert data[0][1].endswith(sent.split(b"\r\n\r\n", 1)[1]), f"{pod} has another body"
        client.logout()


def test_messages_that_are_sent_every_minute_come_back(service):
    def probed():
        return service.condition("maildomain", "example-org", "Probed").get("status") == "True"

    mail.wait_for(probed, within=180, every=2, what="a probe that passed")


@pytest.mark.core
def test_generated_credentials_open_the_mailbox(service):
    password = service.secret("bob-credentials", "password")
    assert len(password) >= 16
    open_imap(service, "bob@example.org", password).logout()


@pytest.mark.core
def test_a_changed_secret_is_the_new_password_within_seconds(service):
    service.kubectl("-n", NAMESPACE, "patch", "secret", "people", "--type=merge", "-p",
                    json.dumps({"stringData": {"alice": "a new one"}}))
    start = time.monotonic()
    mail.wait_for(lambda: open_imap(service, password="a new one"), within=30, what="the new password")
    took = time.monotonic() - start
    print(f"the new password worked after {took:.1f} s")
    assert took < 20
    with pytest.raises(imaplib.IMAP4.error):
        open_imap(service, password=PASSWORD)
    service.kubectl("-n", NAMESPACE, "patch", "secret", "people", "--type=merge", "-p",
                    json.dumps({"stringData": {"alice": PASSWORD}}))
    mail.wait_for(lambda: open_imap(service), within=30, what="the old password again")


def test_a_network_policy_comes_and_goes_with_the_wish_for_it(service):
    def wish(**policy):
        service.kubectl("-n", NAMESPACE, "patch", "mailcluster", "mail", "--type=merge", "-p",
                        json.dumps({"spec": {"networkPolicy": policy}}))

    def policies():
        return {found["metadata"]["name"]: found for found in service.get("-n", NAMESPACE, "networkpolicies")["items"]}

    wish(enabled=True, metricsFrom={"matchLabels": {"kubernetes.io/metadata.name": "monitoring"}})
    both = mail.wait_for(lambda: len(found := policies()) == 2 and found, within=30, what="the NetworkPolicies")
    found, volumes = both["mail"], both["mail-backup-volumes"]
    assert volumes["spec"]["podSelector"]["matchLabels"] == {"app.kubernetes.io/name": "backup-volume"}, volumes
    ports = [[port["port"] for port in rule["ports"]] for rule in found["spec"]["ingress"]]
    assert ports == [[2525, 2587, 2465, 2143, 2993, 8081, 8443], [9444], [9443], [8080]], found
    # By these labels the operator is let in, and the mailnodes are meant.
    system, pods_of = found["spec"]["ingress"][2]["from"][1], found["spec"]["podSelector"]["matchLabels"]
    selectors = [("quorumail-system", system["podSelector"]["matchLabels"]), (NAMESPACE, pods_of)]
    assert system["namespaceSelector"]["matchLabels"] == {"kubernetes.io/metadata.name": "quorumail-system"}
    for namespace, labels in selectors:
        assert service.get("-n", namespace, "pods", "-l", ",".join(f"{k}={v}" for k, v in labels.items()))["items"], labels
    service.kubectl("-n", NAMESPACE, "delete", "networkpolicy", "mail")
    mail.wait_for(lambda: "mail" in policies(), within=30, what="the NetworkPolicy again")
    wish(enabled=False)
    mail.wait_for(lambda: not policies(), within=30, what="the end of the NetworkPolicies")


def test_network_policies_let_in_whom_they_name_and_mailnodes_go_on(service):
    if not isinstance(service, kubernetes.Local):
        pytest.skip("only the local cluster is known to enforce NetworkPolicies, and lets us into the networks of its pods")
    system, watcher, stranger = "quorumail-system", "watcher", "stranger"

    def outsider(namespace, host):
        # By its labels it is a mailnode, by its namespace it is none.
        labels = {"app.kubernetes.io/name": "mailnode", "quorumail.io/cluster": "mail"}
        spec = {"nodeName": host, "terminationGracePeriodSeconds": 0,
                "containers": [{"name": "pause", "image": "quorumail.test/pause:1", "imagePullPolicy": "Never"}]}
        service.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}))
        # It comes a moment after its namespace, and no pod is taken before it is there.
        service.kubectl("-n", namespace, "wait", "--for=create", "serviceaccount/default", "--timeout=60s")
        service.apply(json.dumps({"apiVersion": "v1", "kind": "Pod", "spec": spec,
                                  "metadata": {"name": "outsider", "namespace": namespace, "labels": labels}}))

    try:
        kubernetes.install_chart(service, "operator.networkPolicy.enabled=true",
                                 r"operator.networkPolicy.metricsFrom.matchLabels.kubernetes\.io/metadata\.name=" + watcher)
        first, *others = (service.get("-n", NAMESPACE, "pod", pod) for pod in pods(service))
        operator, other_operator = (pod for pod in service.get("-n", system, "pods", "-l", "app.kubernetes.io/component=operator")["items"]
                                    if "deletionTimestamp" not in pod["metadata"])
        # On the Kubernetes node of one mailnode and not of the other: packets take different ways.
        for namespace in [watcher, stranger]:
            outsider(namespace, others[0]["spec"]["nodeName"])
        for namespace in [watcher, stranger]:
            service.wait("Ready", "pod/outsider", namespace=namespace, within=120)
        callers = {"stranger": ("outsider", stranger, "program"), "watcher": ("outsider", watcher, "program"),
                   "mailnode": (first["metadata"]["name"], NAMESPACE, "mailnode"),
                   "operator": (operator["metadata"]["name"], system, "operator")}

        def at(*ports, of=others):
            return {f"{pod['status']['podIP']}:{port}" for pod in of for port in ports}

        public, metrics, admin, peers = at(2525, 2587, 2465, 2143, 2993, 8081, 8443), at(8080), at(9443), at(9444)
        everything, of_operator = public | metrics | admin | peers, at(8080, of=[other_operator])

        def wait_reached(**expected):
            def compare():
                # Side by side: each waits for those that do not answer.
                with concurrent.futures.ThreadPoolExecutor() as pool:
                    found = pool.map(lambda caller: service.reached_by(*caller, everything | of_operator), callers.values())
                    reached = dict(zip(callers, found))
                assert reached == expected, reached
                return True
            mail.wait_for(compare, within=120, what="what the policies let in")

        # The operator's policy is in force already, and mailnodes have none.
        wait_reached(stranger=everything, watcher=everything | of_operator, mailnode=everything, operator=everything)
        change(service, {"networkPolicy": {"enabled": True, "metricsFrom": {"matchLabels": {"kubernetes.io/metadata.name": watcher}}}})
        wait_reached(stranger=public, watcher=public | metrics | of_operator, mailnode=public | peers | admin, operator=public | admin)

        # A mailnode whose address, connections and probes are all new.
        service.kubectl("-n", NAMESPACE, "delete", "pod", first["metadata"]["name"])
        mail.wait_for(lambda: ready_pods(service) == 3 and settled(service), within=180, every=1, what="a new mailnode among the others")
        mail.send(smtp(service), mail.message("x@elsewhere.example", "alice@example.org", "past policies"))
        # The command line goes through the API server.
        status = kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, "status", "-o", "json", env=service.env, timeout=60, check=False)
        assert json.loads(status)["groups"], status
    finally:
        change(service, {"networkPolicy": None})
        kubernetes.install_chart(service)
        service.kubectl("delete", "namespace", watcher, stranger, "--ignore-not-found", "--timeout=120s")
        # Other tests ask mailnodes for their metrics.
        mail.wait_for(lambda: not service.get("-n", NAMESPACE, "networkpolicies")["items"], within=60, what="the end of the NetworkPolicies")


def test_a_missing_secret_shows_in_the_condition_and_recovers(service):
    service.apply(mailbox("late", {"address": "late@example.org", "passwordSecretRef": {"name": "late", "key": "word"}}))

    def refused():
        condition = service.condition("mailbox", "late")
        return condition.get("status") == "False" and condition

    condition = mail.wait_for(refused, within=30, what="the condition")
    assert condition["reason"] == "SecretNotFound" and "late" in condition["message"], condition
    service.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "late", "namespace": NAMESPACE},
                              "stringData": {"word": "now"}}))
    service.wait("Ready", "mailbox/late", within=60)
    mail.wait_for(lambda: open_imap(service, "late@example.org", "now"), within=20)
    service.kubectl("-n", NAMESPACE, "delete", "mailbox/late", "secret/late", "--timeout=60s")


def test_a_generated_password_goes_only_when_another_takes_its_place(service):
    def refer(reference, aliases=()):
        spec = {"passwordSecretRef": reference, "aliases": list(aliases)}
        service.kubectl("-n", NAMESPACE, "patch", "mailbox", "turn", "--type=merge", "-p", json.dumps({"spec": spec}))

    service.apply(mailbox("turn", {"address": "turn@example.org"}))
    service.wait("Ready", "mailbox/turn", within=60)
    password = service.secret("turn-credentials", "password")
    refer({"name": "trun", "key": "word"})
    mail.wait_for(lambda: service.condition("mailbox", "turn").get("reason") == "SecretNotFound", within=30, what="the condition")
    # A typo is taken back: people go on with the password that they have.
    refer(None)
    service.wait("Ready", "mailbox/turn", within=60)
    assert service.secret("turn-credentials", "password") == password
    open_imap(service, "turn@example.org", password).logout()
    service.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "turn", "namespace": NAMESPACE},
                              "stringData": {"word": "my own"}}))
    # An alias that it cannot have keeps nobody from the other password.
    refer({"name": "turn", "key": "word"}, aliases=["turn@nowhere.example"])
    mail.wait_for(lambda: service.condition("mailbox", "turn").get("reason") == "DomainNotFound", within=30, what="the condition")
    mail.wait_for(lambda: open_imap(service, "turn@example.org", "my own"), within=30, what="the other password")
    refer({"name": "turn", "key": "word"})
    mail.wait_for(lambda: "secret/turn-credentials" not in service.kubectl("-n", NAMESPACE, "get", "secrets", "-o", "name"), within=30,
                  what="the end of the generated Secret")
    service.kubectl("-n", NAMESPACE, "delete", "mailbox/turn", "secret/turn", "--timeout=60s")


def test_a_renamed_mailbox_and_domain_keep_their_mail_and_password(service):
    def served():
        conditions = service.get("-n", NAMESPACE, "mailbox", "maiden")["status"]["conditions"]
        return next((one["message"] for one in conditions if one["type"] == "ServedAs"), None)

    service.apply(json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailDomain",
                              "metadata": {"name": "firm", "namespace": NAMESPACE}, "spec": {"domain": "old.example"}}))
    service.apply(mailbox("maiden", {"address": "maiden@old.example"}))
    service.wait("Ready", "maildomain/firm", "mailbox/maiden", within=60)
    password = service.secret("maiden-credentials", "password")
    sent = [mail.message("friend@remote.example", "maiden@old.example", "hello") for _ in range(2)]
    mail.send(smtp(service), sent[0])

    service.apply(mailbox("maiden", {"address": "alice@example.org", "previousAddresses": ["maiden@old.example"]}))
    mail.wait_for(lambda: service.condition("mailbox", "maiden").get("reason") == "Conflict", what="the refusal")
    assert served() == "maiden@old.example"
    service.apply(mailbox("maiden", {"address": "maiden@old.example"}))

    service.apply(mailbox("maiden", {"address": "married@old.example", "previousAddresses": ["maiden@old.example"]}))
    mail.wait_for(lambda: service.secret("maiden-credentials", "address") == "married@old.example", within=90, what="the rename")
    kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, "domain", "rename", "old.example", "new.example", env=service.env, timeout=60)
    mail.wait_for(lambda: served() == "married@new.example", what="the Mailbox to follow its domain")
    service.wait("Ready", "maildomain/firm", "mailbox/maiden", within=60)
    mail.send(smtp(service), sent[1])
    with open_imap(service, "married@new.example", password) as client:
        assert sorted(mail.tokens(client)) == sorted(one["X-Token"] for one in sent)
    service.kubectl("-n", NAMESPACE, "delete", "mailbox/maiden", "maildomain/firm", "--timeout=60s")
    mail.wait_for(lambda: not mail.opens(service.address("service/mail", 993), "married@new.example", password), what="the deletion")


def test_an_account_can_be_suspended_secured_deleted_and_reused_after_a_refused_rename(service):
    def run(*words):
        return kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, "mailbox", *words, env=service.env, timeout=90)

    def refusal(name, reason):
        mail.wait_for(lambda: reason in service.condition("mailbox", name).get("message", ""), what=reason)

    def locked(address, password):
        imaps = service.address("service/mail", 993)
        mail.wait_for(lambda: not mail.opens(imaps, address, password), what=f"the lockout of {address}")

    east, west, north = (f"{name}@example.org" for name in ["east", "west", "north"])
    service.apply(mailbox("east", {"address": east}))
    service.apply(mailbox("west", {"address": west}))
    service.wait("Ready", "mailbox/east", "mailbox/west", within=60)
    of_east, of_west = (service.secret(f"{name}-credentials", "password") for name in ["east", "west"])
    mail.send(smtp(service), mail.message("friend@remote.example", west, "hello"))

    service.apply(mailbox("east", {"address": west, "previousAddresses": [east]}))
    service.apply(mailbox("west", {"address": east, "previousAddresses": [west]}))
    refusal("east", "swaps")
    refusal("west", "swaps")
    run("suspend", west)
    locked(west, of_west)
    open_imap(service, east, of_east).logout()
    service.apply(mailbox("east", {"address": east}))
    service.kubectl("-n", NAMESPACE, "delete", "mailbox/west", "--timeout=60s")

    run("rename", east, north)
    outdated = {"spec": {"address": east, "previousAddresses": None}}
    service.kubectl("-n", NAMESPACE, "patch", "mailbox", "east", "--type=merge", "-p", json.dumps(outdated))
    refusal("east", f"was renamed to {north}")
    open_imap(service, north, of_east).logout()
    assert "One-time password" in run("secure", north)
    locked(north, of_east)

    created = json.loads(run("reuse", west, "-o", "json"))
    password = service.secret(created["credentialsSecret"], "password")
    assert password != of_west and created["credentialsSecret"] != "west-credentials"
    with open_imap(service, west, password) as client:
        assert not mail.tokens(client)
    service.kubectl("-n", NAMESPACE, "delete", "mailbox/east", f"mailbox/{created['mailbox']}", "--timeout=60s")
    assert north not in run("usage")


def test_a_wrong_resource_is_refused_with_a_plain_message(service):
    for spec, word in [({"address": "no address"}, "address"), ({"address": "x@example.org", "quota": {"storage": "lots"}}, "quota")]:
        with pytest.raises(RuntimeError) as refused:
            service.apply(mailbox("wrong", spec))
        assert word in str(refused.value), refused.value
    with pytest.raises(RuntimeError) as refused:
        service.kubectl("-n", NAMESPACE, "patch", "mailbox", "alice", "--type=merge", "-p",
                        json.dumps({"spec": {"address": "other@example.org"}}))
    assert "immutable" in str(refused.value) or "cannot be changed" in str(refused.value), refused.value


@pytest.mark.core
def test_create_change_and_delete_of_a_mailbox_and_a_domain(service):
    service.apply(json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailDomain",
                              "metadata": {"name": "second", "namespace": NAMESPACE}, "spec": {"domain": "second.example"}}))
    service.apply(mailbox("greta", {"address": "greta@second.example"}))
    service.wait("Ready", "maildomain/second", "mailbox/greta", within=60)
    msg = mail.message("x@elsewhere.example", "nick@second.example", "to an alias")
    with pytest.raises(smtplib.SMTPRecipientsRefused):
        mail.send(smtp(service), msg)
    service.kubectl("-n", NAMESPACE, "patch", "mailbox", "greta", "--type=merge", "-p",
                    json.dumps({"spec": {"aliases": ["nick@second.example"]}}))
    mail.wait_for(lambda: mail.send(smtp(service), msg) is None, within=30, what="the alias")
    service.kubectl("-n", NAMESPACE, "delete", "mailbox/greta", "--timeout=60s")
    with pytest.raises(smtplib.SMTPRecipientsRefused):
        mail.send(smtp(service), mail.message("x@elsewhere.example", "greta@second.example", "gone"))
    service.kubectl("-n", NAMESPACE, "delete", "maildomain/second", "--timeout=60s")


def test_the_api_server_puts_finalizers_itself_where_the_chart_is_told_to(service):
    if "MutatingAdmissionPolicy" not in service.kubectl("api-resources", "--api-group=admissionregistration.k8s.io"):
        pytest.skip("this Kubernetes has no MutatingAdmissionPolicy")
    service.shell(kubernetes.documented("operator.md", "## Thousands of mailboxes"))

    def made(name, **spec):
        # Before anybody else could write to it.
        text = mailbox(name, {"address": f"{name}@example.org", **spec})
        return json.loads(service.kubectl("apply", "--server-side", "-o", "json", "-f", "-", input=text))["metadata"].get("finalizers")

    def is_in_force():
        # The API server learns of a policy a moment after it was made.
        finalizers = made("early")
        service.kubectl("-n", NAMESPACE, "delete", "mailbox/early", "--timeout=60s")
        return finalizers

    try:
        mail.wait_for(is_in_force, within=60, what="the policy")
        assert made("marked") == ["quorumail.io/directory"]
        service.wait("Ready", "mailbox/marked", within=60)
        open_imap(service, "marked@example.org", service.secret("marked-credentials", "password")).logout()
        assert made("marked") == ["quorumail.io/directory"], "it goes when the same is applied again"
        written = service.get("-n", NAMESPACE, "mailbox", "marked", "--show-managed-fields")["metadata"]["managedFields"]
        assert {part.get("subresource") for part in written if part["manager"] == "quorumail-operator"} == {"status"}, written
        # Nobody serves it, and it goes all the same.
        assert made("homeless", clusterRef={"name": "gone"}) == ["quorumail.io/directory"]
        assert made("stranger", clusterRef={"name": "mail", "namespace": "elsewhere"}) is None, "nobody has allowed it"
        service.kubectl("-n", NAMESPACE, "delete", "mailbox/marked", "mailbox/homeless", "mailbox/stranger", "--timeout=60s")
        with pytest.raises(smtplib.SMTPRecipientsRefused):
            mail.send(smtp(service), mail.message("x@elsewhere.example", "marked@example.org", "gone"))
    finally:
        kubernetes.install_chart(service)


def test_the_operator_killed_in_the_middle_of_200_mailboxes_finishes_them(service):
    count = 200
    service.apply("\n---\n".join(mailbox(f"many-{i}", {"address": f"many{i}@example.org"}, batch="many") for i in range(count)))
    service.kubectl("-n", "quorumail-system", "delete", "pods", "-l", "app.kubernetes.io/component=operator",
                    "--grace-period=0", "--force")

    def ready():
        items = service.get("-n", NAMESPACE, "mailboxes", "-l", "batch=many")["items"]
        done = [m for m in items if any(c["type"] == "Ready" and c["status"] == "True" for c in m.get("status", {}).get("conditions", []))]
        return len(done) == count

    start = time.monotonic()
    mail.wait_for(ready, within=180, every=1, what="200 mailboxes Ready")
    print(f"200 mailboxes Ready {time.monotonic() - start:.0f} s after the operator was killed")
    password = service.secret("many-150-credentials", "password")
    open_imap(service, "many150@example.org", password).logout()
    service.kubectl("-n", NAMESPACE, "delete", "mailboxes", "-l", "batch=many", "--wait=false")
    mail.wait_for(lambda: not service.get("-n", NAMESPACE, "mailboxes", "-l", "batch=many")["items"], within=90, every=1,
                  what="the end of 200 mailboxes")


def test_replicas_are_told_in_which_zone_each_pod_runs(service):
    hosts = {p["metadata"]["name"]: p["spec"]["nodeName"]
             for p in service.get("-n", NAMESPACE, "pods", "-l", "app.kubernetes.io/name=mailnode")["items"]}
    label = "topology.kubernetes.io/zone"
    labels = {host: service.get("node", host)["metadata"]["labels"].get(label) for host in hosts.values()}
    zones = {host: f"zone-{n}" for n, host in enumerate(sorted(labels))}
    try:
        for host, zone in zones.items():
            service.kubectl("label", "node", host, "--overwrite", f"{label}={zone}")
        expected = {pod: zones[host] for pod, host in hosts.items()}

        def told():
            status = service.get("-n", NAMESPACE, "mailcluster", "mail")["status"]
            return {node["name"]: node.get("zone") for node in status["nodes"]} == expected

        # The operator looks every 15 seconds; the status is what the mailnodes say of themselves.
        mail.wait_for(told, within=90, every=1, what=f"the zones {expected}")
        service.wait("Ready", "mailcluster/mail", within=60)
        config = service.get("-n", NAMESPACE, "configmap", "mail-config")["data"]["mailnode.yaml"]
        assert all(f"zone: {zone}" in config for zone in zones.values()), config
        mail.send(smtp(service), mail.message("x@elsewhere.example", "alice@example.org", "over zones"))
    finally:
        for host, before in labels.items():
            service.kubectl("label", "node", host, "--overwrite", f"{label}={before}" if before else f"{label}-")


def watch_mail(service, fault):
    """Mail is sent while `fault()` happens; answers the ledger once mail flows again."""
    ledger, stop = mail.Ledger(), threading.Event()
    password = service.secret("bob-credentials", "password")
    passwords = {"alice@example.org": PASSWORD, "bob@example.org": password}
    recipients = list(passwords)
    addresses = [service.address("service/mail", 25)]
    seed = random.randrange(1 << 30)
    print(f"seed {seed}")
    senders = [threading.Thread(target=mail.keep_sending, args=(addresses, recipients, ledger, stop, seed + i)) for i in range(4)]
    for sender in senders:
        sender.start()
    try:
        mail.wait_for(lambda: len(ledger.acknowledged) > 50, within=60, what="mail flowing")
        fault()
        during = len(ledger.acknowledged)
        mail.wait_for(lambda: len(ledger.acknowledged) > during + 100, within=120, what="mail flowing after the fault")
    finally:
        stop.set()
        for sender in senders:
            sender.join()
    lost, twice, phantoms = mail.wait_for(
        lambda: mail.account_for(ledger, lambda r: open_imap(service, r, passwords[r]), recipients), within=60)
    # Mail of earlier tests carries tokens of its own; phantoms are only looked for among this run's.
    phantoms = [t for t in phantoms if t.startswith(tuple(str(seed + i) + "-" for i in range(4)))]
    print(f"acknowledged {len(ledger.acknowledged)}, unknown {len(ledger.unknown)}, refused {len(ledger.refused)}, "
          f"one at most {ledger.most_refusals()} times, longest pause {ledger.longest_pause():.2f} s; {dict(ledger.reasons)}")
    assert not lost, f"{len(lost)} acknowledged messages are lost"
    assert not twice, f"{len(twice)} messages are there twice"
    assert not phantoms, phantoms
    return ledger


@pytest.mark.core
def test_acknowledged_mail_survives_kill_of_the_leading_pod(service):
    # More than once: a killed pod is back within a second, before or after the others have noticed.
    for _ in range(3):
        partition = service.get("-n", NAMESPACE, "mailbox", "alice")["status"]["partition"]
        watch_mail(service, lambda: service.kill_pod(leader_pod(service, partition)))
        service.wait("Ready", "mailcluster/mail", within=120)


def test_acknowledged_mail_survives_loss_of_a_node(service):
    if not isinstance(service, kubernetes.Local):
        pytest.skip("only the local cluster can lose a node")

    def all_serve():
        for pod in pods(service):
            urllib.request.urlopen(f"http://{service.address(f'pod/{pod}', 8080)}/readyz", timeout=10).close()
        return ready_pods(service) == 3

    # A MailCluster is Ready with two of three pods, and a pod that was killed twice restarts only after a back-off.
    mail.wait_for(all_serve, within=120, every=0.5, what="three ready pods")
    partition = service.get("-n", NAMESPACE, "mailbox", "alice")["status"]["partition"]
    victim = leader_pod(service, partition)
    node = service.get("-n", NAMESPACE, "pod", victim)["spec"]["nodeName"]
    operators = service.get("pods", "--all-namespaces", "-l", "app.kubernetes.io/component=operator")["items"]

    def lose():
        service.lose_node(node)
        mail.wait_for(lambda: service.condition("pod", victim)["status"] == "False", within=90, what="an unready pod")
        if any(pod["spec"].get("nodeName") != node for pod in operators):
            assert service.condition("pod", victim).get("reason") == "MailnodeUnreachable", "Kubernetes noticed first"

    try:
        ledger = watch_mail(service, lose)
        assert ledger.most_refusals() <= 3, f"a message was refused {ledger.most_refusals()} times: {ledger.reasons}"

        def told():
            return service.condition("mailcluster", "mail", "Degraded").get("status") == "True" or \
                service.condition("mailcluster", "mail").get("status") == "False"

        mail.wait_for(told, within=60, what="a status that tells of the lost node")
    finally:
        service.start_node(node)
    mail.wait_for(lambda: service.get("-n", NAMESPACE, "mailcluster", "mail")["status"]["partitions"]["underReplicated"] == 0,
                  within=180, every=1, what="full replication after the node's return")


def test_a_healthy_pod_that_was_marked_unreachable_is_made_ready_by_its_kubelet(service):
    mark = {"status": {"conditions": [{"type": "Ready", "status": "False", "reason": "MailnodeUnreachable"}]}}
    marked = service.kubectl("-n", NAMESPACE, "patch", "pod", "mail-0", "--subresource=status", "-o", "json",
                             "-p", json.dumps(mark))
    assert "MailnodeUnreachable" in marked
    service.wait("Ready", "pod/mail-0", within=60)


def change(service, spec):
    service.kubectl("-n", NAMESPACE, "patch", "mailcluster", "mail", "--type=merge", "-p", json.dumps({"spec": spec}))


def uids(service):
    found = service.get("-n", NAMESPACE, "pods", "-l", "app.kubernetes.io/name=mailnode")["items"]
    return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in found}


def ready_pods(service):
    found = service.get("-n", NAMESPACE, "pods", "-l", "app.kubernetes.io/name=mailnode")["items"]
    return sum(any(c["type"] == "Ready" and c["status"] == "True" for c in pod.get("status", {}).get("conditions", []))
               and "deletionTimestamp" not in pod["metadata"] for pod in found)


def settled(service):
    """The operator has seen the spec as it is and has nothing left to do."""
    found = service.get("-n", NAMESPACE, "mailcluster", "mail")
    status, generation = found["status"], found["metadata"]["generation"]
    progressing = next(c for c in status["conditions"] if c["type"] == "Progressing")
    return status["observedGeneration"] == generation and progressing["reason"] == "Settled" and \
        status["readyNodes"] == status["updatedNodes"] == 3


def assert_mail_went_on(ledger):
    """What senders may see when pods are replaced one at a time: who is refused is taken a second later."""
    assert ledger.longest_pause() < MOST_PAUSE, f"nothing was acknowledged for {ledger.longest_pause():.1f} s"
    assert ledger.most_refusals() <= 1, f"a message was refused {ledger.most_refusals()} times: {ledger.reasons}"


def judged_by_gitops(service):
    """What Flux and Argo CD take the cluster for."""
    cluster = service.get("-n", NAMESPACE, "mailcluster", "mail")
    argo = health(cluster)
    if argo["status"] == "Degraded":
        print(f"Argo CD: {argo['message']}")
    return kstatus(cluster), argo["status"]


def all_new(service, before):
    now = uids(service)
    return len(now) == 3 and not set(now.values()) & set(before.values())


def keep_writing(service, stop, kept, failures):
    """A client that logs in and puts a message into a folder, again and again; tells what was taken, and when two tries in a row failed."""
    failed = 0
    while not stop.is_set():
        try:
            client, subject = open_imap(service), f"kept {len(kept)} {failed}"
            if client.append("Kept", None, None, f"Subject: {subject}\r\n\r\nIt stays.\r\n".encode())[0] == "OK":
                kept.append(subject)
            client.logout()
            failed = 0
        except (OSError, imaplib.IMAP4.error) as error:
            failed += 1
            if failed > 1:
                failures.append(repr(error))
        stop.wait(0.2)


def test_an_update_to_another_image_loses_nothing_and_takes_one_pod_at_a_time(service):
    other = kubernetes.other_image(service)
    mail.wait_for(lambda: settled(service), within=120, every=1, what="the cluster as it was before")
    before, least, stop, kept, failures, judged = uids(service), [3], threading.Event(), [], [], set()
    open_imap(service).create("Kept")
    assert judged_by_gitops(service) == ("Current", "Healthy")
    writer = threading.Thread(target=keep_writing, args=(service, stop, kept, failures))

    def update():
        began = time.monotonic()
        writer.start()
        try:
            change(service, {"image": other} if other else {"resources": {"requests": {"cpu": "101m", "memory": "256Mi"}}})

            def done():
                least.append(ready_pods(service))
                judgement = judged_by_gitops(service)
                if all_new(service, before) and settled(service):
                    return True
                judged.add(judgement)
                return False
            mail.wait_for(done, within=240, every=0.3, what="the end of the update")
        finally:
            stop.set()
            writer.join()
        print(f"three pods replaced in {time.monotonic() - began:.1f} s")

    assert_mail_went_on(watch_mail(service, update))
    assert min(least) >= 2, least
    assert failures == [], failures
    client = open_imap(service)
    client.select("Kept", readonly=True)
    there = {part[1].decode().strip() for part in client.fetch("1:*", "(BODY.PEEK[HEADER.FIELDS (SUBJECT)])")[1] if isinstance(part, tuple)}
    lost = [subject for subject in kept if f"Subject: {subject}" not in there]
    assert len(kept) > 10 and not lost, f"{len(lost)} of {len(kept)} messages lost that were put into a folder"
    assert (judged, judged_by_gitops(service)) == ({("InProgress", "Progressing")}, ("Current", "Healthy"))


# One that cannot be had, and pods that start and end again and again. The limit is well below the 15 MiB with which a
# mailnode starts: at that limit it thrashes for a long time before it is killed.
NOT_WELL = {"image": {"image": "quorumail/quorumail:there-is-no-such-version"},
            "memory": {"resources": {"requests": {"memory": "8Mi"}, "limits": {"memory": "8Mi"}}}}


@pytest.mark.parametrize("what", NOT_WELL)
def test_an_update_that_does_not_get_well_is_taken_back(service, what):
    mail.wait_for(lambda: settled(service), within=120, every=1, what="a revision to roll back to")
    before, spec = uids(service), service.get("-n", NAMESPACE, "mailcluster", "mail")["spec"]
    resources = spec.get("resources") and {"limits": None, **spec["resources"]}

    def update():
        change(service, {**NOT_WELL[what], "update": {"progressDeadline": "15s"}})

        def taken_back():
            degraded = service.condition("mailcluster", "mail", "Degraded")
            assert ready_pods(service) >= 2
            return degraded.get("reason") == "UpdateFailed" and ready_pods(service) == 3 and degraded
        told = mail.wait_for(taken_back, within=120, every=0.5, what="the update to be taken back")
        assert "rolled back" in told["message"] and "correct the spec" in told["message"], told
        assert judged_by_gitops(service) == ("Failed", "Degraded")

    try:
        assert_mail_went_on(watch_mail(service, update))
        after = uids(service)
        assert sum(before[pod] != after[pod] for pod in before) == 1, (before, after)
    finally:
        change(service, {"image": spec.get("image"), "resources": resources, "update": None})
    mail.wait_for(lambda: settled(service) and service.condition("mailcluster", "mail", "Degraded").get("status") == "False",
                  within=120, every=1, what="the cluster as it was before")
    assert uids(service) == after


def test_an_update_after_one_that_was_taken_back_is_rolled_out_as_ever(service):
    after = uids(service)
    change(service, {"resources": {"requests": {"cpu": "103m", "memory": "256Mi"}}})
    mail.wait_for(lambda: all_new(service, after) and settled(service), within=240, every=1, what="an update after the one that failed")
    assert service.condition("mailcluster", "mail", "Degraded").get("status") == "False"


def test_an_update_waits_while_a_replica_is_missing(service):
    if not isinstance(service, kubernetes.Local):
        pytest.skip("only the local cluster can lose a node")
    node = service.get("-n", NAMESPACE, "pod", "mail-1")["spec"]["nodeName"]
    before = uids(service)
    try:
        service.lose_node(node)
        change(service, {"resources": {"requests": {"cpu": "102m", "memory": "256Mi"}}})

        def progressing():
            now = uids(service)
            assert (now["mail-0"], now["mail-2"]) == (before["mail-0"], before["mail-2"]), (before, now)
            return service.condition("mailcluster", "mail", "Progressing")

        deadline = time.monotonic() + 120
        while node not in progressing().get("message", "") or "out-of-service" not in progressing()["message"]:
            assert time.monotonic() < deadline, progressing()
            time.sleep(0.5)
        # For as long as the node is away.
        until = time.monotonic() + 30
        while time.monotonic() < until:
            assert progressing()["reason"] == "UpdatePaused", progressing()
            time.sleep(0.5)
        degraded = service.condition("mailcluster", "mail", "Degraded")
        assert degraded["status"] == "True" and node in degraded["message"], degraded
    finally:
        service.start_node(node)
    mail.wait_for(lambda: all_new(service, before) and settled(service), within=300, every=1, what="the end of the update")


def test_a_drained_node_hands_its_leads_over_and_a_second_one_waits_for_it(service):
    if not isinstance(service, kubernetes.Local):
        pytest.skip("only the volumes of the local cluster are known to stay on their nodes")
    mail.wait_for(lambda: settled(service), within=120, every=1, what="the cluster as it was before")
    partition = service.get("-n", NAMESPACE, "mailbox", "alice")["status"]["partition"]
    pod, before = leader_pod(service, partition), uids(service)
    hosts = {name: service.get("-n", NAMESPACE, "pod", name)["spec"]["nodeName"] for name in before}
    other = next(name for name in before if name != pod)

    def drain(host, seconds):
        service.kubectl("drain", host, "--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={seconds}s",
                        "--pod-selector=app.kubernetes.io/name in (mailnode, quorumail)", timeout=seconds + 30)

    try:
        ledger = watch_mail(service, lambda: drain(hosts[pod], 120))
        assert_mail_went_on(ledger)
        assert service.condition("mailcluster", "mail")["status"] == "True", "two of three go on"
        with pytest.raises(RuntimeError) as refused:
            drain(hosts[other], 12)
        assert "disruption budget" in str(refused.value), refused.value
        now = uids(service)
        assert all(now[name] == before[name] for name in before if name != pod), (before, now)
        assert now[pod] != before[pod], "the pod that was drained waits for its node"
    finally:
        service.kubectl("uncordon", hosts[pod], hosts[other])
    mail.wait_for(lambda: settled(service) and service.condition("mailcluster", "mail", "Degraded").get("status") == "False",
                  within=180, every=1, what="all replicas on all nodes")
    mail.wait_for(lambda: service.get("-n", NAMESPACE, "poddisruptionbudget", "mail")["status"]["disruptionsAllowed"] == 1,
                  within=30, what="a budget that lets the next one go")


def test_the_command_line_takes_the_leads_of_a_mailnode(service):
    def quorumail(*command):
        # What is not well elsewhere is told by the exit status of `status`.
        return kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, *command, env=service.env, timeout=60, check=False)

    partition = service.get("-n", NAMESPACE, "mailbox", "alice")["status"]["partition"]
    pod = leader_pod(service, partition)
    number = int(pod.rsplit("-", 1)[1])
    assert f"mailnode {number} is drained" in quorumail("node", "drain", str(number))
    groups = json.loads(quorumail("status", "-o", "json"))["groups"]
    assert groups and number not in {group["leader"] for group in groups}, groups
    mail.send(smtp(service), mail.message("x@elsewhere.example", "alice@example.org", "to a new leader"))


def test_a_drill_evicts_one_pod_once_confirmed_and_not_against_a_budget(service):
    def drill(*options):
        return kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, "drill", *options, env=service.env, input="")

    def uids():
        return {service.get("-n", NAMESPACE, "pod", pod)["metadata"]["uid"] for pod in pods(service)}

    def allows_eviction():
        return service.get("-n", NAMESPACE, "pdb", "mail")["status"]["disruptionsAllowed"] == 1

    service.wait("Progressing=False", "mailcluster/mail")
    mail.wait_for(allows_eviction, within=120, every=1, what="a budget that allows an eviction")
    before = uids()
    with pytest.raises(RuntimeError, match="confirm that with --yes"):
        drill()
    # A second budget that covers a pod makes the API server refuse its eviction.
    service.kubectl("-n", NAMESPACE, "create", "pdb", "frozen", "--selector=app.kubernetes.io/name=mailnode",
                    "--max-unavailable=0")
    try:
        with pytest.raises(RuntimeError, match="PodDisruptionBudget"):
            drill("--yes")
    finally:
        service.kubectl("-n", NAMESPACE, "delete", "pdb", "frozen")
    assert uids() == before

    report = json.loads(drill("--yes", "-o", "json"))
    assert (report["passed"], report["method"], report["lost"]) == (True, "eviction", []), report
    assert len(uids() - before) == 1
    service.wait("Progressing=False", "mailcluster/mail")


def test_a_moved_mailbox_stays_in_its_new_partition_and_its_status_says_so(service):
    def quorumail(*command):
        return json.loads(kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, "-o", "json", *command, env=service.env, timeout=180))

    moved = quorumail("mailbox", "move", "bob@example.org")
    assert moved["state"] == "moved" and moved["from"] != moved["to"], moved
    # The operator puts the mailbox again, perhaps before it has heard of the move.
    service.kubectl("-n", NAMESPACE, "patch", "mailbox", "bob", "--type=merge", "-p", json.dumps({"spec": {"displayName": "Bob Moved"}}))

    def is_current():
        bob = service.get("-n", NAMESPACE, "mailbox", "bob")
        return (bob["status"]["observedGeneration"], bob["status"]["partition"]) == (bob["metadata"]["generation"], moved["to"])

    mail.wait_for(is_current, within=90, every=1, what="the new partition in the status")
    service.wait("Ready", "mailbox/bob")
    assert quorumail("mailbox", "usage", "bob@example.org")[0]["partition"] == moved["to"]


def test_volumes_are_grown_in_place_under_mail(service):
    if not isinstance(service, kubernetes.Local):
        pytest.skip("the storage class is changed")
    mail.wait_for(lambda: settled(service), within=120, every=1, what="the cluster as it was before")
    before = uids(service)

    def claims():
        found = service.get("-n", NAMESPACE, "pvc", "-l", "app.kubernetes.io/name=mailnode")["items"]
        return {claim["metadata"]["name"]: claim["spec"]["resources"]["requests"]["storage"] for claim in found}

    def template():
        found = service.get("-n", NAMESPACE, "statefulset", "mail")
        return found["metadata"]["uid"], found["spec"]["volumeClaimTemplates"][0]["spec"]["resources"]["requests"]["storage"]

    def allow(yes):
        service.kubectl("patch", "storageclass", "local", "--type=merge", "-p", json.dumps({"allowVolumeExpansion": yes}))

    def degraded():
        return service.condition("mailcluster", "mail", "Degraded")

    names, (first, size) = [f"data-mail-{n}" for n in range(3)], template()
    assert (claims(), size) == (dict.fromkeys(names, "2Gi"), "2Gi")
    with pytest.raises(RuntimeError) as refused:
        change(service, {"storage": {"size": "1Gi"}})
    assert "storage.size cannot shrink" in str(refused.value), refused.value
    try:
        change(service, {"storage": {"size": "3Gi"}})
        told = mail.wait_for(lambda: degraded().get("reason") == "VolumesNotGrown" and degraded(), within=60, every=0.5,
                             what="a condition that says that the class does not allow it")
        assert "3 of 3 volumes" in told["message"] and "StorageClass local" in told["message"] \
            and "allowVolumeExpansion: true" in told["message"], told
        assert claims() == dict.fromkeys(names, "2Gi")
        assert kstatus(service.get("-n", NAMESPACE, "mailcluster", "mail")) == "Failed", "Flux would take it for done"

        def grow():
            allow(True)
            mail.wait_for(lambda: claims() == dict.fromkeys(names, "3Gi"), within=60, every=0.5, what="claims that ask for more")

        assert_mail_went_on(watch_mail(service, grow))
        second, size = mail.wait_for(lambda: template()[1] == "3Gi" and template(), within=60, every=0.5, what="the template for new nodes")
        assert second != first
        mail.wait_for(lambda: settled(service) and degraded().get("status") == "False", within=60, every=0.5, what="a cluster that is well")
    finally:
        allow(False)
    assert uids(service) == before
    owners = [pod["metadata"]["ownerReferences"][0]["uid"]
              for pod in service.get("-n", NAMESPACE, "pods", "-l", "app.kubernetes.io/name=mailnode")["items"]]
    assert owners == [second] * 3, owners

    def taken_over():
        found = service.get("-n", NAMESPACE, "pvc", "-l", "app.kubernetes.io/name=mailnode")["items"]
        assert not any("deletionTimestamp" in claim["metadata"] for claim in found), found
        return [[owner["kind"] for owner in claim["metadata"]["ownerReferences"]] for claim in found] == [["MailCluster"]] * 3

    # deletionPolicy is Delete: the claims belong to the MailCluster, and must not go with the old StatefulSet.
    mail.wait_for(taken_over, within=30, every=0.5, what="claims that belong to the MailCluster")


def test_new_certificates_between_mailnodes_are_taken_up_under_mail(service):
    mail.wait_for(lambda: settled(service), within=120, every=1, what="the cluster as it was before")
    before, secrets = uids(service), ["mail-internal-tls", "mail-operator-tls"]
    told = [f"http://{service.address(f'pod/{pod}', 8080)}/metrics" for pod in before]

    def keys():
        return {service.secret(name, "tls.key") for name in secrets}

    def in_use():
        """When the certificates end that the mailnodes show each other."""
        lines = [line for url in told for line in urllib.request.urlopen(url, timeout=10).read().decode().splitlines()]
        return {line for line in lines if line.startswith('quorumail_certificate_not_after_seconds{section="internal"}')}

    old_keys, old, clients = keys(), in_use(), [open_imap(service, pod=pod) for pod in before]
    ready = service.condition("mailcluster", "mail")
    assert old, "no mailnode tells of its certificate"

    def replace():
        service.shell(kubernetes.documented("certificates.md", "## Between mailnodes"))

        def there():
            return service.kubectl("-n", NAMESPACE, "get", "secrets", "--ignore-not-found", "-o", "name", *secrets).split()

        mail.wait_for(lambda: len(there()) == 2, within=90, every=0.5, what="the Secrets again")
        assert not keys() & old_keys
        # A kubelet looks after a pod that has changed at once, and brings it the Secret.
        service.kubectl("-n", NAMESPACE, "annotate", "pods", *before, "test/look=now")
        mail.wait_for(lambda: not in_use() & old, within=180, every=1, what="the new certificates in use")

    ledger = watch_mail(service, replace)
    assert not ledger.refused and not ledger.unknown, ledger.reasons
    for client in clients:
        assert client.noop()[0] == "OK", "a connection of the time before"
        client.logout()
    assert uids(service) == before
    assert service.condition("mailcluster", "mail")["lastTransitionTime"] == ready["lastTransitionTime"], "it was Ready all the time"
    # Mailnodes that are connected stay so. A new pod has to show its certificate to the others, and is ready once its replicas vote.
    service.kubectl("-n", NAMESPACE, "delete", "pod", "mail-0", "--timeout=120s")
    mail.wait_for(lambda: uids(service).get("mail-0") not in [None, before["mail-0"]] and ready_pods(service) == 3, within=180, every=1,
                  what="a new pod among the others")


def test_create_change_and_delete_of_a_mailcluster(cluster):
    """One node of its own: a changed setting reaches it, what cannot change is refused, and deletion ends."""
    namespace = "mail-small"

    def spec(**smtp):
        return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster",
                           "metadata": {"name": "small", "namespace": namespace},
                           "spec": {"nodes": 1, "partitions": 4, "smtp": smtp,
                                    "storage": {"size": "1Gi", "deletionPolicy": "Delete"}}})

    def announced_size():
        with mail.smtplib.SMTP(*mail.split(cluster.address("service/small", 25, namespace)), timeout=5) as client:
            # A pod that is being replaced answers 421.
            reply = client.ehlo()
            assert reply[0] == 250, reply
            return int(client.esmtp_features["size"])

    cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}))
    try:
        cluster.apply(spec(maxMessageSize="10Mi"))
        cluster.wait("Ready", "mailcluster/small", namespace=namespace, within=120)
        mail.wait_for(lambda: announced_size() == 10 << 20, within=60, what="the first message size")
        cluster.apply(spec(maxMessageSize="1Mi"))
        mail.wait_for(lambda: announced_size() == 1 << 20, within=180, every=1, what="the changed message size")
        with pytest.raises(RuntimeError) as refused:
            cluster.kubectl("-n", namespace, "patch", "mailcluster", "small", "--type=merge", "-p", '{"spec":{"nodes":2}}')
        assert "nodes must be 1, 3, 5, 7 or 9" in str(refused.value), refused.value
        with pytest.raises(RuntimeError) as refused:
            cluster.kubectl("-n", namespace, "scale", "mailcluster/small", "--replicas=2")
        assert "nodes must be 1, 3, 5, 7 or 9" in str(refused.value), refused.value
        scale = json.loads(cluster.kubectl("get", "--raw", f"/apis/quorumail.io/v1alpha1/namespaces/{namespace}/mailclusters/small/scale"))
        assert scale["spec"]["replicas"] == 1, scale

        # What the API server refuses is told, the mailnode that runs goes on, and the next change is carried out.
        def change(resources):
            cluster.kubectl("-n", namespace, "patch", "mailcluster", "small", "--type=merge", "-p", json.dumps({"spec": {"resources": resources}}))

        def degraded(reason):
            return mail.wait_for(lambda: (c := cluster.condition("mailcluster", "small", "Degraded", namespace=namespace)).get("reason") == reason and c,
                                 within=60, what=f"Degraded with reason {reason}")

        change({"requests": {"memory": "2Gi"}, "limits": {"memory": "1Gi"}})
        told = degraded("ApplyFailed")
        assert "StatefulSet small" in told["message"] and "memory limit" in told["message"], told
        assert announced_size() == 1 << 20
        assert cluster.condition("mailcluster", "small", namespace=namespace)["status"] == "True"
        change(None)
        cluster.wait("Degraded=False", "mailcluster/small", namespace=namespace, within=120)

        # So it is with a Secret that is missing.
        cluster.apply(spec(maxMessageSize="2Mi", relay={"host": "127.0.0.1", "port": 1, "secretRef": {"name": "relay"}}))
        assert "Secret relay, which does not exist; create it" in degraded("SecretNotFound")["message"]
        assert cluster.condition("mailcluster", "small", namespace=namespace)["status"] == "True"
        assert announced_size() == 1 << 20
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "relay", "namespace": namespace},
                                  "stringData": {"username": "small", "password": "a password"}}))
        mail.wait_for(lambda: announced_size() == 2 << 20, within=180, every=1, what="the message size that waited for the Secret")
        cluster.wait("Degraded=False", "mailcluster/small", namespace=namespace, within=120)
        cluster.kubectl("-n", namespace, "delete", "mailcluster/small", "--timeout=60s")
        mail.wait_for(lambda: not cluster.get("-n", namespace, "statefulsets,pods,services,pvc")["items"], within=120, every=1,
                      what="the end of all that was made for it")
    finally:
        cluster.kubectl("delete", "namespace", namespace, "--timeout=120s", timeout=150)


GROWN = "mail-grown"


class Disk:
    """A disk of this machine as a volume, and who makes it larger: what drivers of clouds do. Its file system is one that grows also
    where root lacks CAP_SYS_RESOURCE."""

    def __init__(self, cluster, file, host):
        self.cluster, self.file = cluster, file
        file.touch()
        os.truncate(file, 1 << 30)
        self.device = kubernetes.run("losetup", "--find", "--show", str(file)).strip()
        place = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [host]}]}
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": [
            {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": GROWN}, "provisioner": "kubernetes.io/no-provisioner",
             "volumeBindingMode": "WaitForFirstConsumer", "allowVolumeExpansion": True},
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": GROWN}, "spec": {
                "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": GROWN, "persistentVolumeReclaimPolicy": "Retain",
                "local": {"path": self.device, "fsType": "xfs"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [place]}}}}]}))

    def grow(self, gibibytes):
        os.truncate(self.file, gibibytes << 30)
        kubernetes.run("losetup", "--set-capacity", self.device)
        self.cluster.kubectl("patch", "pv", GROWN, "--type=merge", "-p", json.dumps({"spec": {"capacity": {"storage": f"{gibibytes}Gi"}}}))

    def remove(self):
        self.cluster.kubectl("delete", f"pv/{GROWN}", f"storageclass/{GROWN}", "--ignore-not-found", "--timeout=60s")
        kubernetes.run("losetup", "--detach", self.device)


def test_a_file_system_grows_with_its_volume_while_it_serves(cluster, tmp_path):
    if not isinstance(cluster, kubernetes.Local) or not Path("/dev/loop-control").exists():
        pytest.skip("a disk is made of a file, by a loop device of the machine that has all nodes")
    disk = Disk(cluster, tmp_path / "disk", cluster.get("nodes")["items"][0]["metadata"]["name"])
    try:
        def asked(size):
            spec = {"nodes": 1, "partitions": 1, "storage": {"size": size, "storageClassName": GROWN, "deletionPolicy": "Delete"}}
            return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "grown", "namespace": GROWN}, "spec": spec})

        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": GROWN}}))
        cluster.apply(asked("1Gi"))
        cluster.wait("Ready", "mailcluster/grown", namespace=GROWN)
        uid = cluster.get("-n", GROWN, "pod", "grown-0")["metadata"]["uid"]

        def size():
            """What the mailnode has, in bytes: less than the disk by what the file system takes for itself."""
            text = urllib.request.urlopen(f"http://{cluster.address('pod/grown-0', 8080, namespace=GROWN)}/metrics", timeout=10).read().decode()
            return next(float(line.split()[1]) for line in text.splitlines() if line.startswith("quorumail_disk_size_bytes "))

        assert 0.85 * 2**30 < size() < 2**30
        cluster.apply(asked("2Gi"))
        claim = mail.wait_for(lambda: (c := cluster.get("-n", GROWN, "pvc", "data-grown-0")) and c["spec"]["resources"]["requests"]["storage"] == "2Gi" and c,
                              within=60, every=0.5, what="a claim that asks for more")
        assert claim["status"]["capacity"]["storage"] == "1Gi"
        disk.grow(2)
        mail.wait_for(lambda: 1.85 * 2**30 < size() < 2**31, within=180, every=1, what="a larger file system")
        assert cluster.get("-n", GROWN, "pod", "grown-0")["metadata"]["uid"] == uid, "it served on"
        mail.wait_for(lambda: cluster.condition("mailcluster", "grown", "Degraded", GROWN)["status"] == "False", within=60, what="a cluster that is well")
    finally:
        cluster.kubectl("delete", "namespace", GROWN, "--ignore-not-found", "--timeout=180s", timeout=200)
        disk.remove()
