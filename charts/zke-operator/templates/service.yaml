apiVersion: v1
kind: Service
metadata:
  name: {{ include "zke-operator.fullname" . }}-metrics
  namespace: {{ .Release.Namespace }}
  labels: {{- include "zke-operator.labels" . | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
spec:
  selector: {{- include "zke-operator.selector" . | nindent 4 }}
  ports:
  - name: http
    port: 8080
    targetPort: http
