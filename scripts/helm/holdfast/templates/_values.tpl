{{/* Checks of the values alone. They also work if the chart is only rendered. */}}

{{- define "holdfast.check-ids" -}}
{{- if not (regexMatch `^\d+$` (toString .Values.nodes.replicas)) }}{{ fail "nodes.replicas must be a whole number, such as 3 or 5" }}{{ end }}
{{- if not (regexMatch `^\d+$` (toString (.Values.gateway.replicas | default 0))) }}{{ fail "gateway.replicas must be a whole number" }}{{ end }}
{{- if or (not .Values.cluster) (gt (len (toString .Values.cluster)) 64) }}{{ fail "cluster must be a name of 1 to 64 bytes" }}{{ end }}
{{- range $pod, $id := .Values.nodes.ids }}
  {{- if not (and (regexMatch `^(0|[1-9]\d*)$` (toString $pod)) (regexMatch `^([1-9]\d{0,14}|null)$` (toJson $id | trimAll `"`))) }}
    {{- fail (printf `nodes.ids has "%v": %v, but it needs a pod's number and an id from 1, such as {"1": 102}` $pod $id) }}
  {{- end }}
{{- end }}
{{- $owners := dict }}
{{- range $pod := until (int .Values.nodes.replicas) }}
  {{- $id := include "holdfast.id" (dict "root" $ "pod" $pod) }}
  {{- if hasKey $owners $id }}
    {{- fail (printf "the pods %v and %d would both have the node id %s. In nodes.ids, give the new node an id that the cluster has never had." (get $owners $id) $pod $id) }}
  {{- end }}
  {{- $_ := set $owners $id $pod }}
{{- end }}
{{- end }}

{{/* TOML lets a file define each key and each table only once. */}}
{{- define "holdfast.check-node-keys" -}}
{{- $added := include "holdfast.toml-keys" .Values.nodes.config | splitList " " }}
{{- range include "holdfast.node-settings" (dict "root" . "pod" 0) | include "holdfast.toml-keys" | splitList " " | compact }}
  {{- $table := splitList "." . | first }}
  {{- if has . $added }}
    {{- fail (printf "nodes.config must not set %s, because the chart sets it" .) }}
  {{- else if has $table $added }}
    {{- fail (printf "nodes.config must not define the table %s, because the chart does. Write `%s.KEY = VALUE` above your first table." $table $table) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* With tls.secret, the chart closes the nodes. Without it, they are open only if the user says so. */}}
{{- define "holdfast.check-access" -}}
{{- $isChosen := include "holdfast.toml-keys" .Values.nodes.config | splitList " " | has "access.mode" }}
{{- range .Values.nodes.extraEnv }}
  {{- if eq .name "HOLDFAST_ACCESS_MODE" }}{{ $isChosen = true }}{{ end }}
{{- end }}
{{- if not (or .Values.tls.secret $isChosen) }}
  {{- fail `tls.secret is empty, so everybody who reaches a node could do everything. To allow that, write this as the first line of nodes.config: access.mode = "open"` }}
{{- end }}
{{- end }}

{{/* Fails if a part of gateway.serviceAccount, the argument, would be ignored or misread. */}}
{{- define "holdfast.check-account" -}}
{{- if or (not (kindIs "map" .)) (omit . "create" "name" "annotations") }}
{{- fail "gateway.serviceAccount takes only the keys create, name and annotations" }}
{{- else if not (kindIs "bool" (.create | default false)) }}
{{- fail "gateway.serviceAccount.create must be true or false" }}
{{- else if and .annotations (not .create) }}
{{- fail "gateway.serviceAccount.annotations need create: true. Annotate an existing account with kubectl." }}
{{- end }}
{{- end }}

{{/* The keys of each map in values.yaml that takes no others. A template cannot read that file, so a test compares the two.
`global` and `enabled` come from a parent chart. */}}
{{- define "holdfast.known-values" -}}
{{- $pods := "replicas, storage, resources, config, extraEnv, extraEnvFrom, extraVolumes, extraVolumeMounts, podLabels, podAnnotations" }}
{{- $placement := "nodeSelector, tolerations, affinity, topologySpreadConstraints, priorityClassName" }}
"": [image, cluster, plan, preflight, jobs, nodes, backups, tls, gateway, metrics, global, enabled]
image.: [repository, tag, version, pullPolicy, pullSecrets]
jobs.: [resources, podLabels, podAnnotations]
nodes.: [{{ $pods }}, {{ $placement }}, ids, updateStrategy]
nodes.storage.: [size, class]
backups.: [volume, restore, survivor]
tls.: [secret, crl, cluster]
gateway.: [{{ $pods }}, {{ $placement }}, keepDeployment, podManagementPolicy, readyDuringOutage, secret, serviceAccount, certificate]
gateway.storage.: [size, class]
metrics.: [podMonitor, labels, secret, gatewayTlsConfig]
{{- end }}

{{/* A line for each unknown key: (dict "path" PREFIX "values" MAP). It is no error, since such a key may hold a YAML anchor. */}}
{{- define "holdfast.warn-of-unknown-values" -}}
{{- with $known := get (include "holdfast.known-values" . | fromYaml) .path }}
  {{- range $key, $value := $.values }}
    {{- if not (or (has $key $known) (hasPrefix "x-" $key)) }}
WARNING: the chart has no value {{ $.path }}{{ $key }}, and ignores it. Check the spelling.
    {{- else if kindIs "map" $value }}
      {{- include "holdfast.warn-of-unknown-values" (dict "path" (printf "%s%s." $.path $key) "values" $value) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
