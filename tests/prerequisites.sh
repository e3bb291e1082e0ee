#!/bin/sh
# Names each prerequisite that this machine lacks, with the command that installs it. It installs nothing.
#   tests/prerequisites.sh [rust] [cc] [writable] [python] [loopback] [clippy] [go] [root]
set -eu
root=${0%/*}/..
status=0

missing() {
  printf '%s\n    %s\n' "$1" "$2" >&2
  status=1
}

# install_command DEBIAN FEDORA ARCH: the command for this system, given the names of the packages on each.
install_command() {
  sudo='sudo '
  [ "$(id -u)" != 0 ] || sudo=
  if [ "$(uname -s)" = Darwin ]; then echo 'xcode-select --install'
  elif command -v dnf >/dev/null; then echo "${sudo}dnf install $2"
  elif command -v pacman >/dev/null; then echo "${sudo}pacman -S $3"
  else echo "${sudo}apt-get update && ${sudo}apt-get install $1"
  fi
}

# is_at_least FOUND NEEDED: compares the first two numbers of versions.
is_at_least() {
  echo "$1 $2" | awk '{ split($1, a, "."); split($2, b, "."); exit a[1] * 1000 + a[2] < b[1] * 1000 + b[2] }'
}

rust() {
  needed=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' "$root/Cargo.toml")
  found=$(rustc --version 2>/dev/null | cut -d' ' -f2)
  if [ -n "$found" ] && command -v cargo >/dev/null && is_at_least "$found" "$needed"; then return; fi
  problem="Rust $needed or newer is needed, but this machine has ${found:-none}."
  # shellcheck disable=SC2016 # The user's shell expands it.
  activate='. "$HOME/.cargo/env"'
  if command -v rustup >/dev/null; then
    missing "$problem Install it with:" 'rustup update stable && rustup default stable'
  elif [ -x "${HOME:-}/.cargo/bin/cargo" ]; then
    missing "Rust is installed, but ~/.cargo/bin is not on the PATH. Add it with:" "$activate"
  else
    fetch="curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh && $activate"
    command -v curl >/dev/null || fetch="$(install_command 'curl ca-certificates' curl curl) && $fetch"
    missing "$problem Install it with:" "$fetch"
  fi
}

# A compiler without the C library's headers is a common half installation.
c_compiler() {
  if ! { program=$(mktemp) && echo probe >"$program"; } 2>/dev/null; then
    # shellcheck disable=SC2016 # The user's shell expands it.
    missing "The temporary directory ${TMPDIR:-/tmp} is full or not writable. Free it, or choose another with:" \
      'mkdir -p "$HOME/tmp" && export TMPDIR="$HOME/tmp"'
  else
    # shellcheck disable=SC2086 # CC may have arguments.
    error=$(printf '#include <stdio.h>\nint main(void) { return 0; }\n' | ${CC:-cc} -x c -o "$program" - 2>&1) ||
      missing "${error:+$error
}A C compiler is needed, but \`${CC:-cc}\` is missing or cannot build a program. Install it with:" \
        "$(install_command 'gcc libc6-dev' gcc gcc)${CC:+ && unset CC}"
  fi
  rm -f "$program"
}

# `sudo make` leaves files that belong to root.
writable() {
  for path in "$root"/out "$root"/out/stages "$root"/out/logs "$root"/out/logs/* "$root"/out/reports "$root"/target \
    "$root"/target/debug "$root"/target/debug/.fingerprint/*; do
    [ ! -e "$path" ] || [ -w "$path" ] || {
      # shellcheck disable=SC2016 # The user's shell expands it.
      missing "${path#"$root"/} belongs to another user. Take this checkout's files back with:" 'sudo chown -R "$USER" .'
      return
    }
  done
}

# Most distributions have an older Python; uv installs one beside it, without root.
python() {
  read -r needed <"$root/.python-version"
  found=$(python3 -c 'import imaplib, platform, ssl, unittest; print(platform.python_version())' 2>/dev/null) || found=
  if [ -n "$found" ] && is_at_least "$found" "$needed"; then return; fi
  fetch="export PATH=\"\$HOME/.local/bin:\$PATH\" && uv python install --default $needed"
  command -v uv >/dev/null || fetch="curl -LsSf https://astral.sh/uv/install.sh | sh && $fetch"
  problem="Python $needed or newer is needed, with its standard library, but this machine has ${found:-none}."
  missing "$problem Install it with:" "$fetch"
}

# Crate tests give each node an address of its own, and macOS has only 127.0.0.1.
loopback() {
  # shellcheck disable=SC2016 # The user's shell expands it.
  [ "$(uname -s)" != Darwin ] || ifconfig lo0 | grep -q 'inet 127.0.0.9 ' ||
    missing 'The tests need more loopback addresses. Add them until the next restart with:' \
      'for n in 2 3 4 5 6 7 8 9; do sudo ifconfig lo0 alias 127.0.0.$n; done'
}

clippy() {
  { cargo clippy --version && cargo fmt --version; } >/dev/null 2>&1 ||
    missing 'Clippy and rustfmt are needed. Install them with:' 'rustup component add clippy rustfmt'
}

golang() {
  needed=$(sed -n 's/^go //p' "$root/tests/cluster/go.mod")
  found=$(go env GOVERSION 2>/dev/null | sed 's/^go//')
  if [ -n "$found" ] && is_at_least "$found" "$needed"; then return; fi
  archive=go1.27.5.linux-$(uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/').tar.gz
  # An archive unpacked over an older version gives a broken installation.
  unpack="rm -rf /usr/local/go && curl -fL https://go.dev/dl/$archive | tar -xz -C /usr/local"
  missing "Go $needed or newer is needed, but this machine has ${found:-none}. Install it as root with:" \
    "$unpack && export PATH=/usr/local/go/bin:\$PATH"
}

debian_root() {
  { [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null; } ||
    missing 'This target needs root on Debian or Ubuntu, to install packages and create namespaces. Without root, run:' \
      'make test'
}

for prerequisite in "$@"; do
  case $prerequisite in
    rust) rust ;;
    cc) c_compiler ;;
    writable) writable ;;
    python) python ;;
    loopback) loopback ;;
    clippy) clippy ;;
    go) golang ;;
    root) debian_root ;;
    *) missing "unknown prerequisite: $prerequisite" "see $0" ;;
  esac
done
exit $status
