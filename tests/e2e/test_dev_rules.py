"""`quorumail dev` evaluates the rules of the CRDs with its own CEL interpreter, which must agree with Kubernetes."""

import json
import re

from console import eventually
from dev import Dev
from rules import MADE, spec_of


def document(kind, name, spec):
    # This namespace is no tenant, so the object is validated but not served.
    metadata = {"name": name, "namespace": name}
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": kind, "metadata": metadata, "spec": spec})


def test_dev_accepts_every_spec_that_kubernetes_accepts(tmp_path):
    # RSA keys for all these domains would take long to generate.
    base = {"MailDomain": {"dkim.algorithms": ["Ed25519"]}}
    valid = [(kind, spec_of(kind, base.get(kind, {}), changes)) for kind, changes, refusal in MADE if refusal is None]
    cases = [document(kind, f"case-{number}", spec) for number, (kind, spec) in enumerate(valid)]
    log = tmp_path / "dev.log"
    cluster = document("MailCluster", "mail", {"partitions": 1, "allowedNamespaces": ["tenant"]})
    with Dev(tmp_path, {"cluster.yaml": cluster}, nodes=1) as dev:
        dev.write("rules.yaml", "\n".join([*cases, document("Mailbox", "invalid", {"address": "Eve"})]))
        eventually(lambda: 'invalid: spec.address "Eve" must be' in log.read_text())
    assert re.findall(r"case-\d+: spec.*", log.read_text()) == []
