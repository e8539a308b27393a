{{- /* Records namespaceOverride for "zke.refuseOtherNamespace". It is a Service, because the chart reads those anyway. */}}
{{- $namespace := include "zke.namespace" . }}
{{- if and (ne $namespace .Release.Namespace) (include "zke.seesCluster" .) }}
{{- $name := print (include "zke.fullname" . | trunc 53 | trimSuffix "-") "-namespace" }}
{{- $metadata := include "zke.metadata" (list . $name (dict "zkensemble.dev/namespace" $namespace)) | fromYaml }}
apiVersion: v1
kind: Service
metadata: {{- set $metadata "namespace" .Release.Namespace | toYaml | nindent 2 }}
spec:
  clusterIP: None
{{- end }}
