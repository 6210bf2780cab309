{{/* The template of a job's pod that runs commands with the image, variables and files of another pod, but without its data:
(dict "root" . "component" NAME "like" POD_TEMPLATE "config" CONFIG_MAP "restart" POLICY "commands" (dict CONTAINER ARGS)). */}}
{{- define "holdfast.job-pod" -}}
{{- $model := first .like.spec.containers }}
{{- $resources := dict "requests" (dict "cpu" "50m" "memory" "32Mi") "limits" (dict "cpu" "500m" "memory" "256Mi") }}
{{- $annotations := dict }}
{{- range $key, $value := .like.metadata.annotations }}
  {{- if not (regexMatch `^(holdfast|prometheus\.io)/` $key) }}{{ $_ := set $annotations $key $value }}{{ end }}
{{- end }}
{{- $jobs := .root.Values.jobs | default dict -}}
metadata:
  labels: {{- merge (include "holdfast.selector" . | fromYaml) ($jobs.podLabels | default dict) .like.metadata.labels | toYaml | nindent 4 }}
  annotations: {{- merge (dict) ($jobs.podAnnotations | default dict) $annotations | toYaml | nindent 4 }}
spec:
  restartPolicy: {{ .restart }}
  terminationGracePeriodSeconds: 1
  {{- /* Rules that keep pods apart could leave no machine for the job. */}}
  {{- omit .like.spec "containers" "initContainers" "volumes" "affinity" "topologySpreadConstraints" "terminationGracePeriodSeconds" | toYaml | nindent 2 }}
  {{- with dig "affinity" "nodeAffinity" "" .like.spec }}
  affinity: { nodeAffinity: {{ toJson . }} }
  {{- end }}
  containers:
    {{- range $name, $args := .commands }}
    - name: {{ $name }}
      args: {{ toJson $args }}
      resources: {{ $jobs.resources | default $resources | toJson }}
      {{- pick $model "image" "imagePullPolicy" "env" "envFrom" "securityContext" "volumeMounts" | toYaml | nindent 6 }}
    {{- end }}
  volumes:
    - { name: data, emptyDir: {} }
    - { name: config, configMap: { name: {{ .config }} } }
    {{- range .like.spec.volumes }}
    {{- if eq .name "backups" }}
    - { name: backups, emptyDir: {} }
    {{- else if not (has .name (list "data" "config")) }}
    - {{ toJson . }}
    {{- end }}
    {{- end }}
{{- end }}

{{/* A job that must succeed before Helm changes anything, and its files:
(dict "root" . "component" NAME "weight" ORDER "like" POD_TEMPLATE "files" (dict NAME TEXT) "commands" (dict CONTAINER ARGS)).
With "after" EVENTS, it runs after these changes instead. */}}
{{- define "holdfast.hook" -}}
{{- $name := include "holdfast.job-name" (dict "root" .root "suffix" .component) }}
{{- if not (include "holdfast.sees-cluster" .root) }}
  {{- /* `kubectl apply` takes a hook for an ordinary job, and cannot change one that exists. */}}
  {{- $digest := list .root.Chart.Version .root.Values | toJson | sha256sum | trunc 8 }}
  {{- $name = include "holdfast.job-name" (dict "root" .root "suffix" (printf "%s-%s" .component $digest)) }}
{{- end }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- with .after }}{{ $_ := set $hook "helm.sh/hook" . }}{{ end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" .root | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
data: {{- toYaml .files | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "holdfast.labels" .root | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-output-log-policy: hook-failed
spec:
  activeDeadlineSeconds: 900
  {{- if .after }}
  # A try fails if the plan's ordinary job publishes at the same moment.
  backoffLimit: 2
  {{- else }}
  backoffLimit: 0
  {{- end }}
  ttlSecondsAfterFinished: 3600
  template: {{- include "holdfast.job-pod" (set (set . "config" $name) "restart" "Never") | nindent 4 }}
{{- end }}

{{/* Adds a ConfigMap with a plan to a pod, if it exists: (dict "pod" POD_TEMPLATE "folder" NAME "config" CONFIG_MAP). */}}
{{- define "holdfast.mount-plan" -}}
{{- $container := first .pod.spec.containers }}
{{- $volume := dict "name" (printf "%s-plan" .folder) "configMap" (dict "name" .config "optional" true) }}
{{- $_ := set .pod.spec "volumes" (append .pod.spec.volumes $volume) }}
{{- $_ := set $container "volumeMounts" (append $container.volumeMounts (dict "name" $volume.name "mountPath" (printf "/etc/holdfast/%s" .folder))) }}
{{- end }}

{{/* A job's name has at most 63 characters: (dict "root" . "suffix" TEXT). */}}
{{- define "holdfast.job-name" -}}
{{ include "holdfast.name" .root | trunc (int (sub 62 (len .suffix))) }}-{{ .suffix }}
{{- end }}

{{/* The text of the value `plan`. */}}
{{- define "holdfast.plan" -}}
{{- with .Values.plan }}
  {{- if not (kindIs "string" .) }}{{ fail "plan must be a text or false. Write `plan: |` above it, or use --set-file plan=plan.yaml." }}{{ end }}
  {{- if not (include "holdfast.is-0.8-or-later" $) }}{{ fail "the value plan needs an image of 0.8.0 or later" }}{{ end }}
  {{- . }}
{{- end }}
{{- end }}

{{- define "holdfast.plan-config" -}}
{{ include "holdfast.name" . }}-plan-{{ include "holdfast.plan" . | sha256sum | trunc 8 }}
{{- end }}

{{- define "holdfast.has-volumes" -}}
{{- range until (int .Values.nodes.replicas) }}
  {{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" (include "holdfast.name" $) .) }}true{{ end }}
{{- end }}
{{- end }}

{{/* Writes the record of plan-hooks.yaml, once all jobs of an event have succeeded: (dict "name" NAME "events" EVENTS "data" DATA). */}}
{{- define "holdfast.plan-record" }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .name }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: "4"
data: {{- toYaml .data | nindent 2 }}
{{- end }}

{{- define "holdfast.publishes-plan" -}}
{{- if or .Values.plan (not (kindIs "bool" .Values.plan)) }}{{ include "holdfast.is-0.8-or-later" . }}{{ end }}
{{- end }}
