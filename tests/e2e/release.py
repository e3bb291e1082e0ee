"""The programs of the released version, built once from its commit and cached."""

import fcntl
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from dev import ROOT

COMMIT = "64be207"
# The highest format level that the release supports.
LEVEL = 2
PROGRAMS = ["mailnode", "quorumail"]


def programs() -> Path:
    """Returns the directory with the release's `mailnode` and `quorumail`. The first call builds them."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "quorumail" / "releases"
    cache.mkdir(parents=True, exist_ok=True)
    directory = cache / COMMIT
    with open(cache / f"{COMMIT}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not all((directory / name).exists() for name in PROGRAMS):
            with tempfile.TemporaryDirectory(dir=cache) as scratch:
                built = build(Path(scratch))
                directory.mkdir(exist_ok=True)
                for name in PROGRAMS:
                    shutil.move(built / name, directory / name)
    return directory


def build(scratch: Path) -> Path:
    """Builds the release in an empty directory and returns where its programs are."""
    source = subprocess.run(["git", "archive", COMMIT], cwd=ROOT, capture_output=True, check=False)
    if source.returncode != 0:
        reason = source.stderr.decode().strip()
        raise RuntimeError(f"cannot read commit {COMMIT} ({reason}); in a shallow clone, run `git fetch --unshallow`")
    subprocess.run(["tar", "-x"], cwd=scratch, input=source.stdout, check=True)
    command = ["cargo", "build", "--locked", "-p", "quorumail-server", "-p", "quorumail-operator"]
    subprocess.run(command, cwd=scratch, env={**os.environ, "CARGO_TARGET_DIR": str(scratch / "target")}, check=True)
    return scratch / "target" / "debug"


def launcher() -> list[str]:
    """The `by` argument that makes a `Dev` run the release's `quorumail` instead of today's."""
    return ["sh", "-c", 'shift; exec "$0" "$@"', str(programs() / "quorumail")]
