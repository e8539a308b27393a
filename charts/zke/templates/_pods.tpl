{{/* The parts of "zke.translation" for pods. */}}
{{- define "zke.spec.scheduling" -}}
{{- $values := .values }}
{{- if and .usesOperator (not .isMoved) }}
  {{- include "zke.reselect" (list (include "zke.name" .root) (pick $values "affinity" "topologySpreadConstraints")) }}
{{- end }}
{{- $scheduling := pick $values "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
{{- if not $values.affinity }}
  {{- if eq (toString $values.podAntiAffinityPreset) "hard" }}{{ $_ := set $scheduling "antiAffinity" "Required" }}{{ end }}
  {{- $preset := $values.nodeAffinityPreset | default dict }}
  {{- range $key, $value := dict "podAntiAffinityPreset" $values.podAntiAffinityPreset "nodeAffinityPreset.type" $preset.type }}
    {{- if and $value (not (has $value (list "soft" "hard"))) }}
{{ $key }} is ignored: set it to soft or hard.
    {{- end }}
  {{- end }}
  {{- $term := dict "matchExpressions" (list (dict "key" $preset.key "operator" "In" "values" (toStrings $preset.values))) }}
  {{- $hard := dict "requiredDuringSchedulingIgnoredDuringExecution" (dict "nodeSelectorTerms" (list $term)) }}
  {{- $soft := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 1 "preference" $term)) }}
  {{- with get (dict "hard" $hard "soft" $soft) (toString $preset.type) }}{{ $_ := set $values.affinity "nodeAffinity" . }}{{ end }}
{{- end }}
{{- include "zke.compact" $scheduling }}
{{- $_ := set .spec "scheduling" $scheduling }}
{{- end }}

{{/* Makes the selectors for Bitnami's pods select the members. Arguments: the old name in the label, any value. */}}
{{- define "zke.reselect" -}}
{{- $old := first . }}
{{- $value := last . }}
{{- $label := "app.kubernetes.io/name" }}
{{- if kindIs "map" $value }}
  {{- if eq (get $value $label) $old }}{{ $_ := set $value $label "zkd" }}{{ end }}
  {{- if and (eq (get $value "key") $label) (has $old $value.values) }}{{ $_ := set $value "values" (append $value.values "zkd") }}{{ end }}
{{- end }}
{{- if or (kindIs "map" $value) (kindIs "slice" $value) }}
  {{- range $value }}{{ include "zke.reselect" (list $old .) }}{{ end }}
{{- end }}
{{- end }}

{{- define "zke.spec.pods" -}}
{{- $values := .values }}
{{- $server := dict "name" "zkd" "env" list "envFrom" list "volumeMounts" $values.extraVolumeMounts }}
{{- range $values.extraEnvVars }}
  {{- if or (hasPrefix "ZOO_" .name) (has .name $.table.otherOptions) }}
    {{- /* See "zke.spec.server". */}}
  {{- else if not (has .name $.table.options) }}
    {{- $_ := set $server "env" (append $server.env .) }}
  {{- else if .valueFrom }}
extraEnvVars: {{ .name }} is ignored, because the chart cannot read its value: use jvmFlags.
  {{- end }}
{{- end }}
{{- range $key, $kind := dict "extraEnvVarsCM" "configMapRef" "extraEnvVarsSecret" "secretRef" }}
  {{- with get $values $key }}
    {{- if $.usesOperator }}
{{ $key }}: the variables ZOO_… and the options for Java in it, such as JVMFLAGS, are ignored.
    {{- end }}
    {{- $_ := set $server "envFrom" (append $server.envFrom (dict $kind (dict "name" .))) }}
  {{- end }}
{{- end }}
{{- $_ := set $server "securityContext" (include "zke.securityContext" (list .root $values.containerSecurityContext) | fromJson) }}
{{- include "zke.compact" $server }}

