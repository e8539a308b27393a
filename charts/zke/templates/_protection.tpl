{{/* The protections of files/protections.yaml that the spec of a ZkEnsemble has, as a JSON object. */}}
{{- define "zke.protections.ofSpec" -}}
{{- $found := dict "logins" (.auth).usersSecretRef "requiredLogin" (.auth).requireAuthentication "requiredCertificate" (.auth).requireClientCert }}
{{- $mode := ((.tls).client).mode | default "Disabled" }}
{{- $_ := merge $found (dict "tls" (ne $mode "Disabled") "requiredTls" (eq $mode "Required")) }}
{{- if ne (toString (.networkPolicy).enabled) "false" }}{{ $_ := merge $found (pick (.networkPolicy | default dict) "clientFrom" "metricsFrom") }}{{ end }}
{{- toJson $found }}
{{- end }}

{{/* The same for the variables of the container zkd with Helm only. They say nothing of the NetworkPolicy. */}}
{{- define "zke.protections.ofVariables" -}}
{{- $found := dict "logins" .ZKD_ZKE_USERSFILE "tls" .ZKD_SECURECLIENTPORT }}
{{- $_ := set $found "requiredLogin" (eq (toString .ZKD_ENFORCE_AUTH_ENABLED) "true") }}
{{- $_ := set $found "requiredTls" (eq (toString .ZKD_ZKE_REQUIRETLS) "true") }}
{{- $_ := set $found "requiredCertificate" (eq (toString .ZKD_SSL_CLIENTAUTH) "need") }}
{{- toJson $found }}
{{- end }}

{{/*
Renders generated Secrets that the values no longer use, so that they have the same content when they are needed again. The first one
shows whether the chart has generated them. Arguments: the root, their names.
*/}}
{{- define "zke.unusedSecrets" -}}
{{- $root := first . }}
{{- $namespace := include "zke.namespace" $root }}
{{- if and $root.Release.IsUpgrade (include "zke.isOwn" (list $root (lookup "v1" "Secret" $namespace (index . 1)))) }}
{{- range $name := rest . }}
{{- $live := lookup "v1" "Secret" $namespace $name }}
{{- if include "zke.isOwn" (list $root $live) }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "zke.metadata" (list $root $name dict) | nindent 2 }}
type: {{ $live.type }}
data: {{ toJson $live.data }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
