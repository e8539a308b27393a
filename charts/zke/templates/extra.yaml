{{- with include "zke.createdAccount" . }}
{{- if ne . (include "zke.ensemble" $) }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "zke.metadata" (list $ . (include "zke.accountAnnotations" $ | fromYaml)) | nindent 2 }}
{{- end }}
{{- end }}
{{- range .Values.extraDeploy }}
---
{{ include "zke.render" (list $ .) }}
{{- end }}
