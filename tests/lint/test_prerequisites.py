"""Each missing prerequisite is named with the command that installs it."""

import shutil
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[1] / "prerequisites.sh"
COMPLETE = {
    "rustc": "echo rustc 1.200.0", "cargo": "", "cc": "cat >/dev/null", "python3": "echo 3.15.0", "go": "echo go1.27.0",
}


def check(directory, **changes):
    """Runs the check on a machine whose programs are these shell commands."""
    for name in {"awk", "cat", "cut", "id", "mktemp", "rm", "sed"} - set(changes):
        (directory / name).symlink_to(shutil.which(name))
    for name, script in {"uname": "echo Linux", **COMPLETE, **changes}.items():
        if script is not None:
            (directory / name).write_text(f"#!/bin/sh\n{script}\n")
            (directory / name).chmod(0o755)
    environment = {"PATH": str(directory), "HOME": str(directory)}
    command = [SCRIPT, "rust", "cc", "python", "go"]
    return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


def test_a_complete_machine_passes_in_silence(tmp_path):
    done = check(tmp_path)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.parametrize(("changes", "hints"), [
    ({"rustc": None, "cargo": None}, ["has none", "apt-get install curl", "sh.rustup.rs"]),
    ({"rustc": "echo rustc 1.63.0", "rustup": ""}, ["has 1.63.0", "rustup update"]),
    ({"cc": "exit 1", "python3": None}, ["apt-get install gcc libc6-dev", "astral.sh/uv", "uv python install"]),
    ({"python3": "echo 3.14.2", "uv": ""}, ["Python 3.15 or newer", "has 3.14.2", "uv python install --default 3.15"]),
    ({"cc": "echo 'stdio.h: No such file' >&2; exit 1"}, ["stdio.h: No such file", "apt-get install gcc"]),
    ({"mktemp": "exit 1"}, ["is full or not writable", "TMPDIR"]),
    ({"cc": None, "dnf": ""}, ["dnf install gcc"]),
    ({"cc": None, "uname": "echo Darwin"}, ["xcode-select --install"]),
    ({"go": "echo go1.26.8"}, ["Go 1.27 or newer", "has 1.26.8", "go.dev/dl"]),
])
def test_all_that_is_missing_is_named_at_once(tmp_path, changes, hints):
    done = check(tmp_path, **changes)
    assert done.returncode == 1 and [hint for hint in hints if hint not in done.stderr] == []
