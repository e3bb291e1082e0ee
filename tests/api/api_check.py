"""Runs cargo-semver-checks on the whole workspace against the last release: `make api-check`.

The tool reads one crate at a time, so it takes an item that is re-exported from another crate for missing. This script
therefore links the rustdoc JSON of all crates into one crate with a module for each. A moved item is then compared
like any other, with its fields, methods and traits. The tool does not compare the types of fields and parameters.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Hashable
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
# If cargo itself had RUSTC_BOOTSTRAP, it would rerun build scripts and check most dependencies again.
RUSTDOC = """#!/bin/sh
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --output-format=json --document-hidden-items --cap-lints=allow
"""
# The keys of rustdoc's JSON under which a number, or each number of a list, is the id of an item.
ID_KEYS = {"id", "parent", "items", "fields", "tuple", "variants", "impls", "implementations"}
Json = dict[str, Any]


def document(workspace: Path, target: Path) -> list[Path]:
    """Writes the rustdoc JSON of each library and returns the files."""
    rustdoc = target / "api-check" / "rustdoc"
    rustdoc.parent.mkdir(parents=True, exist_ok=True)
    rustdoc.write_text(RUSTDOC)
    rustdoc.chmod(0o755)
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=workspace)
    targets = [each for package in json.loads(metadata)["packages"] for each in package["targets"]]
    files = sorted(target / "doc" / f"{each['name']}.json" for each in targets if "lib" in each["kind"])
    # Cargo only tracks HTML output, and would skip a crate that has some.
    for file in files:
        file.unlink(missing_ok=True)
        (file.with_suffix("") / "index.html").unlink(missing_ok=True)
    # With --examples, the dependencies have the features with which `make lint` has checked them already.
    command = ["cargo", "doc", "--workspace", "--lib", "--examples", "--no-deps", "--document-private-items"]
    environment = {**os.environ, "RUSTDOC": str(rustdoc), "CARGO_TARGET_DIR": str(target)}
    subprocess.run(command, cwd=workspace, env=environment, check=True)
    return files


def renumber(value: Any, new_id: Callable[[int], int], dropped: set[int], key: str = "") -> Any:
    """Replaces all ids in a JSON value, and removes the `dropped` ones from lists."""
    if isinstance(value, dict):
        return {name: renumber(inner, new_id, dropped, name) for name, inner in value.items()}
    if isinstance(value, list):
        kept = (inner for inner in value if not (key in ID_KEYS and type(inner) is int and inner in dropped))
        return [renumber(inner, new_id, dropped, key) for inner in kept]
    return new_id(value) if key in ID_KEYS and type(value) is int else value


def add_crate(linked: Json, crate: Json, members: set[str], ids: dict[Hashable, int]) -> Json:
    """Adds the items of a crate and returns its root module."""
    name = crate["index"][str(crate["root"])]["name"]

    def new_id(old: int) -> int:
        # All crates know an item by the path of its definition.
        summary = crate["paths"].get(str(old))
        return ids.setdefault((summary["kind"], *summary["path"]) if summary else (name, old), len(ids) + 1)

    def crate_id(old: int) -> int:
        external = crate["external_crates"].get(str(old))
        if not external or external["name"] in members:
            return 0
        new = ids.setdefault(external["name"], len(ids) + 1)
        linked["external_crates"][new] = external
        return new

    # Instances of blanket impls make up most of the JSON, and follow from the other impls.
    dropped = {item["id"] for item in crate["index"].values() if item["inner"].get("impl", {}).get("blanket_impl")}
    for item in crate["index"].values():
        if item["id"] not in dropped and (item["crate_id"] == 0 or new_id(item["id"]) not in linked["index"]):
            copy = renumber(item | {"docs": None, "links": {}, "crate_id": crate_id(item["crate_id"])}, new_id, dropped)
            linked["index"][copy["id"]] = copy
    for old, summary in crate["paths"].items():
        linked["paths"][new_id(int(old))] = summary | {"crate_id": crate_id(summary["crate_id"])}
    root = linked["index"][new_id(crate["root"])]
    root["inner"]["module"]["is_crate"] = False
    return root


def link(files: list[Path], output: Path) -> None:
    """Writes the crate `workspace`, whose modules are the crates in `files`."""
    linked: Json = {"root": 0, "index": {}, "paths": {}, "external_crates": {}}
    ids: dict[Hashable, int] = {}
    roots = []
    for file in files:
        crate = json.loads(file.read_text())
        linked = crate | linked
        roots.append(add_crate(linked, crate, {each.stem for each in files}, ids))
    module = {"is_crate": True, "is_stripped": False, "items": [root["id"] for root in roots]}
    linked["index"][0] = roots[0] | {"id": 0, "name": "workspace", "attrs": [], "inner": {"module": module}}
    linked["paths"][0] = {"crate_id": 0, "path": ["workspace"], "kind": "module"}
    partial = output.with_suffix(".partial")
    partial.write_text(json.dumps(linked))
    partial.replace(output)


def baseline(repository: Path, commit: str, target: Path) -> Path:
    """The linked JSON of a commit, cached for each version of Rust."""
    rust = subprocess.check_output(["rustdoc", "--version"], text=True).split()[1]
    output = target / "api-check" / f"{commit}-{rust}.json"
    if output.exists():
        return output
    source = subprocess.run(["git", "archive", commit], cwd=repository, stdout=subprocess.PIPE, check=False)
    if source.returncode != 0:
        sys.exit(f"cannot read commit {commit}; in a shallow clone, run `git fetch --unshallow`")
    with tempfile.TemporaryDirectory() as scratch:
        subprocess.run(["tar", "-x", "--touch"], cwd=scratch, input=source.stdout, check=True)
        # A version of its own keeps these crates apart from today's in the shared target directory.
        manifest = Path(scratch) / "Cargo.toml"
        manifest.write_text(re.sub(r'(?m)^version = ".*"', f'version = "0.0.0+{commit}"', manifest.read_text()))
        link(document(Path(scratch), target), output)
    return output


def check(repository: Path, commit: str, target: Path) -> int:
    """Compares the working tree with a commit and returns the tool's exit status."""
    released, current = baseline(repository, commit, target), target / "api-check" / "current.json"
    link(document(repository, target), current)
    # Semantic versioning lets every 0.x release break the API; this project does not.
    command = [os.environ.get("SEMVER_CHECKS", "cargo-semver-checks"), "semver-checks", "--release-type", "minor"]
    return subprocess.call([*command, "--baseline-rustdoc", released, "--current-rustdoc", current])


if __name__ == "__main__":
    versions = tomllib.loads((ROOT / "releases.toml").read_text()).values()
    last = [version["commit"] for version in versions if "commit" in version][-1]
    sys.exit(check(ROOT, last, Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()))
