#!/usr/bin/env bash
# Prepares this checkout to build in CARGO_TARGET_DIR if another checkout built there last. Cargo compares modification
# times, so without this it would rebuild everything in a new checkout, and miss changes in an old one.
set -euo pipefail
cd "$(dirname "$0")/.."
cmp -s out/checkout-id "$CARGO_TARGET_DIR/checkout-id" && exit
mkdir -p out "$CARGO_TARGET_DIR"
# Without Python or Git's list of files, everything is rebuilt.
tests/ages.py give || find . -path ./target -prune -o -type f -exec touch {} +
echo "$PWD $(date +%s) $RANDOM" | tee out/checkout-id >"$CARGO_TARGET_DIR/checkout-id"
