"""Three nodes replicate all mail, so the loss of a leader loses none."""

import threading

import mail
from dev import people
from journey import ALICE, BOB, CAROL, Journey, wait_for

RECIPIENTS = [ALICE, BOB, CAROL]
SENDERS = 3
# Messages for Alice that show that her partition takes mail.
PROGRESS = 10


def group_of_alice(cluster):
    [usage] = cluster.command("mailbox", "usage", ALICE)
    [group] = [group for group in cluster.status()["groups"] if group["group"] == usage["partition"]]
    assert group["leader"] is not None, group
    return group


def wait_for_progress(ledger):
    def count():
        with ledger.lock:
            return list(ledger.acknowledged.values()).count(ALICE)

    target = count() + PROGRESS
    wait_for(lambda: count() >= target, "more acknowledged mail for Alice")


class KilledLeader(Journey):
    def test_two_nodes_take_over_from_a_leader_that_stays_dead_and_have_all_acknowledged_mail(self):
        cluster = self.start({"people.yaml": people(["alice", "bob", "carol"])}, nodes=3, restart=False)
        ledger, stop = mail.Ledger(), threading.Event()
        senders = [threading.Thread(target=mail.keep_sending, args=(cluster.all("smtp"), RECIPIENTS, ledger, stop, n))
                   for n in range(SENDERS)]

        for sender in senders:
            sender.start()
        try:
            wait_for_progress(ledger)
            leader = wait_for(lambda: group_of_alice(cluster), "a leader")["leader"]
            cluster.kill(leader)
            wait_for_progress(ledger)
        finally:
            stop.set()
            for sender in senders:
                sender.join()

        wait_for(lambda: group_of_alice(cluster)["leader"] != leader, "another leader")
        # Acknowledged mail may still be in the queue.
        cluster.wait_for_empty_queue()
        for node in cluster.nodes.keys() - {leader}:
            found = mail.account_for(ledger, lambda address, node=node: cluster.login(address, node), RECIPIENTS)
            self.assertEqual(found, ([], [], []), f"lost, duplicated and never sent, on node {node}")
