"""The released versions, and their programs, which are built once from their commits and cached.

Run this file to build all of them, or with --last only the last with a lower format level, which the Kubernetes tests
use. A test that needs the programs is marked `long`, or runs on Kubernetes without `core`.
"""

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path

from dev import ROOT

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "quorumail" / "releases"
# Shared by the releases, and removed once all are built.
TARGET = CACHE / "target"
PROGRAMS = ["mailnode", "quorumail"]


@dataclass(frozen=True)
class Release:
    version: str
    commit: str
    # The highest format level that it supports.
    level: int

    def __str__(self) -> str:
        return self.version

    def is_built(self) -> bool:
        return all((CACHE / self.commit / name).exists() for name in PROGRAMS)

    def programs(self) -> Path:
        """Returns the directory with the release's `mailnode` and `quorumail`. The first call builds them."""
        directory = CACHE / self.commit
        # The lock may be held for minutes by the build of another release.
        if self.is_built():
            return directory
        directory.mkdir(parents=True, exist_ok=True)
        with open(CACHE / "build.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not self.is_built():
                with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
                    build(self.commit, Path(scratch))
                for name in PROGRAMS:
                    shutil.move(TARGET / "debug" / name, directory / name)
                if all(release.is_built() for release in RELEASES):
                    shutil.rmtree(TARGET)
        return directory

    def optimised_mailnode(self) -> Path:
        """Returns the release's `mailnode` in today's `release` profile, for benchmarks. The first call builds it."""
        program = CACHE / self.commit / "optimised" / "mailnode"
        if not program.exists():
            program.parent.mkdir(parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
                target = Path(scratch) / "target"
                extract(self.commit, Path(scratch))
                command = ["cargo", "build", "--locked", "--release", "-p", "quorumail-server", "--bin=mailnode"]
                subprocess.run([*command, "--target-dir", target], cwd=scratch, check=True)
                (target / "release" / "mailnode").rename(program)
        return program

    def launcher(self) -> list[str]:
        """The `by` argument that makes a `Dev` run the release's `quorumail` instead of today's."""
        return ["sh", "-c", 'shift; exec "$0" "$@"', str(self.programs() / "quorumail")]


VERSIONS = tomllib.loads((ROOT / "releases.toml").read_text())
# Oldest first.
RELEASES = [Release(version, **fields) for version, fields in VERSIONS.items() if "commit" in fields]
CURRENT_LEVEL = max(fields["level"] for fields in VERSIONS.values())
# The last release from which an upgrade raises the format level. Later ones have today's level.
LAST_WITH_LOWER_LEVEL = [release for release in RELEASES if release.level < CURRENT_LEVEL][-1]


def extract(commit: str, scratch: Path) -> None:
    """Extracts a commit into an empty directory, and gives it today's build profiles."""
    source = subprocess.run(["git", "archive", commit], cwd=ROOT, capture_output=True, check=False)
    if source.returncode != 0:
        reason = source.stderr.decode().strip()
        raise RuntimeError(f"cannot read commit {commit} ({reason}); in a shallow clone, run `git fetch --unshallow`")
    # With the commit's file times, cargo would take another release's crates for up to date.
    subprocess.run(["tar", "-x", "--touch"], cwd=scratch, input=source.stdout, check=True)
    # Today's `dev` profile is the quickest to build, and only builds with equal profiles share dependencies.
    manifest, marker = scratch / "Cargo.toml", "\n[profile.dev]\n"
    profiles = (ROOT / "Cargo.toml").read_text().split(marker)[1]
    manifest.write_text(manifest.read_text().split(marker)[0] + marker + profiles)


def build(commit: str, scratch: Path) -> None:
    """Extracts a commit into an empty directory and builds it into TARGET."""
    extract(commit, scratch)
    settings = {"CARGO_TARGET_DIR": str(TARGET), "CARGO_INCREMENTAL": "0", "CARGO_PROFILE_DEV_DEBUG": "false"}
    command = ["cargo", "build", "--locked", "-p", "quorumail-server", "-p", "quorumail-operator"]
    subprocess.run([*command, *(f"--bin={name}" for name in PROGRAMS)], cwd=scratch, env=os.environ | settings,
                   check=True)


if __name__ == "__main__":
    for each in [LAST_WITH_LOWER_LEVEL] if "--last" in sys.argv else RELEASES:
        print(each.programs())