{{- $pod := pick $values "affinity" "initContainers" "hostAliases" "dnsPolicy" "dnsConfig" "schedulerName" "automountServiceAccountToken" }}
{{- $_ := set $pod "containers" (prepend ($values.sidecars | default list) $server) }}
{{- $_ := set $pod "volumes" $values.extraVolumes }}
{{- $_ := set $pod "serviceAccountName" (include "zke.account" .root) }}
{{- $_ := set $pod "securityContext" (include "zke.securityContext" (list .root ($values.podSecurityContext | default $values.securityContext)) | fromJson) }}
{{- if and .isMoved .isDropIn }}
  {{- /* The Jobs of the move run as this user too, who owns the old files. */}}
  {{- range $key, $id := include "zke.securityContext" (list .root (dict "runAsUser" 1001 "runAsGroup" 1001 "fsGroup" 1001)) | fromJson }}
    {{- if not (hasKey $pod.securityContext $key) }}{{ $_ := set $pod.securityContext $key $id }}{{ end }}
  {{- end }}
{{- end }}
{{- range concat (list $pod) $pod.containers ($pod.initContainers | default list) }}
  {{- if eq (toString (.securityContext).runAsUser) "0" }}{{ $_ := set .securityContext "runAsNonRoot" false }}{{ end }}
{{- end }}
{{- include "zke.compact" $pod }}
{{- include "zke.checkVolumes" (merge (dict "usesOperator" .usesOperator "hasLog" (and .isDropIn (not .isMoved) $values.dataLogDir)) $pod) }}
{{- if .isMoved }}
  {{- /* The operator names the volume after the prefix of its claims. */}}
  {{- range concat $pod.containers ($pod.initContainers | default list) }}
    {{- range .volumeMounts }}{{ if eq .name "data" }}{{ $_ := set . "name" (($.own.storage).claimPrefix | default "zke") }}{{ end }}{{ end }}
  {{- end }}
{{- end }}

{{- $labels := merge dict $values.podLabels $values.commonLabels (dict "app.kubernetes.io/instance" .root.Release.Name "app.kubernetes.io/component" "zookeeper") }}
{{- if .isMoved }}
  {{- $_ := merge $labels (dict "app.kubernetes.io/name" (include "zke.name" .root)) }}
  {{- if .isDropIn }}{{ $_ := mergeOverwrite $labels (include "zke.plain.commonSelector" .root | fromJson) }}{{ end }}
{{- end }}
{{- if .usesOperator }}
  {{- range $label, $value := pick $labels (empty .isMoved | ternary "app.kubernetes.io/name" "") "app.kubernetes.io/managed-by" }}
The label {{ $label }} is not set on pods: the operator needs its own value there.
    {{- $_ := unset $labels $label }}
  {{- end }}
  {{- /* After a move with a backup, a rollback makes the Services select this label. */}}
  {{- if and (not .isMoved) (.own.storage).claimPrefix (.own.bootstrap).restore }}{{ $_ := set $labels "zkensemble.dev/without-operator" (include "zke.ensemble" .root) }}{{ end }}
{{- end }}
{{- /* Each collector has its own annotation for the port of the metrics, which is 9141 in Bitnami's pods. */}}
{{- range $key, $port := $values.podAnnotations }}
  {{- if and (hasSuffix "port" (lower $key)) (eq (toString $port) "9141") }}{{ $_ := set $values.podAnnotations $key "8080" }}{{ end }}
{{- end }}
{{- $names := list }}
{{- range concat $pod.containers ($pod.initContainers | default list) }}{{ $names = append $names .name }}{{ end }}
{{- if not (has "zookeeper" $names) }}
  {{- include "zke.renameInAnnotations" (list .table.containerReferences $values.podAnnotations) }}
  {{- include "zke.renameInFields" $pod }}
{{- end }}
{{- $_ := set .spec "podTemplate" (dict "metadata" (dict "labels" $labels "annotations" $values.podAnnotations) "spec" $pod) }}
{{- include "zke.compact" .spec.podTemplate.metadata }}
{{- end }}

