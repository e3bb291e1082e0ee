"""Runs the tests in tests/journeys, each in a process of its own."""

from __future__ import annotations

import argparse
import os
import sys
import unittest
from collections.abc import Iterator
from pathlib import Path

from processes import Test, run_all

TESTS = Path(__file__).resolve().parents[1]
PATHS = [str(TESTS / "journeys"), str(TESTS / "e2e")]
JOBS = 3


def names(suite: unittest.TestSuite) -> Iterator[str]:
    for test in suite:
        yield from names(test) if isinstance(test, unittest.TestSuite) else [test.id()]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="run the tests whose name contains one of these")
    parser.add_argument("--report", type=Path, required=True)
    arguments = parser.parse_args()
    sys.path[:0] = PATHS
    loader = unittest.TestLoader()
    found = list(names(loader.discover(PATHS[0])))
    if loader.errors:
        sys.exit("\n".join(map(str, loader.errors)))
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(PATHS)}
    # Without site-packages, a journey that imports more than the standard library fails on every machine.
    unit_test = [sys.executable, "-S", "-m", "unittest"]
    tests = [
        Test(name.partition(".")[0], name.rpartition(".")[2], [*unit_test, name], PATHS[0], environment, "\nOK\n")
        for name in found
        if not arguments.names or any(part in name for part in arguments.names)
    ]
    return run_all(tests, JOBS, arguments.report)


if __name__ == "__main__":
    sys.exit(main())
