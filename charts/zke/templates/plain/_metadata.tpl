{{/* Like "zke.metadata", with the label that selects the objects which the operator would otherwise make. */}}
{{- define "zke.plain.metadata" -}}
{{- $metadata := include "zke.metadata" . | fromYaml }}
{{- $_ := mergeOverwrite $metadata.labels (include "zke.selector" (first .) | fromJson) }}
{{- toYaml $metadata }}
{{- end }}
