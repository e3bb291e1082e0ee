#!/usr/bin/env bash
# Installs the npm packages that mailnode/api/webmail/package-lock.json pins, unless they are cached: the webmail's
# libraries, its linters, and peers for the tests. Prints the directory that holds their node_modules.
# With the argument `azurite`, does the same for tests/e2e/azurite, which only long tests need.
set -euo pipefail
tests=$(cd "$(dirname "$0")" && pwd)
source=$tests/../mailnode/api/webmail
target=$HOME/.cache/quorumail/tools/node
if [ "${1:-}" = azurite ]; then
  source=$tests/e2e/azurite
  target=$HOME/.cache/quorumail/tools/azurite
fi

mkdir -p "$target"
# Parallel test processes call this at the same time.
exec 9>"$target/.lock"
flock 9
PATH=$("$tests/node.sh"):$PATH
if ! cmp -s "$source/package-lock.json" "$target/installed.json"; then
  cp "$source/package.json" "$source/package-lock.json" "$target"
  (cd "$target" && npm ci --loglevel=error --ignore-scripts --no-audit --no-fund >&2)
  cp "$source/package-lock.json" "$target/installed.json"
fi
echo "$target"
