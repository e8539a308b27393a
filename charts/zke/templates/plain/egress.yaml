{{- /* The operator's policy covers only ingress, so these policies stay in the release after a move. See _policy.tpl. */}}
{{- if and (include "zke.beganPlain" .) (ne (toString ((include "zke.translation" . | fromJson).spec.networkPolicy).enabled) "false") }}
{{- $name := include "zke.ensemble" . }}
{{- $selector := include "zke.plain.selector" . }}
{{- $asked := .Values.networkPolicy | default dict }}
{{- $live := include "zke.plain.policies" . | fromJson }}
{{- $dns := dict "ports" (list (dict "port" 53 "protocol" "UDP") (dict "port" 53 "protocol" "TCP")) | toJson }}
{{- $state := get (dict "true" "open" "false" "limited") (toString $asked.allowExternalEgress) | default $live.paths.egress }}
{{- /* That is the default of Bitnami's chart. */}}
{{- if and (not $state) (include "zke.isDropIn" .) (not (include "zke.seesCluster" .)) }}{{ $state = "open" }}{{ end }}
{{- if $state }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "zke.metadata" (list . (print $name "-members-egress") (include "zke.afterMove" . | fromJson)) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Egress]
  egress:
  {{- if eq $state "open" }}
  - {}
  {{- else }}
  - to: [{podSelector: {matchLabels: {{ $selector }}}}]
  - {{ $dns }}
  {{- with $asked.extraEgress }}{{ include "zke.render" (list $ .) | nindent 2 }}{{ end }}
  {{- end }}
{{- end }}
{{- /* A Job of the move sends the data to the first member. Without another policy, this one would cut the Jobs off from buckets. */}}
{{- $jobs := dict "app.kubernetes.io/managed-by" "zke-operator" "zkensemble.dev/ensemble" $name }}
{{- if and (include "zke.move" .) (include "zke.plain.selecting" (list $live.others "Egress" (merge dict $jobs (include "zke.values" . | fromJson).commonLabels))) }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "zke.metadata" (list . (print $name "-jobs-egress") dict) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ toJson $jobs }}}
  policyTypes: [Egress]
  egress:
  - to: [{podSelector: {matchLabels: {{ $selector }}}}]
    ports: [{port: 2889}]
  - {{ $dns }}
{{- end }}
{{- end }}
