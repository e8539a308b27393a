{{- with .Values.dashboard }}
{{- if .enabled }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "zke-operator.fullname" $ }}-dashboard
  namespace: {{ .namespace | default $.Release.Namespace }}
  labels: {{- include "zke-operator.labelsWith" (list $ .labels) | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
data:
  zkensemble.json: | {{- $.Files.Get "monitoring/dashboard.json" | nindent 4 }}
{{- end }}
{{- end }}
