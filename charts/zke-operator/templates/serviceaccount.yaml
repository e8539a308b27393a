{{- if ne (toString .Values.serviceAccount.create) "false" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "zke-operator.serviceAccount" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "zke-operator.labels" . | nindent 4 }}
  {{- include "zke-operator.annotations" (list . .Values.serviceAccount.annotations) }}
{{- end }}
