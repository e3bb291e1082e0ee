"""Observes service during a fault: readiness, every user's mail at every Ready node, and `quorumail status`.

availability.py judges the records. The probers' mail is recorded like any other, so checker.py covers it too."""

import json
import subprocess
import threading
import time

import availability
import clients
import moves
from history import History
from nodes import Cluster, Node
from wire import Broken

# Several packets, so that a link that carries only small ones fails.
MESSAGE_BYTES = 6000
READINESS_INTERVAL = 0.25
STATUS_INTERVAL = 2
STATUS_TIMEOUT = 10


class Prober(clients.Session, clients.Sender):
    """One user at one node. While the node is Ready, it gets a message there, logs in, and reads."""

    pause = 1.0
    timeout = availability.WAIT_LIMIT

    def __init__(self, watch: Watch, node: int, account: str) -> None:
        # The name starts the tokens of its messages, which must be unique in a run.
        name = f"{availability.PROBER}-{watch.number}-{node}-{account}"
        super().__init__(watch.cluster, watch.history, name, 0, account)
        self.watch, self.node = watch, node

    def step(self) -> None:
        if self.node not in self.watch.ready:
            return
        token = self.token()
        raw = clients.message(token, clients.domain(self.account), MESSAGE_BYTES, self.choose)
        self.send(self.node, token, [self.account], raw)
        try:
            if self.node in self.watch.ready and self.connected(self.node):
                self.read("INBOX", "*", "BODY.PEEK[]")
                if folder := self.cluster.damaged_folders.get(self.account):
                    self.read(folder, "1:*", "FLAGS")
        except Broken:
            pass
        finally:
            self.leave()

    def read(self, folder: str, messages: str, item: str) -> None:
        with self.operation("fetch", **self.at(folder)):
            self.imap.command(f"EXAMINE {folder}")
            self.imap.command(f"UID FETCH {messages} (UID {item})")


class Watch:
    """Runs from the start of a fault until the cluster is whole again: a disk is rated healthy only under traffic."""

    def __init__(self, cluster: Cluster, history: History) -> None:
        self.cluster, self.history = cluster, history
        self.number = len(history.records)
        self.ready = {node.number for node in cluster.nodes}
        self.ended = threading.Event()
        self.probers = [Prober(self, node.number, name) for node in cluster.nodes for name in cluster.names]
        checks = [threading.Thread(target=self.check_readiness, args=[node], daemon=True) for node in cluster.nodes]
        self.threads = [*self.probers, *checks]

    def check_readiness(self, node: Node) -> None:
        while not self.ended.wait(READINESS_INTERVAL):
            begin, why = time.monotonic(), node.why_not_ready()
            (self.ready.add if why is None else self.ready.discard)(node.number)
            self.history.add(op="ready", node=node.number, begin=begin, outcome="ok" if why is None else "refused",
                             why=why)

    def hold(self, fault: str, node: Node) -> None:
        """Starts to observe a fault that has just been injected, and returns when it is to end."""
        begin = time.monotonic()
        for thread in self.threads:
            thread.start()
        while time.monotonic() < begin + availability.HOLD:
            self.ask_status(node)
            time.sleep(STATUS_INTERVAL)
        self.history.add(op="hold", outcome="ok", begin=begin, fault=fault, node=node.number,
                         nodes=len(self.cluster.nodes), users=self.cluster.names)

    def ask_status(self, faulty: Node) -> None:
        begin = time.monotonic()
        try:
            done = moves.run_quorumail(self.cluster, faulty.number + 1, ["status"], STATUS_TIMEOUT)
        except subprocess.TimeoutExpired:
            return
        problems = [problem["text"] for problem in json.loads(done.stdout or "{}").get("problems", [])]
        self.history.add(op="status", outcome="ok", begin=begin, node=faulty.number, code=done.returncode,
                         problems=problems)

    def stop(self) -> None:
        for prober in self.probers:
            prober.stop.set()
        self.ended.set()
        for thread in self.threads:
            thread.join(clients.TIMEOUT)
