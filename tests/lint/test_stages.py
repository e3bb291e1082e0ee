"""The suites run the stages of their table and report failures. A stub takes the place of make."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/suites"))

import suites  # noqa: E402

PREPARATION = {stage for suite in suites.SUITES.values() for stage in suite.prepare}
STUB = """#!/bin/sh
echo "$1" >>ran
mkdir -p out/reports
[ ! -e "$1.xml" ] || cp "$1.xml" out/reports
[ ! -e "$1.sh" ] || sh "$1.sh"
[ "$1" != "$FAILING" ]
"""


@pytest.fixture
def tree(tmp_path):
    # At a lower priority, the stubs would take minutes on a busy machine.
    same_priority = '#!/bin/sh\nshift 2\nexec "$@"\n'
    for name, script in {"stub": STUB, "chrt": same_priority, "nice": same_priority}.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    return tmp_path


def run(tree, suite, failing=""):
    """Returns the finished process and the stages that it started."""
    (tree / "ran").write_text("")
    environment = {"PATH": f"{tree}:{os.environ['PATH']}", "MAKE": "./stub", "FAILING": failing}
    command = [sys.executable, "-S", suites.__file__, suite]
    done = subprocess.run(command, cwd=tree, env=environment, capture_output=True, text=True, check=False)
    return done, (tree / "ran").read_text().split()


def stages_with_tests(stages):
    return sorted(stage for stage in stages if stage not in PREPARATION)


def test_the_parts_together_run_each_stage_of_the_whole_suite_once(tree):
    done, whole = run(tree, "test-all")
    parts = [run(tree, part)[1] for part in suites.PARTS]
    tests = stages_with_tests(stage for stages in parts for stage in stages)
    assert done.returncode == 0, done.stderr
    assert tests == sorted(set(whole) - PREPARATION)
    assert {"lint", "journeys", "unit-short", "unit-long", "e2e-dev-short", "api-check"} <= set(tests)
    assert [part for part, stages in zip(suites.PARTS, parts, strict=True) if "released-programs" in stages] == ["long"]


def test_the_landing_check_runs_each_stage_of_make_ci_once(tree):
    targets = re.findall(r"(?m)^make (\S+)$", (ROOT / ".ci/run").read_text())
    landing = stages_with_tests(stage for target in targets for stage in run(tree, target)[1])
    assert targets[0] == "test"
    assert landing == stages_with_tests(run(tree, "ci")[1]) == [
        "chaos-short", "check-programs", "disaster-short", "e2e-dev-short", "e2e-kubernetes-core", "journeys", "lint",
        "model-short", "sim-short", "unit-plain", "unit-system",
    ]


def test_every_stage_is_a_make_target():
    rules = subprocess.check_output(["make", "--print-data-base", "help"], cwd=ROOT, text=True,
                                    env={"PATH": os.environ["PATH"]})
    targets = set(re.search(r"(?m)^\.PHONY: (.*)", rules)[1].split())
    for suite in suites.SUITES.values():
        stages = [stage for step in suite.steps for lane in step for stage in lane]
        assert {*suite.prepare, *stages, *suite.idle} <= targets


def test_the_workflows_run_make_ci_and_every_part():
    assert f"part: [{', '.join(suites.PARTS)}]" in (ROOT / ".github/workflows/test-all.yml").read_text()
    assert "target: [ci," in (ROOT / ".github/workflows/ci.yml").read_text()


@pytest.mark.parametrize("failing", ["journeys", "e2e-dev-short", "e2e-kubernetes-core", "model-short", "lint"])
def test_a_failing_stage_fails_the_suite_and_the_other_stages_still_run(tree, failing):
    passed, stages = run(tree, "ci")
    failed, despite_failure = run(tree, "ci", failing=failing)
    assert passed.returncode == 0 and failed.returncode != 0
    assert sorted(despite_failure) == sorted(stages)
    assert re.findall(r"(?m)^(\S+) .* FAILED$", (tree / "out/stages").read_text()) == [failing]


def test_no_test_runs_after_a_failed_build(tree):
    done, stages = run(tree, "test-all", failing="build")
    assert done.returncode != 0 and stages[-1] == "build"


def test_an_unknown_part_is_refused(tree):
    done, stages = run(tree, "typo")
    assert done.returncode != 0 and stages == [] and " ".join(suites.PARTS) in done.stderr


def test_the_summary_has_the_ten_slowest_tests_the_counts_and_what_is_left(tree):
    for first, stage in enumerate(["journeys", "unit-plain"]):
        cases = "".join(f'<testcase classname="c" name="t{n}" time="{n}"/>' for n in range(first, 14, 2))
        cases += f'<testcase classname="c" name="odd"><{["error", "skipped"][first]}/></testcase>'
        (tree / f"{stage}.xml").write_text(f"<testsuite>{cases}</testsuite>")
    output = run(tree, "test")[0].stdout
    assert re.findall(r"(?m) s  c (t\d+)$", output) == [f"t{n}" for n in range(13, 3, -1)]
    assert output.endswith(f"{suites.LEFT_TO_CI}\n\n14 passed, 1 failed, 1 skipped\n")


def test_a_stage_reports_the_cpu_time_of_its_children(tree):
    (tree / "journeys.sh").write_text(f"{sys.executable} -c 'import time\nwhile time.process_time() < 1: pass'")
    (tree / "unit-plain.sh").write_text("sleep 1")
    run(tree, "test")
    cpu = dict(re.findall(r"(?m)^(\S+) +\d+:\d\d +(\d+:\d\d)", (tree / "out/stages").read_text()))
    assert (cpu["journeys"], cpu["unit-plain"]) == ("0:01", "0:00")
