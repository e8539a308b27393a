{{/* The part of "zke.translation" for the number of voters. Pods are removed at once, so they must lose their votes before. */}}
{{- define "zke.spec.plain.size" -}}
{{- $voters := .values.ensemble.voters | default .spec.replicas }}
{{- if not (has (toString $voters) (list "1" "3" "5" "7")) }}{{ fail "ensemble.voters must be 1, 3, 5 or 7" }}{{ end }}
{{- $replicas := int .spec.replicas }}
{{- $_ := set .spec "voters" (min $voters $replicas) }}
{{- if lt (int $voters) $replicas }}
ensemble.voters is {{ $voters }}, so the other members have no vote. To shrink, set replicaCount to {{ $voters }} when the rollout is complete. To grow, remove ensemble.voters.
{{- else if and (gt (int $voters) $replicas) (not .spec.hibernate) }}
ensemble.voters is ignored: it is above replicaCount.
{{- end }}
{{- $members := dig "metadata" "annotations" "zkensemble.dev/members" 0 .set | int }}
{{- $ready := dig "status" "readyReplicas" 0 .set | int }}
{{- if and $members (not .spec.hibernate) }}
  {{- $name := .set.metadata.name }}
  {{- /* The first pod is updated last, and becomes ready only when the ensemble has no more voters than its list. */}}
  {{- $first := lookup "v1" "Pod" .set.metadata.namespace (print $name "-0") }}
  {{- $hasShrunk := false }}
  {{- range dig "status" "conditions" list $first }}
    {{- if and (eq .type "Ready") (eq .status "True") }}{{ $hasShrunk = eq (get $first.metadata.labels "controller-revision-hash") $.set.status.updateRevision }}{{ end }}
  {{- end }}
  {{- if and (lt $replicas $members) (or $ready (not .set.spec.replicas)) }}
    {{- fail (print "the ensemble " $name " has " $members " members, and would lose its quorum. Keep replicaCount at " $members ", and set ensemble.voters to " $replicas " first: see \"Shrink\" in docs/tasks/chart-operations.md") }}
  {{- else if and (lt $replicas (int .set.spec.replicas)) $ready (not $hasShrunk) }}
    {{- fail (print "cannot lower replicaCount yet, because the pods may still have votes: wait for `kubectl --namespace " .set.metadata.namespace " rollout status statefulset/" $name "`") }}
  {{- else if and (lt $ready (int .set.spec.replicas)) (gt $members 1) }}
Not all members are ready, so the restart of another one may interrupt the service. If the update stops, `zke status` prints the remedy.
  {{- end }}
{{- end }}
{{- end }}
