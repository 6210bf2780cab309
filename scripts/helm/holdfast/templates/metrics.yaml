{{- $metrics := .Values.metrics | default dict }}
{{- if $metrics.podMonitor }}
{{- $name := include "holdfast.name" . }}
{{- if and .Values.tls.secret (not $metrics.secret) }}{{ fail "the cluster is closed, so metrics.secret must name a secret with an observer's key" }}{{ end }}
{{- range $component := ternary (list "node" "gateway") (list "node") (gt (int .Values.gateway.replicas) 0) }}
{{- $isNode := eq $component "node" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}-{{ $component }}
  labels: {{- merge (include "holdfast.labels" $ | fromYaml) ($metrics.labels | default dict) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "holdfast.selector" (dict "root" $ "component" $component) | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      {{- with $metrics.secret }}
      authorization:
        credentials: { name: {{ . }}, key: key }
      {{- end }}
      {{- if and $isNode $.Values.tls.secret }}
      scheme: https
      tlsConfig:
        ca:
          secret: { name: {{ $.Values.tls.secret }}, key: ca.pem }
      {{- else if and (not $isNode) $.Values.gateway.certificate }}
      scheme: https
      tlsConfig: {{- $metrics.gatewayTlsConfig | default dict | toYaml | nindent 8 }}
      {{- end }}
      relabelings:
        # The alerts find nodes and gateways by the end of the job's name.
        - { targetLabel: job, replacement: {{ $.Release.Namespace }}/{{ $name }}/holdfast{{ if not $isNode }}-gateway{{ end }} }
        - { targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
        {{- if $isNode }}
        # A node's certificate has the name of its pod, not the address.
        - targetLabel: __address__
          sourceLabels: [__meta_kubernetes_pod_name]
          replacement: ${1}.{{ $name }}-nodes.{{ $.Release.Namespace }}.svc:7441
        {{- end }}
{{- end }}
{{- end }}
