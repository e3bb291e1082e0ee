"""A resumed suite skips only the stages that passed on the same tree with the same options."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest


@pytest.fixture
def tree(tmp_path):
    (tmp_path / "tests").mkdir()
    for name in ["stage.sh", "slowest.py"]:
        shutil.copy(Path(__file__).parents[1] / name, tmp_path / "tests")
    (tmp_path / ".gitignore").write_text("/out\n")
    commit = "git init -q && git add . && git -c user.name=test -c user.email=test@example.org commit -qm first"
    subprocess.run(commit, shell=True, cwd=tmp_path, check=True)
    return tmp_path


def stage(tree, *arguments, **variables):
    command = [tree / "tests/stage.sh", *arguments]
    return subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)


def runs(tree, status=0, options="", resume="1", name="unit"):
    key = stage(tree, "--key", options).stdout.strip()
    done = stage(tree, name, "sh", "-c", f"echo started; exit {status}", STAGE_KEY=key, RESUME=resume)
    assert done.returncode == status
    return "started" in done.stdout


def test_a_stage_is_skipped_until_a_file_or_an_option_changes(tree):
    assert runs(tree) and not runs(tree)
    (tree / "untracked.rs").write_text("new")
    assert runs(tree) and not runs(tree)
    assert runs(tree, options="SEED=7")


def test_a_changed_test_repeats_only_the_stages_that_use_it(tree):
    names = ["lint", "e2e-kubernetes-1", "e2e-dev-short", "chaos", "unit-short"]
    assert all(runs(tree, name=name) for name in names)
    (tree / "tests/e2e").mkdir()
    for file, count in [("test_kubernetes_backup.py", 2), ("test_lists.py", 3), ("dev.py", 4)]:
        (tree / "tests/e2e" / file).write_text("changed")
        assert [name for name in names if runs(tree, name=name)] == names[:count]


def test_the_model_test_is_repeated_for_its_own_files_and_those_that_it_imports(tree):
    names = ["model-short", "chaos"]
    assert all(runs(tree, name=name) for name in names)
    for file, count in [("model/team.py", 1), ("e2e/test_remote.py", 1), ("e2e/test_lists.py", 0)]:
        (tree / "tests" / file).parent.mkdir(exist_ok=True)
        (tree / "tests" / file).write_text("changed")
        assert [name for name in names if runs(tree, name=name)] == names[:count]


def test_a_failure_cancels_an_earlier_pass(tree):
    assert runs(tree)
    assert runs(tree, status=3, resume="")
    assert runs(tree)


def test_nothing_is_skipped_outside_git(tree):
    shutil.rmtree(tree / ".git")
    assert runs(tree) and runs(tree)


def test_the_summary_ends_with_the_ten_slowest_tests_of_all_reports(tree):
    (tree / "out/reports").mkdir(parents=True)
    for first in (0, 1):
        cases = "".join(f'<testcase classname="c" name="t{n}" time="{n}"/>' for n in range(first, 14, 2))
        (tree / f"out/reports/{first}.xml").write_text(f"<testsuite>{cases}</testsuite>")
    lines = stage(tree, "--summary", "1").stdout.splitlines()
    assert [line.split()[-1] for line in lines[-10:]] == [f"t{n}" for n in range(13, 3, -1)]
