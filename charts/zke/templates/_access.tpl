{{/* The parts of "zke.translation" that decide who can connect. */}}
{{- define "zke.spec.auth" -}}
{{- if (.values.auth.client).enabled }}
  {{- $_ := set .spec.auth "usersSecretRef" (dict "name" (print (include "zke.fullname" .root) "-passwords")) }}
  {{- /* At its first start, Bitnami's image gives the root node to the serverUsers alone. An import keeps that ACL. */}}
  {{- if or .spec.auth.requireAuthentication (hasKey (.own.auth | default dict) "requireAuthentication") }}
  {{- else if and .values.auth.client.serverUsers (not (or (.own.bootstrap).import (.own.bootstrap).follow)) }}
    {{- $_ := set .spec.auth "requireAuthentication" true }}
auth: clients without a password are refused, because auth.client.serverUsers is set. To admit them, set ensemble.spec.auth.requireAuthentication to false.
  {{- else }}
auth: as with Bitnami's chart, clients without a password can connect. To refuse them, set ensemble.spec.auth.requireAuthentication.
  {{- end }}
  {{- $client := .values.auth.client }}
  {{- if and $client.existingSecret (not (.own.auth).usersSecretRef) }}
    {{- $names := regexFindAll "[^,;\\s]+" (join "," ($client.serverUsers | default $client.clientUser)) -1 }}
    {{- if not $names }}{{ fail "auth.client has no user: set clientUser or serverUsers" }}{{ end }}
    {{- $_ := set .spec.auth.usersSecretRef "name" (tpl $client.existingSecret .root) }}
    {{- $_ := set .spec.auth "usersInKey" (dict "names" $names "key" (empty $client.serverUsers | ternary "client-password" "server-password")) }}
  {{- end }}
  {{- $areGiven := or (.own.auth).usersSecretRef $client.existingSecret (and $client.clientPassword (or $client.serverPasswords (not $client.serverUsers))) }}
  {{- if not (or $areGiven (include "zke.seesCluster" .root)) }}
    {{- if not (or .usesOperator (and $client.serverUsers $client.serverPasswords)) }}
      {{- fail "cannot generate passwords under helm template and Argo CD, because each render would have others: set auth.client.existingSecret, or auth.client.clientPassword and serverPasswords" }}
    {{- end }}
auth: generated passwords change with each render, because helm template and Argo CD read no Secrets. Set auth.client.existingSecret, or auth.client.clientPassword and serverPasswords.
  {{- end }}
{{- else if or (.values.auth.client).serverUsers (.values.auth.client).clientUser (.values.auth.client).existingSecret }}
The users of auth.client are ignored: set auth.client.enabled.
{{- end }}
{{- end }}

{{/* Refuses a setting that is ignored, but asks for security. Arguments: the context, its source, its key, its value. */}}
{{- define "zke.refuseLostSecurity" -}}
{{- if and (not (first .).usesOperator) (regexMatch (join "|" (first .).table.securing | printf "(?i)^(%s)") (print (index . 2) "=" (last .))) }}
  {{- fail (print (index . 1) ": " (index . 2) " would have no effect: remove it, and use the values auth.client and tls.client") }}
{{- end }}
{{- end }}

{{/* Checks the values for TLS, and prints whether clients show a certificate. */}}
{{- define "zke.clientAuth" -}}
{{- if (.service.tls).client_enable }}{{ fail "service.tls is not supported: set tls.client.enabled instead" }}{{ end }}
{{- $tls := (.tls).client }}
{{- $auth := ($tls).auth | default "none" | toString | lower }}
{{- if and ($tls).enabled (not (has $auth (list "none" "want" "need"))) }}{{ fail (print "tls.client.auth has the unknown value " $tls.auth ": set it to none, want or need") }}{{ end }}
{{- $auth }}
{{- end }}

{{- define "zke.spec.tls" -}}
{{- $tls := (.values.tls).client }}
{{- $auth := include "zke.clientAuth" .values }}
{{- if ($tls).enabled }}
  {{- $namespace := include "zke.namespace" .root }}
  {{- $client := dict "mode" (empty .values.service.disableBaseClientPort | ternary "Optional" "Required") }}
  {{- if $tls.existingSecret }}
    {{- $found := (lookup "v1" "Secret" $namespace $tls.existingSecret).data }}
    {{- if and (or $found $tls.existingSecretKeystoreKey) (not (hasKey ($found | default dict) "tls.key")) }}
      {{- fail (print "cannot use the Java key store in Secret " $tls.existingSecret ": add tls.crt, tls.key and ca.crt in PEM to it, and remove tls.client.existingSecretKeystoreKey") }}
    {{- end }}
    {{- $_ := set $client "secretRef" (dict "name" $tls.existingSecret) }}
  {{- else if not ((.own.tls).client).secretRef }}
    {{- $names := list }}
    {{- range list (include "zke.fullname" .root) (include "zke.headless" .root) }}
      {{- $inCluster := print . "." $namespace ".svc" }}
      {{- $names = concat $names (list . (print . "." $namespace) $inCluster (print $inCluster "." $.values.clusterDomain)) }}
    {{- end }}
    {{- $_ := set $client "extraHostNames" $names }}
