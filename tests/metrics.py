"""Every metric that the programs have stands in docs/reference/metrics.md, and nothing else does."""

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# A name, and after it the words that explain it.
NAMED = re.compile(r'"([a-z]\w*)",\s*"[A-Z1]')


def named(*paths):
    for path in paths:
        text = path.read_text()
        # Registered metrics are named after their subsystem, one for each file.
        protocol = re.search(r'Registrar::new\(registry, "(\w+)"', text)
        yield from (f"{protocol[1]}_{name}" if protocol else name for name in NAMED.findall(text))


def main():
    known = set(re.findall(r"^\| `(\w+)`", (ROOT / "docs/reference/metrics.md").read_text(), re.M))
    sampled = named(*ROOT.glob("mailnode/**/src/**/metrics.rs"), *ROOT.glob("mailnode/**/src/**/metrics/*.rs"))
    there = {name if name.startswith("process_") else f"quorumail_{name}" for name in sampled}
    whole = named(*ROOT.glob("operator/**/src/**/*.rs"), *ROOT.glob("mailnode/**/src/**/*.rs"))
    there |= {name for name in whole if name.startswith("quorumail_")}
    for name in sorted(there - known):
        print(f"{name} is missing in docs/reference/metrics.md", file=sys.stderr)
    for name in sorted(known - there):
        print(f"docs/reference/metrics.md: no program has {name}", file=sys.stderr)
    sys.exit(0 if there == known else 1)


if __name__ == "__main__":
    main()
