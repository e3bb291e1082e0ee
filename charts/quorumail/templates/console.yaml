{{- $console := .Values.console | default dict }}
{{- if $console.enabled }}
{{- $name := include "quorumail.console" . }}
{{- $plain := printf "%s-http" (trunc 58 $name) }}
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
{{- if include "quorumail.consolePlain" $ }}
---
# A Service of its own, so that console.service.type never exposes it.
apiVersion: v1
kind: Service
metadata:
  name: {{ $plain }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
spec:
  selector: {{- include "quorumail.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: console-http}
{{- end }}
{{- $route := $console.httpRoute | default dict }}
{{- if $route.enabled }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.consoleLabels" . | nindent 4 }}
spec:
  parentRefs: {{- required "console.httpRoute.enabled needs parentRefs" ($route.parentRefs | default nil) | toYaml | nindent 4 }}
  hostnames: {{- required "console.httpRoute.enabled needs hostnames" ($route.hostnames | default nil) | toYaml | nindent 4 }}
  rules:
    - backendRefs: [{name: {{ $plain }}, port: 80}]
{{- end }}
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
  {{- with omit ($ingress.annotations | default dict) (ternary "" "nginx.ingress.kubernetes.io/backend-protocol" (empty $console.plainHttp)) }}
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
            {{- if $console.plainHttp }}
            backend: {service: {name: {{ $plain }}, port: {name: http}}}
            {{- else }}
            backend: {service: {name: {{ $name }}, port: {name: https}}}
            {{- end }}
    {{- end }}
{{- end }}
{{- end }}
