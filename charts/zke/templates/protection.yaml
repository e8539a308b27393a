{{- /*
Renders nothing. Refuses an upgrade that would remove a protection of the running release, unless the values ask for that:
`helm upgrade --set` resets all other values. files/protections.yaml lists the protections.
*/}}
{{- if and .Release.IsUpgrade (include "zke.seesCluster" .) }}
  {{- $name := include "zke.ensemble" . }}
  {{- $namespace := include "zke.namespace" . }}
  {{- $spec := (include "zke.translation" . | fromJson).spec }}
  {{- $before := dict }}
  {{- $after := include "zke.protections.ofSpec" $spec | fromJson }}
  {{- if not (include "zke.usesOperator" .) }}
    {{- /* Some changes require deleting the StatefulSet while its pods run. */}}
    {{- $pod := dig "spec" "template" dict (lookup "apps/v1" "StatefulSet" $namespace $name) | default (lookup "v1" "Pod" $namespace (print $name "-0")) }}
    {{- $variables := dict }}
    {{- range dig "spec" "containers" list $pod }}
      {{- if eq .name "zkd" }}{{ range .env }}{{ $_ := set $variables .name .value }}{{ end }}{{ end }}
    {{- end }}
    {{- $before = include "zke.protections.ofVariables" $variables | fromJson }}
    {{- range $key, $has := include "zke.plain.variables" (list . $spec) | fromJson | include "zke.protections.ofVariables" | fromJson }}
      {{- $_ := set $after $key $has }}
    {{- end }}
  {{- else if .Capabilities.APIVersions.Has "zkensemble.dev/v1alpha1" }}
    {{- $before = lookup "zkensemble.dev/v1alpha1" "ZkEnsemble" $namespace $name | dig "spec" dict | include "zke.protections.ofSpec" | fromJson }}
  {{- end }}
  {{- if and (include "zke.beganPlain" .) (ne (toString ($spec.networkPolicy).enabled) "false") }}
    {{- $paths := (include "zke.plain.policies" . | fromJson).paths }}
    {{- range $path, $state := $paths }}{{ $_ := set $before $path (eq $state "limited") }}{{ end }}
    {{- $_ := set $after "egress" (eq (toString (.Values.networkPolicy).allowExternalEgress) "false") }}
  {{- end }}

  {{- $lost := list }}
  {{- $ends := list }}
  {{- range $key, $protection := .Files.Get "files/protections.yaml" | fromYaml }}
    {{- $isLost := and (get $before $key) (not (get $after $key)) }}
    {{- range $protection.endedBy }}
      {{- $wish := split "=" . }}
      {{- $value := $.Values }}
      {{- range splitList "." $wish._0 }}
        {{- if kindIs "map" $value }}{{ $value = get $value . }}{{ else }}{{ $value = "" }}{{ end }}
      {{- end }}
      {{- if eq (toString $value | lower) (lower $wish._1) }}{{ $isLost = false }}{{ end }}
    {{- end }}
    {{- if $isLost }}
      {{- $lost = append $lost $protection.name }}
      {{- $ends = append $ends (first $protection.endedBy) }}
    {{- end }}
  {{- end }}
  {{- if $lost }}
    {{- fail (print "this upgrade would remove from " $name ": " (join "; " $lost) ". `helm upgrade --set` resets all other values, so add --reuse-values, or your values file. If you want that removal, add --set " (uniq $ends | join ",")) }}
  {{- end }}
{{- end }}
