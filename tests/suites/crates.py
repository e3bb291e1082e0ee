"""Runs the tests of the crates, each in a process of its own. Everything after `--` goes to `cargo test`."""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from crate_kinds import KINDS, PATTERNS, is_serial, kind_of
from processes import Test, run_all

# Cargo starts this in the place of each test program, to report the directory and environment that the program gets.
RECORD = """\
import json, os, sys
with open(sys.argv[1], "a") as file:
    print(json.dumps([sys.argv[2], os.getcwd(), dict(os.environ)]), file=file)
"""


def listed(program: str, directory: str, environment: dict[str, str], *options: str) -> list[str]:
    command = [program, "--list", "--format=terse", *options]
    lines = subprocess.check_output(command, cwd=directory, env=environment, text=True).splitlines()
    return [line.removesuffix(": test") for line in lines if line.endswith(": test")]


def discover(cargo_options: list[str]) -> Iterator[Test]:
    """Builds the test programs, and yields all tests that are not ignored."""
    with tempfile.NamedTemporaryFile("r") as records:
        runner = json.dumps([sys.executable, "-S", "-c", RECORD, records.name], ensure_ascii=False)
        command = ["cargo", "test", "--quiet", "--config", f"target.'cfg(all())'.runner = {runner}", *cargo_options]
        if subprocess.run(command, check=False).returncode != 0:
            sys.exit("the tests could not be built")
        programs = [json.loads(line) for line in records]
    for program, directory, environment in programs:
        package, target = environment["CARGO_PKG_NAME"], Path(program).name.rpartition("-")[0]
        group = package if target == package.replace("-", "_") else f"{package}::{target}"
        ignored = listed(program, directory, environment, "--ignored")
        for name in listed(program, directory, environment):
            if name not in ignored:
                command = [program, "--exact", name]
                yield Test(group, name, command, directory, environment, "ok. 1 passed", is_serial(group))


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="run the tests whose name or package contains one of these")
    parser.add_argument("-p", "--package", action="append", default=[], help="run only the tests of this package")
    parser.add_argument("--kind", action="append", choices=KINDS, help="the default is all kinds")
    parser.add_argument("--report", type=Path, required=True)
    split = sys.argv.index("--")
    arguments = parser.parse_args(sys.argv[1:split])
    tests = list(discover(sys.argv[split + 1:]))
    # After a rename, a test would move to another suite unnoticed.
    if stale := [pattern for pattern in PATTERNS if not any(pattern in test.name for test in tests)]:
        sys.exit(f"tests/suites/crate_kinds.py names tests that do not exist: {', '.join(stale)}")
    selected = [
        test for test in tests
        if kind_of(test.group, test.name) in (arguments.kind or KINDS)
        and (not arguments.package or test.group.partition("::")[0] in arguments.package)
        and (not arguments.names or any(name in f"{test.group} {test.name}" for name in arguments.names))
    ]
    # Plain tests wait more than they compute.
    jobs = 2 if arguments.kind in (["system"], ["long"]) else max(4, min(os.cpu_count() or 1, 8))
    return run_all(selected, jobs, arguments.report)


if __name__ == "__main__":
    sys.exit(main())
