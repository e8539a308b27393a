{{- $values := include "zke.values" . | fromJson }}
{{- $tls := ($values.tls).client }}
{{- if and ($tls).enabled (not (include "zke.usesOperator" .)) }}
{{- $name := include "zke.fullname" . }}
{{- $namespace := include "zke.namespace" . }}
{{- if not $tls.existingSecret }}
{{- $data := (lookup "v1" "Secret" $namespace (print $name "-client-crt")).data }}
{{- if not $data }}
  {{- $hosts := list "localhost" }}
  {{- range list $name (print (include "zke.ensemble" .) "-client") (include "zke.headless" .) (print "*." (include "zke.plain.serviceName" .)) }}
    {{- $hosts = concat $hosts (list . (print . "." $namespace) (print . "." $namespace ".svc") (print . "." $namespace ".svc." $values.clusterDomain)) }}
  {{- end }}
  {{- /* Nothing renews this certificate, so it lasts ten years. */}}
  {{- $ca := genCA (print $name "-ca") 3650 }}
  {{- $own := genSignedCert $name nil $hosts 3650 $ca }}
  {{- $data = dict "ca.crt" (b64enc $ca.Cert) "tls.crt" (b64enc $own.Cert) "tls.key" (b64enc $own.Key) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata: {{- include "zke.metadata" (list . (print $name "-client-crt") dict) | nindent 2 }}
type: kubernetes.io/tls
data: {{ toJson $data }}
{{- end }}
{{- if and (not $tls.passwordsSecretName) (or $tls.keystorePassword $tls.truststorePassword) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "zke.metadata" (list . (print $name "-client-tls-pass") dict) | nindent 2 }}
data:
  {{- range $key, $password := pick $tls "keystorePassword" "truststorePassword" }}
  {{ kebabcase $key }}: {{ kindIs "string" $password | ternary $password (toJson $password) | b64enc | quote }}
  {{- end }}
{{- end }}
{{- end }}
