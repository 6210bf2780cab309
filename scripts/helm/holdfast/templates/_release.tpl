{{/* Facts about the release. Each is "true" or empty. A value that an earlier chart lacked may be missing, after --reuse-values. */}}

{{/* Whether `lookup` works. A tool that only renders the chart calls every run an installation, but it gets no list, not even an empty one. */}}
{{- define "holdfast.sees-cluster" -}}
{{- if lookup "v1" "Service" .Release.Namespace "" }}true{{ end }}
{{- end }}

{{/* Whether the image has `plan init` and the other additions of 0.8.0. */}}
{{- define "holdfast.is-0.8-or-later" -}}
{{- $version := .Values.image.version | default .Values.image.tag | toString | regexFind `^v?(0|[1-9]\d*)\.(0|[1-9]\d*)` }}
{{- if semverCompare ">=0.8.0-0" ($version | default .Chart.AppVersion) }}true{{ end }}
{{- end }}

{{/* Whether a switch is on, which is its default: (dict "key" KEY_IN_VALUES "value" VALUE). */}}
{{- define "holdfast.is-on" -}}
{{- if not (has (kindOf .value) (list "bool" "invalid")) }}{{ fail (printf "%s must be true or false" .key) }}{{ end }}
{{- if ne (toString .value) "false" }}true{{ end }}
{{- end }}

{{- define "holdfast.has-preflight" -}}
{{ include "holdfast.is-on" (dict "key" "preflight" "value" .Values.preflight) }}
{{- end }}

{{/* Whether a pod is ready and is not stopping. The argument is the result of `lookup`. */}}
{{- define "holdfast.is-ready" -}}
{{- range dig "status" "conditions" list . }}
  {{- if and (eq .type "Ready") (eq .status "True") (not $.metadata.deletionTimestamp) }}true{{ end }}
{{- end }}
{{- end }}
