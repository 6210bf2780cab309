{{- if include "holdfast.publishes-plan" . }}
{{- $plan := include "holdfast.plan" . }}
{{- $files := dict "plan.yaml" $plan }}
{{- $node := include "holdfast.node" . | include "holdfast.with-digest" | fromYaml }}
{{- $init := list "plan" "init" }}
{{- if $plan }}{{ $init = append $init "/etc/holdfast/config/plan.yaml" }}{{ end }}
{{- $config := include "holdfast.plan-config" . }}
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
{{- end }}
