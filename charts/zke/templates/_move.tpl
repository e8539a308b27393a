{{/*
The move to the operator. With `check`, the chart still runs the members, and adds the ZkEnsemble that it will have
afterwards. With `move`, it is a release under the operator, which keeps its labels, its account and its Services for clients.
*/}}

{{/* The translation for the ZkEnsemble. */}}
{{- define "zke.ensembleTranslation" -}}
{{- $root := . }}
{{- if eq (include "zke.move" .) "check" }}
  {{- $root = dict "isCheck" true }}
  {{- range $key, $value := . }}{{ $_ := set $root $key $value }}{{ end }}
  {{- $_ := set $root "Values" (mergeOverwrite (deepCopy .Values) (dict "ensemble" (dict "moveToOperator" "move"))) }}
{{- end }}
{{- include "zke.translation" $root }}
{{- end }}

{{/*
The annotations of an object that the next step no longer renders, as JSON. Its members need it until the operator stops
them.
*/}}
{{- define "zke.untilMoved" -}}
{{- $kept := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" }}
{{- include "zke.move" . | empty | ternary dict $kept | toJson }}
{{- end }}

{{/*
Like "zke.untilMoved", for an object without which the members cannot serve. Under Argo CD, the chart cannot refuse a `move`
that skips the check, so such an object is never pruned.
*/}}
{{- define "zke.neverPruned" -}}
{{- merge (include "zke.untilMoved" . | fromJson) (dict "argocd.argoproj.io/sync-options" "Prune=false") | toJson }}
{{- end }}

{{/* Prints "true" if the operator's members have served the data of this release, and their claims still exist. */}}
{{- define "zke.hasMoved" -}}
{{- $name := include "zke.ensemble" . }}
{{- $namespace := include "zke.namespace" . }}
{{- /* For 0.6.0: its operator leaves no ConfigMap. */}}
{{- $marks := lookup "v1" "PersistentVolumeClaim" $namespace (print "zke-" $name "-0") | dig "metadata" "annotations" dict }}
{{- $hasServed := and (eq (get $marks "zkensemble.dev/restored-from") "chart") (eq (get $marks "zkensemble.dev/initialized") "true") }}
{{- if or $hasServed (lookup "v1" "ConfigMap" $namespace (print $name "-moved") | dig "data" "hasMoved" "") }}true{{ end }}
{{- end }}

{{/*
The annotations of an object that the members or their clients need after the move, as JSON. A commit that returns to
ZooKeeper's chart lacks it, and Argo CD prunes even in a sync that fails.
*/}}
{{- define "zke.afterMove" -}}
{{- eq (include "zke.move" .) "move" | ternary (dict "argocd.argoproj.io/sync-options" "Prune=false") dict | toJson }}
{{- end }}

{{/* The first part of "zke.translation" for the ZkEnsemble of a move. */}}
{{- define "zke.spec.move" -}}
{{- $name := include "zke.ensemble" .root }}
{{- $namespace := include "zke.namespace" .root }}
{{- if .root.isCheck }}
  {{- include "zke.refuseMove" . }}
{{- else }}
  {{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
  {{- $first := lookup "v1" "PersistentVolumeClaim" $namespace (.values.persistence.existingClaim | default (print "data-" $name "-0")) }}
  {{- $hasMoved := or (dig "metadata" "annotations" "zkensemble.dev/moved-to" "" $first) (include "zke.hasMoved" .root) }}
  {{- if dig "metadata" "labels" "zkensemble.dev/name" "" $set }}
    {{- if hasKey $set.spec.selector.matchLabels "app.kubernetes.io/name" }}
      {{- fail (print "the ensemble " $name " already runs under the operator: remove ensemble.moveToOperator, ensemble.dropIn and ensemble.useOperator") }}
    {{- end }}
  {{- else if and $set (not (or $hasMoved (dig "metadata" "annotations" "zkensemble.dev/may-move" "" $set))) }}
    {{- fail (print "Helm would delete StatefulSet " $name " before any check: first upgrade with ensemble.moveToOperator set to check") }}
  {{- end }}
{{- end }}
{{- $from := dict "checkOnly" (not (empty .root.isCheck)) }}
{{- if .isDropIn }}
  {{- with .values.persistence.existingClaim }}{{ $_ := set $from "existingClaim" . }}{{ end }}
  {{- if .values.dataLogDir }}
    {{- $_ := set $from "separateLog" true }}
    {{- with (.values.persistence.dataLogDir).existingClaim }}{{ $_ := set $from "existingLogClaim" . }}{{ end }}
  {{- end }}
{{- end }}
{{- $_ := set .spec "chartCompatible" true }}
{{- /* After the move, the values may name the backup for a rebuild instead. */}}
{{- if not .own.bootstrap }}{{ $_ := set .spec "bootstrap" (dict "chart" $from) }}{{ end }}
{{- end }}

{{/* Refuses the values with which the members could not move, or would treat clients differently afterwards. */}}
{{- define "zke.refuseMove" -}}
{{- $name := include "zke.ensemble" .root }}
{{- $values := .values }}
{{- $instead := "See \"Move with a backup\" in docs/reference/move-to-operator.md" }}
{{- $tls := ($values.tls).client | default dict }}
{{- $hasPem := and $tls.existingSecret (lookup "v1" "Secret" (include "zke.namespace" .root) $tls.existingSecret | dig "data" "tls.key" "") }}
{{- $refusal := "" }}
{{- if and .isDropIn (eq (toString $values.persistence.enabled) "false") }}
  {{- $refusal = "the data is in emptyDir volumes, which end with their pods. Copy it with `zke export` and `zke import` into a new release" }}
{{- else if gt (len $name) 40 }}
  {{- $refusal = print "a ZkEnsemble cannot have the name " $name ", because it has more than 40 characters. " $instead ", and set a shorter ensemble.name" }}
{{- else if and .isDropIn (ne (include "zke.headless" .root) (print $name "-headless")) }}
  {{- $refusal = print "the pods would get other host names, such as " $name "-0." $name "-headless, because the operator has no servicenameOverride. " $instead }}
{{- else if and $tls.enabled $tls.existingSecret (not $hasPem) (or $tls.existingSecretKeystoreKey $tls.passwordsSecretName $tls.keystorePassword) }}
  {{- $refusal = print "the operator reads no Java key stores. Add tls.crt, tls.key and ca.crt in PEM to Secret " $tls.existingSecret ", and remove the values for key stores and their passwords from tls.client" }}
{{- else if or $values.extraEnvVarsCM $values.extraEnvVarsSecret }}
  {{- $refusal = "under the operator, the members ignore the settings in extraEnvVarsCM and extraEnvVarsSecret. Write them into the values or into extraEnvVars, and remove these two" }}
{{- else if and $values.networkPolicy.extraIngress (ne (toString $values.networkPolicy.enabled) "false") }}
  {{- $refusal = "the operator's NetworkPolicy has no networkPolicy.extraIngress. Move these rules into a NetworkPolicy of your own, for example in extraDeploy" }}
{{- else if and .isDropIn (has "ReadWriteOncePod" ($values.persistence.accessModes | default list)) }}
  {{- $refusal = print "claims with ReadWriteOncePod cannot be checked beside their members. " $instead }}
{{- else if $values.ensemble.voters }}
  {{- $refusal = "a shrink has not finished. Set replicaCount, and remove ensemble.voters" }}
{{- else if eq (toString $values.replicaCount) "0" }}
  {{- $refusal = "only running members can be checked. Set replicaCount back" }}
{{- end }}
{{- with $refusal }}{{ fail (print "cannot move to the operator: " .) }}{{ end }}
{{- end }}
