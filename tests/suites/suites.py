"""Runs the stages of a test suite, and prints their times and the number of tests.

    tests/suites/suites.py SUITE...

A stage is a make target. Its output is also in out/logs/STAGE.log. Like everything that `make test` runs, this needs
only Python and its standard library.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import reports

OUT = Path("out")


@dataclass(frozen=True)
class Suite:
    # Run in order, before all tests. If one fails, the suite ends.
    prepare: list[str]
    # Steps run in order. The lanes of a step run side by side, and each lane runs its stages in order. More than two
    # lanes would not be faster on two cores, and would starve the tests that measure time.
    steps: list[list[list[str]]]
    # These only compute, in the time that the steps spend waiting.
    idle: list[str]
    # The tools that `make cluster` builds besides Kubernetes.
    extras: str = "versitygw"


SYSTEM = ["packages", "tools", "build"]
SUITES = {
    "test": Suite(prepare=["build"], steps=[[["journeys", "unit-plain"]]], idle=[]),
    "ci-rest": Suite(
        prepare=[*SYSTEM, "image-archive"],
        steps=[
            [["e2e-dev-short"]],
            [["e2e-kubernetes-core", "disaster-short"], ["chaos-short", "model-short", "unit-system"]],
        ],
        idle=["lint", "check-programs", "sim-short"],
    ),
    # The parts of `make test-all`; .github/workflows/test-all.yml lists them too.
    "kubernetes-1": Suite(
        prepare=[*SYSTEM, "image-archive", "semver-checks"],
        steps=[[["e2e-kubernetes-1"], ["chaos", "model-long"]]],
        idle=["api-check", "oncall"],
        extras="all",
    ),
    "kubernetes-2": Suite(
        prepare=[*SYSTEM, "image-archive", "last-release"],
        steps=[[["e2e-kubernetes-2"], ["disaster-long"]]],
        idle=["sim"],
        extras="all",
    ),
    "long": Suite(
        prepare=[*SYSTEM, "released-programs", "publishing-tools", "thunderbird"],
        steps=[[["e2e-dev-long"], ["e2e-upgrade"]]],
        idle=[],
    ),
    "local": Suite(
        prepare=SYSTEM,
        steps=[[["journeys", "e2e-dev-short", "e2e-dev-webmail", "unit-short", "unit-long"]]],
        idle=["lint", "check-programs"],
    ),
}
PARTS = ["kubernetes-1", "kubernetes-2", "long", "local"]
GROUPS = {"ci": ["test", "ci-rest"], "test-all": PARTS}
LEFT_TO_CI = """\
Left to `make ci`, which needs root and Go:
- the crate tests that need an S3 server, a mount or mbsync;
- the end-to-end tests with browsers, filters and other mail software, and those on Kubernetes;
- the simulation, the chaos, model and disaster tests, and lint."""


@dataclass(frozen=True)
class Timing:
    stage: str
    seconds: float
    # Of the stage's processes. It excludes daemons that detach, such as those of the local Kubernetes.
    cpu_seconds: float
    note: str

    def __str__(self) -> str:
        wall, cpu = (f"{int(each) // 60}:{int(each) % 60:02}" for each in (self.seconds, self.cpu_seconds))
        return f"{self.stage:22} {wall:>6} {cpu:>6}  {self.note}"


class Run:
    """One run of a suite. A failed test stage fails the run, but the other stages still run."""

    def __init__(self, suite: Suite, timings: list[Timing]) -> None:
        self.suite = suite
        self.timings = timings
        self.printing = threading.Lock()
        self.interrupted = threading.Event()

    def all_stages(self) -> bool:
        """Returns whether the preparation succeeded."""
        if not all(self.stage(name, live=True) for name in self.suite.prepare):
            return False
        self.side_by_side([self.steps, partial(self.lane, self.suite.idle)])
        return not self.interrupted.is_set()

    def steps(self) -> None:
        for step in self.suite.steps:
            live = len(step) == 1 and not self.suite.idle
            self.side_by_side([partial(self.lane, stages, live) for stages in step])

    def lane(self, stages: list[str], live: bool = False) -> None:
        for name in stages:
            if self.interrupted.is_set():
                return
            try:
                self.stage(name, live)
            except OSError as error:
                self.timings.append(Timing(name, 0, 0, f"FAILED to run: {error}"))

    def side_by_side(self, lanes: Sequence[Callable[[], None]]) -> None:
        threads = [threading.Thread(target=lane) for lane in lanes]
        for thread in threads:
            thread.start()
        try:
            for thread in threads:
                thread.join()
        except KeyboardInterrupt:
            # The terminal has interrupted the running stages too.
            self.interrupted.set()
            for thread in threads:
                thread.join()
            raise

    def command(self, name: str) -> list[str]:
        make = [os.environ.get("MAKE", "make"), name, "--no-print-directory", f"EXTRAS={self.suite.extras}"]
        if name in self.suite.prepare:
            return make
        make += [f"--assume-old={target}" for target in ("packages", "cluster-program", "cluster", "build")]
        # With a seed, the simulation would replay one history.
        make += ["SEED="] if name.startswith("sim") else []
        if name in self.suite.idle:
            return ["chrt", "--idle", "0", *make]
        # Backups run at nice 19, and would starve beside tests at 0.
        return ["nice", "-n", "15", *make] if name.startswith(("unit", "journeys", "e2e-dev", "e2e-upgrade")) else make

    def stage(self, name: str, live: bool) -> bool:
        """Makes a target. Its output is printed in one piece when it ends, or at once if it is `live`."""
        begun, path = time.monotonic(), OUT / "logs" / f"{name}.log"
        with open(path, "wb", buffering=0) as log:
            process = subprocess.Popen(self.command(name), stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            for line in process.stdout or ():
                log.write(line)
                if live:
                    write(line)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode == -signal.SIGINT:
            self.interrupted.set()
        note = "ok" if not status else "interrupted" if self.interrupted.is_set() else "FAILED"
        timing = Timing(name, time.monotonic() - begun, usage.ru_utime + usage.ru_stime, note)
        with self.printing:
            write((b"" if live else path.read_bytes()) + f"{timing}\n".encode())
            self.timings.append(timing)
        return status == 0


def write(output: bytes) -> None:
    sys.stdout.buffer.write(output)
    sys.stdout.buffer.flush()


def summarise(timings: list[Timing], seconds: float, is_complete: bool, note: str) -> bool:
    """Prints the slowest tests, the failures, the stages and the counts. Returns whether everything passed."""
    results = reports.read(OUT / "reports")
    total = Timing("total", seconds, sum(timing.cpu_seconds for timing in timings), "")
    table = "\n".join([f"{'stage':22} {'wall':>6} {'CPU':>6}", *map(str, [*timings, total])])
    (OUT / "stages").write_text(f"{table}\n")
    failed = [timing.stage for timing in timings if timing.note.startswith("FAILED")]
    verdict = f"Failed: {', '.join(failed)}. The output of each stage is in {OUT / 'logs'}." if failed else ""
    verdict = verdict or ("" if is_complete else "Interrupted: not all stages ran.")
    counts = reports.counts(results) if results else ""
    parts = [reports.slowest(results), reports.failures(results), table, note, counts, verdict]
    print("".join(f"\n{part}\n" for part in parts if part), end="")
    return is_complete and not failed


def main(names: list[str]) -> int:
    chosen = [suite for name in names for suite in GROUPS.get(name, [name])]
    if not chosen or not set(chosen) <= set(SUITES):
        sys.exit(f"unknown suite {' '.join(names)!r}; the parts of `make test-all` are: {' '.join(PARTS)}")
    # Fixed seeds, so that a failure points at a change; `make chaos` and `make check` draw new ones.
    os.environ["SEED"] = os.environ.get("SEED") or "101"
    os.environ.setdefault("PROPTEST_RNG_SEED", os.environ["SEED"])
    # One build of programs and tests keeps all cores busy.
    os.environ["WITH_TESTS"] = "1"
    shutil.rmtree(OUT / "reports", ignore_errors=True)
    (OUT / "logs").mkdir(parents=True, exist_ok=True)
    begun, is_complete = time.monotonic(), False
    timings: list[Timing] = []
    try:
        is_complete = all(Run(SUITES[name], timings).all_stages() for name in chosen)
    except KeyboardInterrupt:
        pass
    # A build that several checkouts share; see tests/claim-build.sh.
    if (OUT / "checkout-id").exists():
        subprocess.run(["tests/ages.py", "keep"], check=False)
    note = LEFT_TO_CI if chosen == ["test"] else ""
    return 0 if summarise(timings, time.monotonic() - begun, is_complete, note) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
