{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "zke-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "zke-operator.labelsWith" (list . .Values.serviceMonitor.labels) | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
spec:
  selector:
    matchLabels: {{- include "zke-operator.selector" . | nindent 6 }}
  endpoints:
  - port: http
    path: /metrics
    # The labels namespace and pod of a metric name the ensemble and its member, not the operator.
    honorLabels: true
    interval: {{ .Values.serviceMonitor.interval }}
{{- end }}
