{{/* Like "zke.metadata", with the label that selects the objects which the operator would otherwise make. */}}
{{- define "zke.plain.metadata" -}}
{{- $metadata := include "zke.metadata" . | fromYaml }}
{{- $_ := mergeOverwrite $metadata.labels (include "zke.selector" (first .) | fromJson) }}
{{- toYaml $metadata }}
{{- end }}

{{/* The labels with which Bitnami's chart selects its pods, as JSON. The members have them too. */}}
{{- define "zke.plain.commonSelector" -}}
{{- $values := include "zke.values" . | fromJson }}
{{- $labels := dict "app.kubernetes.io/name" (include "zke.name" . | trunc 63 | trimSuffix "-") "app.kubernetes.io/instance" .Release.Name "app.kubernetes.io/component" "zookeeper" }}
{{- $given := merge dict $values.podLabels $values.commonLabels }}
{{- mergeOverwrite $labels (pick $given "app.kubernetes.io/name" "app.kubernetes.io/instance") | toJson }}
{{- end }}

{{/* The selector of the StatefulSet, of its budget and of its NetworkPolicy. */}}
{{- define "zke.plain.selector" -}}
{{- include (include "zke.isDropIn" . | empty | ternary "zke.selector" "zke.plain.commonSelector") . }}
{{- end }}

{{- define "zke.plain.serviceName" -}}
{{- include "zke.isDropIn" . | empty | ternary (print (include "zke.ensemble" .) "-headless") (include "zke.headless" .) }}
{{- end }}

{{/*
The selector of the Services. While servers of Bitnami's chart may run, it includes them. Otherwise it is the chart's own
label, which the members keep after a move to the operator.
*/}}
{{- define "zke.serviceSelector" -}}
{{- $selector := include "zke.selector" . }}
{{- if not (include "zke.usesOperator" .) }}
  {{- $common := include "zke.plain.commonSelector" . }}
  {{- $first := lookup "v1" "Pod" (include "zke.namespace" .) (print (include "zke.ensemble" .) "-0") }}
  {{- $mayHaveOthers := or (not (include "zke.seesCluster" .)) (and $first (not (dig "metadata" "labels" "zkensemble.dev/without-operator" "" $first))) }}
  {{- /* Without dropIn, values can give the members other labels, or the same ones as to a second ensemble of the release. */}}
  {{- $labels := (include "zke.plain.pod" (list . (include "zke.translation" . | fromJson).spec) | fromJson).metadata.labels }}
  {{- $fits := and (deepEqual $labels (merge (fromJson $common) $labels)) (not (and .Values.fullnameOverride (contains "/charts/" .Template.BasePath))) }}
  {{- if and $mayHaveOthers (or $fits (include "zke.isDropIn" .)) }}{{ $selector = $common }}{{ end }}
{{- end }}
{{- $selector }}
{{- end }}
