"""The pages of console.py on Kubernetes, with one mailnode, on an empty and a full desk; and the operator's memory."""

import runpy
import subprocess
from pathlib import Path

from kubernetes_scale import create, operators

import kubernetes
from console import ADMIN, AGENT, ALICE, DESK, PASSWORD, documents, eventually, mailbox, manifest, passwords
from dev import BIN
from test_kubernetes_console import NAMESPACE, STAFF, desk, quorumail, staff

# Not imported, because the test kit has the same name.
PAGES = runpy.run_path(str(Path(__file__).with_name("console.py")))


def fill_and_measure(cluster: kubernetes.Kubernetes, mailboxes: int, tickets: int) -> dict[str, dict[str, float]]:
    secret = {"name": "people", "key": "hash"}
    users = [mailbox(f"user{number}@example.org", NAMESPACE, passwordSecretRef=secret) for number in range(mailboxes)]
    for user in users:
        user["metadata"]["finalizers"] = ["quorumail.io/directory"]
    create(cluster, users)
    command = [BIN / "quorumail", *cluster.context, "-n", NAMESPACE, "ticket", "import", "-"]
    subprocess.run(command, input=PAGES["tickets"](tickets, mailboxes), text=True, env=cluster.env, check=True)
    session = staff(cluster)
    eventually(lambda: "No mailbox found" in session.get("/mailboxes/?state=unready").visible, within=900)
    times = PAGES["page_times"](session, mailboxes, tickets)
    return {"ms": times, "mib": dict(zip(["resident", "peak"], max(operators()), strict=True))}


def main() -> None:
    cluster = kubernetes.find()
    kubernetes.install(cluster, chart=lambda cluster: kubernetes.install_chart(cluster, "console.enabled=true"))
    cluster.kubectl("create", "namespace", NAMESPACE)
    hashed = subprocess.check_output(["openssl", "passwd", "-6", PASSWORD], text=True).strip()
    resources = [manifest("MailCluster", "mail", {"nodes": 1}, NAMESPACE), passwords(NAMESPACE, hash=hashed)]
    resources += [manifest("MailDomain", "example-org", {"domain": "example.org"}, NAMESPACE)]
    resources += [mailbox(address, NAMESPACE) for address in (DESK, ADMIN, AGENT, ALICE)]
    cluster.apply(documents([*resources, desk(staff=[*STAFF, {"address": AGENT, "role": "Agent"}])]))
    cluster.wait("Ready", "mailbox/admin", "supportdesk/support", namespace=NAMESPACE)
    eventually(lambda: quorumail(cluster, "audit", check=False))
    PAGES["report"](fill_and_measure(cluster, 0, 1), fill_and_measure(cluster, PAGES["MAILBOXES"], PAGES["TICKETS"]))
    cluster.close()


if __name__ == "__main__":
    main()
