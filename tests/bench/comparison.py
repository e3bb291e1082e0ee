"""Shared parts of the benchmarks that compare Quorumail with Postfix and its milters."""

import argparse
import contextlib
import json
import statistics
import subprocess
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from bench import Postfix, free_port

from filters import Daemon

CONNECTIONS = 20
MESSAGE_SIZE = 8192


def parser(description: str) -> argparse.ArgumentParser:
    """The options that `compare` reads."""
    options = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    options.add_argument("--nodes", type=int, nargs="+", choices=[1, 3, 5], default=[1, 3], help="cluster sizes")
    options.add_argument("--rounds", type=int, default=3, help="runs of each system; the median is reported")
    return options


def show(title: str, value: float, goal: float | None = None) -> float:
    """Prints a figure, and whether it stays within its goal."""
    verdict = "" if goal is None else f"   goal {goal:g} or less: {'met' if value <= goal else 'MISSED'}"
    print(f"{title:62}{value:10,.2f}{verdict}", flush=True)
    return value


def allocated(directory: Path, pattern: str) -> int:
    """The bytes of all blocks that the files below the matching directories occupy."""
    total = 0
    for path in directory.glob(f"{pattern}/**/*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total


def cluster(nodes: int, **spec: object) -> str:
    """A MailCluster resource."""
    return json.dumps({"apiVersion": "quorumail.io/v1alpha1", "kind": "MailCluster", "metadata": {"name": "dev"},
                       "spec": {"nodes": nodes, **spec}})


def self_signed(directory: Path) -> tuple[Path, Path]:
    """Creates a certificate and its key, of the kind that `quorumail dev` uses."""
    certificate, key = directory / "tls.crt", directory / "tls.key"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost".split()
    subprocess.run([*request, "-out", certificate, "-keyout", key], check=True, capture_output=True)
    return certificate, key


class UnixMilter(Daemon):
    """A milter on a Unix socket. Over TCP, libmilter's small writes wait for delayed acknowledgements."""

    @property
    def endpoint(self) -> str:
        return f"unix:{self.directory}/socket"

    def answers(self) -> bool:
        # Postfix runs as another user. Until the socket exists, this raises an error and is repeated.
        (self.directory / "socket").chmod(0o666)
        return True


def postfix_with(directory: Path, milters: list[str], **settings: object) -> Postfix:
    """A Postfix that passes all mail through `milters`, does not throttle its clients and makes no DNS query."""
    postfix = Postfix(directory, free_port(), ("127.0.0.1", 1))
    settings = {
        "smtpd_milters": ", ".join(milters),
        "milter_default_action": "tempfail",
        "in_flow_delay": 0,
        "smtpd_client_connection_count_limit": 0,
        "smtpd_peername_lookup": "no",
        "smtp_dns_support_level": "disabled",
        "alias_maps": "",
        "transport_maps": "",
        "default_transport": "error",
    } | settings
    lines = [f"{name} = {value}" for name, value in settings.items()]
    subprocess.run(["postconf", "-c", postfix.etc, "-e", *lines], check=True)
    return postfix


def compare(
    arguments: argparse.Namespace,
    quorumail: Callable[[int, Path], float],
    postfix: Callable[[Path], float],
    goal: float,
) -> None:
    """Measures the systems in alternation, each time in a new directory, and prints their messages per second."""
    ours = {f"Quorumail, {nodes} node(s)": partial(quorumail, nodes) for nodes in arguments.nodes}
    systems = ours | {"Postfix": postfix}
    rates: dict[str, list[float]] = {name: [] for name in systems}
    for _ in range(arguments.rounds):
        for name, measure in systems.items():
            print(f"measuring {name} ...", flush=True)
            with tempfile.TemporaryDirectory(prefix="bench-") as directory:
                rates[name].append(measure(Path(directory)))
    print()
    for name, runs in rates.items():
        line = f"{name:22}{statistics.median(runs):8,.0f} messages/s ({min(runs):,.0f} to {max(runs):,.0f})"
        if name in ours:
            ratio = statistics.median(runs) / statistics.median(rates["Postfix"])
            line += f", {ratio:.2f} times Postfix; goal {goal:g}: {'met' if ratio >= goal else 'missed'}"
        print(line)
