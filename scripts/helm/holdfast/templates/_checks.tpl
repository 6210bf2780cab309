{{/* Checks that fail an upgrade before it changes anything. They ask the cluster, so they find nothing if the chart is only rendered. */}}

{{/* Fails if a ready node would stop while another is down: (dict "root" . "digest" OF_THE_TEMPLATE "rolls" BOOL).

With podManagementPolicy Parallel, the StatefulSet controller replaces pods from the highest number down, and waits only for those above
the next one. It ignores the PodDisruptionBudget. So a pod that is down endangers the quorum if a ready pod above it must stop.
OrderedReady would wait for all pods, but could never start the first one, which is not ready without the others. */}}
{{- define "holdfast.check-quorum" -}}
{{- $name := include "holdfast.name" .root }}
{{- $namespace := .root.Release.Namespace }}
{{- $replicas := int .root.Values.nodes.replicas }}
{{- $live := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $down := list }}
{{- range $number := until (int (max $replicas (dig "spec" "replicas" 0 $live))) }}
  {{- $podName := printf "%s-%d" $name $number }}
  {{- $pod := lookup "v1" "Pod" $namespace $podName }}
  {{- $stays := lt $number $replicas }}
  {{- if not (include "holdfast.is-ready" $pod) }}
    {{- if $stays }}{{ $down = append $down $podName }}{{ end }}
  {{- else if $down }}
    {{- $danger := printf "this upgrade would stop %s while %s is not ready, and the cluster could lose its quorum. Nothing was changed." $podName (join " and " $down) }}
    {{- if not $stays }}
      {{- fail (printf "%s Remove a node from the cluster before you lower nodes.replicas." $danger) }}
    {{- end }}
    {{- /* A new StatefulSet may replace any pod that it adopts: it lacks the mark of an earlier `kubectl rollout restart`. */}}
    {{- if and $.rolls (or (not $live) (ne (dig "metadata" "annotations" "holdfast/template" "" $pod) $.digest)) }}
      {{- fail (printf "%s Repair the node first. If this upgrade is the repair, follow \"Update while a node is down\" in docs/operate/kubernetes.md, which uses nodes.updateStrategy=OnDelete." $danger) }}
    {{- end }}
  {{- else if and (not $stays) (include "holdfast.has-preflight" $.root) }}
    {{- fail (printf "this upgrade would stop %s, which is still a member. Nothing was changed. Run `holdfast member remove` before you lower nodes.replicas." $podName) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if a ready node would get a file that is valid, but does not fit its volume or its peers. */}}
{{- define "holdfast.check-identities" -}}
{{- $files := lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-nodes" (include "holdfast.name" .)) }}
{{- range $file, $new := include "holdfast.node-files" . | fromYaml }}
  {{- $podName := trimSuffix ".toml" $file }}
  {{- $old := dig "data" $file "" $files }}
  {{- if and $old (include "holdfast.is-ready" (lookup "v1" "Pod" $.Release.Namespace $podName)) }}
    {{- range $key, $value := dict "cluster_id" "cluster" "node_id" "nodes.ids" }}
      {{- $line := printf "(?m)^%s = .*" $key }}
      {{- if ne (regexFind $line $old) (regexFind $line $new) }}
        {{- fail (printf "%s runs with %s, and could not restart with %s. Nothing was changed. Correct the value %s." $podName (regexFind $line $old) (regexFind $line $new) $value) }}
      {{- end }}
    {{- end }}
    {{- $ca := "/etc/holdfast/tls/ca.pem" }}
    {{- if and (ne (contains $ca $old) (contains $ca $new)) (not (regexMatch `(?m)^\s*tls\.mode\s*=\s*.optional` (ternary $old $new (contains $ca $old)))) }}
      {{- fail "tls.secret would turn TLS on or off, so a restarted node could not reach the others. Nothing was changed. See \"A running cluster\" in docs/operate/tls.md." }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* For the policy Parallel: fails if the only ready gateway would stop while one below it is down: (dict "root" . "digest" OF_THE_TEMPLATE). */}}
{{- define "holdfast.check-gateways" -}}
{{- $name := printf "%s-gateway" (include "holdfast.name" .root) }}
{{- $ready := list }}
{{- range until (lookup "apps/v1" "StatefulSet" .root.Release.Namespace $name | dig "spec" "replicas" 0 | int) }}
  {{- $pod := lookup "v1" "Pod" $.root.Release.Namespace (printf "%s-%d" $name .) }}
  {{- if include "holdfast.is-ready" $pod }}{{ $ready = append $ready $pod }}{{ end }}
{{- end }}
{{- if and (eq (len $ready) 1) (include "holdfast.has-preflight" .root) }}
  {{- $only := (first $ready).metadata }}
  {{- if and (ne $only.name (printf "%s-0" $name)) (ne (dig "annotations" "holdfast/template" "" $only) .digest) }}
    {{- fail (printf "this upgrade would stop %s, the only ready gateway. Nothing was changed. Wait for the others, or follow \"Gateways with the policy Parallel\" in docs/operate/kubernetes.md." $only.name) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if gateway.secret or gateway.extraEnvFrom has TLS settings, which the chart's variables would override. */}}
{{- define "holdfast.check-imported-tls" -}}
{{- range $source := append (.Values.gateway.extraEnvFrom | default list) (dict "secretRef" (dict "name" .Values.gateway.secret)) }}
  {{- range $field, $kind := dict "secretRef" "Secret" "configMapRef" "ConfigMap" }}
    {{- with $name := dig $field "name" "" $source }}
      {{- range lookup "v1" $kind $.Release.Namespace $name | dig "data" dict | keys | sortAlpha }}
        {{- $variable := print ($source.prefix | default "") . }}
        {{- if hasPrefix "HOLDFAST_GATEWAY_TLS_" $variable }}
          {{- fail (printf "the %s %s sets %s, but the chart would override the gateways' TLS settings. Nothing was changed. Move the variable to gateway.extraEnv." $kind $name $variable) }}
        {{- end }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Fails if `storage` differs from the claim template of the StatefulSet, which Kubernetes lets nobody change:
(dict "root" . "name" STATEFUL_SET "key" KEY_IN_VALUES "storage" STORAGE). */}}
{{- define "holdfast.check-storage" -}}
{{- range lookup "apps/v1" "StatefulSet" .root.Release.Namespace .name | dig "spec" "volumeClaimTemplates" list }}
  {{- $size := .spec.resources.requests.storage }}
  {{- $class := .spec.storageClassName | default "" }}
  {{- if ne $class ($.storage.class | default "" | toString) }}
    {{- fail (printf "%s.storage.class must stay %q: Kubernetes cannot change the class of a volume. Nothing was changed." $.key $class) }}
  {{- end }}
  {{- $has := include "holdfast.bytes" $size | float64 }}
  {{- $wants := include "holdfast.bytes" $.storage.size | float64 }}
  {{- if ne $wants $has }}
    {{- $way := ternary "To grow the volumes, follow \"Grow a volume\" in docs/operate/kubernetes.md." "A volume cannot shrink." (gt $wants $has) }}
    {{- fail (printf "%s.storage.size is %v, but the StatefulSet %s has %v, and an upgrade cannot change that. Nothing was changed. %s" $.key $.storage.size $.name $size $way) }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The bytes of a size such as 20Gi. Kubernetes rewrites sizes, 1024Mi as 1Gi, so their texts cannot be compared. */}}
{{- define "holdfast.bytes" -}}
{{- $units := dict "" 1 "m" 1e-3 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "E" 1e18 }}
{{- $units = merge $units (dict "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 "Ei" 0x1p60) }}
{{- $unit := regexFind "[A-Za-z]*$" (toString .) }}
{{- if not (hasKey $units $unit) }}{{ fail (printf "storage.size must be a size such as 20Gi, not %v" .) }}{{ end }}
{{- mulf (toString . | trimSuffix $unit) (get $units $unit) | ceil }}
{{- end }}
