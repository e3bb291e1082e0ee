{{- $console := .Values.console | default dict }}
{{- if $console.enabled }}
{{- $name := include "quorumail.console" . }}
{{- $service := $console.service | default dict }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
  {{- with $service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type | default "ClusterIP" }}
  {{- if ne ($service.type | default "ClusterIP") "ClusterIP" }}
  # Keeps the client's address, by which logins and forms are throttled.
  externalTrafficPolicy: Local
  {{- end }}
  {{- with $service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector: {{- include "quorumail.selector" . | nindent 4 }}
  ports:
    - {name: https, port: 443, targetPort: console, appProtocol: https}
{{- if not $console.tlsSecretName }}
---
# The operator writes its self-signed certificate here. The Secret comes from the chart, so that the operator needs no
# permission to create Secrets in its own namespace.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "quorumail.consoleSecret" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
type: Opaque
{{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [{{ include "quorumail.consoleSecret" . | quote }}]
    verbs: [get{{ if not $console.tlsSecretName }}, patch{{ end }}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
  - kind: ServiceAccount
    name: {{ include "quorumail.name" . }}
    namespace: {{ .Release.Namespace }}
{{- $ingress := $console.ingress | default dict }}
{{- if $ingress.enabled }}
{{- $hosts := required "console.ingress.enabled needs console.ingress.hosts" ($ingress.hosts | default nil) }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
  {{- with $ingress.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- with $ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  tls:
    - hosts: {{- toYaml $hosts | nindent 8 }}
      {{- with $ingress.tlsSecretName | default $console.tlsSecretName }}
      secretName: {{ . | quote }}
      {{- end }}
  rules:
    {{- range $hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ $name }}, port: {name: https}}}
    {{- end }}
{{- end }}
{{- end }}