{{/* Makes the annotations for Bitnami's container zookeeper name zkd. Arguments: the patterns, the annotations. */}}
{{- define "zke.renameInAnnotations" -}}
{{- $patterns := first . }}
{{- $annotations := last . }}
{{- range $key, $value := deepCopy $annotations }}
  {{- if regexMatch $patterns.values $key }}
    {{- $_ := set $annotations $key (regexReplaceAll "(^|[, ])zookeeper($|[, ])" (toString $value) "${1}zkd${2}") }}
  {{- end }}
  {{- range $patterns.keys }}
    {{- if regexMatch . $key }}{{ $_ := merge (unset $annotations $key) (dict (regexReplaceAll . $key "${1}zkd${2}") $value) }}{{ end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The same for the variables and volumes that show the resources of that container. Argument: any part of a pod. */}}
{{- define "zke.renameInFields" -}}
{{- if and (kindIs "map" .) (eq (toString (get . "containerName")) "zookeeper") }}{{ $_ := set . "containerName" "zkd" }}{{ end }}
{{- if or (kindIs "map" .) (kindIs "slice" .) }}{{ range . }}{{ include "zke.renameInFields" . }}{{ end }}{{ end }}
{{- end }}

{{/* Refuses volumes with which no member could start. The operator would refuse them after Helm has stopped the old servers. */}}
{{- define "zke.checkVolumes" -}}
{{- $names := list "data" "config" "tls" "access" "live-config" }}
{{- if .hasLog }}{{ $names = append $names "data-log" }}{{ end }}
{{- range .volumes }}
  {{- if has .name $names }}{{ fail (print "extraVolumes: the pods already have a volume named " .name ": use another name") }}{{ end }}
  {{- $names = append $names .name }}
{{- end }}
{{- /* With Helm only, a file in /conf would replace the chart's list of servers. */}}
{{- $configuration := print "^(/opt/bitnami/zookeeper/conf([.]default)?" (empty .usesOperator | ternary "|/conf" "") ")(/(zoo[.]cfg|java[.]env|zookeeper-env[.]sh))?$" }}
{{- range $container := concat .containers (.initContainers | default list) }}
  {{- range .volumeMounts }}
    {{- if not (has .name $names) }}
      {{- fail (print "container " $container.name " mounts the volume " .name ", which the pods do not have: add it to extraVolumes") }}
    {{- else if and (eq $container.name "zkd") (regexMatch $configuration (clean (toString .mountPath))) }}
      {{- fail (print "extraVolumeMounts: " .mountPath " can hold the configuration of ZooKeeper, which the chart cannot read: remove the mount, and put its settings into the values configuration and jvmFlags") }}
    {{- else if and (eq $container.name "zkd") (contains "/bitnami" .mountPath) }}
extraVolumeMounts: {{ .mountPath }} has no effect: zkd does not read the files of Bitnami's image.
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* A security context as JSON. On OpenShift, the operator chooses the ids. Arguments: the root, the value. */}}
{{- define "zke.securityContext" -}}
{{- $root := first . }}
{{- $given := last . | default dict }}
{{- $adapt := ((($root.Values.global).compatibility).openshift).adaptSecurityContext | default "auto" }}
{{- if or (eq $adapt "force") (and (eq $adapt "auto") ($root.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  {{- $given = omit $given "runAsUser" "runAsGroup" "fsGroup" }}
{{- end }}
{{- $context := dict }}
{{- range $key, $value := omit $given "enabled" }}
  {{- if not (has (toJson $value) (list "null" "{}" "[]" "\"\"")) }}{{ $_ := set $context $key $value }}{{ end }}
{{- end }}
{{- eq (toString $given.enabled) "false" | ternary dict $context | toJson }}
{{- end }}
