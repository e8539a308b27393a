{{- if include "zke.beganPlain" . }}
{{- $isPlain := not (include "zke.usesOperator" .) }}
{{- $kept := include "zke.neverPruned" . | fromJson }}
{{- $spec := (include "zke.translation" . | fromJson).spec }}
{{- $name := include "zke.ensemble" . }}
{{- $selector := include "zke.plain.selector" . }}
{{- $served := include "zke.serviceSelector" . }}
{{- if $isPlain }}
apiVersion: v1
kind: Service
metadata: {{- include "zke.plain.metadata" (list . (print $name "-headless") $kept) | append (list . "zookeeper") | include "zke.serviceMetadata" | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $served }}
  ports:
  {{- /* SRV records contain these names. */}}
  {{- $prefix := include "zke.isDropIn" . | empty | ternary "" "tcp-" }}
  - {name: {{ $prefix }}client, port: 2181, targetPort: client}
  {{- if $spec.tls }}
  - {name: {{ $prefix }}client-tls, port: 3181, targetPort: client-tls}
  {{- end }}
  - {name: peer, port: 2888, targetPort: peer}
{{- end }}
{{- /* After a move, this Service stays in the release, so that no rollback changes its address. */}}
{{- if not $spec.services }}
{{- $annotations := empty $spec.kept | ternary dict (dict "zkensemble.dev/kept" $spec.kept) }}
---
apiVersion: v1
kind: Service
metadata: {{- include "zke.plain.metadata" (list . (print $name "-client") (merge $annotations (include "zke.afterMove" . | fromJson))) | nindent 2 }}
spec:
  selector: {{ $served }}
  ports:
  - {name: client, port: 2181, targetPort: client}
  {{- if $spec.tls }}
  - {name: client-tls, port: 3181, targetPort: client-tls}
  {{- end }}
{{- end }}
{{- $policy := $spec.networkPolicy | default dict }}
{{- if and $isPlain (ne (toString $policy.enabled) "false") }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "zke.plain.metadata" (list . (print $name "-members") $kept) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  {{- $asked := .Values.networkPolicy | default dict }}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {matchLabels: {{ $selector }}}}]
  {{- range $field, $port := dict "clientFrom" 2181 "metricsFrom" 8080 }}
  - ports: [{port: {{ $port }}}{{ if and $spec.tls (eq $port 2181) }}, {port: 3181}{{ end }}]
    {{- with get $policy $field }}
    from: {{ toJson . }}
    {{- end }}
  {{- end }}
  {{- with $asked.extraIngress }}{{ include "zke.render" (list $ .) | nindent 2 }}{{ end }}
{{- end }}
{{- with and $isPlain (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") ($spec.monitoring).podMonitor }}
{{- $metadata := include "zke.plain.metadata" (list $ $name dict) | fromYaml }}
{{- $_ := mergeOverwrite $metadata.labels (.labels | default dict) }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector: {matchLabels: {{ $selector }}}
  podMetricsEndpoints:
  - port: http
    path: /metrics
    interval: {{ .interval | default "30s" | quote }}
    relabelings:
    - {action: keep, sourceLabels: [__meta_kubernetes_pod_container_name], regex: zkd}
    - {action: replace, targetLabel: job, replacement: zkd}
    - {action: replace, targetLabel: ensemble, replacement: {{ quote $name }}}
{{- end }}
{{- end }}
