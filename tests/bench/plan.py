"""The time of `quorumail plan` by the number of Mailboxes."""

import argparse
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path

BIN = Path(os.environ.get("QUORUMAIL_BIN", Path(__file__).resolve().parents[2] / "target" / "release"))
HEAD = "---\napiVersion: quorumail.io/v1alpha1\n"
DOMAIN = f"{HEAD}kind: MailDomain\nmetadata:\n  name: example\nspec:\n  domain: example.org\n"


def mailboxes(numbers: range, name: str = "user", forward: str = "") -> str:
    """As kustomize prints them."""
    return DOMAIN + "".join(
        f"{HEAD}kind: Mailbox\nmetadata:\n  name: {name}{n}\nspec:\n  address: user{n}@example.org\n"
        f"  aliases:\n  - alias{n}@example.org\n  displayName: User {n}\n  quota:\n    storage: 10Gi\n"
        + (f"  forwarding:\n    to:\n    - {forward}{n}@example.org\n" if forward else "")
        for n in numbers
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--counts", type=int, nargs="+", default=[10_000, 100_000])
    for count in parser.parse_args().counts:
        base, shift = mailboxes(range(count)), count // 100
        # Each with its files, whether it has a base, and its numbers of findings and changes.
        cases = {
            "offline": (base, False, 0, 0),
            "1 % replaced": (mailboxes(range(shift, count + shift)), True, 0, 2 * shift),
            "all removed": (DOMAIN, True, 1, count),
            "all resources renamed": (mailboxes(range(count), name="person"), True, 0, count),
            "all with a mistyped target": (mailboxes(range(count), forward="usre"), False, count, 0),
        }
        for case, (text, has_base, *expected) in cases.items():
            with tempfile.TemporaryDirectory(prefix="bench-") as directory:
                Path(directory, "base.yaml").write_text(base)
                Path(directory, "new.yaml").write_text(text)
                command = [BIN.resolve() / "quorumail", "plan", "-f", "new.yaml", "-o", "json"]
                started = time.monotonic()
                with subprocess.Popen(command + ["--base", "base.yaml"] * has_base, cwd=directory,
                                      stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
                    output, (_, _, usage) = process.stdout.read(), os.wait4(process.pid, 0)
                seconds = time.monotonic() - started
            plan = json.loads(output)
            if [len(plan["findings"]), len(plan["changes"])] != expected:
                raise RuntimeError(f"{case}: the plan is wrong: {output[:2000]}")
            print(f"{count:7} Mailboxes, {case:27} {seconds:6.2f} s, {usage.ru_utime + usage.ru_stime:6.2f} s of CPU, "
                  f"{usage.ru_maxrss // 1024:5} MiB", flush=True)


if __name__ == "__main__":
    main()
