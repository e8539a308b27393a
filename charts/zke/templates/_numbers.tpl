{{/*
The part of "zke.translation" that warns of numbers which cannot be read, and names the value in effect. It changes nothing.
`.written` has the settings of the servers as the user wrote them, and `.spec` is complete.
*/}}
{{- define "zke.spec.numbers" -}}
{{- $values := .values }}
{{- $server := .spec.server | default dict }}
{{- $forms := .table.forms }}
{{- range $key, $given := .written }}
  {{- $used := get ($server.extraConfig | default dict) $key }}
  {{- $form := get $.table.numbers $key }}
  {{- if eq $key "maxClientCnxns" }}
    {{- $used = int ($server.limits).maxClientConnections | default "0, which means no limit" }}
  {{- else if eq $key "tickTime" }}
    {{- $used = $server.tickTime }}
  {{- else if eq $key "maxSessionTimeout" }}
    {{- $used = ($server.session).maxTimeout }}
  {{- end }}
  {{- if $form }}{{ include "zke.checkNumber" (list $key $given (get $forms $form) ($used | default (get $.table.unset $key))) }}{{ end }}
{{- end }}
{{- range $key, $given := (.own.server).extraConfig }}
  {{- with get $.table.numbers $key }}
    {{- include "zke.checkNumber" (list (print "ensemble.spec.server.extraConfig." $key) $given (eq . "bytes" | ternary $forms.bytes $forms.setting) $given) }}
  {{- end }}
{{- end }}
{{- include "zke.checkNumber" (list "replicaCount" $values.replicaCount $forms.whole (empty .spec.hibernate | ternary .spec.replicas 0)) }}
{{- if and .isDropIn (not (kindIs "invalid" $values.revisionHistoryLimit)) }}
  {{- include "zke.checkNumber" (list "revisionHistoryLimit" $values.revisionHistoryLimit $forms.whole (int $values.revisionHistoryLimit)) }}
{{- end }}
{{- $grace := ((.own.podTemplate).spec).terminationGracePeriodSeconds }}
{{- include "zke.checkNumber" (list "ensemble.spec.podTemplate.spec.terminationGracePeriodSeconds" $grace $forms.whole $grace) }}
{{- /* Kubernetes gets these as they are written. */}}
{{- range $path, $form := .table.passed }}
  {{- $given := $values }}
  {{- range splitList "." $path }}{{ $given = get (kindIs "map" $given | ternary $given dict) . }}{{ end }}
  {{- if $given }}{{ include "zke.checkNumber" (list $path $given (get $forms $form) $given) }}{{ end }}
{{- end }}
{{- end }}

{{/* Prints a warning unless a value is empty or has its form. Arguments: its name, the value, the form, the value in effect. */}}
{{- define "zke.checkNumber" -}}
{{- $given := index . 1 }}
{{- $text := kindIs "string" $given | ternary $given (toJson $given) }}
{{- $form := index . 2 }}
{{- if not (or (has $text (list "" "null")) (regexMatch (printf "^(%s)$" $form.pattern) $text)) }}
  {{- $used := kindIs "string" (last .) | ternary (last .) (toJson (last .)) }}
  {{- $isPassed := has $used (list $text (print $text "ms")) }}
  {{- $problem := print "cannot read " (first .) "=" (toJson $given) }}
  {{- if $form.isLeftOut }}{{ $problem = print (first .) " is ignored" }}{{ end }}
{{ $problem }}: write {{ $form.advice }}. The value in effect is {{ $isPassed | ternary (print (toJson $used) ", which can keep a member from starting, or be refused by Kubernetes") ($used | replace "\n" " ") }}.
{{- end }}
{{- end }}

{{/* Converts a quantity of Kubernetes, such as 250m or 8Gi, to a number. */}}
{{- define "zke.quantity" -}}
{{- $text := toJson . | trimAll "\"" }}
{{- $units := dict "m" 0.001 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 }}
{{- regexFind "[A-Za-z]+$" $text | get $units | default 1 | mulf (regexFind "[0-9.]+([eE][0-9]+)?" $text) }}
{{- end }}
