#!/usr/bin/env bash
# Runs ruff on Python files and shellcheck on shell scripts, except those listed in exempt.txt.
set -euo pipefail
cd "$(dirname "$0")/../.."

files() {
  find . \( -name .git -o -path ./target -o -path ./out \) -prune -o -type f -name "$1" -printf '%P\n' |
    { grep -vxFf tests/lint/exempt.txt || true; }
}

files '*.py' | xargs -r -d '\n' "${RUFF:-ruff}" check --no-cache
files '*.sh' | xargs -r -d '\n' shellcheck
echo "scripts: ok"
