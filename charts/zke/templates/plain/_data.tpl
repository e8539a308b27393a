{{/* The part of "zke.translation" that protects existing data. Applications must never find an empty tree under the old names. */}}
{{- define "zke.spec.plain.data" -}}
{{- $name := include "zke.ensemble" .root }}
{{- $namespace := include "zke.namespace" .root }}
{{- $label := "zkensemble.dev/without-operator" }}
{{- $fullname := include "zke.fullname" .root }}
{{- $set := .set }}
{{- $managed := include "zke.served" (list .root "zkensemble.dev/name") | default (dig "metadata" "labels" "zkensemble.dev/name" "" $set) }}
{{- $foreign := list }}
{{- $ofOperator := "" }}
{{- $hasMoved := or (include "zke.hasMoved" .root) (and $set $managed (not (hasKey $set.spec.selector.matchLabels "app.kubernetes.io/name"))) }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
  {{- $labels := .metadata.labels | default dict }}
  {{- $annotations := .metadata.annotations | default dict }}
  {{- if .metadata.deletionTimestamp }}
  {{- else if and (hasPrefix "zke-" .metadata.name) (ne (get $annotations "zkensemble.dev/initialized") "true") (get $labels "zkensemble.dev/name") }}
    {{- /* A move has left this claim before it served any client. */}}
  {{- else if and (eq (get $labels "zkensemble.dev/name") $name) (eq (get $labels "app.kubernetes.io/name") "zkd") }}
    {{- $ofOperator = .metadata.name }}
  {{- else if not (regexMatch (print "^data-(" (regexQuoteMeta $name) "|" (regexQuoteMeta $fullname) ")-[0-9]+$") .metadata.name) }}
  {{- else if eq (get $labels $label) $name }}
  {{- else if and $.isDropIn (regexMatch (print "^data-" (regexQuoteMeta $name) "-[0-9]+$") .metadata.name) }}
    {{- /* These claims have the labels of Bitnami's chart. The member that mounts one checks its files. */}}
  {{- else if not (get $annotations "zkensemble.dev/imported") }}
    {{- /* Nothing sets this annotation. Users of 0.4.0 set it by hand after an import. */}}
    {{- $foreign = append $foreign .metadata.name }}
  {{- end }}
{{- end }}
{{- if $hasMoved }}
  {{- fail (print "the operator has the data of the ensemble " $name ", or is taking it over: set ensemble.moveToOperator to move. To leave the operator, see docs/reference/move-to-operator.md") }}
{{- else if $managed }}
  {{- fail (print "the ensemble " $managed " runs under the operator, and would be replaced by an empty one: remove ensemble.dropIn and ensemble.useOperator") }}
{{- else if $ofOperator }}
  {{- fail (print "the claim " $ofOperator " has the data of an ensemble under the operator: remove ensemble.dropIn and ensemble.useOperator. To begin without that data, delete the claims with the label zkensemble.dev/name=" $name) }}
{{- end }}
{{- $isOurs := dig "metadata" "labels" $label "" $set }}
{{- $wasDropIn := not (dig "spec" "selector" "matchLabels" $label "" $set) }}
{{- if and $isOurs $wasDropIn (not .isDropIn) }}
  {{- fail (print "the StatefulSet " $name " was installed with ensemble.dropIn, and its selector is immutable: set ensemble.dropIn to true") }}
{{- else if and $isOurs .isDropIn (not $wasDropIn) }}
  {{- fail (print "the StatefulSet " $name " was installed without ensemble.dropIn, and its selector is immutable: remove ensemble.dropIn, and keep ensemble.useOperator false") }}
{{- end }}
{{- with and (not .isDropIn) .values.persistence.existingClaim | default (join ", " $foreign) }}
  {{- fail (print "the claim " . " contains data that the new ensemble would not have. To use it, set ensemble.dropIn without ensemble.name: see docs/tasks/swap.md. To begin empty, delete the old claims and remove persistence.existingClaim") }}
{{- end }}
{{- range uniq (list $name $fullname) }}
  {{- $servers := lookup "apps/v1" "StatefulSet" $namespace . }}
  {{- if and $servers (not (dig "metadata" "labels" $label "" $servers)) }}
    {{- $places := include "zke.plain.places" (list $servers.spec.volumeClaimTemplates $servers.spec.template.spec.volumes) }}
    {{- if or (not $places) (contains "emptyDir" $places) }}
      {{- fail (print "the data of StatefulSet " . " would be lost, because it has no persistence. Take it over as docs/tasks/take-over-kubernetes.md describes, or save it with `zke export` and delete the StatefulSet") }}
    {{- else if not (and $.isDropIn (eq . $name)) }}
      {{- fail (print "the data of StatefulSet " . " would be lost: set ensemble.dropIn without ensemble.name, and see docs/tasks/swap.md") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if and .isDropIn (ne (.values.podManagementPolicy | default "Parallel") "Parallel") }}
  {{- fail "podManagementPolicy must be Parallel, because no member is ready before a majority has started" }}
{{- end }}
{{- with and (not ($set.spec).replicas) (dig "metadata" "annotations" "zkensemble.dev/stopped-for" "" $set) }}
  {{- fail (print "`zke " (dir .) "` has stopped the members of " $name ", and has not finished: run it again") }}
{{- end }}
{{- $served := include "zke.served" (list .root $label) }}
{{- if and $served (ne $served $name) }}
  {{- fail (print "the ensemble " $served " would be replaced by an empty one. Set ensemble.name to " $served) }}
{{- end }}
{{- end }}
