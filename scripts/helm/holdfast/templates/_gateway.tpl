{{/* The template of a gateway's pod, without the volume `data`. */}}
{{- define "holdfast.gateway" -}}
{{- $name := printf "%s-gateway" (include "holdfast.name" .) }}
{{- $scheme := ternary "HTTPS" "HTTP" (not (empty .Values.gateway.certificate)) }}
{{- $pods := dict "root" . "component" "gateway" "values" .Values.gateway }}
{{- $notReady := include "holdfast.gateway-ms" (dict "root" . "key" "not_ready_ms" "default" 5000) }}
{{- $drain := include "holdfast.gateway-ms" (dict "root" . "key" "drain_ms" "default" 30000) }}
{{- $account := .Values.gateway.serviceAccount | default dict }}
{{- include "holdfast.check-account" $account }}
{{- $staysReady := include "holdfast.is-on" (dict "key" "gateway.readyDuringOutage" "value" .Values.gateway.readyDuringOutage) }}
metadata:
  labels: {{- include "holdfast.pod-labels" $pods | nindent 4 }}
  annotations:
    holdfast/configuration: {{ list .Values.gateway.config .Values.gateway.certificate .Values.tls | toJson | sha256sum }}
    {{- with $account.annotations }}
    # EKS and AKS read the account's annotations only when a pod is created.
    holdfast/service-account: {{ toJson . | sha256sum }}
    {{- end }}
    {{- $scrape := dict "prometheus.io/scrape" "true" "prometheus.io/port" "8080" "prometheus.io/scheme" (lower $scheme) }}
    {{- merge (dict) (.Values.gateway.podAnnotations | default dict) $scrape | toYaml | nindent 4 }}
