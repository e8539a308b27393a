{{/*
The part of "zke.translation" that protects existing data under the operator. Applications must never find an empty tree
under the old names. Helm stops here before it deletes any server.
*/}}
{{- define "zke.spec.data" -}}
{{- $persistence := .values.persistence }}
{{- $namespace := include "zke.namespace" .root }}
{{- /* The latest backup may not exist, or be older than the present data. */}}
{{- $namesData := and .own.bootstrap (not ((.own.bootstrap).restore).latest) }}
{{- $first := print ((.own.storage).claimPrefix | default "data") "-" (include "zke.ensemble" .root) "-0" }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $namespace $first }}
{{- $isOurs := dig "metadata" "labels" "zkensemble.dev/name" "" $claim }}
{{- if not $isOurs }}{{ include "zke.refuseChangeToOperator" (list .root $namesData $first) }}{{ end }}
{{- /* Read each claim once: the operator may create it between two reads. */}}
{{- $usual := print "data-" (include "zke.fullname" .root) "-0" }}
{{- if ne $usual $first }}{{ $claim = lookup "v1" "PersistentVolumeClaim" $namespace $usual }}{{ end }}
{{- $old := $persistence.existingClaim | default (dig "metadata" "name" "" $claim) }}
{{- if and $old (not $isOurs) (or (eq $old $first) (not $namesData)) }}
  {{- fail (print "the claim " $old " contains data that the new ensemble would not have. Set ensemble.dropIn to continue with it in place. Or set ensemble.name and ensemble.spec.bootstrap to import it: see \"Bring the data\" in the chart's README. To begin empty, delete the old claims and remove persistence.existingClaim") }}
{{- end }}
{{- $fullname := include "zke.fullname" .root }}
{{- $servers := lookup "apps/v1" "StatefulSet" $namespace $fullname }}
{{- if and $servers (not (dig "metadata" "labels" "zkensemble.dev/name" "" $servers)) }}
  {{- if $isOurs }}
    {{- fail (print "the claim " $first " is from an earlier import, and lacks the later writes to StatefulSet " $fullname ". Delete the claims with the label zkensemble.dev/name=" $isOurs) }}
  {{- else if not $namesData }}
    {{- fail (print "the data of StatefulSet " $fullname " would be lost. Save it with `zke export`, and delete the StatefulSet") }}
  {{- end }}
{{- end }}
{{- $served := include "zke.served" (list .root "zkensemble.dev/name") }}
{{- if and .root.Release.IsUpgrade (.root.Capabilities.APIVersions.Has "zkensemble.dev/v1alpha1") }}
  {{- /* After a failed upgrade, the selector may name a ZkEnsemble that was never created. */}}
  {{- $owned := list }}
  {{- range (lookup "zkensemble.dev/v1alpha1" "ZkEnsemble" $namespace "").items }}
    {{- if and (include "zke.isOwn" (list $.root .)) (not .metadata.deletionTimestamp) }}{{ $owned = append $owned .metadata.name }}{{ end }}
  {{- end }}
  {{- if and $owned (not (has $served $owned)) }}{{ $served = first $owned }}{{ end }}
{{- end }}
{{- if and $served (ne $served (include "zke.ensemble" .root)) }}
  {{- if not $namesData }}
    {{- fail (print "the ZkEnsemble " $served " would be replaced by an empty one. Set ensemble.name to " $served) }}
  {{- end }}
  {{- /* `bootstrap` stays in the values after it was used. Only a new `restore` shows that the user wants other data. */}}
  {{- $live := lookup "zkensemble.dev/v1alpha1" "ZkEnsemble" $namespace $served }}
  {{- $restore := .own.bootstrap.restore }}
  {{- $isNewRestore := and $restore (ne (toJson $restore) (dig "spec" "bootstrap" "restore" dict $live | toJson)) }}
  {{- range dig "status" "conditions" list $live }}
    {{- if and (eq .type "Initialized") (eq .status "True") (not $isNewRestore) }}
      {{- fail (print "the ZkEnsemble " $served " would be replaced by one with the older data of ensemble.spec.bootstrap. Set ensemble.name to " $served ", or delete that ZkEnsemble first") }}
    {{- end }}
  {{- end }}
  {{- with and $isNewRestore ($restore.backupRef).name }}
    {{- if ne (lookup "zkensemble.dev/v1alpha1" "ZkBackup" $namespace (toString .) | dig "status" "phase" "") "Succeeded" }}
      {{- fail (print "cannot replace the ZkEnsemble " $served ": the ZkBackup " . " does not exist or has not succeeded. Choose one from `kubectl --namespace " $namespace " get zkb`") }}
    {{- end }}
  {{- end }}
  {{- /* Helm cannot take this Service over: the garbage collector would delete it with the old ZkEnsemble. */}}
  {{- $headless := include "zke.headless" .root }}
  {{- if and (eq $headless (print $served "-headless")) (lookup "v1" "Service" $namespace $headless) }}
    {{- fail (print "cannot replace the ZkEnsemble " $served " in one step, because it owns the Service " $headless ", which the release needs. Run `kubectl --namespace " $namespace " delete --ignore-not-found zke/" $served " service/" $headless "`, which stops its members, and then this command again") }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
Refuses the operator for an ensemble that has run without it, except as the last step of a move with a backup. Arguments: the root,
whether the spec names a backup, the name of the first claim.
*/}}
{{- define "zke.refuseChangeToOperator" -}}
{{- $root := first . }}
{{- $namespace := include "zke.namespace" $root }}
{{- $label := "zkensemble.dev/without-operator" }}
{{- $earlier := include "zke.served" (list $root $label) }}
{{- $claim := lookup "v1" "PersistentVolumeClaim" $namespace (last .) | dig "metadata" "labels" $label "" }}
{{- $runs := and $earlier (lookup "apps/v1" "StatefulSet" $namespace $earlier | dig "metadata" "labels" $label "") }}
{{- if include "zke.hasMoved" $root }}
  {{- fail (print "the ensemble " (include "zke.ensemble" $root) " has moved to the operator, and still needs the values of that move: keep ensemble.moveToOperator, ensemble.dropIn and ensemble.useOperator as they were") }}
{{- else if or $runs $claim (and $earlier (not (index . 1))) }}
  {{- fail (print "the ensemble " (or $earlier $claim) " has its data without the operator: set ensemble.dropIn or ensemble.useOperator back, and follow \"Move to the operator\" in docs/tasks/chart-operations.md") }}
{{- end }}
{{- end }}

