{{/*
The part of "zke.translation" that compares the values with a running ZooKeeper. The first server checks the same as far
as it can, because Argo CD renders without a cluster.
*/}}
{{- define "zke.spec.plain.swap" -}}
{{- if and .isDropIn .set (not (dig "metadata" "labels" "zkensemble.dev/without-operator" "" .set)) }}
  {{- $old := int .set.spec.replicas }}
  {{- $possible := include "zke.memberCount" $old | int }}
  {{- if or (not $old) .spec.hibernate }}
  {{- else if ne $old $possible }}
    {{- fail (print "cannot replace " $old " servers of ZooKeeper, because this chart runs 1, 3, 5 or 7. First set replicaCount to " $possible " with ZooKeeper's chart, and wait until all servers have joined") }}
  {{- else if or (ne $old (int .spec.replicas)) (ne $old (int .spec.voters)) }}
    {{- fail (print "cannot change the number of servers while ZooKeeper is replaced: keep replicaCount at " $old (empty .values.ensemble.voters | ternary "" " without ensemble.voters") ", and change it in a later upgrade") }}
  {{- end }}
  {{- $settings := .spec.access.settings }}
  {{- $needs := dict "ZOO_ENABLE_AUTH" (list "zke.usersFile" "logins" "auth.client") "ZOO_TLS_CLIENT_ENABLE" (list "secureClientPort" "TLS" "tls.client") }}
  {{- range .set.spec.template.spec.containers }}
    {{- range .env }}
      {{- $need := get $needs .name }}
      {{- if and $need (has (toString .value | lower) (list "yes" "true" "1")) (not (hasKey $settings (first $need))) }}
        {{- fail (print "ZooKeeper runs with " (index $need 1) ", which these values would drop: keep " (last $need) ", and change it in a later upgrade") }}
      {{- end }}
    {{- end }}
  {{- end }}
  {{- if and (hasKey $settings "enforce.auth.enabled") (not (hasKey (.own.auth | default dict) "requireAuthentication")) }}
Clients without a login are refused from now on. To admit them, as ZooKeeper does by default, set ensemble.spec.auth.requireAuthentication to false.
  {{- end }}
This upgrade replaces ZooKeeper. After it has finished, run `zke hand-back` before any rollback: see docs/tasks/swap.md.
{{- end }}
{{- end }}
