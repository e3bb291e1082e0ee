{{- $console := .Values.console | default dict }}
{{- with .Values.operator.networkPolicy }}
{{- if .enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "quorumail.name" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "quorumail.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "quorumail.selector" $ | nindent 6 }}
  policyTypes: [Ingress]
  # Kubelet probes come from the pod's own node, which network plugins always allow.
  {{- if or .metricsFrom $console.enabled }}
  ingress:
    {{- if .metricsFrom }}
    - from:
        - namespaceSelector: {{- toYaml .metricsFrom | nindent 12 }}
      ports:
        - {port: 8080, protocol: TCP}
    {{- end }}
    {{- if $console.enabled }}
    - ports:
        - {port: 8090, protocol: TCP}
        {{- if include "quorumail.consolePlain" $ }}
        - {port: 8091, protocol: TCP}
        {{- end }}
      {{- with $console.allowFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- end }}
  {{- else }}
  ingress: []
  {{- end }}
{{- end }}
{{- end }}
