{{/*
NetworkPolicies add up. So a rule for everybody opens what the user's own policies have closed, and a deleted rule closes
what they have not opened. A release with Helm only therefore keeps each path as it finds it, also after a swap or a move.
*/}}

{{/*
The NetworkPolicies in the namespace, as JSON. `.others` has those of the user. `.paths` says how the release's own policy, or that of
Bitnami's chart, treats clientFrom, metricsFrom and egress: open, limited, or closed if it leaves the decision to the others.
A path that no such policy mentions is absent.
*/}}
{{- define "zke.plain.policies" -}}
{{- $name := include "zke.ensemble" . }}
{{- $others := dict }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" (include "zke.namespace" .) "").items }}{{ $_ := set $others .metadata.name . }}{{ end }}
{{- $ingress := get $others (print $name "-members") }}
{{- $ports := dict "clientFrom" "2181" "metricsFrom" "8080" }}
{{- $old := get $others (include "zke.fullname" .) | default dict }}
{{- if and (not $ingress) (eq (dig "metadata" "annotations" "meta.helm.sh/release-name" "" $old) .Release.Name) }}
  {{- $ingress = $old }}
  {{- $_ := set $ports "metricsFrom" "9141" }}
  {{- $_ := unset $others $old.metadata.name }}
{{- end }}
{{- $paths := dict }}
{{- $members := include "zke.plain.onlyMembers" . }}
{{- range dig "spec" "ingress" list ($ingress | default dict) }}
  {{- $state := empty .from | ternary "open" (eq (toJson .from) $members | ternary "closed" "limited") }}
  {{- /* The first rule for a port counts. Later ones are from networkPolicy.extraIngress. */}}
  {{- range $allowed := .ports }}
    {{- range $path, $port := $ports }}{{ if eq (toString $allowed.port) $port }}{{ $_ := merge $paths (dict $path $state) }}{{ end }}{{ end }}
  {{- end }}
{{- end }}
{{- /* Bitnami's chart has both directions in one policy. */}}
{{- /* For 0.6.0: so has its chart. */}}
{{- $egress := get $others (print $name "-members-egress") | default $ingress | default dict }}
{{- if has "Egress" (dig "spec" "policyTypes" list $egress) }}
  {{- $_ := set $paths "egress" (has dict ($egress.spec.egress | default list) | ternary "open" "limited") }}
{{- end }}
{{- $own := list (print $name "-members") (print $name "-members-egress") (print $name "-jobs-egress") }}
{{- range $own }}{{ $_ := unset $others . }}{{ end }}
{{- dict "paths" $paths "others" $others | toJson }}
{{- end }}

{{/* The sources of a closed path, as JSON. An empty list would admit everybody. */}}
{{- define "zke.plain.onlyMembers" -}}
{{- list (dict "podSelector" (dict "matchLabels" (include "zke.selector" . | fromJson))) | toJson }}
{{- end }}

{{/* Prints the names of the policies that select a pod. Arguments: the policies by their names, Ingress or Egress, the pod's labels. */}}
{{- define "zke.plain.selecting" -}}
{{- $labels := last . }}
{{- $found := list }}
{{- range $name, $policy := first . }}
  {{- $selects := has (index $ 1) $policy.spec.policyTypes }}
  {{- $terms := ($policy.spec.podSelector).matchExpressions | default list }}
  {{- range $key, $value := ($policy.spec.podSelector).matchLabels }}
    {{- $terms = append $terms (dict "key" $key "operator" "In" "values" (list $value)) }}
  {{- end }}
  {{- range $terms }}
    {{- $isMet := and (hasKey $labels .key) (or (empty .values) (has (get $labels .key) .values)) }}
    {{- /* These labels differ between the members, so one of them may match. */}}
    {{- $mayDiffer := and (eq (index $ 1) "Ingress") (has .key (list "statefulset.kubernetes.io/pod-name" "apps.kubernetes.io/pod-index")) }}
    {{- if not (or $mayDiffer (eq $isMet (has .operator (list "In" "Exists")))) }}{{ $selects = false }}{{ end }}
  {{- end }}
  {{- if $selects }}{{ $found = append $found $name }}{{ end }}
{{- end }}
{{- join ", " $found }}
{{- end }}

{{/* The part of "zke.translation" that closes the ports for clients and metrics beside the user's own policies. */}}
{{- define "zke.spec.plain.policy" -}}
{{- $given := mergeOverwrite (deepCopy (.spec.networkPolicy | default dict)) (.own.networkPolicy | default dict) }}
{{- if and (ne (toString $given.enabled) "false") (ne (toString .values.networkPolicy.allowExternal) "true") }}
  {{- $live := include "zke.plain.policies" .root | fromJson }}
  {{- $labels := merge (include "zke.selector" .root | fromJson) (include "zke.plain.selector" .root | fromJson) (dig "podTemplate" "metadata" "labels" dict .own) .spec.podTemplate.metadata.labels (dict "app.kubernetes.io/name" (include "zke.name" .root)) }}
  {{- $others := include "zke.plain.selecting" (list $live.others "Ingress" $labels) }}
  {{- range $path, $callers := dict "clientFrom" "Clients" "metricsFrom" "Readers of metrics" }}
    {{- $state := get $live.paths $path | default (empty $others | ternary "open" "closed") }}
    {{- if and (eq $state "closed") (not (hasKey $given $path)) }}
      {{- $_ := set $.spec "networkPolicy" (set ($.spec.networkPolicy | default dict) $path (include "zke.plain.onlyMembers" $.root | fromJsonArray)) }}
{{ $callers }} can connect only if your own NetworkPolicies admit them ({{ $others | default "none selects the members now" }}). To admit everybody, set networkPolicy.allowExternal to true.
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
