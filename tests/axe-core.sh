#!/usr/bin/env bash
# Fetches axe-core, the accessibility checker of the browser tests, unless it is cached. Prints the path of its script.
set -euo pipefail
version=4.14.2
sha256=e371a5d1ea99627ab4c1a55c4bcea983e309887f5e86d91472c28a56c84f4d5c
tools=$HOME/.cache/quorumail/tools
script=$tools/axe-core-$version.min.js

if [ ! -s "$script" ]; then
  PATH=$("$(dirname "$0")/node.sh"):$PATH
  mkdir -p "$tools"
  work=$(mktemp -d -p "$tools")
  trap 'rm -rf "$work"' EXIT
  cd "$work"
  npm pack --loglevel=error --ignore-scripts "axe-core@$version" >/dev/null
  sha256sum --check --quiet <<<"$sha256  axe-core-$version.tgz" >&2
  tar -xzf "axe-core-$version.tgz" package/axe.min.js
  mv package/axe.min.js "$script"
fi
echo "$script"
