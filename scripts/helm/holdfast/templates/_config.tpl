{{/* The full names of the tables and keys that a TOML text defines, separated by spaces. Most versions of Helm 3 cannot parse TOML.
This reads headers, dotted keys and one level of inline tables. It does not judge the text: the preflight jobs do that. */}}
{{- define "holdfast.toml-keys" -}}
{{- $table := "" }}
{{- range splitList "\n" (. | default "") }}
  {{- $line := regexReplaceAll `[\s"']|#.*` . "" }}
  {{- if regexMatch `^\[+[\w.-]+\]+$` $line }}
    {{- $table = printf "%s." (trimAll "[]" $line) }}
    {{- printf "%s " (trimAll "[]" $line) }}
  {{- else if regexMatch `^[\w.-]+=` $line }}
    {{- $key := print $table (regexFind `^[\w.-]+` $line) }}
    {{- printf "%s " $key }}
    {{- range regexFindAll `[{,][\w.-]+=` $line -1 }}{{ printf "%s.%s " $key (trimAll "{,=" .) }}{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The chart's part of a node's file: (dict "root" . "pod" NUMBER). Dotted keys let nodes.config add to a table. */}}
{{- define "holdfast.node-settings" -}}
{{- $values := .root.Values }}
{{- $host := include "holdfast.host" . }}
{{- $id := include "holdfast.id" . -}}
cluster_id = {{ $values.cluster | quote }}
{{- with $values.tls.cluster }}
cluster_in_certificates = {{ . | quote }}
{{- end }}
node_id = {{ $id }}
data_dir = "/var/lib/holdfast/node"
{{- range $table, $port := dict "client" 7401 "peer" 7421 "http" 7441 }}
{{ $table }}.listen = "0.0.0.0:{{ $port }}"
{{ $table }}.advertise = "{{ $host }}:{{ $port }}"
{{- end }}
members = [
{{- range until (int $values.nodes.replicas) }}
  {{- $other := dict "root" $.root "pod" . }}
  {{- $at := include "holdfast.host" $other }}
  { id = {{ include "holdfast.id" $other }}, peer = "{{ $at }}:7421", client = "{{ $at }}:7401", http = "{{ $at }}:7441" },
{{- end }}
]
{{- if $values.tls.secret }}
tls.ca = "/etc/holdfast/tls/ca.pem"
tls.cert = "/etc/holdfast/tls/node-{{ $id }}.pem"
tls.key = "/etc/holdfast/tls/node-{{ $id }}.key"
{{- with $values.tls.crl }}
tls.crl = "/etc/holdfast/tls/{{ . }}"
{{- end }}
access.mode = "closed"
{{- end }}
{{- end }}

{{/* The file of each node, as the data of a ConfigMap. */}}
{{- define "holdfast.node-files" -}}
{{- range $pod := until (int .Values.nodes.replicas) }}
{{ include "holdfast.name" $ }}-{{ $pod }}.toml: |
  {{- include "holdfast.node-settings" (dict "root" $ "pod" $pod) | nindent 2 }}
  {{- with $.Values.nodes.config }}
  {{- trim . | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
