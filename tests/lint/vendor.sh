#!/usr/bin/env bash
# Checks that mailnode/api/webmail/vendor/ holds the library versions that package.json pins. --write updates it.
set -euo pipefail
cd "$(dirname "$0")/../.."
modules=$(tests/node-tools.sh)/node_modules
expected=$(mktemp -d)
trap 'rm -rf "$expected"' EXIT

# vendor NAME FILE TYPES: a module, and a declaration file that points to the package's types. Browsers cannot resolve
# the bare name "preact", and the source maps are not shipped.
vendor() {
  sed -e 's|from"preact"|from"./preact.js"|' -e '/^\/\/# sourceMappingURL=/d' "$modules/$2" >"$expected/$1.js"
  echo "$3" >"$expected/$1.d.ts"
}
vendor preact preact/dist/preact.mjs 'export * from "preact";'
vendor hooks preact/hooks/dist/hooks.mjs 'export * from "preact/hooks";'
vendor squire squire-rte/dist/squire.mjs 'export { default } from "squire-rte";'
vendor purify dompurify/dist/purify.es.mjs 'export { default } from "dompurify";'
vendor ical ical.js/dist/ical.min.js 'export { default } from "ical.js";'
vendor pdf pdfjs-dist/legacy/build/pdf.min.mjs 'export * from "pdfjs-dist";'
vendor pdf-worker pdfjs-dist/legacy/build/pdf.worker.min.mjs 'export {};'
# The decoders for scanned pages.
cp "$modules"/pdfjs-dist/wasm/{jbig2,openjpeg}.wasm "$expected"
cat "$modules"/pdfjs-dist/wasm/LICENSE_{,PDFJS_}{JBIG2,OPENJPEG} >"$expected/pdfjs-decoders.LICENSE.txt"
for package in preact squire-rte dompurify ical.js pdfjs-dist; do
  cp "$modules/$package/LICENSE" "$expected/$package.LICENSE.txt"
done

if [ "${1:-}" = --write ]; then
  rm -f mailnode/api/webmail/vendor/*
  cp "$expected"/* mailnode/api/webmail/vendor/
elif ! diff -rq "$expected" mailnode/api/webmail/vendor; then
  echo "the vendored libraries differ from package.json; run tests/lint/vendor.sh --write" >&2
  exit 1
fi
echo "vendor: ok"
