{{- /* The new image checks the new files, variables and certificates, before any running pod can see them. */}}
{{- if include "holdfast.has-preflight" . }}
{{- $name := include "holdfast.name" . }}
{{- $files := include "holdfast.node-files" . | fromYaml }}
{{- $check := list "--check" }}
{{- if include "holdfast.is-0.8-or-later" . }}{{ $check = append $check "--certificates" }}{{ end }}
{{- $commands := dict }}
{{- range until (int .Values.nodes.replicas) }}
  {{- $_ := set $commands (printf "pod-%d" .) (concat (list "serve" "--config" (printf "/etc/holdfast/config/%s-%d.toml" $name .)) $check) }}
{{- end }}
{{- with include "holdfast.plan" . }}
  {{- $_ := set $files "plan.yaml" . }}
  {{- $_ := set $commands "plan" (list "plan" "check" "/etc/holdfast/config/plan.yaml") }}
{{- end }}
{{- if $commands }}
  {{- $node := include "holdfast.node" . | include "holdfast.with-digest" | fromYaml }}
  {{- include "holdfast.hook" (dict "root" . "component" "check-nodes" "weight" 1 "like" $node "files" $files "commands" $commands) }}
{{- end }}

{{- if and .Values.gateway.replicas (not (include "holdfast.changes-account" .)) }}
  {{- $gateway := include "holdfast.gateway" . | include "holdfast.with-digest" | fromYaml }}
  {{- $files := dict "gateway.toml" .Values.gateway.config }}
  {{- $commands := dict "gateway" (concat (list "gateway" "--config" "/etc/holdfast/config/gateway.toml") $check) }}
  {{- include "holdfast.hook" (dict "root" . "component" "check-gateway" "weight" 2 "like" $gateway "files" $files "commands" $commands) }}
{{- end }}
{{- end }}
