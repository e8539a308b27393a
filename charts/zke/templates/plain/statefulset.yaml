{{- if not (include "zke.usesOperator" .) }}
{{- $translation := include "zke.translation" . | fromJson }}
{{- $spec := $translation.spec }}
{{- $name := include "zke.ensemble" . }}
{{- $annotations := include "zke.neverPruned" . | fromJson }}
{{- if include "zke.move" . }}{{ $_ := set $annotations "zkensemble.dev/may-move" "true" }}{{ end }}
{{- $live := lookup "apps/v1" "StatefulSet" (include "zke.namespace" .) $name }}
{{- include "zke.plain.checkVersions" (list $spec $live) }}
{{- /* An ensemble that has never had a pod has no size yet. */}}
{{- if or (not $spec.hibernate) (dig "metadata" "annotations" "zkensemble.dev/members" "" $live) (gt (int $spec.replicas) 1) }}
  {{- $_ := set $annotations "zkensemble.dev/members" (int $spec.voters | toString) }}
{{- end }}
{{- with $translation.warnings }}{{ $_ := set $annotations "zkensemble.dev/chart-warnings" (join "\n" .) }}{{ end }}
{{- $storage := $spec.storage }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "zke.plain.metadata" (list . $name $annotations) | nindent 2 }}
spec:
  replicas: {{ empty $spec.hibernate | ternary (int $spec.replicas) 0 }}
  serviceName: {{ include "zke.plain.serviceName" . | quote }}
  selector: {matchLabels: {{ include "zke.plain.selector" . }}}
  {{- /* No member is ready without a majority, so they must start together. */}}
  podManagementPolicy: Parallel
  {{- /* A restarted member itself gives its clients time to connect again, before the next one stops. */}}
  minReadySeconds: 0
  {{- if $spec.updatePolicy }}
  updateStrategy: {type: OnDelete}
  {{- else }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: {{ and (not (include "zke.move" .)) ($storage.retention).whenDeleted | default "Retain" }}, whenScaled: Retain}
  template: {{- include "zke.plain.pod" (list . $spec) | fromJson | toYaml | nindent 4 }}
  {{- if and (include "zke.isDropIn" .) (not (kindIs "invalid" .Values.revisionHistoryLimit)) }}
  revisionHistoryLimit: {{ int .Values.revisionHistoryLimit }}
  {{- end }}
  {{- with $spec.claims }}
  volumeClaimTemplates:
  {{- /* Without the kind, Argo CD's server-side apply would always find a difference. */}}
  {{- range . }}
  - {{ set (set (pick . "metadata" "spec") "apiVersion" "v1") "kind" "PersistentVolumeClaim" | toJson }}
  {{- end }}
  {{- end }}
{{- if and (gt (int $spec.replicas) 1) (not $spec.podDisruptionBudget) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "zke.plain.metadata" (list . $name (include "zke.untilMoved" . | fromJson)) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ include "zke.plain.selector" . }}}
{{- end }}
{{- end }}
{{- $name := include "zke.ensemble" . }}
{{- if and (include "zke.beganPlain" .) (or (not (include "zke.account" .)) (eq (include "zke.createdAccount" .) $name)) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "zke.plain.metadata" (list . $name (merge (include "zke.accountAnnotations" . | fromYaml) (include "zke.afterMove" . | fromJson))) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
