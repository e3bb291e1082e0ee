"""The IMAP commands and JMAP queries that span a folder: Quorumail beside Dovecot, in one run on this machine.

Each command runs once with cold caches and then five more times. Speeds are multiples of Dovecot's, and the goals apply
to the repeated runs. With several sizes, the last table shows how the time grows."""

import argparse
import json
import re
import statistics
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from bench import BIN, PASSWORD, Dev, Dovecot, load, people
from comparison import show

import jmap
from mail import login, wait_for

USER = "user0@example.org"
# A multiple of Dovecot's speed.
GOAL = 1.5
# A multiple of Dovecot's time, because SELECT is little more than a round trip to another replica.
SELECT_GOAL = 1.5
# Arguments of Email/query, by the IMAP command that does the same.
JMAP_QUERIES = {
    "FETCH FLAGS": {"filter": {"notKeyword": "$seen"}},
    "SEARCH SUBJECT": {"filter": {"subject": "topic75"}},
    "SORT DATE": {"sort": [{"property": "sentAt"}]},
    "SORT SUBJECT": {"sort": [{"property": "subject"}]},
    "THREAD REFERENCES": {"sort": [{"property": "receivedAt"}], "collapseThreads": True},
}

Figures = dict[str, dict[str, float]]


def commands(target: str, messages: int) -> Figures:
    figures = load("commands", "--target", target, "--user", USER, "--password", PASSWORD, "--messages", messages)
    return {figure["name"]: figure for figure in figures}


def jmap_queries(dev: Dev) -> Figures:
    with login(dev.node(0)["imaps"], USER, PASSWORD, timeout=900) as session:
        session.delete("copies")
    client, figures = jmap.connect(dev, USER, PASSWORD), {}
    wait_for(lambda: client.call("Email/query", limit=1), within=600, what="the email index")
    connection = client.connection()
    connection.connect()
    headers = {"Authorization": client.authorization, "Content-Type": "application/json"}
    for name, arguments in JMAP_QUERIES.items():
        call = ["Email/query", {"accountId": client.account, "limit": 50, "calculateTotal": True, **arguments}, "0"]
        request, times = json.dumps({"using": jmap.ALL, "methodCalls": [call]}), []
        for _ in range(6):
            start = time.monotonic()
            connection.request("POST", client.session["apiUrl"], request, headers)
            [[_, result, _]] = json.load(connection.getresponse())["methodResponses"]
            times.append((time.monotonic() - start) * 1000)
            if not result.get("ids"):
                sys.exit(f"the JMAP query for {name} found nothing: {result}")
        figures[f"JMAP: {name}"] = {"first_ms": times[0], "again_ms": statistics.median(times[1:])}
    return figures


def has_reached_level(address: str) -> bool:
    with urllib.request.urlopen(f"http://{address}/metrics", timeout=10) as response:
        return re.search(rb"\nquorumail_format_level [4-9]", response.read()) is not None


def quorumail(directory: Path, nodes: int, messages: int) -> Figures:
    with Dev(directory, {"people.yaml": people(["user0"], password=PASSWORD)}, nodes=nodes) as dev:
        deadline = time.monotonic() + 60
        while not all(map(has_reached_level, dev.all("http"))):
            if time.monotonic() > deadline:
                sys.exit("the cluster did not reach format level 4")
            time.sleep(0.2)
        return commands(dev.node(0)["imap"], messages) | jmap_queries(dev)


def dovecot(directory: Path, messages: int) -> Figures:
    with Dovecot(directory / "dovecot", ["user0"], PASSWORD, lmtp=True) as server:
        return commands(f"127.0.0.1:{server.imap}", messages)


def compare(title: str, ours: Figures, theirs: Figures) -> None:
    print(f"\n{title:30}{'first run, ms':>29}{'repeated, ms':>29}")
    print(f"{'':30}" + f"{'Quorumail':>11}{'Dovecot':>10}{'speed':>8}" * 2 + "   goal")
    for name, our in ours.items():
        their = theirs[name.removeprefix("JMAP: ")]
        line = f"{name:30}"
        for key in ("first_ms", "again_ms"):
            line += f"{our[key]:>11,.1f}{their[key]:>10,.1f}{their[key] / our[key]:>8.2f}"
        line += f"   {GOAL:g}: {'met' if their['again_ms'] / our['again_ms'] >= GOAL else 'missed'}"
        if our.get("results", their["results"]) != their["results"]:
            line += f"; NOT COMPARABLE: {our['results']} results, Dovecot has {their['results']}"
        print(line)
    show("SELECT, times Dovecot's time", ours["SELECT"]["again_ms"] / theirs["SELECT"]["again_ms"], SELECT_GOAL)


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
