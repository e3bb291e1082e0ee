"""Prints the ten slowest tests in a directory of JUnit reports. The time of a test includes its fixtures."""

import sys
from pathlib import Path
from xml.etree import ElementTree


def main(reports: Path) -> None:
    tests = [
        (float(case.get("time", 0)), f"{case.get('classname')} {case.get('name')}")
        for report in reports.rglob("*.xml")
        for case in ElementTree.parse(report).iter("testcase")
    ]
    if tests:
        print(f"\nthe slowest of {len(tests)} tests")
    for seconds, name in sorted(tests, reverse=True)[:10]:
        print(f"{seconds:5.0f} s  {name}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
