{{- with .Values.backup }}
{{- if and .enabled (include "zke.usesOperator" $) }}
{{- $own := .spec | default dict }}
{{- $destination := deepCopy (.destination | default dict) }}
{{- if not (omit (merge dict $destination (($own.template).destination | default dict)) "encryption") }}
{{- $claim := print (include "zke.fullname" $) "-backups" }}
{{- $_ := set $destination "persistentVolumeClaim" (dict "claimName" $claim) }}
{{- $keep := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false" }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {{- include "zke.metadata" (list $ $claim $keep) | nindent 2 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with coalesce (.persistence).storageClass ($.Values.global).storageClass ($.Values.global).defaultStorageClass }}
  storageClassName: {{ eq . "-" | ternary "" . | quote }}
  {{- end }}
  resources:
    requests:
      storage: {{ (.persistence).size | default "8Gi" | quote }}
---
{{- end }}
{{- /* A new claim may be pending until the first backup, and Helm, Flux and Argo CD wait for it. */}}
{{- $spec := dict "immediate" true "ensembleRef" (dict "name" (include "zke.ensemble" $)) "template" (dict "destination" $destination) }}
{{- /* With --reuse-values from a chart without backups, the defaults of values.yaml are missing. */}}
{{- $_ := merge $spec (dict "schedule" (.schedule | default "0 3 * * *") "retention" (dict "keepLast" (hasKey . "keepLast" | ternary .keepLast 7))) }}
{{- if (.log).enabled }}{{ $_ := set $spec "log" dict }}{{ end }}
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata: {{- include "zke.metadata" (list $ (include "zke.ensemble" $) dict) | nindent 2 }}
spec: {{- mergeOverwrite $spec $own | toYaml | nindent 2 }}
{{- end }}
{{- end }}
