{{/* Names of this release: its own name, or with the chart's name if that is not in it. */}}
{{- define "holdfast.name" -}}
{{- if contains "holdfast" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-holdfast{{ end }}
{{- end }}

{{- define "holdfast.labels" -}}
app.kubernetes.io/name: holdfast
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "holdfast.image" -}}
image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* The host of a node's pod: (dict "root" . "pod" NUMBER). It stays when the pod moves. */}}
{{- define "holdfast.host" -}}
{{ include "holdfast.name" .root }}-{{ .pod }}.{{ include "holdfast.name" .root }}-nodes.{{ .root.Release.Namespace }}.svc
{{- end }}

{{/* The id of the node in a pod. */}}
{{- define "holdfast.id" -}}
{{ get (.root.Values.nodes.ids | default dict) (toString .pod) | default (add .pod 1) | int64 }}
{{- end }}

{{/* Client addresses of the first nodes, which know the others. So pods do not restart if there are more. */}}
{{- define "holdfast.endpoints" -}}
{{- range $pod := until (int (min 3 .Values.nodes.replicas)) }}{{ if $pod }},{{ end }}{{ include "holdfast.host" (dict "root" $ "pod" $pod) }}:7401{{ end }}
{{- end }}
