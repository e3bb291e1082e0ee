"""How long it takes until every partition takes mail again when a Kubernetes node is lost.

    QUORUMAIL_BIN=target/release python3 tests/bench/kubernetes_node_loss.py [--losses 10]

On the three nodes of the local cluster of the end-to-end tests. For each partition there is a writer, with a mailbox that lives in it; they
send small messages over SMTP to the two pods that stay, by their own addresses. Another client connects through the Service
every 20 ms, which shows how long that routes to the lost pod. In turn each node is lost as by a power cut, with its kubelet and all its pods
(kill -9). The gap of a loss is the longest time between two acknowledgements of any writer around it: no longer was any partition
without a leader that takes mail. Meanwhile `quorumail status` is asked once, and how long it took is told as well."""

import argparse
import itertools
import json
import socket
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))

import kubernetes  # noqa: E402
import mail  # noqa: E402
from dev import BIN  # noqa: E402
from failover import SETTLE, Writer, gap, show  # noqa: E402
from kubernetes_scale import thing  # noqa: E402

NAMESPACE, DOMAIN = "node-loss", "example.org"
PARTITIONS = 16
# So many that each partition has one of them.
MAILBOXES = 160
# Connection tracking would send a reused port to the pod of its earlier, failed attempt.
SOURCE_PORTS = itertools.cycle(range(61_000, 65_536))


def homes(cluster):
    """An address in every partition."""
    found = {}
    for mailbox in cluster.get("-n", NAMESPACE, "mailboxes")["items"]:
        found.setdefault(mailbox["status"]["partition"], mailbox["spec"]["address"])
    assert len(found) == PARTITIONS, f"there are mailboxes in {len(found)} partitions of {PARTITIONS} only"
    return [address for _, address in sorted(found.items())]


def mailnodes(cluster):
    return cluster.get("-n", NAMESPACE, "pods", "-l", "app.kubernetes.io/name=mailnode")["items"]


def leads(host):
    """Groups that the mailnode there leads."""
    text = urllib.request.urlopen(f"http://{host}:8080/metrics", timeout=5).read().decode()
    return sum(float(line.rsplit(" ", 1)[1]) for line in text.splitlines() if line.startswith("quorumail_group_leads"))


def is_whole(cluster):
    """Whether every partition has all its replicas, and every node leads its share."""
    status = cluster.get("-n", NAMESPACE, "mailcluster", "mail").get("status", {})
    if status.get("readyNodes") != 3 or status["partitions"]["underReplicated"] > 0:
        return False
    return all(leads(pod["status"]["podIP"]) >= PARTITIONS // 4 for pod in mailnodes(cluster))


def misrouted_seconds(address: str, seconds: int = 25) -> float:
    """The time from the first to the last new connection that gets no greeting."""

    def failed_at() -> float | None:
        start = time.monotonic()
        try:
            with socket.create_connection(mail.split(address), 2, ("", next(SOURCE_PORTS))) as connection:
                return None if connection.recv(512).startswith(b"220") else start
        except OSError:
            return start

    with ThreadPoolExecutor(100) as pool:
        attempts = []
        for _ in range(seconds * 50):
            attempts.append(pool.submit(failed_at))
            time.sleep(0.02)
    failures = [start for attempt in attempts if (start := attempt.result())]
    print(f"  {len(failures)} of {len(attempts)} connections through the Service failed", file=sys.stderr)
    return max(failures, default=0) - min(failures, default=0)


def lose(cluster, number, recipients):
    """Loses the node of a pod; the longest gap of any partition, in milliseconds."""
    pods = {pod["metadata"]["name"]: pod for pod in mailnodes(cluster)}
    victim = f"mail-{number % 3}"
    node = pods[victim]["spec"]["nodeName"]
    servers = [f"{pod['status']['podIP']}:2525" for name, pod in pods.items() if name != victim]
    writers = [Writer(recipient, servers, first) for first, recipient in enumerate(recipients)]
    for writer in writers:
        writer.start()
    misrouted = ThreadPoolExecutor(1).submit(misrouted_seconds, cluster.address("service/mail", 25, NAMESPACE))
    time.sleep(SETTLE)
    at = time.monotonic()
    try:
        cluster.lose_node(node)
        time.sleep(SETTLE * 2)
        for writer in writers:
            writer.stop = True
        for writer in writers:
            writer.join(60)
        assert all(writer.acknowledged[-1:] > [at + SETTLE] for writer in writers), "a partition took no mail any more"
        longest = gap(writers, at)
        failed = sum(writer.failed for writer in writers)
        begun = time.monotonic()
        # That something is not well is told by its exit status.
        told = kubernetes.run(str(BIN / "quorumail"), "-n", NAMESPACE, "status", env=cluster.env, timeout=60, check=False)
        took = time.monotonic() - begun
        assert "is unreachable" in told, told
        print(f"  {node} with {victim}: gap {longest:.0f} ms, {failed} refused; `quorumail status` took {took:.2f} s", file=sys.stderr, flush=True)
        print(f"  the Service routed to it for {misrouted.result():.1f} s", file=sys.stderr, flush=True)
    finally:
        cluster.start_node(node)
    mail.wait_for(lambda: is_whole(cluster), within=300, every=1, what="all replicas on all nodes")
    return longest


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--losses", type=int, default=10)
    arguments = parser.parse_args()
    cluster = kubernetes.find()
    if not isinstance(cluster, kubernetes.Local):
        raise SystemExit("only the local cluster can lose a node")
    kubernetes.install(cluster)
    try:
        spec = {"nodes": 3, "partitions": PARTITIONS, "storage": {"size": "2Gi", "deletionPolicy": "Delete"}}
        things = [thing("MailCluster", "mail", NAMESPACE, spec=spec), thing("MailDomain", "example-org", NAMESPACE, spec={"domain": DOMAIN}),
                  thing("Secret", "people", NAMESPACE, "v1", stringData={"all": "correct horse battery staple"})]
        things += [thing("Mailbox", f"m{number}", NAMESPACE, spec={
            "address": f"m{number}@{DOMAIN}", "passwordSecretRef": {"name": "people", "key": "all"}}) for number in range(MAILBOXES)]
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}))
        cluster.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": things}))
        cluster.wait("Ready", "mailcluster/mail", *(f"mailbox/m{number}" for number in range(MAILBOXES)), namespace=NAMESPACE)
        mail.wait_for(lambda: is_whole(cluster), within=120, every=1, what="all replicas on all nodes")
        recipients = homes(cluster)
        show("a Kubernetes node lost", [lose(cluster, number, recipients) for number in range(arguments.losses)])
    finally:
        cluster.kubectl("delete", "namespace", NAMESPACE, "--wait=false", "--ignore-not-found")
        cluster.close()


if __name__ == "__main__":
    main()
