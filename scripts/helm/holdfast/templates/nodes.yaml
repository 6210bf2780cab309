{{- $name := include "holdfast.name" . }}
{{- $backups := .Values.backups | default dict }}
{{- if and $backups.restore (not $backups.volume) }}{{ fail "backups.restore names a file in backups.volume, which is empty" }}{{ end }}
{{- $pods := dict "root" . "component" "node" "values" .Values.nodes }}
{{- $strategy := .Values.nodes.updateStrategy | default "RollingUpdate" | toString }}
{{- if not (has $strategy (list "RollingUpdate" "OnDelete")) }}{{ fail "nodes.updateStrategy must be RollingUpdate or OnDelete" }}{{ end }}
{{- $template := include "holdfast.node" . | include "holdfast.with-digest" | fromYaml }}
{{- $digest := get $template.metadata.annotations "holdfast/template" }}
{{- include "holdfast.check-storage" (dict "root" . "name" $name "key" "nodes" "storage" .Values.nodes.storage) }}
{{- include "holdfast.check-quorum" (dict "root" . "digest" $digest "rolls" (eq $strategy "RollingUpdate")) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.nodes.replicas }}
  # A node is ready only with a leader, so none can wait for another to be ready. Updates still take one after the other.
  podManagementPolicy: Parallel
  {{- if eq $strategy "OnDelete" }}
  # Kubernetes refuses rollingUpdate with this type. null removes the one that it has filled in for an earlier chart.
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  {{- else }}
  # The defaults. A server-side apply can remove only what it has set.
  updateStrategy: { type: RollingUpdate, rollingUpdate: { partition: 0 } }
  {{- end }}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "holdfast.selector" $pods | nindent 6 }}
  template: {{- toYaml $template | nindent 4 }}
  volumeClaimTemplates: {{- include "holdfast.claim" .Values.nodes.storage | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "holdfast.selector" $pods | nindent 6 }}
---
# Names of the single nodes. They find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "holdfast.selector" $pods | nindent 4 }}
  ports:
    - { name: client, port: 7401 }
    - { name: peer, port: 7421 }
    - { name: http, port: 7441 }
