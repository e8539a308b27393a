{{- if (.Values.networkPolicy).enabled }}
{{- /* A rule for everybody must not open what a default-deny policy has closed. */}}
{{- $denied := false }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items }}
{{- if and (empty .spec.podSelector) (has "Ingress" .spec.policyTypes) }}{{ $denied = true }}{{ end }}
{{- end }}
# Egress is not limited, because no selector finds the API server on every cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "zke-operator.fullname" . }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "zke-operator.labels" . | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
spec:
  podSelector:
    matchLabels: {{- include "zke-operator.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- if or .Values.networkPolicy.metricsFrom (not $denied) }}
  ingress:
  - ports:
    - {port: 8080, protocol: TCP}
    {{- with .Values.networkPolicy.metricsFrom }}
    from: {{- toYaml . | nindent 4 }}
    - podSelector: {matchLabels: {app.kubernetes.io/name: zke-operator-test}}
    {{- end }}
  {{- end }}
{{- end }}
