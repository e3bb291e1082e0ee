"""Checks that all files name the version in Cargo.toml, that a new format level comes with a new version, and that the
upgrade guide promises only the rollbacks that the format levels allow."""

import argparse
import itertools
import re
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
LEVELS = "mailnode/storage/model/src/levels.rs"
UPGRADE_GUIDE = "docs/how-to/upgrade.md"
# The files that repeat the version, and a pattern for the text before it.
COPIES = ["charts/quorumail/Chart.yaml", "manifests/quorumail.yaml", "README.md", "docs/**/*.md"]
COPY = re.compile(
    r'(^version: |^appVersion: "|app\.kubernetes\.io/version: "|/quorumail:|image\.tag=|(?<![\w-])quorumail-)'
    r'\d+\.\d+\.\d+',
    re.MULTILINE,
)


def workspace_version(root: Path) -> str:
    return tomllib.loads((root / "Cargo.toml").read_text())["workspace"]["package"]["version"]


def format_level(root: Path) -> int:
    """The upper end of KNOWN_LEVELS."""
    constants = dict(re.findall(r"const (\w+): [^=]+= (?:\w+\.\.=)?(\w+);", (root / LEVELS).read_text()))
    value = "KNOWN_LEVELS"
    while not value.isdigit():
        value = constants[value]
    return int(value)


def stale_copies(root: Path) -> Iterator[tuple[Path, str]]:
    """The files that name another version, each with its corrected text."""
    replacement = rf"\g<1>{workspace_version(root)}"
    for path in sorted(path for pattern in COPIES for path in root.glob(pattern)):
        text = path.read_text()
        if (corrected := COPY.sub(replacement, text)) != text:
            yield path, corrected


def upgrade_rows(releases: dict[str, dict[str, Any]]) -> list[str]:
    """The rows that the table of the upgrade guide must have: one for each version before the last."""
    *earlier, (_, current) = ((name, fields["level"]) for name, fields in releases.items())
    return [
        f"| {name} | stays at {level} | at any time |" if level == current
        else f"| {name} | rises from {level} to {current} | during the update, or with `keepRollback` |"
        for name, level in earlier
    ]


def problems(root: Path, tag: str | None = None) -> Iterator[str]:
    version, level = workspace_version(root), format_level(root)
    releases = tomllib.loads((root / "releases.toml").read_text())
    for path, _ in stale_copies(root):
        yield f"{path.relative_to(root)} names another version than {version}; run `make version`"
    if list(releases)[-1] != version:
        yield f'releases.toml must end with "{version}" = {{ level = {level} }}'
    elif (recorded := releases[version]["level"]) != level:
        yield (f"the format level is {level}, but that of {version} is {recorded}; "
               "raise the minor version in Cargo.toml and add it to releases.toml")
    for older, newer in itertools.pairwise(releases):
        before, after = ([int(number) for number in name.split(".")] for name in (older, newer))
        if after <= before:
            yield f"releases.toml: {newer} must be higher than {older}"
        elif releases[newer]["level"] != releases[older]["level"] and after[:2] == before[:2]:
            yield f"{newer} changes the format level of {older}; raise the minor version"
    rows = re.findall(r"^\| \d+\.\d+\.\d+ \|.*", (root / UPGRADE_GUIDE).read_text(), re.MULTILINE)
    if rows != (expected := upgrade_rows(releases)):
        yield "\n".join([f"the table in {UPGRADE_GUIDE} disagrees with releases.toml; its rows must be:", *expected])
    heading = re.search(rf"^## {re.escape(version)}\b(.*)", (root / "CHANGELOG.md").read_text(), re.MULTILINE)
    if not heading:
        yield f"CHANGELOG.md needs a section for {version}"
    elif tag and "unreleased" in heading[1]:
        yield f"CHANGELOG.md calls {version} unreleased; give it a date before you tag it"
    if tag and tag != f"v{version}":
        yield f"the tag is {tag}, but the version in Cargo.toml needs v{version}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="correct the files that repeat the version")
    parser.add_argument("--tag", help="the Git tag that is being released")
    arguments = parser.parse_args()
    if arguments.write:
        for path, text in stale_copies(ROOT):
            path.write_text(text)
    if found := list(problems(ROOT, arguments.tag)):
        sys.exit("\n".join(found))
    print("version: ok")


if __name__ == "__main__":
    main()
