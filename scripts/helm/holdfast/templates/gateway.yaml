{{- if .Values.gateway.replicas }}
{{- $name := printf "%s-gateway" (include "holdfast.name" .) }}
{{- $pods := dict "root" . "component" "gateway" "values" .Values.gateway }}
{{- $template := include "holdfast.gateway" . | include "holdfast.with-digest" | fromYaml }}
{{- $policy := include "holdfast.gateway-policy" . }}
{{- if eq $policy "Parallel" }}
{{- include "holdfast.check-gateways" (dict "root" . "digest" (get $template.metadata.annotations "holdfast/template")) }}
{{- end }}
{{- $storage := .Values.gateway.storage | default (dict "size" "1Gi") }}
{{- include "holdfast.check-storage" (dict "root" . "name" $name "key" "gateway" "storage" $storage) }}
{{- $account := .Values.gateway.serviceAccount | default dict }}
{{- if $account.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "holdfast.account-name" . | quote }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  {{- with $account.annotations }}
  annotations:
    {{- range $key, $value := . }}
    {{ quote $key }}: {{ quote $value }}
    {{- end }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- range $kind := compact (list "StatefulSet" (include "holdfast.kept-deployment" .)) }}
{{- with $ }}
---
apiVersion: apps/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.gateway.replicas }}
  {{- if eq $kind "StatefulSet" }}
  # A gateway keeps its name and its journal when its pod is replaced, so it ends what it began, such as background responses.
  serviceName: {{ $name }}
  volumeClaimTemplates: {{- include "holdfast.claim" $storage | nindent 4 }}
  podManagementPolicy: {{ $policy }}
  {{- else }}
  {{- $_ := set $template.spec "volumes" (prepend $template.spec.volumes (dict "name" "data" "emptyDir" dict)) }}
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  {{- end }}
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "holdfast.selector" $pods | nindent 6 }}
  template: {{- toYaml $template | nindent 4 }}
{{- end }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data:
  gateway.toml: |
    {{- trim .Values.gateway.config | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
spec:
  selector: {{- include "holdfast.selector" $pods | nindent 4 }}
  ports:
    - { name: http, port: 8080, targetPort: http }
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
{{- end }}