spec:
  # A gateway accepts for requests.not_ready_ms, lets requests go on for requests.drain_ms, and then settles for at most 20 s.
  terminationGracePeriodSeconds: {{ add (div (add $notReady $drain 999) 1000) 25 }}
  {{- include "holdfast.pod" $pods | nindent 2 }}
  {{- with include "holdfast.account-name" . }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  containers:
    - name: gateway
      {{- include "holdfast.image" . | nindent 6 }}
      args: [gateway, --config, /etc/holdfast/config/gateway.toml]
      env:
        - name: HOLDFAST_GATEWAY_NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - { name: HOLDFAST_GATEWAY_LISTEN, value: "0.0.0.0:8080" }
        - { name: HOLDFAST_GATEWAY_DATA_DIR, value: /var/lib/holdfast/gateway }
        - name: HOLDFAST_GATEWAY_ENDPOINTS
          value: {{ include "holdfast.endpoints" . }}
        {{- if .Values.gateway.certificate }}
        - { name: HOLDFAST_GATEWAY_TLS_CERT, value: /etc/holdfast/certificate/tls.crt }
        - { name: HOLDFAST_GATEWAY_TLS_KEY, value: /etc/holdfast/certificate/tls.key }
        {{- end }}
        {{- if .Values.tls.secret }}
        - { name: HOLDFAST_GATEWAY_LEDGER_CA, value: /etc/holdfast/tls/ca.pem }
        - { name: HOLDFAST_GATEWAY_LEDGER_CERT, value: /etc/holdfast/tls/gateway-pods.pem }
        - { name: HOLDFAST_GATEWAY_LEDGER_KEY, value: /etc/holdfast/tls/gateway-pods.key }
        {{- with .Values.tls.crl }}
        - { name: HOLDFAST_GATEWAY_LEDGER_CRL, value: /etc/holdfast/tls/{{ . }} }
        {{- end }}
        {{- end }}
        {{- include "holdfast.gateway-tls-env" . | nindent 8 }}
        {{- with .Values.gateway.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- if or .Values.gateway.secret .Values.gateway.extraEnvFrom }}
      envFrom:
        {{- with .Values.gateway.secret }}
        - secretRef: { name: {{ . }} }
        {{- end }}
        {{- with .Values.gateway.extraEnvFrom }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
      ports:
        - { name: http, containerPort: 8080 }
      livenessProbe:
        httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      readinessProbe:
        httpGet: { path: "/readyz{{ if $staysReady }}?during_outage=true{{ end }}", port: http, scheme: {{ $scheme }} }
        periodSeconds: 2
        timeoutSeconds: 2
      resources: {{- toYaml .Values.gateway.resources | nindent 8 }}
      securityContext: {{- include "holdfast.container-security" . | nindent 8 }}
      volumeMounts:
        - { name: data, mountPath: /var/lib/holdfast }
        - { name: config, mountPath: /etc/holdfast/config, readOnly: true }
        {{- if .Values.tls.secret }}
        - { name: tls, mountPath: /etc/holdfast/tls, readOnly: true }
        {{- end }}
        {{- if .Values.gateway.certificate }}
        - { name: certificate, mountPath: /etc/holdfast/certificate, readOnly: true }
        {{- end }}
        {{- with .Values.gateway.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - name: config
      configMap: { name: {{ $name }} }
    {{- if .Values.tls.secret }}
    - name: tls
      projected:
        defaultMode: 0440
        sources:
          - secret:
              name: {{ .Values.tls.secret }}
              items:
                - { key: ca.pem, path: ca.pem }
                - { key: gateway-pods.pem, path: gateway-pods.pem }
                - { key: gateway-pods.key, path: gateway-pods.key }
                {{- with .Values.tls.crl }}
                - { key: {{ . }}, path: {{ . }} }
                {{- end }}
          {{- if ne (toString .Values.tls.crl) "ca.crl" }}
          # The gateway finds this list beside ca.pem, also if the secret gets it later.
          - secret:
              name: {{ .Values.tls.secret }}
              optional: true
              items: [{ key: ca.crl, path: ca.crl }]
          {{- end }}
    {{- end }}
    {{- if .Values.gateway.certificate }}
    - name: certificate
      secret: { secretName: {{ .Values.gateway.certificate }}, defaultMode: 0440 }
    {{- end }}
    {{- include "holdfast.extra-volumes" $pods | nindent 4 }}
{{- end }}

{{/* Variables for TLS on the gateway's own port, unless the values set it up. */}}
{{- define "holdfast.gateway-tls-env" -}}
{{- $hasOwnTls := .Values.gateway.certificate }}
{{- range include "holdfast.toml-keys" .Values.gateway.config | splitList " " }}
  {{- if hasPrefix "tls." . }}{{ $hasOwnTls = true }}{{ end }}
{{- end }}
{{- range .Values.gateway.extraEnv }}
  {{- if hasPrefix "HOLDFAST_GATEWAY_TLS_" .name }}{{ $hasOwnTls = true }}{{ end }}
{{- end }}
{{- if and (include "holdfast.is-0.8-or-later" .) .Values.tls.secret (not $hasOwnTls) }}
{{- include "holdfast.check-imported-tls" . }}
# `holdfast doctor` proves its role with a certificate, so the port accepts TLS beside HTTP.
- { name: HOLDFAST_GATEWAY_TLS_MODE, value: optional }
- { name: HOLDFAST_GATEWAY_TLS_CA, value: /etc/holdfast/tls/ca.pem }
- { name: HOLDFAST_GATEWAY_TLS_CERT, value: /etc/holdfast/tls/gateway-pods.pem }
- { name: HOLDFAST_GATEWAY_TLS_KEY, value: /etc/holdfast/tls/gateway-pods.key }
{{- with .Values.tls.crl }}
- { name: HOLDFAST_GATEWAY_TLS_CRL, value: /etc/holdfast/tls/{{ . }} }
{{- end }}
{{- end }}
{{- end }}

{{- define "holdfast.account-name" -}}
{{- $account := .Values.gateway.serviceAccount | default dict }}
{{- if $account.name }}{{ $account.name }}{{ else if $account.create }}{{ include "holdfast.name" . }}-gateway{{ end }}
{{- end }}

{{/* Not empty if this run may create or annotate the service account. A hook runs before that, so it would lack the cloud's identity. */}}
{{- define "holdfast.changes-account" -}}
{{- $account := .Values.gateway.serviceAccount | default dict }}
{{- include "holdfast.check-account" $account }}
{{- if $account.create }}
  {{- $live := lookup "v1" "ServiceAccount" .Release.Namespace (include "holdfast.account-name" .) }}
  {{- if not $live }}true{{ end }}
  {{- range $key, $value := $account.annotations }}
    {{- if ne (dig "metadata" "annotations" $key "" $live) (toString $value) }}true{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The gateways' podManagementPolicy. With OrderedReady, Kubernetes stops a pod only while all others are ready. Charts before 0.8.0
used Parallel, and nobody can change the policy of a StatefulSet. */}}
{{- define "holdfast.gateway-policy" -}}
{{- $wanted := .Values.gateway.podManagementPolicy | default "auto" | toString }}
{{- $name := printf "%s-gateway" (include "holdfast.name" .) }}
{{- $live := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "podManagementPolicy" "" }}
{{- if not (has $wanted (list "auto" "OrderedReady" "Parallel")) }}
  {{- fail "gateway.podManagementPolicy must be auto, OrderedReady or Parallel" }}
{{- else if eq $wanted "auto" }}
  {{- $live | default (ternary "Parallel" "OrderedReady" (empty (include "holdfast.sees-cluster" .))) }}
{{- else if and $live (ne $live $wanted) }}
  {{- fail (printf "gateway.podManagementPolicy needs a new StatefulSet. Nothing was changed. First run `kubectl delete statefulset %s --cascade=orphan`." $name) }}
{{- else }}
  {{- $wanted }}
{{- end }}
{{- end }}

{{/* A key of gateway.config that holds a time in ms: (dict "root" . "key" NAME "default" MS). */}}
{{- define "holdfast.gateway-ms" -}}
{{- $line := regexFind (printf `(?m)^[^#\n]*\b%s["']?\s*=\s*\+?[0-9_]+` .key) .root.Values.gateway.config }}
{{- regexFind "[0-9_]+$" $line | replace "_" "" | default .default }}
{{- end }}

{{/* "Deployment" while the gateways' Deployment of chart 0.2.0 must stay, else empty. Helm deletes an object that a chart no longer has
at once, before it waits for new ones. So the Deployment stays until an upgrade finds all pods of the StatefulSet available. */}}
{{- define "holdfast.kept-deployment" -}}
{{- $keep := .Values.gateway.keepDeployment }}
{{- if kindIs "bool" $keep }}
{{- if $keep }}Deployment{{ end }}
{{- else if and $keep (ne (toString $keep) "auto") }}
{{- fail "gateway.keepDeployment must be auto, true or false" }}
{{- else if .Release.IsUpgrade }}
{{- $name := printf "%s-gateway" (include "holdfast.name" .) }}
{{- $old := lookup "apps/v1" "Deployment" .Release.Namespace $name }}
{{- if eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old) .Release.Name }}
{{- $available := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "status" "availableReplicas" 0 }}
{{- if lt (int $available) (int .Values.gateway.replicas) }}Deployment{{ end }}
{{- end }}
{{- end }}
{{- end }}
