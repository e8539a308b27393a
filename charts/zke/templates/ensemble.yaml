{{- if or (include "zke.usesOperator" .) (include "zke.move" .) }}
{{- /* `lookup` finds nothing without a cluster, so `helm template` works. */}}
{{- if and (not (.Capabilities.APIVersions.Has "zkensemble.dev/v1alpha1")) (lookup "v1" "ConfigMap" .Release.Namespace "") }}
  {{- fail (print "the cluster does not know ZkEnsembles: install the chart zke-operator first, or " (include "zke.move" . | empty | ternary "set ensemble.dropIn to true" "remove ensemble.moveToOperator")) }}
{{- end }}
{{- $translation := include "zke.ensembleTranslation" . | fromJson }}
{{- /* For Argo CD and others, which do not show NOTES.txt. */}}
{{- $annotations := dict }}
{{- with $translation.warnings }}{{ $_ := set $annotations "zkensemble.dev/chart-warnings" (join "\n" .) }}{{ end }}
{{- /* A reverted commit must not stop the members that have the newest data. */}}
{{- if include "zke.move" . }}{{ $_ := set $annotations "argocd.argoproj.io/sync-options" "Prune=false" }}{{ end }}
{{- if include "zke.move" . }}
  {{- $unnamed := dict "size" true "storageClassName" true }}
  {{- range keys (((.Values.ensemble).spec).storage | default dict) }}{{ $_ := unset $unnamed . }}{{ end }}
  {{- with $unnamed }}{{ $_ := set $annotations "zkensemble.dev/unnamed-storage" (keys . | sortAlpha | join ",") }}{{ end }}
{{- end }}
{{- if include "zke.isDropIn" . }}{{ $_ := set $annotations "zkensemble.dev/drop-in" "true" }}{{ end }}
{{- /* The schedule may arrive later, and its destination may have the data. */}}
{{- if and (.Values.backup).enabled (include "zke.usesOperator" .) }}
  {{- $_ := set $annotations "zkensemble.dev/expects-schedule" (include "zke.ensemble" .) }}
{{- end }}
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata: {{- include "zke.metadata" (list . (include "zke.ensemble" .) $annotations) | nindent 2 }}
spec: {{- omit $translation.spec "kept" | toYaml | nindent 2 }}
{{- end }}
