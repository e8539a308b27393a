{{- if include "zke.usesOperator" . }}
{{- /* `lookup` finds nothing without a cluster, so `helm template` works. */}}
{{- if and (not (.Capabilities.APIVersions.Has "zkensemble.dev/v1alpha1")) (lookup "v1" "ConfigMap" .Release.Namespace "") }}
  {{- fail "the cluster does not know ZkEnsembles: install the chart zke-operator first, or set ensemble.dropIn to true" }}
{{- end }}
{{- $translation := include "zke.translation" . | fromJson }}
{{- /* For Argo CD and others, which do not show NOTES.txt. */}}
{{- $annotations := dict }}
{{- with $translation.warnings }}{{ $_ := set $annotations "zkensemble.dev/chart-warnings" (join "\n" .) }}{{ end }}
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {{- include "zke.metadata" (list . (include "zke.ensemble" .) $annotations) | nindent 2 }}
spec: {{- toYaml $translation.spec | nindent 2 }}
{{- end }}
