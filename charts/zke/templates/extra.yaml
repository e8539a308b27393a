{{- with .Values.serviceAccount }}
{{- if and .create .name (ne .name (include "zke.ensemble" $)) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "zke.metadata" (list $ .name dict) | nindent 2 }}
{{- end }}
{{- end }}
{{- range .Values.extraDeploy }}
---
{{ include "zke.render" (list $ .) }}
{{- end }}
