"""The certificate for mail clients from cert-manager itself: its controllers run as a process of this machine, with its own resource types
and without its webhook. test_kubernetes_certificates.py plays cert-manager instead, for all that it seldom says or does."""

import contextlib
import json
import re
import shutil
import socket
import ssl
import subprocess
from pathlib import Path

import pytest
import yaml

import kubernetes
import mail
from test_kubernetes_operator import as_list, only_local, thing

NAMESPACE = "mail-cert-manager"
HOST = "mail.signed.example"
PASSWORD = "a password for this test"
AUTHORITY = "an authority of cert-manager"
CERTIFICATE = "certificates.cert-manager.io"


def of_cert_manager(kind, name, spec):
    return thing(kind, name, spec, namespace=NAMESPACE, version="cert-manager.io/v1")


def issuer(name, secret="authority"):
    return of_cert_manager("Issuer", name, {"ca": {"secretName": secret}})


def mailcluster(name, hostname, issuer):
    return thing("MailCluster", name, {
        "nodes": 1, "partitions": 1, "hostname": hostname, "storage": {"size": "1Gi", "deletionPolicy": "Delete"},
        "tls": {"issuerRef": {"name": issuer}}}, namespace=NAMESPACE)


@contextlib.contextmanager
def cert_manager(program, environment, log):
    """Runs the controllers."""
    with open(log, "wb") as words:
        process = subprocess.Popen([program], env=environment, stdout=words, stderr=words)
    try:
        yield
        assert process.poll() is None, f"cert-manager ended by itself: {log.read_text()[-2000:]}"
    finally:
        process.kill()
        process.wait()


@pytest.fixture(scope="module")
def signed(cluster, tmp_path_factory):
    """A MailCluster `signed` that asks an issuer, and one `lost` that asks an issuer which is not there."""
    only_local(cluster, "is known to have no cert-manager")
    program = shutil.which("certmanager", path=cluster.env["PATH"])
    assert program, "certmanager is missing; run `make cluster`"
    types = str(Path(program).with_name("certmanager-crds"))
    with contextlib.ExitStack() as undo:
        # Those of the tests that play cert-manager end first.
        mail.wait_for(lambda: "cert-manager.io" not in cluster.kubectl("get", "crd", "-o", "name"), within=60, every=0.5,
                      what="a Kubernetes without cert-manager")
        undo.callback(cluster.kubectl, "delete", "--ignore-not-found", "--timeout=60s", "-f", types)
        # They are too long for what `kubectl apply` notes.
        cluster.kubectl("create", "-f", types)
        cluster.kubectl("wait", "--for=condition=Established", "--timeout=60s", "-f", types)
        undo.callback(cluster.kubectl, "delete", "namespace", NAMESPACE, "--ignore-not-found", "--timeout=180s", timeout=200)
        undo.enter_context(cert_manager(program, cluster.env, tmp_path_factory.mktemp("cert-manager") / "log"))
        cluster.apply(as_list([
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}},
            of_cert_manager("Issuer", "itself", {"selfSigned": {}}),
            of_cert_manager("Certificate", "authority", {
                "isCA": True, "commonName": AUTHORITY, "secretName": "authority", "issuerRef": {"name": "itself"},
                "privateKey": {"algorithm": "ECDSA"}}),
            issuer("private"),
            mailcluster("signed", HOST, "private"),
            thing("MailDomain", "signed", {"domain": "signed.example", "clusterRef": {"name": "signed"}}, namespace=NAMESPACE),
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "people", "namespace": NAMESPACE}, "stringData": {"ida": PASSWORD}},
            thing("Mailbox", "ida", {"address": "ida@signed.example", "clusterRef": {"name": "signed"},
                                     "passwordSecretRef": {"name": "people", "key": "ida"}}, namespace=NAMESPACE),
            mailcluster("lost", "mail.lost.example", "nowhere"),
        ]))
        yield cluster


def says(cluster, name, reason, *words, within=60):
    """Waits until CertificateReady of a MailCluster has this reason and these words."""
    def told():
        found = cluster.condition("mailcluster", name, "CertificateReady", namespace=NAMESPACE)
        return found.get("reason") == reason and all(word in found["message"] for word in words) and found
    return mail.wait_for(told, within=within, every=0.5, what=f"CertificateReady {reason} {words}")


def certificate(cluster, name):
    return cluster.get("-n", NAMESPACE, CERTIFICATE, name)


def imaps(cluster):
    return cluster.address("pod/signed-0", 2993, NAMESPACE)


def served(cluster):
    """What a new connection under TLS is shown. It is trusted to that authority alone, for the hostname."""
    context = ssl.create_default_context(cadata=cluster.secret("authority", "tls.crt", NAMESPACE))
    with socket.create_connection(mail.split(imaps(cluster)), timeout=10) as plain, \
            context.wrap_socket(plain, server_hostname=HOST) as connection:
        return connection.getpeercert()


