#!/usr/bin/env bash
# Runs and times the stages of a test suite.
#   tests/stage.sh NAME COMMAND...     runs a stage; records its time in out/stages and its output in out/logs/NAME.log
#   tests/stage.sh --summary SECONDS   prints all recorded stages, the suite's total time and its ten slowest tests
set -euo pipefail
root=$(dirname "$0")/..
out=$root/out
mkdir -p "$out/logs"

row() { printf '%-22s %3d:%02d  %s\n' "$1" $(($2 / 60)) $(($2 % 60)) "$3"; }

name=$1
shift
if [ "$name" = --summary ]; then
  printf '\n%-22s %6s\n' stage min:s
  [ ! -e "$out/stages" ] || cat "$out/stages"
  row total "$1" '(lanes overlap)'
  exec python3 "$root/tests/slowest.py" "$out/reports"
fi

status=0
"$@" 2>&1 | tee "$out/logs/$name.log" || status=$?
row "$name" "$SECONDS" "$([ $status = 0 ] && echo ok || echo FAILED)" | tee -a "$out/stages"
exit $status
