{{- if not (include "zke.usesOperator" .) }}
{{- $spec := (include "zke.translation" . | fromJson).spec }}
{{- $name := include "zke.ensemble" . }}
{{- $selector := include "zke.selector" . }}
apiVersion: v1
kind: Service
metadata: {{- include "zke.plain.metadata" (list . (print $name "-headless") dict) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports:
  - {name: client, port: 2181, targetPort: client}
  - {name: peer, port: 2888, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata: {{- include "zke.plain.metadata" (list . (print $name "-client") dict) | nindent 2 }}
spec:
  selector: {{ $selector }}
  ports:
  - {name: client, port: 2181, targetPort: client}
{{- $policy := $spec.networkPolicy | default dict }}
{{- if ne (toString $policy.enabled) "false" }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "zke.plain.metadata" (list . (print $name "-members") dict) | nindent 2 }}
spec:
  podSelector: {matchLabels: {{ $selector }}}
  policyTypes: [Ingress]
  ingress:
  - from: [{podSelector: {matchLabels: {{ $selector }}}}]
  {{- range $field, $port := dict "clientFrom" 2181 "metricsFrom" 8080 }}
  - ports: [{port: {{ $port }}}]
    {{- with get $policy $field }}
    from: {{ toJson . }}
    {{- end }}
  {{- end }}
{{- end }}
{{- with and (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1") ($spec.monitoring).podMonitor }}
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
