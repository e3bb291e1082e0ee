#!/usr/bin/env bash
# Times the stages of a test suite.
#   tests/stage.sh NAME COMMAND...     runs a stage; records its time in out/stages and its output in out/logs/NAME.log
#   tests/stage.sh --summary SECONDS   prints all recorded stages and the suite's total time
set -euo pipefail
out=$(dirname "$0")/../out

row() { printf '%-22s %3d:%02d  %s\n' "$1" $(($2 / 60)) $(($2 % 60)) "$3"; }

if [ "$1" = --summary ]; then
  printf '\n%-22s %6s\n' stage min:s
  [ ! -e "$out/stages" ] || cat "$out/stages"
  row total "$2" '(lanes overlap)'
  exit
fi

name=$1
shift
mkdir -p "$out/logs"
status=0
"$@" 2>&1 | tee "$out/logs/$name.log" || status=$?
row "$name" "$SECONDS" "$([ $status = 0 ] && echo ok || echo FAILED)" | tee -a "$out/stages"
exit $status
