"""Checks the dependency rules between the workspace's crates (CONTRIBUTING.md), from `cargo metadata`."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PREFIX = "quorumail-"

# The folders of mailnode/. A crate depends only on crates in its own folder or in an earlier one. Dependencies of tests
# are free.
LAYERS = ["base", "formats", "storage", "protocols", "mail", "api", "server"]
MAILNODE = [[path.parent.name for path in (ROOT / "mailnode" / layer).rglob("Cargo.toml")] for layer in LAYERS]
# Each of these depends only on crates in earlier rows.
OPERATOR = [
    ["crds"],
    ["client", "probe", "report"],
    ["core"],
    ["restore"],
    ["transfer"],
    ["desk"],
    ["onboarding"],
    ["console", "reconcile"],
    ["dev", "mail-controller"],
    ["backup-controller"],
    ["controller", "cli"],
    ["operator"],
]
TOOLS = [["bench", "fuzz", "sim"]]
ROW = {crate: number for number, row in enumerate(MAILNODE + OPERATOR + TOOLS) for crate in row}
OPERATOR_CRATES = {crate for row in OPERATOR for crate in row}
# The operator's other crates use `types`, so that a change to `model` does not rebuild them.
MODEL_USERS = {"restore", "transfer", "backup-controller", "controller", "cli", "operator"}

PROTOCOL_SERVERS = {"smtp", "imap", "pop3", "managesieve"}
# Direct or indirect dependencies that a crate must not have.
FORBIDDEN = {
    **{crate: {"consensus", "delivery", "server"} | PROTOCOL_SERVERS for crate in OPERATOR_CRATES},
    **{crate: {"model", "consensus"} for crate in PROTOCOL_SERVERS | {"journal"}},
    "consensus": {"model"},
    "store": {"consensus"},
    "delivery": {"store"},
}
KUBERNETES_CLIENT = re.compile(r"\bkube::(?:\{[^;]*?\b)?(?:Api|Client|client|runtime)\b")

Graph = dict[str, set[str]]


def reachable(graph: Graph, crate: str) -> set[str]:
    """The direct and indirect dependencies of a crate."""
    return graph[crate].union(*(reachable(graph, dependency) for dependency in graph[crate]))


def violations(graph: Graph) -> Iterator[str]:
    """One message for each broken rule."""
    for crate, direct in sorted(graph.items()):
        if crate not in ROW:
            yield f"{crate} has no row; put it in a layer of mailnode/, or add it to tests/lint/layout.py"
            continue
        everything = reachable(graph, crate)
        for dependency in sorted(direct):
            row = ROW.get(dependency, -1)
            if row > ROW[crate] or row == ROW[crate] >= len(LAYERS):
                yield f"{crate} depends on {dependency}, which is not in an earlier row"
            if dependency in PROTOCOL_SERVERS and crate not in ("server", "fuzz"):
                yield f"{crate} depends on {dependency}; only server may depend on a protocol server"
        for dependency in sorted(everything & FORBIDDEN.get(crate, set())):
            yield f"{crate} must not depend on {dependency}, even indirectly"
        if crate in OPERATOR_CRATES - MODEL_USERS and "model" in everything:
            yield f"{crate} must not depend on model, even indirectly; move what it needs to types"
        if crate in OPERATOR_CRATES and "store" in everything and "restore" not in everything | {crate}:
            yield f"{crate} depends on store; of the operator's crates only restore and its users may"


def workspace() -> Graph:
    """The normal and build dependencies between the workspace's crates."""
    command = ["cargo", "metadata", "--format-version=1", "--no-deps", "--offline"]
    packages = json.loads(subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout)["packages"]
    return {
        package["name"].removeprefix(PREFIX): {
            dependency["name"].removeprefix(PREFIX)
            for dependency in package["dependencies"]
            if "path" in dependency and dependency["kind"] != "dev"
        }
        for package in packages
    }


def main() -> int:
    problems = list(violations(workspace()))
    # core needs kube for its resource types, and Cargo unifies features, so this rule is checked in the source.
    for path in sorted((ROOT / "operator/base/core/src").rglob("*.rs")):
        if KUBERNETES_CLIENT.search(path.read_text()):
            problems.append(f"{path.relative_to(ROOT)} uses a Kubernetes client; core must not")
    print("\n".join(problems) or "layout: ok")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
