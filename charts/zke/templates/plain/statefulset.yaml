{{- if not (include "zke.usesOperator" .) }}
{{- $translation := include "zke.translation" . | fromJson }}
{{- $spec := $translation.spec }}
{{- $name := include "zke.ensemble" . }}
{{- $annotations := dict }}
{{- $live := lookup "apps/v1" "StatefulSet" (include "zke.namespace" .) $name }}
{{- /* An ensemble that has never had a pod has no size yet. */}}
{{- if or (not $spec.hibernate) (dig "metadata" "annotations" "zkensemble.dev/members" "" $live) (gt (int $spec.replicas) 1) }}
  {{- $_ := set $annotations "zkensemble.dev/members" (int $spec.replicas | toString) }}
{{- end }}
{{- with $translation.warnings }}{{ $_ := set $annotations "zkensemble.dev/chart-warnings" (join "\n" .) }}{{ end }}
{{- $storage := $spec.storage }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "zke.plain.metadata" (list . $name $annotations) | nindent 2 }}
spec:
  replicas: {{ empty $spec.hibernate | ternary (int $spec.replicas) 0 }}
  serviceName: {{ print $name "-headless" | quote }}
  selector: {matchLabels: {{ include "zke.selector" . }}}
  {{- /* No member is ready without a majority, so they must start together. */}}
  podManagementPolicy: Parallel
  {{- /* Gives the clients of a restarted member time to connect again, before the next one stops. */}}
  minReadySeconds: 5
  {{- if $spec.updatePolicy }}
  updateStrategy: {type: OnDelete}
  {{- else }}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  {{- end }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: {{ ($storage.retention).whenDeleted | default "Retain" }}, whenScaled: Retain}
  template: {{- include "zke.plain.pod" (list . $spec) | fromJson | toYaml | nindent 4 }}
  volumeClaimTemplates:
  {{- /* Kubernetes refuses any change of this template. */}}
  {{- range ($live.spec).volumeClaimTemplates }}
  - {{ pick . "metadata" "spec" | toJson }}
  {{- else }}
  {{- $metadata := merge (dict "name" "data") ($storage.claimMetadata | default dict) (dict "labels" (omit (($spec.inheritedMetadata).labels | default dict) "helm.sh/chart" "app.kubernetes.io/version")) }}
  {{- include "zke.compact" $metadata }}
  - metadata: {{ toJson $metadata }}
    spec:
      accessModes: [ReadWriteOnce]
      resources: {requests: {storage: {{ toJson $storage.size }}}}
      {{- range $field, $value := pick $storage "storageClassName" "selector" }}
      {{ $field }}: {{ toJson $value }}
      {{- end }}
  {{- end }}
{{- if and (gt (int $spec.replicas) 1) (not $spec.podDisruptionBudget) }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "zke.plain.metadata" (list . $name dict) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ include "zke.selector" . }}}
{{- end }}
{{- $account := .Values.serviceAccount | default dict }}
{{- if or (not $account.name) (and $account.create (eq $account.name $name)) }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "zke.plain.metadata" (list . $name dict) | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
{{- end }}
