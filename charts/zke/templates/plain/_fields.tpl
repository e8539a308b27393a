{{/* The part of "zke.translation" that checks ensemble.spec, and refuses what needs the operator. */}}
{{- define "zke.spec.plain.fields" -}}
{{- include "zke.plain.checkFields" (list .plain.refused "" .plain.acting .own) }}
{{- if (.values.backup).enabled }}{{ include "zke.needsOperator" "backup.enabled" }}{{ end }}
{{- range $key, $value := (.own.server).extraConfig }}
  {{- include "zke.refuseProvider" (list "ensemble.spec.server.extraConfig" $key $value) }}
  {{- if regexMatch "^(ssl|secureClientPort|quorum[.]auth|server[.]|data(Log)?Dir|reconfigEnabled|zke[.](mode|helmChart|replaceZooKeeper|usersFile))" $key }}
    {{- include "zke.needsOperator" (print "ensemble.spec.server.extraConfig." $key) }}
  {{- end }}
{{- end }}
{{- if and .spec.monitoring (not (.root.Capabilities.APIVersions.Has "monitoring.coreos.com/v1")) }}
metrics.serviceMonitor is ignored: the cluster does not know PodMonitors.
{{- end }}
{{- if not (has .spec.server.logging.level (list "error" "warn" "info" "debug" "trace")) }}
logLevel is ignored: set it to ERROR, WARN, INFO, DEBUG or TRACE.
  {{- $_ := set .spec.server.logging "level" "info" }}
{{- end }}
{{- end }}

{{/* The part of "zke.translation" for resourcesPreset. */}}
{{- define "zke.spec.plain.preset" -}}
{{- $preset := toString (.values.resourcesPreset | default "none") }}
{{- if and .isDropIn (ne $preset "none") (not (or .spec.resources .own.resources)) }}
  {{- $sizes := get .plain.presets $preset | required (print "resourcesPreset is " $preset ": set it to none, " (keys .plain.presets | sortAlpha | join ", ")) }}
  {{- $requests := dict "cpu" (index $sizes 0) "memory" (index $sizes 1) "ephemeral-storage" "50Mi" }}
  {{- $_ := set .spec "resources" (dict "requests" $requests "limits" (dict "cpu" (index $sizes 2) "memory" (index $sizes 3) "ephemeral-storage" "2Gi")) }}
{{- end }}
{{- end }}

{{/* Removes each field that has no effect, with a warning. Arguments: the refused paths, the parent's path, its rules, its fields. */}}
{{- define "zke.plain.checkFields" -}}
{{- range $key, $value := last . }}
  {{- $path := print (index $ 1) $key }}
  {{- $rule := get (index $ 2) $key }}
  {{- $isRefused := or (has $path (first $)) (has (splitList "." $path | first) (first $)) }}
  {{- if kindIs "invalid" $value }}
  {{- else if and (kindIs "map" $rule) (kindIs "map" $value) }}
    {{- include "zke.plain.checkFields" (list (first $) (print $path ".") $rule $value) }}
  {{- else if kindIs "map" $rule }}
    {{- fail (print "ensemble.spec." $path " must be an object") }}
  {{- else if not $rule }}
    {{- if $isRefused }}{{ include "zke.needsOperator" (print "ensemble.spec." $path (contains "." $path | ternary " is misspelled, or" "")) }}{{ end }}
ensemble.spec.{{ $path }} is ignored: there is no such field.
    {{- $_ := unset (last $) $key }}
  {{- else if and (kindIs "slice" $rule) (not (has (toString $value) $rule)) }}
    {{- if $isRefused }}{{ fail (print "ensemble.spec." $path " must be " (join " or " $rule)) }}{{ end }}
ensemble.spec.{{ $path }} is ignored: set it to {{ join " or " $rule }}.
    {{- $_ := unset (last $) $key }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "zke.needsOperator" -}}
{{- fail (print . " needs the operator. Remove it, or see \"Move to the operator\" in docs/tasks/chart-operations.md") }}
{{- end }}
