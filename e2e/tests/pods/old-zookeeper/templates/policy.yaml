{{- if .Values.networkPolicy.enabled }}
{{- $servers := dict "app.kubernetes.io/name" "zookeeper" "app.kubernetes.io/instance" .Release.Name | toJson }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: {{ .Release.Name }}-zookeeper, labels: {{ toJson .Values.commonLabels }}}
spec:
  podSelector: {matchLabels: {{ $servers }}}
  policyTypes: [Ingress, Egress]
  egress: [{}]
  ingress:
  - ports: [{port: 2181}]
  - ports: [{port: 2888}, {port: 3888}]
    from: [{podSelector: {matchLabels: {{ $servers }}}}]
{{- end }}
