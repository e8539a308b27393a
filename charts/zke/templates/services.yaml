{{- $values := include "zke.values" . | fromJson }}
{{- $service := $values.service }}
{{- $name := include "zke.fullname" . }}
{{- $isExternal := has $service.type (list "NodePort" "LoadBalancer") }}
{{- $selector := include "zke.serviceSelector" . }}
{{- $hasTls := (($values.tls).client).enabled }}
apiVersion: v1
kind: Service
metadata: {{- include "zke.metadata" (list . $name $service.annotations) | append (list . "zookeeper") | include "zke.serviceMetadata" | nindent 2 }}
spec:
  {{- $fields := pick $service "type" "clusterIP" "sessionAffinity" "sessionAffinityConfig" }}
  {{- if $isExternal }}{{ $_ := merge $fields (pick $service "externalTrafficPolicy") }}{{ end }}
  {{- if eq (toString $service.type) "LoadBalancer" }}{{ $_ := merge $fields (pick $service "loadBalancerIP" "loadBalancerSourceRanges") }}{{ end }}
  {{- $_ := merge $fields (pick (((($values.ensemble).spec).services).client | default dict) "trafficDistribution") }}
  {{- include "zke.compact" $fields }}
  {{- with $fields }}{{ toYaml . | nindent 2 }}{{ end }}
  selector: {{ $selector }}
  ports:
  {{- if not (and $hasTls $service.disableBaseClientPort) }}
  - name: tcp-client
    port: {{ $service.ports.client }}
    targetPort: client
    {{- with and $isExternal ($service.nodePorts).client }}
    nodePort: {{ . }}
    {{- end }}
  {{- end }}
  {{- if $hasTls }}
  - name: tcp-client-tls
    port: {{ $service.ports.tls }}
    targetPort: client-tls
    {{- with and $isExternal (or ($service.nodePorts).tls ($service.nodePorts).clientTls) }}
    nodePort: {{ . }}
    {{- end }}
  {{- end }}
  {{- with $service.extraPorts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- /* Usually the operator's own headless Service has this name. */}}
{{- if ne (include "zke.headless" .) (print (include "zke.ensemble" .) "-headless") }}
---
apiVersion: v1
kind: Service
metadata: {{- include "zke.metadata" (list . (include "zke.headless" .) dict) | append (list . "zookeeper") | include "zke.serviceMetadata" | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{ $selector }}
  ports:
  - {name: tcp-client, port: 2181, targetPort: client}
{{- end }}
{{- if $values.metrics.enabled }}
{{- $metrics := $values.metrics.service | default dict }}
{{- /* Prometheus connects to this port of the pods, not to the Service. */}}
{{- $annotations := set ($metrics.annotations | default dict) "prometheus.io/port" "8080" }}
---
apiVersion: v1
kind: Service
metadata: {{- include "zke.metadata" (list . (print $name "-metrics") (include "zke.render" (list . $annotations) | fromYaml)) | append (list . "metrics") | include "zke.serviceMetadata" | nindent 2 }}
spec:
  type: {{ $metrics.type | default "ClusterIP" }}
  selector: {{ $selector }}
  ports:
  - {name: http-metrics, port: {{ $metrics.port | default 9141 }}, targetPort: http}
{{- end }}
