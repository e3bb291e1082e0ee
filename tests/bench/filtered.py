"""Messages accepted per second with rspamd and clamd, beside Postfix with rspamd's milter and clamav-milter.

    QUORUMAIL_BIN=target/release python3 tests/bench/filtered.py [--seconds 10] [--rounds 3] [--nodes 1 3]

A run fails unless the logs of both filters show a scan for each accepted message. Postfix and Dovecot need root.

- Quorumail calls the filters directly. Postfix uses rspamd's milter and clamav-milter, and delivers to Dovecot.
- The filters have the same configuration for both: one scanning rspamd worker with two test rules, and clamd with two
  test signatures and no cache. Production rule sets cost more per message and narrow any difference.
"""

import re
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "e2e"))

from bench import NAMES, PASSWORD, load  # noqa: E402
from comparison import CONNECTIONS, MESSAGE_SIZE, UnixMilter, cluster, compare, parser, postfix_with  # noqa: E402

from dev import Dev, people  # noqa: E402
from dovecot import Dovecot  # noqa: E402
from filters import HOST, Clamd, Rspamd  # noqa: E402

GOAL = 1
SENDER = "bench@elsewhere.example"  # of the load generator
RECIPIENTS = [f"{name}@example.org" for name in NAMES]


class StatelessRspamd(Rspamd):
    """Has no Bayes classifier: workers race to create its files, and one that loses scans without it."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        config = (directory / "rspamd.conf").read_text()
        self.write("rspamd.conf", re.sub(r'classifier "bayes".*?(?=worker )', "", config, flags=re.DOTALL))

    def answers(self) -> bool:
        return b"200" in self.ask(b"GET /ping HTTP/1.0\r\n\r\n")


class CountingClamd(Clamd):
    """Logs each scan. It has no cache, because the load generator repeats its messages."""

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        self.scans = directory / "scans"
        with (directory / "clamd.conf").open("a") as config:
            config.write(f"DisableCache yes\nLogClean yes\nLogFile {self.scans}\nLogFileMaxSize 0\n")

    def clean_scans(self) -> int:
        return self.scans.read_text().count(": OK\n")


class ClamavMilter(UnixMilter):
    """Passes each message to `clamd`, and defers it if that fails."""

    def __init__(self, directory: Path, clamd: Clamd) -> None:
        super().__init__(directory)
        config = self.write("clamav-milter.conf", f"""Foreground yes
            MilterSocket {self.endpoint}
            ClamdSocket tcp:{clamd.address}
            TemporaryDirectory {directory}
            OnInfected Reject
            OnFail Defer
        """.replace("    ", ""))
        self.command = ["/usr/sbin/clamav-milter", "--config-file", config]


@contextmanager
def filters(directory: Path) -> Iterator[tuple[Rspamd, CountingClamd]]:
    with StatelessRspamd(directory / "rspamd") as rspamd, CountingClamd(directory / "clamd") as clamd:
        yield rspamd, clamd


def measure(targets: list[str], imap: str, rspamd: Rspamd, clamd: CountingClamd, seconds: float) -> float:
    """Accepted messages per second. The load generator fails unless all of them reach an INBOX."""

    def send(duration: float) -> dict:
        return load("smtp", "--targets", ",".join(targets), "--recipients", ",".join(RECIPIENTS), "--imap", imap,
                    "--password", PASSWORD, "--connections", CONNECTIONS, "--size", MESSAGE_SIZE, "--seconds", duration)

    def scans() -> dict[str, int]:
        # Quorumail's probes do not count: they have another sender, and clamd finds EICAR in them.
        return {"rspamd": sum(scan["from"] == SENDER for scan in rspamd.envelopes()), "clamd": clamd.clean_scans()}

    send(seconds / 10)  # warm-up
    before = scans()
    figures = send(seconds)
    scanned = {name: count - before[name] for name, count in scans().items()}
    counts = f"{figures['accepted']:,} accepted; rspamd scanned {scanned['rspamd']:,}, clamd {scanned['clamd']:,}"
    if not 0 < figures["accepted"] <= min(scanned.values()):
        raise RuntimeError(f"the filters did not scan every message: {counts}")
    print(f"  {counts}")
    return figures["accepted_per_second"]


def quorumail(nodes: int, directory: Path, seconds: float) -> float:
    with filters(directory) as (rspamd, clamd):
        spec = {"rspamd": rspamd.spec(onFailure="Defer"), "clamav": clamd.spec(onFailure="Defer")}
        resources = {"people.yaml": people(NAMES, password=PASSWORD), "cluster.yaml": cluster(nodes, filters=spec)}
        with Dev(directory / "dev", resources, nodes=nodes) as dev:
            return measure(dev.all("smtp"), dev.node(0)["imap"], rspamd, clamd, seconds)


def postfix(directory: Path, seconds: float) -> float:
    with (
        filters(directory) as (rspamd, clamd),
        ClamavMilter(directory / "clamav-milter", clamd) as clamav_milter,
        Dovecot(directory / "dovecot", NAMES, PASSWORD, lmtp=True) as dovecot,
        postfix_with(
            directory / "postfix",
            [f"inet:{rspamd.milter}", clamav_milter.endpoint],
            virtual_mailbox_domains="example.org",
            virtual_mailbox_maps="static:all",
            virtual_transport=f"lmtp:inet:{HOST}:{dovecot.lmtp}",
        ) as server,
    ):
        return measure([f"{HOST}:{server.port}"], f"{HOST}:{dovecot.imap}", rspamd, clamd, seconds)


def main() -> None:
    options = parser(__doc__)
    options.add_argument("--seconds", type=float, default=10, help="duration of the load in each run")
    arguments = options.parse_args()
    compare(arguments, partial(quorumail, seconds=arguments.seconds), partial(postfix, seconds=arguments.seconds), GOAL)


if __name__ == "__main__":
    main()
