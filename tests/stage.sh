#!/usr/bin/env bash
# Runs and times the stages of a test suite.
#   tests/stage.sh NAME COMMAND...     runs a stage; records its time in out/stages and its output in out/logs/NAME.log
#   tests/stage.sh --key OPTION...     prints hashes of the working tree and the options; nothing outside Git
#   tests/stage.sh --summary SECONDS   prints all recorded stages, the suite's total time and its ten slowest tests
# A stage that passes is recorded under STAGE_KEY, if that is set. With RESUME=1, a recorded stage is skipped.
set -euo pipefail
root=$(dirname "$0")/..
out=$root/out
mkdir -p "$out"/{logs,passed}

row() { printf '%-22s %3d:%02d  %s\n' "$1" $(($2 / 60)) $(($2 % 60)) "$3"; }

name=$1
shift
case $name in
--key)
  cd "$root"
  git rev-parse --verify --quiet HEAD >/dev/null 2>&1 || exit 0
  scratch=$(mktemp -d)
  trap 'rm -r "$scratch"' EXIT
  export GIT_INDEX_FILE=$scratch/index
  git add --all
  tree=$(git write-tree)
  echo "$tree-$(printf '%s\n' "$@" | git hash-object --stdin)"
  exit
  ;;
--summary)
  printf '\n%-22s %6s\n' stage min:s
  [ ! -e "$out/stages" ] || cat "$out/stages"
  row total "$1" '(lanes overlap)'
  exec python3 "$root/tests/slowest.py" "$out/reports"
  ;;
esac

# Files that the stage does not use, so that fixing one test does not repeat every stage.
case $name in
lint) unused='' ;;
sim*) unused='[^/]*\.md|(docs|charts|manifests|tests/e2e)/.*|(operator|crds)/.*\.rs' ;;
unit* | check-programs) unused='CONTRIBUTING.md|CHANGELOG.md|tests/e2e/[^/]*\.py' ;;
chaos* | disaster*) unused='CONTRIBUTING.md|CHANGELOG.md|tests/e2e/test_[^/]*\.py' ;;
model*) unused='CONTRIBUTING.md|CHANGELOG.md|tests/e2e/test_(?!remote|domain_auth)[^/]*\.py' ;;
e2e-dev* | e2e-upgrade) unused='CONTRIBUTING.md|tests/e2e/test_kubernetes[^/]*\.py' ;;
*) unused='CONTRIBUTING.md' ;;
esac
[[ $name == lint || $name == disaster* ]] || unused+='|tests/disaster/.*'
[[ $name == lint || $name == model* || $name == disaster* ]] || unused+='|tests/model/.*'
[[ $name == lint || $name == sim* ]] || unused+='|tests/sim/.*\.rs'
[[ $name == lint || $name == model* || $name == chaos* ]] || unused+='|tests/chaos/.*'
[[ $name == lint ]] || unused+='|tests/bench/[^/]*\.py'
key=${STAGE_KEY:-}
if [ -n "$key" ]; then
  # Also read by tests/e2e/resume.py.
  STAGE_INPUTS=$(realpath "$out/passed/$name.inputs")
  export STAGE_INPUTS
  { git -C "$root" ls-tree -r "${key%-*}" | grep -vP "\t($unused)$" && echo "${key#*-}"; } >"$STAGE_INPUTS"
  key=$(sha256sum <"$STAGE_INPUTS")
fi

record=$out/passed/$name
if [ "${RESUME:-}" = 1 ] && [ -n "$key" ] && grep -qsxF "$key" "$record"; then
  row "$name" 0 'skipped: passed on these files' | tee -a "$out/stages"
  exit
fi
rm -f "$record"
status=0
"$@" 2>&1 | tee "$out/logs/$name.log" || status=$?
[ $status != 0 ] || echo "$key" >"$record"
row "$name" "$SECONDS" "$([ $status = 0 ] && echo ok || echo FAILED)" | tee -a "$out/stages"
exit $status
