"""Makes the modules of the other suites importable."""

import sys
from pathlib import Path

sys.path += [str(Path(__file__).resolve().parents[1] / suite) for suite in ("e2e", "chaos", "model")]
