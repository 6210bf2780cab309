{{- if include "holdfast.publishes-plan" . }}
{{- $name := include "holdfast.name" . }}
{{- $plan := include "holdfast.plan" . }}
{{- $files := dict "plan.yaml" $plan }}
{{- $node := include "holdfast.node" . | include "holdfast.with-digest" | fromYaml }}
{{- $init := list "plan" "init" }}
{{- if $plan }}{{ $init = append $init "/etc/holdfast/config/plan.yaml" }}{{ end }}
{{- $config := printf "%s-plan-%s" $name (sha256sum $plan | trunc 8) }}
{{- $pod := include "holdfast.job-pod" (dict "root" . "component" "plan" "like" $node "config" $config "restart" "OnFailure" "commands" (dict "plan" (concat $init (list "--deadline" "1m")))) }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $config }}
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data: {{- toYaml $files | nindent 2 }}
---
# This is no hook: --wait runs those only when the gateways are ready, and they need a plan for that.
apiVersion: batch/v1
kind: Job
metadata:
  # A job cannot be changed, so another pod needs another name.
  name: {{ include "holdfast.job-name" (dict "root" . "suffix" (printf "plan-%s" (sha256sum $pod | trunc 8))) }}
  labels: {{- include "holdfast.selector" (dict "root" . "component" "plan") | nindent 4 }}
spec:
  # It tries until the cluster has a leader. A failed job would fail later upgrades.
  backoffLimit: 1000000
  template: {{- $pod | nindent 4 }}

{{- if and $plan (include "holdfast.has-preflight" .) }}
  {{- $namespace := .Release.Namespace }}
  {{- /* A changed plan is published before the upgrade. If that fails, the digest stays, so a second try does not pass either. */}}
  {{- $live := lookup "v1" "ConfigMap" $namespace (printf "%s-nodes" $name) }}
  {{- $digest := dig "metadata" "annotations" "holdfast/plan" "" $live }}
  {{- $reinstalls := include "holdfast.reinstalls" . }}
  {{- if or $reinstalls (and $live (ne $digest (sha256sum $plan))) }}
    {{- $strict := concat $init (list "--strict" "--deadline" (ternary "4m" "1m" .Release.IsInstall)) }}
    {{- /* Two plans may not fit into one ConfigMap, so the job mounts that of the previous value. */}}
    {{- $previous := printf "%s-plan-%s" $name (trunc 8 $digest) }}
    {{- if lookup "v1" "ConfigMap" $namespace $previous | dig "data" "plan.yaml" "" }}
      {{- $container := first $node.spec.containers }}
      {{- $_ := set $node.spec "volumes" (append $node.spec.volumes (dict "name" "previous-plan" "configMap" (dict "name" $previous))) }}
      {{- $_ := set $container "volumeMounts" (append $container.volumeMounts (dict "name" "previous-plan" "mountPath" "/etc/holdfast/previous")) }}
      {{- $strict = concat $strict (list "--replaces" "/etc/holdfast/previous/plan.yaml") }}
    {{- end }}
    {{- include "holdfast.hook" (dict "root" . "component" "change-plan" "weight" 3 "like" $node "files" $files "commands" (dict "plan" $strict) "reinstalls" $reinstalls) }}
  {{- end }}
{{- end }}
{{- end }}
