#!/usr/bin/env bash
# Checks the chart, and that manifests/quorumail.yaml is what it renders; --write renders it anew.
set -euo pipefail
cd "$(dirname "$0")/.."
helm=${HELM:-helm}
chart=charts/quorumail
# A helm built without its release flags believes in a Kubernetes of long ago.
kube=1.34.0
"$helm" lint --strict --quiet --kube-version "$kube" "$chart" manifests/samples/helm
for bad in operator.replicas=0 image.repository= unknown.value=1 operator.watchNamespace=Not_A_Name \
  'operator.dnsServers={dns.example}' monitoring.alerts=true monitoring.runbooks=here operator.networkPolicy.metricsFrom.team=a \
  'operator.watchNamespaces={Not_A_Name}' 'operator.podLabels.app\.kubernetes\.io/name=x' 'operator.env[0].name=WATCH_NAMESPACE' \
  console.url=http://support.test 'console.trustedProxies={proxy.test}' console.enabled=true,console.ingress.enabled=true; do
  if "$helm" template quorumail "$chart" --kube-version "$kube" --set "$bad" >/dev/null 2>&1; then
    echo "the chart's schema lets $bad pass" >&2
    exit 1
  fi
done
# Before 1.31 an API server refuses definitions with isIP and isCIDR: helm says so first, and makes nothing.
if "$helm" template quorumail "$chart" --kube-version 1.30.9 >/dev/null 2>&1; then
  echo "the chart lets itself be installed where the API server refuses its resource types" >&2
  exit 1
