{{/*
The part of "zke.translation" for the settings of the server. Its steps run in order, and have three more fields in their context:
`.settings` has the values by their keys in zoo.cfg, `.flags` has Java's options by their source, and `.inFile` lists the keys
that Bitnami's image writes into zoo.cfg, which overrides -D options.
Each source that sets a key also records it in `.written`, for "zke.spec.numbers".
*/}}
{{- define "zke.spec.server" -}}
{{- $context := dict "settings" dict "flags" dict "inFile" list }}
{{- range $key, $value := . }}{{ $_ := set $context $key $value }}{{ end }}
{{- range list "values" "variables" "options" "numbers" "spec" "access" }}
  {{- include (print "zke.server." .) $context }}
{{- end }}
{{- end }}

{{/* Collects the values that have a name of their own. */}}
{{- define "zke.server.values" -}}
{{- $settings := .settings }}
{{- $_ := set $settings "4lw.commands.whitelist" (.values.fourlwCommandsWhitelist | default "srvr" | join ",") }}
{{- range $key, $number := pick .values "tickTime" "maxSessionTimeout" "maxClientCnxns" "snapCount" }}
  {{- if or $number (ne $key "snapCount") }}
    {{- $_ := set $settings $key (kindIs "string" $number | ternary $number (int64 $number) | toString) }}
  {{- end }}
{{- end }}
{{- $ticks := toJson .values.syncLimit | trimAll "\"" }}
{{- if not (has $ticks (list "null" "")) }}{{ $_ := set $settings "syncLimit" $ticks }}{{ end }}
{{- $_ := merge .written (pick .values "tickTime" "maxSessionTimeout" "maxClientCnxns" "snapCount" "syncLimit") }}
{{- $_ := set .flags "jvmFlags" .values.jvmFlags }}
{{- if has ((.values.tls).client).auth (list "want" "need") }}{{ $_ := set . "inFile" (list "ssl.clientAuth") }}{{ end }}
{{- end }}

{{/* Reads extraEnvVars. */}}
{{- define "zke.server.variables" -}}
{{- range .values.extraEnvVars }}
  {{- $key := get $.table.variables .name | default (trimPrefix "ZOO_CFG_" .name | replace "_" ".") }}
  {{- if regexMatch $.table.fromFiles .name }}
    {{- fail (print "extraEnvVars: " .name " takes settings from a file, which the chart cannot read: remove it, and use the values replicaCount, auth.client, tls.client and configuration") }}
  {{- else if has .name $.table.options }}
    {{- $_ := set $.flags .name .value }}
  {{- else if has .name $.table.otherOptions }}
extraEnvVars: {{ .name }} is ignored, as by the servers of Bitnami's image: use jvmFlags.
  {{- else if not (hasPrefix "ZOO_" .name) }}
  {{- else if and (has $key $.table.keys) .value }}
    {{- $_ := set $.settings $key (toString .value) }}
    {{- $_ := set $.written $key (toString .value) }}
    {{- $_ := set $ "inFile" (append $.inFile $key) }}
  {{- else if regexMatch "^ZOO_(PORT_NUMBER|ENABLE_ADMIN_SERVER|ADMIN_SERVER_PORT_NUMBER)$" .name }}
extraEnvVars: {{ .name }} is ignored, because the probes and the Services need the ports 2181 and 8080: remove it.
  {{- else }}
    {{- include "zke.refuseLostSecurity" (list $ "extraEnvVars" .name .value) }}
extraEnvVars: {{ .name }} is ignored: write the key of zoo.cfg into ensemble.spec.server.extraConfig.
  {{- end }}
{{- end }}
{{- end }}

