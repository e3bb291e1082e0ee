#!/usr/bin/env bash
# Type-checks the webmail, runs its unit tests, and runs ESLint on it, the passkey script and the scripts under tests/.
set -euo pipefail
cd "$(dirname "$0")/../.."
tools=$(tests/node-tools.sh)
PATH=$tools/node_modules/.bin:$(tests/node.sh):$PATH

# The tools find packages in a parent directory's node_modules, so they work on a copy beside it.
copy=$(mktemp -d -p "$tools")
trap 'rm -rf "$copy"' EXIT
find mailnode/api/webmail mailnode/base/pages tests -name node_modules -prune -o -type f \
  \( -name '*.js' -o -name '*.mjs' -o -name '*.ts' -o -path 'mailnode/api/webmail/*.json' \) -print0 |
  xargs -0 cp --parents -t "$copy"
cd "$copy"

status=0
tsc --project mailnode/api/webmail || status=1
eslint --config mailnode/api/webmail/eslint.config.js --max-warnings 0 . || status=1
find mailnode/api/webmail -name '*.test.js' -print0 | xargs -0 -r node --test >tests.log || { cat tests.log; status=1; }
[ $status -ne 0 ] || echo "javascript: ok"
exit $status
