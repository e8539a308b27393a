{{- with .Values.prometheusRule }}
{{- if .enabled }}
{{- $group := first ($.Files.Get "monitoring/rules.yaml" | fromYaml).groups }}
{{- $changes := .alerts | default dict }}
{{- $names := list }}
{{- $rules := list }}
{{- range $group.rules }}
{{- $names = append $names .alert }}
{{- /* The operator of another release must not hide the failure of this one. */}}
{{- if and (eq .alert "ZkeOperatorDown") $.Values.serviceMonitor.enabled }}
{{- $name := include "zke-operator.fullname" $ }}
{{- $own := printf "zke_operator_leader{namespace=%q, service=\"%s-metrics\"}" $.Release.Namespace $name }}
{{- $_ := set . "expr" (replace "zke_operator_leader" $own .expr) }}
{{- $_ := set .labels "operator" (printf "%s/%s" $.Release.Namespace $name) }}
{{- end }}
{{- $change := get $changes .alert | default dict }}
{{- if dig "enabled" true $change }}
{{- $rules = append $rules (mustMergeOverwrite . (omit $change "enabled")) }}
{{- end }}
{{- end }}
{{- range keys $changes }}
{{- if not (has . $names) }}
{{- fail (printf "prometheusRule.alerts: there is no alert %s; use one of %s" . (join ", " $names)) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "zke-operator.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "zke-operator.labelsWith" (list $ .labels) | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
spec:
  groups:
  - name: {{ $group.name }}
    rules: {{- toYaml $rules | nindent 4 }}
{{- end }}
{{- end }}