{{/* Reads Java's options, and then the value configuration. */}}
{{- define "zke.server.options" -}}
{{- $file := include "zke.render" (list .root (.values.configuration | default .values.config | default "")) }}
{{- $file = regexReplaceAll "(?m)^[ \t]*([^=:\\s]+)[ \t]*[=: \t]" $file "${1}=" }}
{{- range $source := append .table.options "configuration" }}
  {{- $isFile := eq $source "configuration" }}
  {{- $options := get $.flags $source | default "" | toString }}
  {{- /* Java removes quotes from its own variables. ZooKeeper's scripts do not. */}}
  {{- if contains "JAVA" $source }}{{ $options = regexReplaceAll "[\"']" $options "" }}{{ end }}
  {{- range $isFile | ternary (splitList "\n" $file) (regexSplit "\\s+" $options -1) }}
    {{- $line := splitn "=" 2 . }}
    {{- $key := trim $line._0 | trimPrefix "-D" | trimPrefix "zookeeper." }}
    {{- $value := $line._1 | default "" | trim }}
    {{- /* A form that ZooKeeper ignores must not weaken security here. */}}
    {{- $name := $isFile | ternary $key (print "-Dzookeeper." $key) }}
    {{- if or (not $key) (regexMatch "^[#!]" $key) }}
    {{- else if not (and (has $key $.table.keys) $value) }}
      {{- include "zke.refuseLostSecurity" (list $ $source $key $value) }}
{{ $source }}: {{ $key }} is ignored.
    {{- else if and (not $isFile) (has $key $.inFile) }}
{{ $source }}: {{ $key }} is ignored, as in ZooKeeper: tls.client.auth and the variables ZOO_… have priority.
    {{- else if and (ne (trim $line._0) $name) (regexMatch (join "|" $.table.weakening | printf "(?i)^(%s)") (print $key "=" $value)) }}
{{ $source }}: {{ trim $line._0 }} is ignored, as in ZooKeeper, because its prefix is wrong or missing. To use it, write {{ $name }}.
    {{- else }}
      {{- $_ := set $.settings $key $value }}
      {{- $_ := set $.written $key $value }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Leaves out two settings if they are invalid, or have the default of zkd, which would restart the members without an effect. */}}
{{- define "zke.server.numbers" -}}
{{- range $key, $default := dict "syncLimit" "5" "fsync.warningthresholdms" "1000" }}
  {{- $value := get $.settings $key | default $default }}
  {{- if or (eq $value $default) (not (regexMatch (printf "^(%s)$" $.table.forms.ticks.pattern) $value)) }}
    {{- $_ := unset $.settings $key }}
  {{- end }}
{{- end }}
{{- end }}

{{/* Writes `.spec.server`. */}}
{{- define "zke.server.spec" -}}
{{- $settings := .settings }}
{{- $words := list }}
{{- $asked := get $settings "4lw.commands.whitelist" | nospace | splitList "," }}
{{- range .table.words }}{{ if or (has . $asked) (has "*" $asked) }}{{ $words = append $words . }}{{ end }}{{ end }}
{{- range get $settings "4lw.commands.whitelist" | splitList "," }}
  {{- if not (or (has "*" $asked) (has (nospace .) (append $words ""))) }}
fourlwCommandsWhitelist: {{ trim . | toJson }} is ignored: write ZooKeeper's four-letter words in lower case, with commas between them. The list in effect is {{ ($.own.server).fourLetterWords | default $words | default (list "srvr") | join ", " }}.
  {{- end }}
{{- end }}
{{- $level := .values.logLevel | default "info" | lower }}
{{- $level = get (dict "all" "trace" "fatal" "error" "off" "error" "warning" "warn") $level | default $level }}
{{- $server := dict "fourLetterWords" $words "logging" (dict "level" $level) }}
{{- with $settings.tickTime }}{{ $_ := set $server "tickTime" (include "zke.duration" .) }}{{ end }}
{{- with $settings.maxClientCnxns }}{{ $_ := set $server "limits" (dict "maxClientConnections" (max 0 . | min 100000)) }}{{ end }}
{{- if regexMatch "^[+0.]*[1-9]" (toString $settings.maxSessionTimeout) }}
  {{- $_ := set $server "session" (dict "maxTimeout" (include "zke.duration" $settings.maxSessionTimeout)) }}
{{- end }}
{{- $_ := set $server "extraConfig" (omit $settings "4lw.commands.whitelist" "tickTime" "maxClientCnxns" "maxSessionTimeout" "sessionRequireClientSASLAuth" "enforce.auth.enabled" "skipACL" "ssl.clientAuth") }}
{{- $_ := set .spec "server" $server }}
{{- end }}

{{/* Applies the settings for logins and TLS to `.spec.auth` and `.values.tls`, which later parts read. */}}
{{- define "zke.server.access" -}}
{{- $settings := .settings }}
{{- range $key, $value := pick $settings "sessionRequireClientSASLAuth" "enforce.auth.enabled" }}
  {{- if has (lower $value) (list "true" "yes") }}
    {{- $_ := set $.spec.auth "requireAuthentication" true }}
  {{- else if not (has (lower $value) (list "false" "no" "")) }}
    {{- fail (print "cannot use " $key "=" $value ": write true or false") }}
  {{- end }}
{{- end }}
{{- with get $settings "ssl.clientAuth" }}{{ $_ := set (($.values.tls).client | default dict) "auth" (lower .) }}{{ end }}
{{- if eq (get $settings "skipACL") "yes" }}{{ $_ := set .spec.auth "enforceAcl" false }}{{ end }}
{{- end }}

{{/* A number without a unit means milliseconds, as in zoo.cfg. */}}
{{- define "zke.duration" -}}
{{ . }}{{ if regexMatch "[0-9]$" (toString .) }}ms{{ end }}
{{- end }}
