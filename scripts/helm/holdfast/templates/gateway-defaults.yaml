{{- if and .Release.IsInstall (include "holdfast.sees-cluster" .) }}
# Only `helm install` creates this, and the gateways read it if it exists. It is a hook without the release's labels, so no upgrade,
# rollback or other tool adds or prunes it. Thus open gateways stay open, and closed ones stay closed.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "holdfast.name" . }}-gateway-defaults
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-weight: "-1"
data: {{- include "holdfast.gateway-defaults" . | nindent 2 }}
{{- end }}