fi
monitored=$("$helm" template quorumail "$chart" --kube-version "$kube" --set operator.watchNamespace=mail --set monitoring.labels.release=prometheus \
  --set monitoring.serviceMonitors=true --set monitoring.prometheusRule=true --set monitoring.dashboards=true \
  --set monitoring.runbooks=https://wiki.test/mail/)
for wanted in 'matchNames: [mail]' 'release: prometheus' 'runbook_url: https://wiki.test/mail/BackupOverdue.md' 'grafana_dashboard: "1"'; do
  if ! grep -qF "$wanted" <<<"$monitored"; then
    echo "with monitoring the chart renders no $wanted" >&2
    exit 1
  fi
done
[ "${1:-}" = --write ] || "$(tests/python-tools.sh)/python" tests/confined_monitoring.py "$helm" "$kube"
while read -r values wanted; do
  rules=$("$helm" template quorumail "$chart" --kube-version "$kube" --set "monitoring.prometheusRule=true,$values")
  if ! grep -qF "$wanted/BackupOverdue.md" <<<"$rules"; then
    echo "with $values the alerts have no $wanted" >&2
    exit 1
  fi
done <<'EOF'
console.enabled=false runbook: docs/runbooks
console.enabled=true,console.url=https://support.test runbook_url: https://support.test/runbooks
console.enabled=true,monitoring.runbooks=https://wiki.test runbook_url: https://wiki.test
EOF
# What the operator's code relies on: its pods are let in to mailnodes by these labels, and it may write what lets them in.
own=$("$helm" template other "$chart" --kube-version "$kube" --show-only templates/deployment.yaml --show-only templates/rbac.yaml)
for wanted in 'app.kubernetes.io/name: quorumail' 'app.kubernetes.io/component: operator' 'resources: [networkpolicies]'; do
  if ! grep -qF "$wanted" <<<"$own"; then
    echo "the chart renders no $wanted" >&2
    exit 1
  fi
done
# null: it is not there, as after an upgrade with --reuse-values from a chart that did not have it.
for said in false:true null:false; do
  if ! "$helm" template quorumail "$chart" --kube-version "$kube" --set "operator.probeIncoming=${said%:*}" --show-only templates/deployment.yaml |
    grep -A1 'name: NO_INCOMING_PROBES' | grep -qF "value: \"${said#*:}\""; then
    echo "with operator.probeIncoming=${said%:*} the operator is not told NO_INCOMING_PROBES=${said#*:}" >&2
    exit 1
  fi
done
if ! "$helm" template quorumail "$chart" --kube-version "$kube" --set 'operator.dnsServers={192.0.2.53:53,[2001:db8::53]:53}' |
  grep -A1 'name: DNS_SERVERS' | grep -qF 'value: "192.0.2.53:53,[2001:db8::53]:53"'; then
  echo "the operator is not told operator.dnsServers" >&2
  exit 1
fi
assigned=$("$helm" template quorumail "$chart" --kube-version "$kube" --set assignedUserIds=true,crds.install=false)
if grep -E 'runAsUser|runAsGroup|fsGroup' <<<"$assigned" || ! grep -A1 'name: ASSIGNED_USER_IDS' <<<"$assigned" | grep -qF 'value: "true"'; then
  echo "with assignedUserIds the chart renders a fixed id, or does not pass the value to the operator" >&2
  exit 1
fi
# An operator for one namespace is installed by somebody who has no other rights.
narrow=$("$helm" template quorumail "$chart" --namespace apart --kube-version "$kube" \
  --set operator.watchNamespace=mail,operator.readZones=false,crds.install=false)
if grep -E '^kind: (Cluster|CustomResourceDefinition)' <<<"$narrow" || ! grep -A1 'name: NO_ZONES' <<<"$narrow" | grep -qF 'value: "true"' ||
  ! grep -qF 'resourceNames: [quorumail-operator-mail]' <<<"$narrow"; then
  echo "for one namespace the chart renders what needs rights beyond it, or does not tell the operator" >&2
  exit 1
fi
several=$("$helm" template quorumail "$chart" --namespace apart --kube-version "$kube" \
  --set 'operator.watchNamespace=mail,operator.watchNamespaces={team,mail},operator.readZones=false,crds.install=false')
if grep -E '^kind: Cluster' <<<"$several" || ! grep -qF 'value: "mail,team"' <<<"$several" ||
  [ "$(grep -cE '^  namespace: (mail|team)$' <<<"$several")" != 4 ] || ! grep -qF 'resourceNames: [quorumail-operator-mail]' <<<"$several"; then
  echo "for several namespaces the chart does not render one Role and one binding in each, and nothing beyond them" >&2
  exit 1
fi
# null: as after an upgrade with --reuse-values from a chart without these values.
while read -r values text count; do
  all=$("$helm" template quorumail "$chart" --kube-version "$kube" --set "crds.install=false,$values")
  found=$(grep -cF "$text" <<<"$all" || true)
  if [ "$found" != "$count" ]; then
    echo "with $values the chart renders $text $found times, not $count" >&2
    exit 1
  fi
done <<'EOF'
operator.podDisruptionBudget=null,operator.watchNamespaces=null,operator.serviceAccount=null,test=null PodDisruptionBudget 1
operator.podDisruptionBudget=false PodDisruptionBudget 0
operator.replicas=1 PodDisruptionBudget 0
rbac=null aggregate-to- 3
rbac.userRoles=false aggregate-to- 0
operator.priorityClassName=urgent urgent 2
operator.podLabels.team=postmasters postmasters 2
operator.serviceAccount.annotations.role=backups service-account-hash 1
EOF
closed=$("$helm" template quorumail "$chart" --kube-version "$kube" --set operator.networkPolicy.enabled=true --show-only templates/networkpolicy.yaml)
open=$("$helm" template quorumail "$chart" --kube-version "$kube" --set operator.networkPolicy.enabled=true \
  --set operator.networkPolicy.metricsFrom.matchLabels.team=watch --show-only templates/networkpolicy.yaml)
if ! grep -qF 'ingress: []' <<<"$closed" || ! grep -qF 'team: watch' <<<"$open"; then
  echo "the operator's NetworkPolicy is not as its values ask" >&2
  exit 1
fi
console=$("$helm" template quorumail "$chart" --kube-version "$kube" --set crds.install=false,operator.networkPolicy.enabled=true \
  --set 'console.enabled=true,console.ingress.enabled=true,console.ingress.hosts={support.test},console.trustedProxies={10.0.0.0/8}')
for wanted in 'kind: Ingress' 'value: "https://support.test"' 'value: "10.0.0.0/8"' '{port: 8090, protocol: TCP}' \
  'resourceNames: ["quorumail-console-self-signed"]' 'resources: [mailrestores]'; do
  if ! grep -qF -- "$wanted" <<<"$console"; then
    echo "with the console the chart renders no $wanted" >&2
    exit 1
  fi
done
route=$("$helm" template quorumail "$chart" --kube-version "$kube" --set crds.install=false,console.enabled=true \
  --set 'console.httpRoute.enabled=true,console.httpRoute.hostnames={support.test},console.httpRoute.parentRefs[0].name=public')
for wanted in 'kind: HTTPRoute' 'name: quorumail-console-http, port: 80' CONSOLE_HTTP_LISTEN https://support.test; do
  if ! grep -qF -- "$wanted" <<<"$route"; then
    echo "with an HTTPRoute the chart renders no $wanted" >&2
    exit 1
  fi
done
# null: as after an upgrade with --reuse-values from a chart without a console.
for off in console.enabled=false console=null; do
  without=$("$helm" template quorumail "$chart" --kube-version "$kube" --set "crds.install=false,$off")
  if grep -i console <<<"$without"; then
    echo "with $off the chart renders a part of the console" >&2
    exit 1
  fi
done
# Helm passes a dependency the value of its condition, and the global values.
parent=$(mktemp -d)
trap 'rm -r "$parent"' EXIT
mkdir "$parent/charts"
cp -r "$chart" "$parent/charts/"
echo '{apiVersion: v2, name: platform, version: 1.0.0, dependencies: [{name: quorumail, version: "*", condition: quorumail.enabled}]}' >"$parent/Chart.yaml"
for enabled in true:1 false:0; do
  all=$("$helm" template platform "$parent" --kube-version "$kube" --set "global.team=mail,quorumail.enabled=${enabled%:*}")
  if [ "$(grep -c '^kind: Deployment' <<<"$all" || true)" != "${enabled#*:}" ]; then
    echo "as a dependency with enabled=${enabled%:*} the chart does not render ${enabled#*:} Deployments" >&2
    exit 1
  fi
done
hook=$("$helm" template quorumail "$chart" --namespace apart --kube-version "$kube" --show-only templates/test.yaml)
for wanted in 'helm.sh/hook: test' 'command: [/usr/bin/quorumail, check, --namespace, apart]' 'runAsNonRoot: true' 'readOnlyRootFilesystem: true' \
  'capabilities: {drop: [ALL]}' 'seccompProfile: {type: RuntimeDefault}' 'resourceNames: [quorumail-operator]' '- mailclusters.quorumail.io'; do
  if ! grep -qF -- "$wanted" <<<"$hook"; then
    echo "the chart's test renders no $wanted" >&2
    exit 1
  fi
done
if grep -E 'verbs:' <<<"$hook" | grep -vqF 'verbs: [get]'; then
  echo "the chart's test may do more than read" >&2
  exit 1
fi
rendered=$("$helm" template quorumail "$chart" --skip-tests --namespace quorumail-system --kube-version "$kube")
text=$(printf '%s\n' "# Rendered from charts/quorumail by \`make manifests\`; not to be edited." \
  "apiVersion: v1" "kind: Namespace" \
  "metadata: {name: quorumail-system, labels: {pod-security.kubernetes.io/enforce: restricted}}" "$rendered")
rights=$(printf '%s\n' "<!-- Made by make manifests from charts/quorumail. Do not edit. -->" "# What the operator may do" "" \
  "The rights that the chart gives it, in all namespaces; with \`operator.watchNamespaces\` the first ClusterRole is a Role in each of those." "" '```yaml' \
  "$("$helm" template quorumail "$chart" --namespace quorumail-system --kube-version "$kube" --show-only templates/rbac.yaml | sed -e '/^# Source/d' -e '1{/^---$/d}')" '```')
if [ "${1:-}" = --write ]; then
  printf '%s\n' "$text" >manifests/quorumail.yaml
  printf '%s\n' "$rights" >docs/reference/rights.md
elif [ "$rights" != "$(cat docs/reference/rights.md)" ]; then
  echo "docs/reference/rights.md is not what the chart renders: run make manifests" >&2
  exit 1
elif [ "$text" != "$(cat manifests/quorumail.yaml)" ]; then
  echo "manifests/quorumail.yaml is not what the chart renders: run make manifests" >&2
  exit 1
fi
echo "chart: ok"
