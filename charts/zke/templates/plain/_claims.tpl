{{/*
The part of "zke.translation" for the volumes. `.spec.claims` gets the claim templates, and `.spec.volumes` the volumes
without one. Kubernetes refuses any change of the templates, so they equal those of Bitnami's chart with dropIn, and those
of the chart 0.4.0 without it.
*/}}
{{- define "zke.spec.plain.claims" -}}
{{- $persistence := .values.persistence }}
{{- $storage := .spec.storage }}
{{- $metadata := deepCopy ($storage.claimMetadata | default dict) }}
{{- $wanted := dict "data" $persistence }}
{{- $isOff := and .isDropIn (eq (toString $persistence.enabled) "false") }}
{{- if not .isDropIn }}
  {{- $_ := merge $metadata (dict "labels" (omit ((.spec.inheritedMetadata).labels | default dict) "helm.sh/chart" "app.kubernetes.io/version")) }}
  {{- include "zke.compact" $metadata }}
{{- else if .values.dataLogDir }}
  {{- $_ := set $wanted "data-log" ($persistence.dataLogDir | default dict) }}
{{- end }}
{{- if $isOff }}
persistence.enabled is false, so the data is in emptyDir volumes. It is lost when most pods are replaced at once, and with one member at every update.
{{- end }}
{{- $claims := list }}
{{- $volumes := list }}
{{- range $name, $asked := $wanted }}
  {{- if $isOff }}
    {{- $volumes = append $volumes (dict "name" $name "emptyDir" dict) }}
  {{- else if and $.isDropIn $asked.existingClaim }}
    {{- if gt (int $.spec.replicas) 1 }}{{ fail (print "several members cannot share the claim " $asked.existingClaim ": set replicaCount to 1. For more members, restore a backup into a release without existingClaim") }}{{ end }}
    {{- $volumes = append $volumes (dict "name" $name "persistentVolumeClaim" (dict "claimName" $asked.existingClaim)) }}
  {{- else }}
    {{- if and $.isDropIn (not (regexMatch "^([0-9.]+[MGT]i?|[0-9]{8,})$" ($asked.size | default "8Gi" | toJson | trimAll "\""))) }}
      {{- fail (print "cannot use " $asked.size " as the size of the claims " $name ": in persistence, write a size such as 8Gi") }}
    {{- end }}
    {{- $spec := pick $storage "storageClassName" }}
    {{- $_ := set $spec "accessModes" (and $.isDropIn $persistence.accessModes | default (list "ReadWriteOnce")) }}
    {{- $_ := set $spec "resources" (dict "requests" (dict "storage" ($asked.size | default "8Gi"))) }}
    {{- with $asked.selector }}{{ $_ := set $spec "selector" . }}{{ end }}
    {{- $claims = append $claims (dict "metadata" (merge (dict "name" $name) $metadata) "spec" $spec) }}
  {{- end }}
{{- end }}
{{- $_ := set .spec "claims" $claims }}
{{- $_ := set .spec "volumes" $volumes }}
{{- if .set }}{{ include "zke.plain.immutable" . }}{{ end }}
{{- end }}

{{/* Compares the immutable fields with those of the running StatefulSet. */}}
{{- define "zke.plain.immutable" -}}
{{- $live := .set.spec.volumeClaimTemplates | default list }}
{{- $before := include "zke.plain.places" (list $live .set.spec.template.spec.volumes) }}
{{- $after := include "zke.plain.places" (list .spec.claims .spec.volumes) }}
{{- $kubectl := print "kubectl --namespace " .set.metadata.namespace " delete statefulset " .set.metadata.name }}
{{- if ne $before $after }}
  {{- fail (print "cannot move the data from " $before " to " $after ": set persistence and dataLogDir back. Or save the data with `zke backup` or `zke export`, run `" $kubectl "`, delete its claims, upgrade, and restore the data") }}
{{- end }}
{{- if ne (toJson .set.spec.selector.matchLabels | print .set.spec.serviceName) (include "zke.plain.selector" .root | print (include "zke.plain.serviceName" .root)) }}
  {{- fail (print "the selector and the headless Service of a StatefulSet are immutable: set nameOverride, servicenameOverride and the labels app.kubernetes.io/name and instance back. Or run `" $kubectl "`, which stops the members and keeps their claims, and upgrade again") }}
{{- end }}
{{- $changed := list }}
{{- range $position, $claim := .spec.claims }}
  {{- $old := include "zke.plain.claimValues" (index $live $position) | fromJson }}
  {{- range $key, $value := include "zke.plain.claimValues" $claim | fromJson }}
    {{- if ne (toJson $value) (toJson (get $old $key)) }}{{ $changed = append $changed (print "persistence." $key) | uniq }}{{ end }}
  {{- end }}
{{- end }}
{{- $remedy := print "the claim templates of a StatefulSet are immutable. Run `" $kubectl " --cascade=orphan`, which keeps the pods running, and upgrade again. Existing claims stay as they are: enlarge them by hand, or delete a pending one with its pod" }}
{{- if not .isDropIn }}
  {{- $_ := set .spec "claims" $live }}
  {{- range $changed }}
A change of {{ . }} is ignored: {{ $remedy }}.
  {{- end }}
{{- else if $changed }}
  {{- fail (print "cannot change " (join ", " $changed) ": " $remedy) }}
{{- else if ne .set.spec.podManagementPolicy "Parallel" }}
  {{- fail (print "podManagementPolicy is immutable, and must be Parallel. Run `" $kubectl " --cascade=orphan`, which keeps the pods running, and upgrade again") }}
{{- end }}
{{- end }}

{{/* Describes where the data is. Arguments: the claim templates, the volumes. */}}
{{- define "zke.plain.places" -}}
{{- $places := list }}
{{- range first . }}{{ $places = append $places (print "the claims " .metadata.name "-…") }}{{ end }}
{{- range last . }}
  {{- if has .name (list "data" "data-log") }}{{ $places = append $places ((.persistentVolumeClaim).claimName | default "emptyDir") }}{{ end }}
{{- end }}
{{- uniq $places | join " and " }}
{{- end }}

{{/* The values of a claim template, as JSON. The API server rewrites a size such as 1024Mi. */}}
{{- define "zke.plain.claimValues" -}}
{{- $bytes := include "zke.quantity" .spec.resources.requests.storage | float64 | int64 }}
{{- dict "size" $bytes "storageClass" .spec.storageClassName "accessModes" .spec.accessModes "selector" .spec.selector "labels" .metadata.labels "annotations" .metadata.annotations | toJson }}
{{- end }}
