{{/* What the pods of nodes and gateways have in common. The argument is (dict "root" . "component" NAME "values" VALUES), where VALUES
is `nodes` or `gateway` of values.yaml. */}}

{{- define "holdfast.selector" -}}
{{ include "holdfast.labels" .root }}
app.kubernetes.io/component: {{ .component }}
{{- end }}

{{- define "holdfast.pod-labels" -}}
{{ merge (include "holdfast.selector" . | fromYaml) (.values.podLabels | default dict) | toYaml }}
{{- end }}

{{- define "holdfast.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets: {{- toYaml . | nindent 2 }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- range $key, $value := pick .values "nodeSelector" "tolerations" "affinity" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{- toYaml $value | nindent 2 }}
{{- end }}
{{- end }}
topologySpreadConstraints:
{{- $own := dict "labelSelector" (dict "matchLabels" (include "holdfast.selector" . | fromYaml)) }}
{{- $machines := dict "maxSkew" 1 "topologyKey" "kubernetes.io/hostname" "whenUnsatisfiable" "ScheduleAnyway" }}
{{- range .values.topologySpreadConstraints | default (list $machines) }}
  - {{- ternary . (merge (dict) . $own) (hasKey . "labelSelector") | toYaml | nindent 4 }}
{{- end }}
{{- end }}

{{- define "holdfast.extra-volumes" -}}
{{- range .values.extraVolumes }}
{{- if has .name (list "data" "config" "tls" "backups" "certificate") }}
{{- fail (printf "extraVolumes: the chart uses the name %s itself, so choose another" .name) }}
{{- end }}
- {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- define "holdfast.container-security" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: { drop: [ALL] }
{{- end }}

{{/* The volume `data` of each pod. The argument is `storage` of values.yaml. */}}
{{- define "holdfast.claim" -}}
- metadata: { name: data }
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .class }}
    storageClassName: {{ . }}
    {{- end }}
    resources: { requests: { storage: {{ .size }} } }
{{- end }}

{{/* Adds its digest to the template of a pod, the argument, so that an upgrade can tell whether it would replace the pod. */}}
{{- define "holdfast.with-digest" -}}
{{- $template := fromYaml . }}
{{- with $template.Error }}{{ fail (printf "the values give no valid pod: %s" .) }}{{ end }}
{{- $_ := set $template.metadata.annotations "holdfast/template" (toJson $template | sha256sum) }}
{{- toYaml $template }}
{{- end }}