{{/*
Refuses an upgrade that moves the ensemble to another namespace, where it would start empty. A user may have no rights to
search other namespaces, so only the Services beside the release are read: see namespace.yaml.
*/}}
{{- define "zke.refuseOtherNamespace" -}}
{{- $namespace := include "zke.namespace" . }}
{{- if and .Release.IsUpgrade (not (include "zke.isOwn" (list . (lookup "v1" "Service" $namespace (include "zke.fullname" .))))) }}
  {{- $earlier := "" }}
  {{- range (lookup "v1" "Service" .Release.Namespace "").items }}
    {{- if include "zke.isOwn" (list $ .) }}
      {{- $earlier = dig "metadata" "annotations" "zkensemble.dev/namespace" ($earlier | default $.Release.Namespace) . }}
    {{- end }}
  {{- end }}
  {{- if and $earlier (ne $earlier $namespace) }}
    {{- fail (print "the ensemble in the namespace " $earlier " would be replaced by an empty one in " $namespace ". Set namespaceOverride to " $earlier ". To move the data, install another release in " $namespace ", and restore a backup into it") }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Prints the ensemble that the release's Service selects with a label. Arguments: the root, the label. */}}
{{- define "zke.served" -}}
{{- $root := first . }}
{{- $label := last . }}
{{- $namespace := include "zke.namespace" $root }}
{{- $served := lookup "v1" "Service" $namespace (include "zke.fullname" $root) | dig "spec" "selector" $label "" }}
{{- if and $root.Release.IsUpgrade (not $served) }}
  {{- /* After a change of the full name, the Service still has the previous name. */}}
  {{- range (lookup "v1" "Service" $namespace "").items }}
    {{- if include "zke.isOwn" (list $root .) }}{{ $served = dig "spec" "selector" $label $served . }}{{ end }}
  {{- end }}
{{- end }}
{{- $served }}
{{- end }}
