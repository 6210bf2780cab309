apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}-nodes
  labels: {{- include "holdfast.labels" . | nindent 4 }}
data:
{{- range $pod := until (int .Values.nodes.replicas) }}
  {{- $host := include "holdfast.host" (dict "root" $ "pod" $pod) }}
  {{- $id := include "holdfast.id" (dict "root" $ "pod" $pod) }}
  {{ include "holdfast.name" $ }}-{{ $pod }}.toml: |
    cluster_id = {{ $.Values.cluster | quote }}
    {{- with $.Values.tls.cluster }}
    cluster_in_certificates = {{ . | quote }}
    {{- end }}
    node_id = {{ $id }}
    data_dir = "/var/lib/holdfast/node"
    client = { listen = "0.0.0.0:7401", advertise = "{{ $host }}:7401" }
    peer = { listen = "0.0.0.0:7421", advertise = "{{ $host }}:7421" }
    http = { listen = "0.0.0.0:7441", advertise = "{{ $host }}:7441" }
    members = [
    {{- range $other := until (int $.Values.nodes.replicas) }}
      {{- $at := include "holdfast.host" (dict "root" $ "pod" $other) }}
      { id = {{ include "holdfast.id" (dict "root" $ "pod" $other) }}, peer = "{{ $at }}:7421", client = "{{ $at }}:7401", http = "{{ $at }}:7441" },
    {{- end }}
    ]
    {{- if $.Values.tls.secret }}
    tls = { ca = "/etc/holdfast/tls/ca.pem", cert = "/etc/holdfast/tls/node-{{ $id }}.pem", key = "/etc/holdfast/tls/node-{{ $id }}.key"{{ with $.Values.tls.crl }}, crl = "/etc/holdfast/tls/{{ . }}"{{ end }} }
    access.mode = "closed"
    {{- end }}
    {{- with $.Values.nodes.config }}
    {{- trim . | nindent 4 }}
    {{- end }}
{{- end }}
