{{- include "holdfast.check-ids" . }}
{{- include "holdfast.check-node-keys" . }}
{{- if include "holdfast.has-preflight" . }}{{ include "holdfast.check-identities" . }}{{ end }}
{{- include "holdfast.check-access" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}-nodes
  labels: {{- include "holdfast.labels" . | nindent 4 }}
  annotations:
    # The next upgrade sees from this whether the value `plan` has changed.
    holdfast/plan: {{ include "holdfast.plan" . | sha256sum | quote }}
data: {{- include "holdfast.node-files" . | trim | nindent 2 }}
