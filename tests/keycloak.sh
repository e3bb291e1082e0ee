#!/usr/bin/env bash
# Fetches Keycloak for the test of single sign-on, unless it is cached. Prints the path of its archive.
set -euo pipefail
version=26.7.3
sha256=77657f30b7e90d70f727712ce1c967f430fd6a5e9f458d32d8c6df0635345f47
tools=$HOME/.cache/quorumail/tools
archive=$tools/keycloak-quarkus-dist-$version.tar.gz

command -v mvn >/dev/null || "$(dirname "$0")/packages.sh" maven >&2
if [ ! -s "$archive" ]; then
  mvn --batch-mode --quiet dependency:copy -DoutputDirectory="$tools" \
    -Dartifact="org.keycloak:keycloak-quarkus-dist:$version:tar.gz" >&2
fi
sha256sum --check --quiet <<<"$sha256  $archive" >&2
echo "$archive"
