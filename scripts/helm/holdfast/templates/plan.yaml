{{- if include "holdfast.publishes-plan" . }}
{{- $plan := include "holdfast.plan" . }}
{{- $files := dict "plan.yaml" $plan }}
{{- $node := include "holdfast.node" . | include "holdfast.with-digest" | fromYaml }}
{{- $init := list "plan" "init" "--deadline" "1m" }}
{{- if $plan }}{{ $init = append $init "/etc/holdfast/config/plan.yaml" }}{{ end }}
{{- $config := printf "%s-plan-%s" (include "holdfast.name" .) (sha256sum $plan | trunc 8) }}
{{- $pod := include "holdfast.job-pod" (dict "root" . "component" "plan" "like" $node "config" $config "restart" "OnFailure" "commands" (dict "plan" $init)) }}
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

{{- /* A changed plan is published before the upgrade. If that fails, the digest stays, so a second try does not pass either. */}}
{{- $live := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-nodes" (include "holdfast.name" .)) }}
{{- $changed := and $plan $live (ne (dig "metadata" "annotations" "holdfast/plan" "" $live) (sha256sum $plan)) }}
{{- if and $changed (include "holdfast.has-preflight" .) }}
  {{- $commands := dict "plan" (append $init "--strict") }}
  {{- include "holdfast.hook" (dict "root" . "component" "change-plan" "weight" 3 "like" $node "files" $files "commands" $commands) }}
{{- end }}
{{- end }}
