{{- /* Helm fails if it cannot publish a changed value of `plan`. The *record* is a ConfigMap with the last value that has passed.
It is the last hook, so a try that fails or ends early does not write it, and the next try is checked too. */}}
{{- if include "holdfast.sees-cluster" . }}
{{- $name := include "holdfast.name" . }}
{{- $plan := include "holdfast.plan" . }}
{{- $digest := sha256sum $plan }}
{{- $live := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-nodes" $name) }}
{{- $record := printf "%s-accepted-plan" $name }}
{{- $accepted := lookup "v1" "ConfigMap" .Release.Namespace $record | dig "data" dict }}
{{- /* A restore has no nodes to ask, so it leaves a changed value to the next upgrade. */}}
{{- $restores := (.Values.backups | default dict).restore }}
{{- $checks := and $plan (include "holdfast.has-preflight" .) (not $restores) }}

{{- /* Kept volumes may hold another plan. Until that is checked, the job runs last, since the nodes may need the change to start. */}}
{{- $reinstalls := $accepted.reinstalls }}
{{- /* Helm calls it an upgrade even if the first try has created nothing. */}}
{{- if or .Release.IsInstall (not $live) }}{{ $reinstalls = and $checks (include "holdfast.has-volumes" .) }}{{ end }}
{{- if and $restores $plan .Release.IsUpgrade (not (hasKey $accepted $digest)) }}{{ $reinstalls = true }}{{ end }}
{{- $after := "" }}
{{- if $reinstalls }}
  {{- $after = "post-install,post-upgrade" }}
  {{- include "holdfast.plan-record" (dict "name" $record "events" "pre-install,pre-upgrade" "data" (dict "reinstalls" "true")) }}
{{- end }}

{{- if $checks }}
  {{- $node := include "holdfast.node" . | include "holdfast.with-digest" | fromYaml }}
  {{- $container := first $node.spec.containers }}
  {{- include "holdfast.mount-plan" (dict "pod" $node "folder" "previous" "config" $record) }}
  {{- $init := list "plan" "init" "--replaces" "/etc/holdfast/previous/plan.yaml" }}

  {{- /* A rollback without hooks changes only the annotation. */}}
  {{- $unchanged := and (hasKey $accepted $digest) (eq $digest (dig "metadata" "annotations" "holdfast/plan" "" $live)) }}
  {{- if or $reinstalls (and $live (not $unchanged)) }}
    {{- $args := concat $init (list "/etc/holdfast/config/plan.yaml" "--strict" "--deadline" (ternary "1m" "4m" (not $reinstalls))) }}
    {{- include "holdfast.hook" (dict "root" . "component" "change-plan" "weight" 3 "like" $node "files" (dict "plan.yaml" $plan) "commands" (dict "plan" $args) "after" $after) }}
  {{- end }}

  {{- /* A rollback renders nothing, and the image has no shell, so Kubernetes compares the values when the pod starts. If the record has
  this digest, its --help overrides --strict, and the job passes without a quorum. The job runs last, so it holds up no repair. */}}
  {{- $default := dict "configMapRef" (dict "name" (include "holdfast.job-name" (dict "root" . "suffix" "roll-back-plan"))) }}
  {{- $override := dict "configMapKeyRef" (dict "name" $record "key" $digest "optional" true) }}
  {{- $_ := set $container "envFrom" (append ($container.envFrom | default list) $default) }}
  {{- $_ := set $container "env" (append $container.env (dict "name" "PLAN_FLAG" "valueFrom" $override)) }}
  {{- include "holdfast.mount-plan" (dict "pod" $node "folder" "wanted" "config" (include "holdfast.plan-config" .)) }}
  {{- $args := concat $init (list "/etc/holdfast/wanted/plan.yaml" "$(PLAN_FLAG)" "--deadline" "4m") }}
  {{- include "holdfast.hook" (dict "root" . "component" "roll-back-plan" "weight" 3 "like" $node "files" (dict "PLAN_FLAG" "--strict") "commands" (dict "plan" $args) "after" "post-rollback") }}
{{- end }}

{{- if or $checks (not $reinstalls) }}
  {{- $events := printf "%s,post-rollback" ($after | default "pre-install,pre-upgrade") }}
  {{- include "holdfast.plan-record" (dict "name" $record "events" $events "data" (dict "plan.yaml" $plan $digest "--help")) }}
{{- end }}
{{- end }}
