"""The IMAP commands that span a folder: Quorumail beside Dovecot, in one run on this machine.

Each command runs once with cold caches and then five more times. Speeds are multiples of Dovecot's, and the goals apply
to the repeated runs. With several sizes, the last table shows how the time grows."""

import argparse
import json
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from bench import BIN, PASSWORD, Dev, Dovecot, load, people

USER = "user0@example.org"
# Multiples of Dovecot's speed; 1 for the other commands. Dovecot has no full-text index here.
GOALS = {"SEARCH TEXT": 30, "FETCH ENVELOPE": 1.5, "COPY all": 1.5, "APPEND": 1.5}

Figures = dict[str, dict[str, float]]


def commands(target: str, messages: int) -> Figures:
    figures = load("commands", "--target", target, "--user", USER, "--password", PASSWORD, "--messages", messages)
    return {figure["name"]: figure for figure in figures}


def has_reached_level(address: str) -> bool:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as response:
        return b"\nquorumail_format_level 4" in response.read()


def quorumail(directory: Path, nodes: int, messages: int) -> Figures:
    with Dev(directory, {"people.yaml": people(["user0"], password=PASSWORD)}, nodes=nodes) as dev:
        deadline = time.monotonic() + 60
        while not all(map(has_reached_level, dev.all("http"))):
            if time.monotonic() > deadline:
                sys.exit("the cluster did not reach format level 4")
            time.sleep(0.2)
        return commands(dev.node(0)["imap"], messages)


def dovecot(directory: Path, messages: int) -> Figures:
    with Dovecot(directory / "dovecot", ["user0"], PASSWORD, lmtp=True) as server:
        return commands(f"127.0.0.1:{server.imap}", messages)


def compare(title: str, ours: Figures, theirs: Figures) -> None:
    print(f"\n{title:30}{'first run, ms':>29}{'repeated, ms':>29}")
    print(f"{'':30}" + f"{'Quorumail':>11}{'Dovecot':>10}{'speed':>8}" * 2 + "   goal")
    for name, our in ours.items():
        their, goal = theirs[name], GOALS.get(name, 1)
        line = f"{name:30}"
        for key in ("first_ms", "again_ms"):
            line += f"{our[key]:>11,.1f}{their[key]:>10,.1f}{their[key] / our[key]:>8.2f}"
        line += f"   {goal:g}: {'met' if their['again_ms'] / our['again_ms'] >= goal else 'missed'}"
        if our["results"] != their["results"]:
            line += f"; NOT COMPARABLE: {our['results']} results, Dovecot has {their['results']}"
        print(line)


def main() -> None:
    options = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--messages", type=int, nargs="+", default=[10_000], help="folder sizes")
    options.add_argument("--nodes", type=int, choices=[1, 3, 5], default=3, help="cluster size")
    options.add_argument("--alone", action="store_true", help="leave Dovecot out")
    arguments = options.parse_args()
    if not (BIN / "quorumail-bench").exists():
        sys.exit(f"{BIN}/quorumail-bench is not built (make build)")
    ours: dict[int, Figures] = {}
    theirs: dict[int, Figures] = {}
    for messages in arguments.messages:
        print(f"measuring {messages:,} messages of 8 KiB ...", flush=True)
        with tempfile.TemporaryDirectory(prefix="bench-") as directory:
            ours[messages] = quorumail(Path(directory), arguments.nodes, messages)
        if not arguments.alone:
            with tempfile.TemporaryDirectory(prefix="bench-") as directory:
                theirs[messages] = dovecot(Path(directory), messages)
            compare(f"{messages:,} messages, {arguments.nodes} node(s)", ours[messages], theirs[messages])
    if arguments.alone or len(ours) > 1:
        print(f"\n{'Quorumail, repeated, ms':30}" + "".join(f"{messages:>12,}" for messages in ours) + f"{'growth':>8}")
        for name in ours[min(ours)]:
            times = {messages: figures[name]["again_ms"] for messages, figures in ours.items()}
            growth = times[max(times)] / times[min(times)]
            print(f"{name:30}" + "".join(f"{time:>12,.1f}" for time in times.values()) + f"{growth:>8.1f}")
    print("\n" + json.dumps({"Quorumail": ours, "Dovecot": theirs}))


if __name__ == "__main__":
    main()
