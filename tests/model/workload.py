"""Runs teams side by side while nodes are killed, restores backups of them, and finally promotes a standby."""

import contextlib
import shutil
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random

import checks
import repository
from audit import audit
from history import History
from operations import OPERATIONS, TRAFFIC, Operation
from protocols import PROGRESS_TIMEOUT, Denied, Unknown, classified
from service import Service, running
from sites import source
from team import Tally, Team, at_once

TEAMS = 3
# Of each team, beside the one that runs the operation.
CLIENTS = 2
ACTIONS_PER_CLIENT = 3
# Kills follow progress and not the clock, so that they cannot starve a slow machine.
AUDITS_PER_KILL = 5
# Times that a team runs through the table before new teams take over. This bounds mailboxes and aliases.
MAX_PASSES = 3
# Seconds by which a run is extended until it has checked enough.
MAX_OVERTIME = 900


class Workload:
    def __init__(self, service: Service, history: History, seed: int, names: list[str], kills: bool) -> None:
        self.service, self.history, self.seed, self.names, self.kills = service, history, seed, names, kills
        self.tally = Tally()
        self.stop = threading.Event()
        self.failures: list[tuple[str, Exception]] = []
        traffic = sorted({action for name in names for action in OPERATIONS[name].traffic})
        self.required = dict.fromkeys([*names, *traffic, "audits", "rights checked"], 1) | {"kills": int(kills)}
        self.deadline = 0.0

    def is_finished(self) -> bool:
        overtime = MAX_OVERTIME if checks.shortfall(self.tally.counts, self.required) else 0
        return bool(self.failures) or time.monotonic() > self.deadline + overtime

    def guarded(self, name: str, task: Callable[[], None]) -> None:
        try:
            task()
        except Exception as error:
            self.failures.append((name, error))

    def traffic(self, team: Team, operation: Operation, actions: list[str], random: Random) -> None:
        tolerated = (Unknown, Denied) if operation.revokes else (Unknown,)
        for name in actions:
            # Spreads the actions over the time that a change of resources takes.
            time.sleep(random.uniform(0, 0.2))
            with contextlib.suppress(*tolerated), classified():
                TRAFFIC[name](team, Random(random.random()))
                self.tally.add(name)

    def round(self, team: Team, name: str, random: Random) -> bool:
        """Runs an operation beside traffic, and audits the team. Returns whether the operation reached its result."""
        operation = OPERATIONS[name]

        def operate(random: Random) -> bool:
            with contextlib.suppress(Unknown), team.step(f"== {name}"):
                operation.run(team, random)
                return True
            return False

        actions = random.sample(operation.traffic, min(len(operation.traffic), CLIENTS * ACTIONS_PER_CLIENT))
        clients = [partial(self.traffic, team, operation, actions[client::CLIENTS]) for client in range(CLIENTS)]
        is_complete = bool(at_once(partial(task, Random(random.random())) for task in [operate, *clients])[0])
        team.drain(release=operation.holds)
        audit(team, random)
        self.tally.add(name, is_complete)
        return is_complete

    def work(self, team: Team, first: list[str]) -> None:
        """Begins with the team's part of the table, so that a short run covers all of it."""
        random = Random(f"{self.seed} {team.name}")
        team.apply("the accounts are created")
        names = first + [name for _ in range(MAX_PASSES) for name in random.sample(self.names, len(self.names))]
        plan = deque((name, random.random()) for name in names)
        while plan and not (self.stop.is_set() or self.is_finished()):
            name, seed = plan[0]
            if self.round(team, name, Random(seed)) or self.tally.counts[name]:
                plan.popleft()

    def kill_nodes(self) -> None:
        random, due = Random(f"{self.seed} kills"), 1
        while not self.stop.wait(0.1):
            if self.tally.counts["audits"] >= due and not self.stop.wait(random.uniform(0, 2)):
                node, begin = random.randrange(len(self.service.dev.nodes)), time.monotonic()
                self.service.kill(node)
                self.history.add(op="kill", begin=begin, outcome="ok", detail=f"node {node}")
                self.tally.add("kills")
                due = self.tally.counts["audits"] + AUDITS_PER_KILL

    def audit_copy(self, action: str, copy: Service, teams: list[Team]) -> None:
        self.history.add(op=action, outcome="ok", detail="the next audits read the new cluster")
        for team in teams:
            team.service = Service(copy.dev, self.service.relay, self.service.relay_port, copy.bucket)
        at_once(partial(self.guarded, team.name, partial(audit, team, Random(self.seed))) for team in teams)

    def promote(self, teams: list[Team], directory: Path) -> None:
        """A promoted standby passes the same audit. This fences the cluster, so it comes last."""
        self.service.back_up()
        standby = {"source": source(self.service.bucket), "promote": True}
        with running(directory, self.service.bucket, nodes=1, standby=standby) as promoted:
            self.audit_copy("promotion", promoted, teams)

    def restore(self, teams: list[Team], directory: Path) -> None:
        """A new cluster that has only the backup passes the same audit, with the same UIDs."""
        backups = repository.Directory(directory / "backups")
        flags = [*backups.flags, "--key-file", str(backups.key)]
        self.service.command("backup", "now", *flags)
        with running(directory / "dev", self.service.bucket, nodes=1) as restored:
            restored.command("restore", "--all", "--without-queue", *flags)
            self.audit_copy("restore", restored, teams)
        if not self.failures:
            self.tally.add("restores")
            shutil.rmtree(directory)

    def generation(self, number: int, directory: Path) -> list[Team]:
        teams = [Team(f"t{number * TEAMS + i:03}", self.service, self.history, self.tally) for i in range(TEAMS)]
        names = Random(f"{self.seed} {number}").sample(self.names, len(self.names))
        work = [partial(self.guarded, t.name, partial(self.work, t, names[i::TEAMS])) for i, t in enumerate(teams)]
        at_once(work)
        if not self.failures:
            self.restore(teams, directory / "restored")
        for team in teams:
            certain = {token for token, possible in team.model.messages.items() if len(possible) == 1}
            self.tally.add("messages", len(team.model.messages))
            self.tally.add("certain messages", len(certain - team.model.unacknowledged))
        return teams

    def run(self, seconds: float, directory: Path) -> None:
        self.deadline = time.monotonic() + seconds
        killer = threading.Thread(target=self.guarded, args=["harness", self.kill_nodes], daemon=True)
        if self.kills:
            killer.start()
        try:
            number, teams = 0, []
            while not self.is_finished():
                teams = self.generation(number, directory)
                number += 1
        finally:
            self.stop.set()
        if self.kills:
            killer.join(PROGRESS_TIMEOUT)
        if teams and not self.failures:
            self.promote(teams, directory / "standby")
        checks.equal("crashes", self.service.crashes(), [])
        if not self.failures:
            counts = self.tally.counts
            required = self.required | {"restores": 1, "certain messages": max(1, counts["messages"] // 3)}
            checks.equal("checked too rarely", checks.shortfall(counts, required), [])
