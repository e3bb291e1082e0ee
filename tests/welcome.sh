#!/usr/bin/env bash
# Runs `make dev` until it has delivered its welcome message, and stops it as Ctrl-C does. It needs no more than
# `make dev` does.
set -euo pipefail
cd "$(dirname "$0")/.."
timeout=5400
mkdir -p out/logs
log=out/logs/dev.log
: >"$log"

# Job control gives make a process group of its own, and lets it receive SIGINT.
set -m
make dev >>"$log" 2>&1 </dev/null &
make=$!
trap 'kill -INT -- -$make 2>/dev/null || true; wait $make || true; cat "$log"' EXIT

until grep -q 'A welcome message is in the inbox' "$log"; do
  if ! kill -0 $make 2>/dev/null || grep -q 'failed to send the welcome' "$log" || [ $SECONDS -gt $timeout ]; then
    echo "make dev did not deliver its welcome message" >>"$log"
    exit 1
  fi
  sleep 1
done
