"""Test results, and their JUnit reports in out/reports."""

from __future__ import annotations

import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path
from typing import Literal
from xml.etree import ElementTree

Outcome = Literal["passed", "failed", "skipped"]
# XML 1.0 2.2: these cannot be written, even escaped.
CONTROL_CHARACTERS = re.compile(r"[\x00-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]")
FAILURES = {"failure", "error"}


@dataclass(frozen=True)
class Result:
    # The program or file that has the test.
    group: str
    name: str
    outcome: Outcome
    seconds: float
    # Kept only for a failure.
    output: str = ""


def write(path: Path, results: list[Result]) -> None:
    suite = ElementTree.Element("testsuite", name=path.stem, tests=str(len(results)))
    for result in results:
        attributes = {"classname": result.group, "name": result.name, "time": f"{result.seconds:.3f}"}
        case = ElementTree.SubElement(suite, "testcase", attributes)
        if result.outcome == "failed":
            ElementTree.SubElement(case, "failure").text = CONTROL_CHARACTERS.sub("?", result.output)
        elif result.outcome == "skipped":
            ElementTree.SubElement(case, "skipped")
    path.parent.mkdir(parents=True, exist_ok=True)
    ElementTree.ElementTree(suite).write(path, encoding="utf-8")


def read(directory: Path) -> list[Result]:
    """The results of all reports in a directory, also those of pytest."""
    cases = [case for path in directory.rglob("*.xml") for case in ElementTree.parse(path).iter("testcase")]
    return [result_of(case) for case in cases]


def result_of(case: ElementTree.Element) -> Result:
    output = "\n".join(child.text or "" for child in case if child.tag in FAILURES)
    return Result(case.get("classname", ""), case.get("name", ""), outcome_of(case), float(case.get("time", 0)), output)


def outcome_of(case: ElementTree.Element) -> Outcome:
    tags = {child.tag for child in case}
    return "failed" if tags & FAILURES else "skipped" if "skipped" in tags else "passed"


def counts(results: list[Result]) -> str:
    count = Counter(result.outcome for result in results)
    skipped = f", {count['skipped']} skipped" if count["skipped"] else ""
    return f"{count['passed']} passed, {count['failed']} failed{skipped}"


def slowest(results: list[Result]) -> str:
    """The ten slowest tests. The time of a test includes its fixtures."""
    ordered = sorted(results, key=lambda result: result.seconds, reverse=True)[:10]
    lines = [f"{result.seconds:5.0f} s  {result.group} {result.name}" for result in ordered]
    return "\n".join(["The slowest tests:", *lines]) if lines else ""


def failures(results: list[Result]) -> str:
    """The causes of the first ten failures, for those who see only the end of a long log."""
    lines = []
    for result in [result for result in results if result.outcome == "failed"][:10]:
        output = result.output.strip().splitlines()
        # pytest marks the failing statements and the error, and names their places.
        marked = [line for line in output if re.match(r"[E>] |\S+\.py:\d+: ", line)]
        lines += [f"{result.group} {result.name}", *(f"  {line[:300]}" for line in (marked or output)[-12:])]
    return "\n".join(["The failures:", *lines]) if lines else ""
