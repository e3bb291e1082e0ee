"""The README's resources become Ready, and `kubectl get` prints what the README shows."""

import re

import mail
from dev import ROOT

NAMESPACE = "readme"


def cells(table):
    """Without versions and ages."""
    return [line.split()[:-1] for line in re.sub(r"\d+\.\d+\.\d+", "", table).splitlines() if line]


def test_kubectl_prints_what_the_readme_shows(cluster):
    readme = (ROOT / "README.md").read_text()
    resources = re.search(r"(?s)```yaml\n(.*?)```", readme)[1]
    arguments, shown = re.search(r"(?s)```console\n.*?\$ kubectl (get .*?)\n(.*?)```", readme).groups()

    def prints_the_same():
        printed = cluster.kubectl("-n", NAMESPACE, *arguments.split())
        assert cells(printed) == cells(shown), printed
        return True

    cluster.kubectl("create", "namespace", NAMESPACE)
    try:
        cluster.kubectl("-n", NAMESPACE, "apply", "-f", "-", input=resources)
        mail.wait_for(prints_the_same, within=300, every=2, what="the README's output")
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=180s", timeout=200)
