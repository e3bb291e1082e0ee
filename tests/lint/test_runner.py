"""The runner of crate tests and journeys reports every way in which a test can fail."""

import os
import select
import sys
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "suites"))

import crate_kinds  # noqa: E402
import processes  # noqa: E402
import reports  # noqa: E402


def run(directory, scripts, serial=(), timeout=60):
    """Runs shell scripts as tests. Returns the exit status and the outcome of each."""
    tests = [
        processes.Test("group", name, ["sh", "-c", script], str(directory), os.environ, "it ran", name in serial)
        for name, script in scripts.items()
    ]
    status = processes.run_all(tests, 4, directory / "report.xml", timeout)
    return status, {result.name: result.outcome for result in reports.read(directory)}


@pytest.mark.parametrize(("script", "cause"), [
    ("echo it ran; printf '\\033[0m\\377'; exit 3", "exit status 3"),
    ("echo it ran; kill -9 $$", "exit status -9"),
    ("echo no such test", "the test did not run"),
])
def test_a_failure_is_reported_with_its_cause_and_the_other_tests_still_run(tmp_path, capsys, script, cause):
    assert run(tmp_path, {"bad": script, "good": "echo it ran"}) == (1, {"bad": "failed", "good": "passed"})
    output = capsys.readouterr().out
    assert cause in output and output.endswith("FAILED group bad\n1 passed, 1 failed\n")
    summary = reports.failures(reports.read(tmp_path))
    assert "group bad" in summary and cause in summary and "good" not in summary


def test_a_test_that_hangs_is_killed(tmp_path, capsys):
    assert run(tmp_path, {"hangs": "echo it ran; sleep 600"}, timeout=0.2) == (1, {"hangs": "failed"})
    assert "killed after 0.2 s" in capsys.readouterr().out


def test_a_server_that_a_test_leaves_behind_is_killed(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    pipe = os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK)
    assert run(tmp_path, {"leaks": "exec 3>pipe; sleep 600 & echo it ran"}) == (0, {"leaks": "passed"})
    assert select.select([pipe], [], [], 60)[0] and os.read(pipe, 1) == b""
    os.close(pipe)


def test_serial_tests_never_overlap(tmp_path):
    scripts = {f"t{n}": "mkdir lock && sleep 0.1 && rmdir lock && echo it ran" for n in range(4)}
    assert run(tmp_path, scripts, serial=scripts) == (0, dict.fromkeys(scripts, "passed"))


def test_selecting_no_test_is_a_failure(tmp_path):
    assert run(tmp_path, {}) == (1, {})


@pytest.mark.parametrize(("program", "name", "kind"), [
    ("quorumail-store", "a_new_test", "plain"),
    ("quorumail-consensus", "a_new_test", "plain"),
    (crate_kinds.CONSENSUS, "faults::a_new_test", "long"),
    (crate_kinds.CONSENSUS, "faults::a_repeated_command_applies_once", "plain"),
    ("quorumail-backup::promises", "s3::versitygw::a_new_test", "system"),
    ("quorumail-backup::promises", "s3::versitygw::what_is_long_on_a_slow_line_arrives", "long"),
])
def test_each_crate_test_has_one_kind(program, name, kind):
    assert crate_kinds.kind_of(program, name) == kind
