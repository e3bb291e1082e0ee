#!/usr/bin/env bash
# Creates the tests' virtual environment from `python3`, unless it is cached. Prints the directory of its programs.
set -euo pipefail
tests=$(cd "$(dirname "$0")" && pwd)
packages=(
  pytest==9.2.0 pytest-xdist==3.9.0 ruff==0.17.9
  aiosmtpd==1.4.6 cryptography==51.0.1 'dkimpy[ed25519]==1.1.8' dnspython==2.9.2 PyYAML==6.0.5 selenium==4.51.0
  # The DAV and SCIM peers.
  caldav==3.7.0 radicale==3.9.5 vdirsyncer==0.21.0
  'scim2-tester[httpx2]==0.6.5' scim2-client==0.14.1 scim2-models==0.12.7
)
target=$HOME/.cache/quorumail/tools/python
pins="$(cat "$tests/../.python-version") ${packages[*]}"

mkdir -p "${target%/*}"
# Parallel test processes call this at the same time.
exec 9>"$target.lock"
flock 9
# bin/python is a link, which dangles once its interpreter is uninstalled.
if [ "$(cat "$target/installed" 2>/dev/null)" != "$pins" ] || [ ! -x "$target/bin/python" ]; then
  # Removed first, so that `python3` is not its own even if it is on the PATH.
  rm -rf "$target"
  "$tests/prerequisites.sh" python
  echo "installing Python packages in $target" >&2
  python3 -m venv "$target" >&2
  "$target/bin/pip" install --quiet "${packages[@]}" >&2
  echo "$pins" >"$target/installed"
fi
echo "$target/bin"