def test_an_issuer_of_cert_manager_signs_what_mail_programs_are_shown(signed):
    assert says(signed, "signed", "Issued", "up to date and has not expired")["status"] == "True"
    signed.wait("Ready", "mailcluster/signed", "mailbox/ida", namespace=NAMESPACE, within=120)
    shown = served(signed)
    assert shown["issuer"] == ((("commonName", AUTHORITY),),)
    assert shown["subjectAltName"] == (("DNS", HOST),)
    # Nothing is left to write: cert-manager and the operator agree what the Certificate is.
    assert certificate(signed, "signed-tls")["metadata"]["generation"] == 1


def test_what_cert_manager_renews_is_served_while_connections_live_on(signed):
    def pod():
        found = signed.get("-n", NAMESPACE, "pod", "signed-0")
        return found["metadata"]["uid"], found["status"]["containerStatuses"][0]["restartCount"]

    before, key, number = pod(), signed.secret("signed-tls", "tls.key", NAMESPACE), served(signed)["serialNumber"]
    client = mail.login(imaps(signed), "ida@signed.example", PASSWORD)
    # As `cmctl renew` does.
    renewal = {"type": "Issuing", "status": "True", "reason": "ManuallyTriggered", "message": "Certificate re-issuance manually triggered"}
    signed.kubectl("-n", NAMESPACE, "patch", CERTIFICATE, "signed-tls", "--subresource=status", "--type=json",
                   "-p", json.dumps([{"op": "add", "path": "/status/conditions/-", "value": renewal}]))
    mail.wait_for(lambda: certificate(signed, "signed-tls")["status"]["revision"] == 2, within=30, every=0.5, what="a new certificate")
    assert signed.secret("signed-tls", "tls.key", NAMESPACE) != key
    # A kubelet looks after a pod that has changed at once, and brings it the Secret.
    signed.kubectl("-n", NAMESPACE, "annotate", "pod", "signed-0", "test/look=now")
    mail.wait_for(lambda: served(signed)["serialNumber"] != number, within=180, every=1, what="the new certificate being served")
    assert client.noop()[0] == "OK", "a connection of the time before"
    client.logout()
    assert pod() == before
    says(signed, "signed", "Issued")


def test_an_issuer_that_is_not_there_is_waited_for(signed):
    # This is all that cert-manager has the Certificate say of it.
    assert says(signed, "lost", "Pending", "Issuing certificate as Secret does not exist")["status"] == "False"
    ready = signed.condition("mailcluster", "lost", namespace=NAMESPACE)
    assert (ready["status"], ready["reason"]) == ("False", "Pending")
    requests = signed.kubectl("-n", NAMESPACE, "describe", "certificaterequest")
    assert 'issuer.cert-manager.io "nowhere" not found' in requests, requests
    signed.apply(json.dumps(issuer("nowhere")))
    says(signed, "lost", "Issued")


SAMPLES = kubernetes.ROOT / "manifests" / "samples"


def test_all_samples_are_taken_as_they_are(signed):
    """Here, because one has an issuer of cert-manager."""
    spaces = ["mail", "team-a"]
    try:
        # What is only tried makes no namespace for what comes behind it.
        signed.apply(as_list([{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": space}} for space in spaces]))
        things = []
        for file in sorted(SAMPLES.glob("*.yaml")):
            text = file.read_text()
            # What is to be applied later stands there as a comment.
            text, _, later = text.partition("\n# apiVersion:")
            text += "\napiVersion:" + later.replace("\n# ", "\n") if later else ""
            told = signed.kubectl("apply", "--dry-run=server", "-f", "-", input=text)
            assert told.count("(server dry run)") == len(re.findall("^apiVersion:", text, re.MULTILINE)) > 0, f"{file.name}: {told}"
            things += yaml.safe_load_all(text)
        # One that everybody can read would take the place of the one that people have made.
        keys = {thing["spec"]["encryptionKeySecretRef"]["name"] for thing in things if thing["kind"] == "BackupPolicy"}
        assert keys and not keys & {thing["metadata"]["name"] for thing in things if thing["kind"] == "Secret"}
        assert "mailcluster" in signed.kubectl("apply", "--dry-run=server", "-k", str(SAMPLES / "kustomize"))
        organisation = signed.helm("template", "organisation", str(SAMPLES / "helm"))
        told = signed.kubectl("-n", "mail", "apply", "--dry-run=server", "-f", "-", input=organisation)
        kinds = [line.split(".")[0] for line in told.splitlines()]
        assert sorted(kinds) == ["mailbox", "mailbox", "maildomain", "mailinglist"], told
    finally:
        signed.kubectl("delete", "namespace", *spaces, "--ignore-not-found", "--wait=false")
