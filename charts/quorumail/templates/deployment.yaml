{{- $console := .Values.console | default dict -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "quorumail.name" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "quorumail.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.operator.replicas }}
  selector:
    matchLabels: {{- include "quorumail.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorumail.labels" . | nindent 8 }}
        {{- with .Values.operator.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- $annotations := deepCopy (.Values.operator.podAnnotations | default dict) }}
      {{- /* A pod gets its workload identity only when it is created. */}}
      {{- with (.Values.operator.serviceAccount | default dict).annotations }}
      {{- $_ := set $annotations "quorumail.io/service-account-hash" (toJson . | sha256sum | trunc 16) }}
      {{- end }}
      {{- with $annotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "quorumail.name" . }}
      {{- with .Values.operator.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        {{- if not .Values.assignedUserIds }}
        runAsUser: 65532
        runAsGroup: 65532
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      terminationGracePeriodSeconds: 30
      containers:
        - name: operator
          image: {{ include "quorumail.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/bin/operator]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: MAILNODE_IMAGE
              value: {{ include "quorumail.image" . }}
            # While MAILNODE_IMAGE equals this, the mailnodes get the image of this container.
            - name: CHART_IMAGE
              value: {{ include "quorumail.image" . }}
            - name: IMAGE_PULL_POLICY
              value: {{ .Values.image.pullPolicy }}
            - name: WATCH_NAMESPACE
              value: {{ include "quorumail.watched" . | quote }}
            - name: NO_ZONES
              value: {{ not .Values.operator.readZones | quote }}
            - name: NO_PROBES
              value: {{ not .Values.operator.probes | quote }}
            - name: NO_INCOMING_PROBES
              {{- /* Not said, as by --reuse-values with those of an older chart, is not off. */}}
              value: {{ eq (toString .Values.operator.probeIncoming) "false" | quote }}
            {{- with .Values.operator.dnsServers }}
            - name: DNS_SERVERS
              value: {{ join "," . | quote }}
            {{- end }}
            {{- if .Values.assignedUserIds }}
            - name: ASSIGNED_USER_IDS
              value: "true"
            {{- end }}
            {{- if $console.enabled }}
            - name: CONSOLE_LISTEN
              value: "[::]:8090"
            {{- if include "quorumail.consolePlain" $ }}
            - name: CONSOLE_HTTP_LISTEN
              value: "[::]:8091"
            {{- end }}
            - name: CONSOLE_URL
              value: {{ include "quorumail.consoleUrl" . | quote }}
            - name: CONSOLE_TLS_SECRET
              value: {{ include "quorumail.consoleSecret" . | quote }}
            - name: CONSOLE_SELF_SIGNED
              value: {{ empty $console.tlsSecretName | quote }}
            {{- with $console.trustedProxies }}
            - name: CONSOLE_TRUSTED_PROXIES
              value: {{ join "," . | quote }}
            {{- end }}
            {{- end }}
            - name: RUST_LOG
              value: {{ .Values.operator.logLevel | quote }}
            {{- with .Values.operator.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
            {{- if $console.enabled }}
            - {name: console, containerPort: 8090}
            {{- if include "quorumail.consolePlain" $ }}
            - {name: console-http, containerPort: 8091}
            {{- end }}
            {{- end }}
          {{- /* A round over 50,000 mailboxes can delay an answer by more than the default of one second. */}}
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 10
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{- toYaml .Values.operator.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            # Holds the backup's index during a restore; the mail itself is streamed.
            - {name: scratch, mountPath: /tmp}
            {{- with .Values.operator.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: scratch
          emptyDir: {sizeLimit: {{ .Values.operator.scratchSize | quote }}}
        {{- with .Values.operator.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.operator.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.operator.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- else }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "quorumail.selector" . | nindent 14 }}
      {{- end }}
