"""Idle clients on a node without a replica are notified of changes, and cause no reads while nothing changes."""

import json
import os
import signal
import time

import pytest

import mail
from dev import BIN, Dev, people
from imap_wire import Wire, metric
from release import RELEASES
from test_rolling_upgrade import Rollout

NODES = range(5)
CLUSTER = {"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
           "spec": {"nodes": 5, "partitions": 1}}
RESOURCES = {"cluster.yaml": json.dumps(CLUSTER), "people.yaml": people(["alice"])}
LEADS = 'quorumail_group_leads{group="1"}'


def node_without_replica(dev):
    return next(node for node in NODES if metric(dev.node(node), LEADS) is None)


def leader(dev):
    """Its process id."""
    return mail.wait_for(lambda: [dev.node(n)["pid"] for n in NODES if metric(dev.node(n), LEADS)], within=60)[0]


def idling(node):
    client = Wire(node, "alice")
    client.ok("SELECT INBOX")
    client.idle()
    return client


def reads_within(node, seconds):
    """Clients that poll read twice a second each."""
    before = metric(node, 'quorumail_queries_total{outcome="ok"}')
    time.sleep(seconds)
    return metric(node, 'quorumail_queries_total{outcome="ok"}') - before


@pytest.mark.long
def test_changes_are_pushed_also_after_the_leader_hangs_or_dies(tmp_path):
    with Dev(tmp_path, RESOURCES, nodes=5, restart=False) as dev:
        node = dev.node(node_without_replica(dev))
        clients, notified, writer = [idling(node) for _ in range(20)], Wire(node, "alice"), Wire(node, "alice")
        notified.ok("NOTIFY SET (personal (MessageNew MessageExpunge))")

        def deliver(count):
            writer.append("INBOX")
            for client in clients:
                client.until(rf"^\* {count} EXISTS")
            notified.until(rf"^\* STATUS INBOX \(MESSAGES {count} ")

        def wait_until_reads_stop():
            mail.wait_for(lambda: reads_within(node, 1.5) < 3, within=60, what="1.5 seconds without polling")

        wait_until_reads_stop()
        deliver(1)
        hanging = leader(dev)
        os.kill(hanging, signal.SIGSTOP)
        try:
            deliver(2)
        finally:
            os.kill(hanging, signal.SIGCONT)
        wait_until_reads_stop()
        os.kill(leader(dev), signal.SIGKILL)
        deliver(3)
        wait_until_reads_stop()
        deliver(4)


@pytest.mark.long
def test_a_node_polls_while_the_leader_runs_the_release(tmp_path):
    release = RELEASES[0]
    old = release.programs()
    rollout = Rollout(tmp_path / "programs", old)
    for number in NODES:
        rollout.select(number, old)
    with Dev(tmp_path / "dev", RESOURCES, nodes=5, by=release.launcher(),
             extra=["--mailnode", str(rollout.selector)]) as dev:
        number = node_without_replica(dev)
        rollout.replace(dev, number, BIN)
        client, writer = idling(dev.node(number)), Wire(dev.node(number), "alice")
        writer.append("INBOX")
        client.until(r"^\* 1 EXISTS")
        mail.wait_for(lambda: reads_within(dev.node(number), 1.5) >= 2, what="polling")
        # REPLACE works before the format level is raised, too.
        writer.ok("SELECT INBOX")
        writer.ok("REPLACE 1 Drafts {1+}\r\nx")
        client.until(r"^\* 1 EXPUNGE")
        assert writer.bodies("Drafts") == [b"x"]
