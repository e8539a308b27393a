{{- $auth := (include "zke.values" . | fromJson).auth.client }}
{{- if and ($auth).enabled (not (((.Values.ensemble).spec).auth).usersSecretRef) }}
{{- $name := include "zke.fullname" . }}
{{- $secret := tpl ($auth.existingSecret | default (print $name "-client-auth")) . }}
{{- $live := lookup "v1" "Secret" (include "zke.namespace" .) $secret }}
{{- $found := $live.data | default dict }}
{{- $isKept := eq (dig "metadata" "annotations" "helm.sh/resource-policy" "" $live) "keep" }}
{{- if and $auth.existingSecret (hasSuffix "-client-auth" $secret) (include "zke.isOwn" (list . $live)) (not $isKept) }}
  {{- fail (print "cannot use Secret " $secret " as auth.client.existingSecret: the chart has created it, so Helm would delete it. Run `kubectl --namespace " (include "zke.namespace" .) " annotate secret " $secret " helm.sh/resource-policy=keep`, and then this command again") }}
{{- end }}
{{- /* With an existingSecret, the Secret with names is only a copy for applications. */}}
{{- if or $found (not $auth.existingSecret) }}
{{- range $key, $value := pick $auth "clientPassword" "serverPasswords" }}
  {{- if kindIs "float64" $value }}{{ $_ := set $auth $key (toJson $value) }}{{ end }}
{{- end }}
{{- $separated := "[^,;\\s]+" }}
{{- $users := regexFindAll $separated (join "," ($auth.serverUsers | default $auth.clientUser)) -1 }}
{{- $ofClient := get $found "client-password" | b64dec }}
{{- $listed := empty $auth.serverUsers | ternary (compact (list $ofClient)) (regexFindAll $separated (get $found "server-password" | b64dec) -1) }}
{{- $isListInValues := and $auth.serverUsers $auth.serverPasswords }}
{{- if not $auth.existingSecret }}
  {{- /* The stored list has no names, so it is used only after Bitnami's chart, which has no Secret with names. */}}
  {{- $known := (lookup "v1" "Secret" (include "zke.namespace" .) (print $name "-passwords")).data | default dict }}
  {{- if $isListInValues }}
    {{- $listed = regexFindAll $separated (join "," $auth.serverPasswords) -1 }}
  {{- else if or $known (not $listed) }}
    {{- $listed = list }}
    {{- range $users }}{{ $listed = append $listed (get $known . | b64dec | default (randAlphaNum 24)) }}{{ end }}
  {{- end }}
{{- end }}
{{- if not $users }}
  {{- fail "auth.client has no user: set clientUser or serverUsers. Missing passwords are generated." }}
{{- else if ne (len $users) (len $listed) }}
  {{- fail (printf "auth.client has %d users and %d passwords: set serverUsers, and one password for each in serverPasswords" (len $users) (len $listed)) }}
{{- end }}
{{- $passwords := dict }}
{{- range $position, $user := $users }}{{ $_ := set $passwords $user (index $listed $position) }}{{ end }}
{{- if not $auth.existingSecret }}
  {{- $client := toString $auth.clientUser }}
  {{- $ofClient = coalesce $auth.clientPassword (get $passwords $client) $ofClient (randAlphaNum 24) | toString }}
  {{- if and (hasKey $passwords $client) (not $isListInValues) }}{{ $_ := set $passwords $client $ofClient }}{{ end }}
  {{- $ofServer := list }}
  {{- range $users }}{{ $ofServer = append $ofServer (get $passwords .) }}{{ end }}
---
# Applications read their password from here.
apiVersion: v1
kind: Secret
metadata: {{- include "zke.metadata" (list . $secret dict) | nindent 2 }}
data:
  client-password: {{ b64enc $ofClient | quote }}
  server-password: {{ $auth.serverPasswords | default $ofServer | join "," | b64enc | quote }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata: {{- include "zke.metadata" (list . (print $name "-passwords") (include "zke.afterMove" . | fromJson)) | nindent 2 }}
data:
  {{- range $user, $password := $passwords }}
  {{- /* The operator would refuse the whole Secret, so removed users would stay valid. */}}
  {{- if has $user (list "super" "username") }}{{ fail (print "auth.client has a user with the reserved name " $user ": choose another name. For a super user, set ensemble.spec.auth.superDigestSecretRef") }}{{ end }}
  {{- if or (gt (len $password) 512) (regexMatch "\\p{Cc}" $password) }}{{ fail (print "auth.client: the password of " $user " must have at most 512 bytes, and no tab or line break") }}{{ end }}
  {{ quote $user }}: {{ b64enc $password | quote }}
  {{- end }}
{{- if and (not $auth.existingSecret) (include "zke.beganPlain" .) }}
---
# The members read this file.
apiVersion: v1
kind: Secret
metadata: {{- include "zke.metadata" (list . (print $name "-users") (include "zke.afterMove" . | fromJson)) | nindent 2 }}
data:
  users.json: {{ dict "listed" $passwords | toJson | b64enc | quote }}
{{- end }}
{{- end }}
{{- else }}
{{- include "zke.unusedSecrets" (list . (print (include "zke.fullname" .) "-client-auth") (print (include "zke.fullname" .) "-passwords")) }}
{{- end }}
