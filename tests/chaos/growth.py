"""Adds partitions while another fault strikes. The mover then brings mailboxes to them, and they take queue entries."""

import moves
import nemesis
from wire import Refused

MAX_PARTITIONS = 256
# After a request, the new partitions are in use within about this many seconds, unless a fault delays them.
GROWTH_SECONDS = 3
COMPANIONS = [nemesis.kill_all, nemesis.kill_leader, nemesis.kill_and_leave, nemesis.isolate_leader, nemesis.disk_lost]


def partitions(cluster):
    """The number of partitions in use, or 0 if no node answers."""
    try:
        return len(moves.quorumail(cluster, 0, "partition", "list"))
    except Refused:
        return 0


def request(cluster, first, target):
    try:
        return moves.quorumail(cluster, first, "partition", "grow", target)["target"] == target
    except Refused:
        return False


@nemesis.kind("growth: partitions added during a fault", alone=True)
def grow(stage, node):
    cluster = stage.cluster
    # The cluster is whole, so its metrics have every partition, and the directory.
    target = min(len(cluster.voters()) - 1 + stage.choose.randint(1, 2), MAX_PARTITIONS)
    cluster.wait_for(lambda: request(cluster, node.number, target), f"node that accepts {target} partitions")
    stage.wait(stage.choose.uniform(0, GROWTH_SECONDS))
    end_fault = stage.choose.choice(COMPANIONS)(stage, node)

    def finish():
        if end_fault:
            end_fault()
        cluster.heal()
        cluster.wait_for(lambda: partitions(cluster) == target, f"growth to {target} partitions", nemesis.WHOLE_WITHIN)

    return finish
