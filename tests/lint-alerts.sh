#!/usr/bin/env bash
# Checks the alerts: that they are rules, that each has a page and is tested by promtool, and that metrics are known.
set -euo pipefail
cd "$(dirname "$0")/.."
python=$(tests/python-tools.sh)/python
alerts=charts/quorumail/files/alerts.yaml
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
promtool check rules "$alerts" >/dev/null
"$python" tests/alerts/run.py >"$scratch/out" 2>&1 || { cat "$scratch/out" >&2; exit 1; }
status=0
wrong() { echo "$alerts: $*" >&2; status=1; }
for alert in $(sed -n 's/^ *- alert: //p' "$alerts"); do
  grep -Pzq "alertname: $alert\n *exp_alerts:" tests/alerts/*.test.yaml || wrong "no test lets $alert fire"
done
for page in $(sed -n 's/^ *runbook_url: RUNBOOKS\///p' "$alerts" | sort -u); do
  [ -f "docs/runbooks/$page" ] || wrong "docs/runbooks/$page is missing"
done
[ "$(grep -c '^ *- alert:' "$alerts")" = "$(grep -c '^ *runbook_url: RUNBOOKS/' "$alerts")" ] || wrong "an alert has no runbook_url"
# A name that ends in an underscore stands for several.
for metric in $(grep -rohE '\bquorumail_[a-z_]*[a-z]\b' "$alerts" docs/runbooks docs/how-to | sort -u); do
  grep -q "^| \`$metric\`" docs/reference/metrics.md || wrong "$metric is no metric of docs/reference/metrics.md"
done
"$python" tests/oncall/oncall.py --short >"$scratch/out" || { cat "$scratch/out" >&2; status=1; }
"$python" tests/dashboards.py || status=1
"$python" tests/metrics.py || status=1
[ $status = 0 ] && echo "alerts and dashboards: ok"
exit $status
