"""The office of `quorumail dev --sample`. Run as a script, it writes the README's screenshot and prints a drill:

    make build packages && "$(tests/python-tools.sh)/python" tests/e2e/sample_office.py
"""

import contextlib
import json
import re
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

import mail
from dev import BIN, ROOT, free_offset
from test_domain_auth import Dns
from webmail import Webmail

ALICE, PASSWORD = "alice@example.org", "correct horse battery staple"
FINISHED = "is backed up|failed to"
SCREENSHOT = ROOT / "docs" / "images" / "sample-office.png"


class Office:
    """`by`: a command that takes the command line of `quorumail dev`, and becomes it."""

    def __init__(self, directory: Path, *options: str, by: Sequence[str] = ()) -> None:
        self.data, self.log = directory / "data", directory / "dev.log"
        command = [*by, BIN / "quorumail", "dev", "--sample", "--data", self.data, "--base-port", str(free_offset())]
        with open(self.log, "w") as log:
            self.process = subprocess.Popen([*command, *options], stdout=log, stderr=log)

    def __enter__(self) -> Self:
        try:
            mail.wait_for(lambda: self.process.poll() is not None or re.search(FINISHED, self.log.read_text()), 90)
            assert self.process.poll() is None and "failed" not in self.log.read_text(), self.log.read_text()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.process.terminate()
        self.process.wait(60)

    def node(self, number: int) -> dict[str, Any]:
        """Its newest JSON line."""
        lines = [line for line in self.log.read_text().splitlines() if line.startswith(f'{{"node":{number},')]
        return json.loads(lines[-1])

    def run(self, *arguments: str | Path, status: int = 0) -> subprocess.CompletedProcess[str]:
        done = subprocess.run([BIN / "quorumail", "--dev", self.data, *arguments], capture_output=True, text=True,
                              timeout=120, check=False)
        assert done.returncode == status, done
        return done


def main() -> None:
    with (
        tempfile.TemporaryDirectory() as directory,
        contextlib.closing(Dns({})) as dns,
        Office(Path(directory), "--dns-server", dns.address) as office,
    ):
        print(office.run("drill").stdout, end="")
        with Webmail(f"https://{office.node(0)['https']}") as webmail:
            webmail.color_scheme("light")
            webmail.sign_in(ALICE, PASSWORD)
            webmail.open_conversation("Office move: who sits where?")
            webmail.wait_for_text("Floor plan")
            webmail.driver.save_screenshot(str(SCREENSHOT))


if __name__ == "__main__":
    main()
