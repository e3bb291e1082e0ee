#!/usr/bin/env bash
# Proves the README's commands on a new, minimal Debian 12 that has only what the README names.
#   tests/bare.sh [dev] [test] [lint]
# `make dev` and `make test` run as an ordinary user, and `make lint` as root, on a copy of this checkout's files.
# Rust, Python and Go are this machine's toolchains, without its caches. Logs go to out/logs/bare-STEP.log.
set -euo pipefail
cd "$(dirname "$0")/.."
[ $# -gt 0 ] || set -- dev test lint
for step in "$@"; do
  [[ $step =~ ^(dev|test|lint)$ ]] || { echo "unknown step $step; choose from: dev test lint" >&2; exit 2; }
done

if [ -z "${BARE_SYSTEM:-}" ]; then
  tests/packages.sh debootstrap git util-linux
  mkdir -p out/logs
  BARE_SYSTEM=$(mktemp -d /var/tmp/quorumail-bare-XXXXXX)
  export BARE_SYSTEM
  trap 'rm -rf --one-file-system "$BARE_SYSTEM"' EXIT
  # All mounts and processes end with these namespaces.
  unshare --mount --pid --fork --kill-child --mount-proc tests/bare.sh "$@"
  exit
fi
system=$BARE_SYSTEM
checkout=/home/newcomer/quorumail
# It includes this machine's own authorities, which a proxy may need.
BUNDLE=/etc/ssl/certs/ca-certificates.crt

# inside USER COMMAND: runs a shell command in the checkout, with the environment and limits of a new login.
inside() {
  local home=/root path=/opt/rust/bin:/opt/python/bin:/usr/local/go/bin:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin
  [ "$1" = root ] || home=/home/$1
  prlimit --nofile=1024: chroot --userspec="$1:$1" "$system" /usr/bin/env -i HOME="$home" USER="$1" PATH="$path" \
    LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive NODE_EXTRA_CA_CERTS="$BUNDLE" PIP_CERT="$BUNDLE" \
    bash -c "cd $checkout && $2"
}

install_packages() { inside root "apt-get install -qq --no-install-recommends $* >/dev/null"; }

lend() {
  mkdir -p "$system$2"
  mount --bind -o ro "$1" "$system$2"
}

# Debian 12's Python is too old. This machine's must be relocatable, as those of uv and conda-forge are.
lend_python() {
  [ -d "$system/opt/python" ] || lend "$(python3 -c 'import sys; print(sys.base_prefix)')" /opt/python
}

# refuses USER TARGET HINT: the target fails within seconds, and names the command that installs what is missing.
refuses() {
  local output
  if output=$(inside "$1" "timeout 10 make $2" 2>&1) || [[ $output != *"$3"* ]]; then
    printf 'make %s should have asked for "%s", but printed:\n%s\n' "$2" "$3" "$output" >&2
    return 1
  fi
}

create() {
  chmod 755 "$system"
  debootstrap --variant=minbase --include=ca-certificates,make bookworm "$system" >out/logs/bare-debootstrap.log
  cp -L /etc/resolv.conf /etc/hosts "$system/etc"
  [ ! -d /usr/local/share/ca-certificates ] || cp -rL /usr/local/share/ca-certificates "$system/usr/local/share"
  mount --rbind /dev "$system/dev"
  # As small as in a container.
  mount -t tmpfs -o size=64m tmpfs "$system/dev/shm"
  mount -t proc proc "$system/proc"
  mount -t sysfs -o ro sysfs "$system/sys"
  chroot "$system" useradd --create-home --user-group newcomer
  mkdir "$system$checkout"
  git ls-files -z --cached --others --exclude-standard | tar -c --null -T - --ignore-failed-read |
    tar -x -C "$system$checkout"
  inside root "chown -R newcomer: . && update-ca-certificates >/dev/null && apt-get update -qq"
  refuses newcomer dev sh.rustup.rs
  lend "$(rustc --print sysroot)" /opt/rust
  refuses newcomer dev 'apt-get install gcc libc6-dev'
  install_packages gcc libc6-dev
  refuses newcomer test 'uv python install'
}

# Python is not installed yet, because `make dev` does not need it.
step_dev() {
  inside newcomer tests/welcome.sh
}

libraries() {
  find "$system$checkout/target/debug/deps" -name 'libquorumail_*.rlib' "$@" -printf '%f\n' | cut -d- -f1 | sort -u
}

step_test() {
  lend_python
  touch "$system/tmp/begun"
  inside newcomer 'make test'
  # Only `operator` differs from the build of `make dev`, which leaves out its controllers.
  local twice
  twice=$(comm -12 <(libraries -newer "$system/tmp/begun") <(libraries ! -newer "$system/tmp/begun"))
  [ "${twice:-libquorumail_operator}" = libquorumail_operator ] || { echo "make test built again: $twice"; return 1; }
}

step_lint() {
  lend_python
  refuses root lint go.dev/dl
  lend "$(go env GOROOT)" /usr/local/go
  inside root 'make lint'
}

create
TIMEFORMAT='%lR, CPU %lU user and %lS system'
for step in "$@"; do
  echo "== make $step on the bare system; see out/logs/bare-$step.log"
  trap 'tail -n 40 "out/logs/bare-$step.log" >&3' EXIT
  exec 3>&1
  time "step_$step" >"out/logs/bare-$step.log" 2>&1
  trap - EXIT
  echo "ok; the checkout takes $(du -sh "$system$checkout" | cut -f1)"
done
