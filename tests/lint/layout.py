"""Checks the dependency rules between the workspace's crates (CONTRIBUTING.md), from `cargo metadata`."""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PREFIX = "quorumail-"

# The layers, as folders. A crate depends only on crates in its own layer or in an earlier one. Dependencies of tests
# are free.
MAILNODE = [f"mailnode/{name}" for name in ["base", "formats", "storage", "protocols", "mail", "api", "server"]]
OPERATOR = ["crds", *(f"operator/{name}" for name in ["base", "data", "support", "control", "cli"])]
LAYERS = [{path.parent.name for path in (ROOT / folder).rglob("Cargo.toml")} for folder in MAILNODE + OPERATOR]
OPERATOR_CRATES = {"operator"}.union(*LAYERS[len(MAILNODE):])
TOOLS = {"bench", "fuzz", "sim"}
LAYER = {crate: number for number, crates in enumerate([*LAYERS, {"operator"}, TOOLS]) for crate in crates}
# The operator's other crates use `types`, so that a change to `model` does not rebuild them.
MODEL_USERS = {"restore", "transfer", "migration", "backup-controller", "controller", "cli", "operator"}

PROTOCOL_SERVERS = {"smtp", "imap", "pop3", "managesieve"}
# Direct or indirect dependencies that a crate must not have.
FORBIDDEN = {
    **{crate: {"consensus", "delivery", "server"} | PROTOCOL_SERVERS for crate in OPERATOR_CRATES},
    **{crate: {"model", "consensus"} for crate in PROTOCOL_SERVERS | {"journal"}},
    "consensus": {"model"},
    "store": {"consensus"},
    "delivery": {"store"},
}
# More of those, which keep crates apart that lie in one layer or in neighbouring ones.
CLIENTS = {"client", "probe", "report"}
FORBIDDEN_NEIGHBOURS = {
    **dict.fromkeys(CLIENTS, CLIENTS | {"core", "platform"}),
    **dict.fromkeys(TOOLS, TOOLS),
    "restore": {"onboarding"},
    "transfer": {"onboarding"},
    "onboarding": {"desk"},
    "desk": {"onboarding"},
    "reconcile": {"runtime"},
    "runtime": {"dev"},
    "dev": {"runtime", "mail-controller"},
    "mail-controller": {"dev"},
    "backup-controller": {"mail-controller"},
    "cli": {"controller"},
}
# These need kube for its resource types, and Cargo unifies features, so their source is checked for a client.
WITHOUT_KUBERNETES_CLIENT = ["operator/base/core", "operator/control/reconcile"]
KUBERNETES_CLIENT = re.compile(r"\bkube::(?:\{[^;]*?\b)?(?:Api|Client|client|runtime)\b")

Graph = dict[str, set[str]]


def reachable(graph: Graph, crate: str) -> set[str]:
    """The direct and indirect dependencies of a crate."""
    return graph[crate].union(*(reachable(graph, dependency) for dependency in graph[crate]))


def violations(graph: Graph) -> Iterator[str]:
    """One message for each broken rule."""
    for crate, direct in sorted(graph.items()):
        if crate not in LAYER:
            yield f"{crate} has no layer; put it in a folder of mailnode/ or operator/"
            continue
        everything = reachable(graph, crate)
        for dependency in sorted(direct):
            if LAYER.get(dependency, -1) > LAYER[crate]:
                yield f"{crate} depends on {dependency}, which is in a later layer"
            if dependency in PROTOCOL_SERVERS and crate not in ("server", "fuzz"):
                yield f"{crate} depends on {dependency}; only server may depend on a protocol server"
        forbidden = FORBIDDEN.get(crate, set()) | FORBIDDEN_NEIGHBOURS.get(crate, set())
        for dependency in sorted(everything & forbidden):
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
    for crate in WITHOUT_KUBERNETES_CLIENT:
        for path in sorted((ROOT / crate / "src").rglob("*.rs")):
            if KUBERNETES_CLIENT.search(path.read_text()):
                problems.append(f"{path.relative_to(ROOT)} uses a Kubernetes client; {crate} must not")
    print("\n".join(problems) or "layout: ok")
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