tls.client: clients must trust ca.crt of the ConfigMap {{ include "zke.ensemble" .root }}-trust. To keep your CA, set tls.client.existingSecret.
    {{- if and (has .values.service.type (list "NodePort" "LoadBalancer")) (not ((.own.tls).client).extraHostNames) }}
service.type: the certificate lacks the outside address of this Service. Set ensemble.spec.services.client.type instead: see docs/tasks/outside.md.
    {{- end }}
  {{- end }}
  {{- $secret := $client.secretRef | default ((.own.tls).client).secretRef }}
  {{- if and $secret (has $auth (list "want" "need")) }}{{ $_ := set $client "clientCASecretRef" (deepCopy $secret) }}{{ end }}
tls.client: the Service has port {{ .values.service.ports.tls }}. Clients that use the names of pods or the headless Service need port 2281.
  {{- if eq $auth "need" }}{{ $_ := set .spec.auth "requireClientCert" true }}{{ end }}
  {{- $_ := set .spec "tls" (dict "client" $client) }}
{{- else if or .values.service.disableBaseClientPort (ne $auth "none") ($tls).existingSecret }}
tls.client.existingSecret, tls.client.auth and service.disableBaseClientPort are ignored: set tls.client.enabled.
{{- end }}
{{- end }}

{{- define "zke.spec.network" -}}
{{- $policy := .values.networkPolicy }}
{{- if eq (toString $policy.enabled) "false" }}
  {{- $_ := set .spec "networkPolicy" (dict "enabled" false) }}
{{- else if eq (toString $policy.allowExternal) "false" }}
  {{- $from := list (dict "podSelector" (dict "matchLabels" (dict (print (include "zke.fullname" .root) "-client") "true"))) }}
  {{- with $policy.ingressNSMatchLabels }}
    {{- $from = append $from (dict "namespaceSelector" (dict "matchLabels" .) "podSelector" (dict "matchLabels" ($policy.ingressNSPodMatchLabels | default dict))) }}
  {{- end }}
  {{- $_ := set .spec "networkPolicy" (dict "clientFrom" $from) }}
  {{- if not (or .values.metrics.enabled ((.own.monitoring).podMonitor).enabled) }}{{ $_ := set .spec.networkPolicy "metricsFrom" $from }}{{ end }}
{{- end }}
{{- if and .usesOperator (eq (toString $policy.allowExternalEgress) "false") }}
networkPolicy.allowExternalEgress is ignored: the policy limits only incoming connections.
{{- end }}
{{- $headless := include "zke.headless" .root }}
{{- $name := include "zke.ensemble" .root }}
{{- if and (ne $headless (print $name "-headless")) (not .isDropIn) }}
The Service {{ $headless }} works, but single members have new host names, such as {{ $name }}-0.{{ $name }}-headless.
{{- end }}
{{- if ne (.values.service.port | default 2181 | toString) "2181" }}
service.port: clients that use the names of pods or the headless Service need port 2181.
{{- end }}
{{- $monitor := .values.metrics.serviceMonitor }}
{{- if and .values.metrics.enabled ($monitor).enabled }}
  {{- $labels := merge dict ($monitor.additionalLabels | default dict) ($monitor.selector | default dict) .values.commonLabels }}
  {{- if and $monitor.interval (not (regexMatch "^([1-9]s|[1-5][0-9]s|60s|1m)$" (toString $monitor.interval))) }}
metrics.serviceMonitor.interval is ignored: the alerts need 1s to 60s. The value in effect is 30s.
    {{- $_ := unset $monitor "interval" }}
  {{- end }}
  {{- $_ := set .spec "monitoring" (dict "podMonitor" (dict "enabled" true "interval" $monitor.interval "labels" $labels)) }}
  {{- include "zke.compact" .spec.monitoring.podMonitor }}
{{- end }}
{{- end }}
