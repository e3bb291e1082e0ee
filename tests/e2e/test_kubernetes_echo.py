"""The operator schedules the echo probe, and exports its result and all conditions as metrics."""

import ipaddress
import re
import urllib.request

import pytest

import mail
from postfix_server import free_port
from smtp_server import Controller
from test_echo_probe import Outside
from test_kubernetes_operator import SYSTEM, as_list, holder, only_local, thing

NAMESPACE = "mail-echo"


@pytest.fixture(scope="module")
def outside(cluster):
    only_local(cluster, "lets pods reach this machine")
    # The host has the address before the API server's.
    api_server = cluster.get("endpoints", "kubernetes")["subsets"][0]["addresses"][0]["ip"]
    world = Outside()
    relay = Controller(world, hostname=str(ipaddress.ip_address(api_server) - 1), port=free_port())
    relay.start()
    spec = {
        "nodes": 1,
        "partitions": 1,
        "storage": {"size": "1Gi", "deletionPolicy": "Delete"},
        "smtp": {"relay": {"host": relay.hostname, "port": relay.port}},
        "monitoring": {"echoProbe": {"address": "forward@far.example", "domain": "echo.example"}},
    }
    cluster.apply(as_list([
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}},
        thing("MailCluster", "mail", spec, namespace=NAMESPACE),
        thing("MailDomain", "echo", {"domain": "echo.example", "dkim": {"algorithms": []}}, namespace=NAMESPACE),
        thing("Mailbox", "typo", {"address": "typo@ecco.example"}, namespace=NAMESPACE),
    ]))
    try:
        cluster.wait("Ready", "mailcluster/mail", "maildomain/echo", namespace=NAMESPACE, within=180)
        world.port25 = cluster.address("service/mail", 25, namespace=NAMESPACE)
        yield world
    finally:
        relay.stop()
        cluster.kubectl("delete", "namespace", NAMESPACE, "--timeout=180s", timeout=200)


def metric(cluster, name, **labels):
    """The sum of the matching series of the working operator."""
    address = cluster.address(f"pod/{holder(cluster)}", 8080, namespace=SYSTEM)
    text = urllib.request.urlopen(f"http://{address}/metrics", timeout=10).read().decode()
    wanted = [f'{key}="{value}"' for key, value in {"namespace": NAMESPACE, **labels}.items()]
    series = re.findall(rf"^quorumail_{name}{{(.*)}} (\S+)$", text, re.MULTILINE)
    return sum(float(value) for found, value in series if all(label in found for label in wanted))


def test_a_failed_condition_is_a_metric_until_its_cause_is_gone(cluster, outside):
    def failed():
        return metric(cluster, "conditions", kind="Mailbox", condition="Ready", status="False")

    mail.wait_for(lambda: failed() == 1, within=60, every=1, what="the mistyped Mailbox in the metric")
    cluster.kubectl("-n", NAMESPACE, "delete", "mailbox/typo", "--timeout=60s")
    mail.wait_for(lambda: failed() == 0, within=60, every=1, what="the end of that series")


def test_the_operator_sends_the_echo_probe_and_reports_its_return(cluster, outside):
    def probed():
        return cluster.condition("mailcluster", "mail", "EchoProbed", namespace=NAMESPACE).get("status") == "True"

    mail.wait_for(probed, within=240, every=1, what="EchoProbed")

    assert [local for local, _ in outside.senders] == ["forward"]
    assert metric(cluster, "echo_probe_results_total", result="ok") == 1
    mail.wait_for(lambda: metric(cluster, "conditions", condition="EchoProbed", status="True") == 1, within=60, every=1)
