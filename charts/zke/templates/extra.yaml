{{- $accounts := list }}
{{- with .Values.serviceAccount }}{{ if and .create .name }}{{ $accounts = list .name }}{{ end }}{{ end }}
{{- /* If an update fails, the operator restores an earlier pod template, which needs its account. */}}
{{- if .Release.IsUpgrade }}
  {{- range (lookup "v1" "ServiceAccount" (include "zke.namespace" .) "").items }}
    {{- /* The accounts of Bitnami's chart and of extraDeploy do not have this annotation. */}}
    {{- if and (dig "metadata" "annotations" "zkensemble.dev/chart" "" .) (include "zke.isOwn" (list $ .)) }}
      {{- if ne .metadata.name (toString ($.Values.serviceAccount).name) }}{{ $accounts = append $accounts .metadata.name }}{{ end }}
    {{- end }}
  {{- end }}
{{- end }}
{{- range without $accounts (include "zke.ensemble" .) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "zke.metadata" (list $ . dict) | nindent 2 }}
{{- end }}
{{- range .Values.extraDeploy }}
---
{{ include "zke.render" (list $ .) }}
{{- end }}
