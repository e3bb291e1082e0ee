"""A MailDirectory with many users in OpenLDAP: counts the writes to the API server while none of them changes."""

import argparse
import re
import tempfile
import time
from pathlib import Path

from bench import people

import kubernetes
from console import documents, eventually, manifest
from directories import Slapd, person
from test_kubernetes_onboarding import NAMESPACE, confirm, host_for_pods

WRITES = r'^apiserver_request_total\{.*group="quorumail.io".*verb="(?:POST|PUT|PATCH|APPLY|DELETE)".*\} (\S+)'


def writes(cluster: kubernetes.Kubernetes) -> float:
    return sum(map(float, re.findall(WRITES, cluster.kubectl("get", "--raw", "/metrics"), re.M)))


def is_quiet(cluster: kubernetes.Kubernetes) -> bool:
    before = writes(cluster)
    time.sleep(5)
    return writes(cluster) == before


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__)
    options.add_argument("--users", type=int, default=10_000)
    users, cluster = options.parse_args().users, kubernetes.find()
    kubernetes.install(cluster)
    cluster.kubectl("create", "namespace", NAMESPACE)
    resources = documents([manifest("MailCluster", "mail", {"nodes": 1}), people(["postmaster"])])
    cluster.kubectl("-n", NAMESPACE, "apply", "-f", "-", input=resources)
    cluster.wait("Ready", "mailbox/postmaster", namespace=NAMESPACE)
    entries, host = [person(f"user{number}") for number in range(users)], host_for_pods(cluster, NAMESPACE)
    with tempfile.TemporaryDirectory(prefix="bench-") as directory, Slapd(Path(directory), entries, host) as ldap:
        start = time.monotonic()
        cluster.apply(documents(ldap.resources(NAMESPACE, interval="10s")))
        confirm(cluster, "ldap", users)
        eventually(lambda: is_quiet(cluster), within=900)
        print(f"{users:,} users: {writes(cluster):,.0f} writes in {time.monotonic() - start:.0f} s")
        # The operator adds the usage to new Mailboxes within a minute.
        time.sleep(60)
        eventually(lambda: is_quiet(cluster), within=900)
        before = writes(cluster)
        time.sleep(45)
        print(f"unchanged, compared every 10 s: {writes(cluster) - before:.0f} writes in 45 s")
    cluster.close()


if __name__ == "__main__":
    main()
