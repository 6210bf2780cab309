{{/* The template of a node's pod. */}}
{{- define "holdfast.node" -}}
{{- $name := include "holdfast.name" . }}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty .Values.tls.secret)) }}
{{- $backups := .Values.backups | default dict }}
{{- $pods := dict "root" . "component" "node" "values" .Values.nodes }}
metadata:
  labels: {{- include "holdfast.pod-labels" $pods | nindent 4 }}
  annotations:
    # Another configuration restarts the nodes. Other replicas or ids do not: they are for nodes that start anyway.
    holdfast/configuration: {{ list .Values.cluster .Values.nodes.config .Values.tls | toJson | sha256sum }}
    {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "7441" "prometheus.io/scheme" (lower $scheme) }}
    {{- merge (dict) (.Values.nodes.podAnnotations | default dict) $scrape | toYaml | nindent 4 }}
spec:
  # A leader that is asked to stop hands leadership over first, while it still answers. A node stops within 10 s, and its last backup
  # takes at most 20 s more.
  terminationGracePeriodSeconds: 45
  {{- include "holdfast.pod" $pods | nindent 2 }}
  containers:
    - name: node
      {{- include "holdfast.image" . | nindent 6 }}
      # --bootstrap creates a cluster only if no node has data. A node that has lost its volume is refused under its old id.
      args: [serve, --bootstrap, --config, /etc/holdfast/config/$(POD_NAME).toml]
      env: &env
        - name: POD_NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        # For commands in the pod, such as `kubectl exec {{ $name }}-0 -- holdfast status`.
        - name: HOLDFAST_ENDPOINTS
          value: {{ include "holdfast.endpoints" . }}
        {{- if .Values.tls.secret }}
        - { name: HOLDFAST_CACERT, value: /etc/holdfast/tls/ca.pem }
        - { name: HOLDFAST_CERT, value: /etc/holdfast/tls/admin-kubectl.pem }
        {{- $keys := include "holdfast.toml-keys" .Values.nodes.config | splitList " " }}
        {{- if and (include "holdfast.is-0.8-or-later" .) (not (has "access.watched_cert" $keys)) }}
        # Not in the file, which a pod with an earlier image may still read.
        - { name: HOLDFAST_ACCESS_WATCHED_CERT, value: /etc/holdfast/tls/admin-kubectl.pem }
        {{- end }}
        {{- end }}
        {{- if $backups.volume }}
        - { name: HOLDFAST_BACKUP_DIR, value: /var/backups/holdfast }
        {{- end }}
        {{- with .Values.nodes.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.nodes.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - { name: client, containerPort: 7401 }
        - { name: peer, containerPort: 7421 }
        - { name: http, containerPort: 7441 }
      # A node answers when it has loaded its ledger, for which a large one may need minutes.
      startupProbe:
        httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }
        periodSeconds: 2
        failureThreshold: 900
      livenessProbe:
        httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
        periodSeconds: 2
        timeoutSeconds: 2
        failureThreshold: 2
      resources: {{- toYaml .Values.nodes.resources | nindent 8 }}
      securityContext: {{- include "holdfast.container-security" . | nindent 8 }}
      volumeMounts: &mounts
        - { name: data, mountPath: /var/lib/holdfast }
        - { name: config, mountPath: /etc/holdfast/config, readOnly: true }
        {{- if .Values.tls.secret }}
        - { name: tls, mountPath: /etc/holdfast/tls, readOnly: true }
        {{- end }}
        {{- if $backups.volume }}
        - { name: backups, mountPath: /var/backups/holdfast }
        {{- end }}
        {{- with .Values.nodes.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- with $backups.restore }}
  # Only the first node takes the backup, and only once. The others get the ledger from it.
  initContainers:
    - name: restore
      {{- include "holdfast.image" $ | nindent 6 }}
      args: [snapshot, restore, {{ printf "/var/backups/holdfast/%s" . | quote }}, --if-needed, --config, /etc/holdfast/config/$(POD_NAME).toml]
      env: *env
      {{- with $.Values.nodes.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      resources: {{- toYaml $.Values.nodes.resources | nindent 8 }}
      securityContext: {{- include "holdfast.container-security" $ | nindent 8 }}
      volumeMounts: *mounts
  {{- end }}
  volumes:
    {{- with $backups.volume }}
    - {{- merge (dict "name" "backups") . | toYaml | nindent 6 }}
    {{- end }}
    - name: config
      configMap: { name: {{ $name }}-nodes }
    {{- if .Values.tls.secret }}
    - name: tls
      secret: { secretName: {{ .Values.tls.secret }}, defaultMode: 0440 }
    {{- end }}
    {{- include "holdfast.extra-volumes" $pods | nindent 4 }}
{{- end }}
