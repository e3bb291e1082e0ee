# Image with the programs `operator` and `mailnode`. The operator uses the same image for the mailnodes of every
# MailCluster that names no image of its own.
image:
  repository: quorumail/quorumail
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
# For the operator's pods, as in [{name: registry}]. Those of a MailCluster are in another namespace and have spec.imagePullSecrets.
imagePullSecrets: []

operator:
  # Two replicas: one works, the other takes over when it is lost.
  replicas: 2
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    # Restores pass through the operator, in bounded memory: up to two at a time.
    limits: {memory: 768Mi}
  # Largest that the indexes of backups may get which restores read: a few hundred bytes a message.
  scratchSize: 4Gi
  # Only look after this namespace, which must be there; empty: all namespaces (needs cluster-wide rights). With readZones: false and
  # crds.install: false beside it the chart makes nothing outside of namespaces.
  watchNamespace: ""
  # May read in which zone (topology.kubernetes.io/zone) a Kubernetes node is: replicas of mail are spread over zones; and whether it is
  # ready, so that a node lost in the middle of an update is told from a bad update in every case, and a mailnode that was started beside
  # another goes back to a node of its own. Needs a ClusterRole with get on nodes; false: replicas are spread over nodes only.
  readZones: true
  logLevel: info
  # Sends messages in each domain every minute, by submission and by port 25, and reads them back, from a mailbox that nobody sees: what uptime
  # is measured by.
  probes: true
  # By port 25 as well. false: by submission only, where your own NetworkPolicy or gateway keeps the operator's pods from port 25.
  probeIncoming: true
  # Name servers that are asked for the records of domains and for block lists, as in ["192.0.2.53:53"]. Empty: those of the operator's pods.
  dnsServers: []
  # Has the API server itself put their finalizer on new MailDomains, Mailboxes and MailingLists: the operator then writes once for each and not
  # twice, and thousands are Ready sooner. The version in which the API server has MutatingAdmissionPolicy: v1 from Kubernetes 1.36 on. Empty: the
  # operator puts it there.
  finalizerPolicy: ""
  # A NetworkPolicy for the operator's pods, for networks that enforce them. Nobody has to reach them but who reads their metrics: pods of the
  # namespaces that metricsFrom selects, as in {matchLabels: {kubernetes.io/metadata.name: monitoring}}; empty: none.
  networkPolicy:
    enabled: false
    metricsFrom: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  podAnnotations: {}

# What Prometheus and Grafana need. The operator of Prometheus must be installed for the first two (monitoring.coreos.com).
monitoring:
  # ServiceMonitors: the metrics of the operator, and of the mailnodes in all namespaces (or in operator.watchNamespace).
  serviceMonitors: false
  # A PrometheusRule with the alerts of docs/runbooks.
  prometheusRule: false
  # ConfigMaps with dashboards, as Grafana's sidecar finds them by a label.
  dashboards: false
  # Labels by which your Prometheus chooses ServiceMonitors and PrometheusRules, as in {release: kube-prometheus-stack}.
  labels: {}
  # The label by which Grafana's sidecar chooses ConfigMaps.
  dashboardLabels: {grafana_dashboard: "1"}
  # Where people find the pages of docs/runbooks: the alerts link to them.
  runbooks: https://quorumail.io/runbooks

crds:
  # Install the resource types, and upgrade them with the chart. They stay when the chart is removed, and so does what
  # was made of them.
  install: true
