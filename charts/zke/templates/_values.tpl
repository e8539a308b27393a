{{/* The values as JSON: with templates evaluated, and under the names of the newest version of Bitnami's chart. */}}
{{- define "zke.values" -}}
{{- $values := deepCopy .Values }}
{{- $maps := list "commonLabels" "commonAnnotations" "podLabels" "podAnnotations" "affinity" "nodeSelector" "dnsConfig" }}
{{- $others := list "tolerations" "topologySpreadConstraints" "hostAliases" "sidecars" "initContainers" "extraEnvVars" "extraEnvVarsCM" "extraEnvVarsSecret" "extraVolumes" "extraVolumeMounts" "service" "persistence" "tls" }}
{{- range $key := concat $maps $others }}
  {{- with get $values $key }}
    {{- $read := print "value:" (include "zke.render" (list $ .) | nindent 2) | fromYaml }}
    {{- with $read.Error }}{{ fail (print "cannot read the value " $key ": " .) }}{{ end }}
    {{- $_ := set $values $key $read.value }}
  {{- end }}
{{- end }}
{{- range concat $maps (list "global" "image" "auth" "service" "persistence" "networkPolicy" "metrics") }}
  {{- $_ := set $values . (get $values . | default dict) }}
{{- end }}
{{- /* Kubernetes accepts only strings here. toString would write a large number with an exponent. */}}
{{- range $entries := pick $values "commonLabels" "commonAnnotations" "podLabels" "podAnnotations" }}
  {{- range $key, $value := $entries }}
    {{- if has (kindOf $value) (list "bool" "float64") }}{{ $_ := set $entries $key (toJson $value) }}{{ end }}
  {{- end }}
{{- end }}
{{- if $values.auth.enabled }}{{ $_ := set $values.auth "client" (omit $values.auth "client") }}{{ end }}
{{- $service := $values.service }}
{{- $_ := set $service "ports" (dict "client" (coalesce $service.port ($service.ports).client 2181) "tls" (coalesce $service.tlsClientPort ($service.ports).tls 3181)) }}
{{- toJson $values }}
{{- end }}

{{/* Evaluates a value as a template. Arguments: the root, the value. */}}
{{- define "zke.render" -}}
{{- $text := last . }}
{{- if not (kindIs "string" $text) }}{{ $text = toYaml $text }}{{ end }}
{{- if contains "{{" $text }}
  {{- $text = tpl ($text | replace "\"common.names." "\"zke." | replace "\"zookeeper.namespace" "\"zke.namespace") (first .) }}
{{- end }}
{{- $text }}
{{- end }}

{{/* Prints a line for each value that has no effect and needs action. Arguments: the table, the parent's path, its values. */}}
{{- define "zke.unused" -}}
{{- $table := first . }}
{{- $parent := index . 1 }}
{{- range $key, $value := last . }}
  {{- $path := print $parent $key }}
  {{- $isMap := kindIs "map" $value }}
  {{- $isOff := and $isMap (eq (toString $value.enabled) "false") (ne $path "auth") }}
  {{- $isNeedless := or (has $path $table.needless) (eq (toJson $value) (toJson (get $table.defaults $path))) }}
  {{- if and $value (not $isOff) (not $isNeedless) (not (has $key (get $table.used $parent | default list))) }}
    {{- $reason := "" }}
    {{- range $text, $paths := $table.reasons }}{{ if has $path $paths }}{{ $reason = $text }}{{ end }}{{ end }}
    {{- if and $isMap (not $reason) }}
      {{- include "zke.unused" (list $table (print $path ".") $value) }}
    {{- else }}
{{ $path }} is ignored: {{ $reason | default "it has no counterpart in this chart" }}.
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
The spec of the ZkEnsemble and the warnings, as JSON. Without the operator, plain/ builds its objects from the same spec.
Each part changes `.spec`, and prints one line for each warning.
*/}}
{{- define "zke.translation" -}}
{{- include "zke.refuseOtherNamespace" . }}
{{- $table := .Files.Get "files/bitnami.yaml" | fromYaml }}
{{- $own := (.Values.ensemble).spec | default dict | deepCopy }}
{{- $context := dict "root" . "values" (include "zke.values" . | fromJson) "table" $table "own" $own "spec" (dict "auth" dict) "written" dict "usesOperator" (include "zke.usesOperator" .) }}
{{- $lines := "" }}
{{- $parts := list "members" "image" "storage" "data" "server" "auth" "tls" "network" "scheduling" "pods" }}
{{- $plain := .Files.Get "files/plain.yaml" | fromYaml }}
{{- if include "zke.beganPlain" . }}
  {{- $_ := set (set $context "plain" $plain) "isDropIn" (include "zke.isDropIn" .) }}
  {{- range $parent, $keys := merge $plain.used (empty $context.isDropIn | ternary dict $plain.usedByDropIn) }}
    {{- $_ := set $table.used $parent (concat (get $table.used $parent) $keys) }}
  {{- end }}
{{- end }}
{{- if not $context.usesOperator }}
  {{- $_ := set $context "set" (lookup "apps/v1" "StatefulSet" (include "zke.namespace" .) (include "zke.ensemble" .)) }}
  {{- if include "zke.move" . }}{{ range $plain.forMove }}{{ $_ := unset $own . }}{{ end }}{{ end }}
  {{- $parts = list "members" "image" "storage" "server" "network" "plain.fields" "plain.preset" "auth" "plain.access" "scheduling" "pods" "plain.policy" "plain.data" "plain.claims" "plain.size" "plain.kept" "plain.swap" }}
{{- else if include "zke.move" . }}
  {{- $_ := set $context "isMoved" true }}
  {{- $parts = list "move" "members" "image" "storage" "server" "auth" "tls" "network" "scheduling" "pods" "plain.policy" "plain.preset" "plain.kept" }}
{{- end }}
{{- range $parts }}
  {{- $lines = print $lines (include (print "zke.spec." .) $context) }}
{{- end }}
{{- $lines = print $lines (include "zke.unused" (list $table "" .Values)) }}
{{- include "zke.compact" $context.spec }}
{{- $_ := set $context "spec" (mergeOverwrite $context.spec $own) }}
{{- $lines = print $lines (include "zke.spec.numbers" $context) }}
{{- dict "spec" $context.spec "warnings" (splitList "\n" $lines | compact | uniq) | toJson }}
{{- end }}

{{/* Removes the empty fields of a map. */}}
{{- define "zke.compact" -}}
{{- range $key, $value := . }}{{ if not $value }}{{ $_ := unset $ $key }}{{ end }}{{ end }}
{{- end }}
