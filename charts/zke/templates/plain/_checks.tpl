{{/* The parts of "zke.translation" that refuse what needs the operator. */}}
{{- define "zke.spec.plain.features" -}}
{{- $values := .values }}
{{- $needs := dict "tls.client.enabled" (($values.tls).client).enabled "service.tls" ($values.service.tls).client_enable "tls.quorum.enabled" (($values.tls).quorum).enabled }}
{{- $_ := merge $needs (dict "auth.client.enabled" ($values.auth.client).enabled "auth.quorum.enabled" ($values.auth.quorum).enabled "backup.enabled" ($values.backup).enabled) }}
{{- $_ := set $needs "a setting that requires authentication" .spec.auth.requireAuthentication }}
{{- range $key, $value := omit .own "image" "version" "resources" "podTemplate" "scheduling" "networkPolicy" "server" }}
  {{- $_ := set $needs (print "ensemble.spec." $key) true }}
{{- end }}
{{- range $key, $value := omit (.own.server | default dict) "extraConfig" }}{{ $_ := set $needs (print "ensemble.spec.server." $key) true }}{{ end }}
{{- range $key, $value := omit (.own.networkPolicy | default dict) "enabled" "clientFrom" "metricsFrom" }}{{ $_ := set $needs (print "ensemble.spec.networkPolicy." $key) true }}{{ end }}
{{- range $key, $value := (.own.server).extraConfig }}
  {{- if regexMatch "^(ssl|secureClientPort|server[.]|data(Log)?Dir|reconfigEnabled|zke[.](mode|helmChart|usersFile))" $key }}{{ $_ := set $needs (print "ensemble.spec.server.extraConfig." $key) true }}{{ end }}
{{- end }}
{{- range $value, $isSet := $needs }}
  {{- if and $isSet (ne (toString $isSet) "false") }}
    {{- fail (print $value " needs the operator. Remove it, or install the chart zke-operator and set ensemble.useOperator to true: see docs/tasks/subchart.md") }}
  {{- end }}
{{- end }}
{{- if or ($values.auth.client).serverUsers ($values.auth.client).clientUser ($values.auth.client).existingSecret (($values.tls).client).existingSecret $values.service.disableBaseClientPort }}
The values for users and TLS are ignored: they need the operator.
{{- end }}
{{- if and (eq (toString $values.networkPolicy.enabled) "false") (gt (int .spec.replicas) 1) }}
networkPolicy.enabled is false, so every pod in the cluster can read and change all data through port 2888 of the members.
{{- end }}
{{- if and .spec.monitoring (not (.root.Capabilities.APIVersions.Has "monitoring.coreos.com/v1")) }}
metrics.serviceMonitor is ignored: the cluster does not know PodMonitors.
{{- end }}
{{- end }}

{{/* Applications must never find an empty tree under the old names, or an ensemble of another size than its disks have. */}}
{{- define "zke.spec.plain.data" -}}
{{- $name := include "zke.ensemble" .root }}
{{- $namespace := include "zke.namespace" .root }}
{{- $label := "zkensemble.dev/without-operator" }}
{{- $page := "docs/tasks/subchart.md" }}
{{- $fullname := include "zke.fullname" .root }}
{{- $set := lookup "apps/v1" "StatefulSet" $namespace $name }}
{{- $managed := include "zke.served" (list .root "zkensemble.dev/name") | default (dig "metadata" "labels" "zkensemble.dev/name" "" $set) }}
{{- $highest := -1 }}
{{- $foreign := list }}
{{- $ofOperator := "" }}
{{- range (lookup "v1" "PersistentVolumeClaim" $namespace "").items }}
  {{- $labels := .metadata.labels | default dict }}
  {{- if .metadata.deletionTimestamp }}
  {{- else if and (eq (get $labels "zkensemble.dev/name") $name) (eq (get $labels "app.kubernetes.io/name") "zkd") }}
    {{- $ofOperator = .metadata.name }}
  {{- else if not (regexMatch (print "^data-(" (regexQuoteMeta $name) "|" (regexQuoteMeta $fullname) ")-[0-9]+$") .metadata.name) }}
  {{- else if eq (get $labels $label) $name }}
    {{- $highest = splitList "-" .metadata.name | last | int | max $highest | int }}
  {{- else if not (dig "metadata" "annotations" "zkensemble.dev/imported" "" .) }}
    {{- $foreign = append $foreign .metadata.name }}
  {{- end }}
{{- end }}
{{- if $managed }}
  {{- fail (print "the ensemble " $managed " runs under the operator, and would be replaced by an empty one: set ensemble.useOperator to true") }}
{{- else if $ofOperator }}
  {{- fail (print "the claim " $ofOperator " has the data of an ensemble under the operator: set ensemble.useOperator to true. To begin without that data, delete the claims with the label zkensemble.dev/name=" $name) }}
{{- end }}
{{- with .values.persistence.existingClaim | default (join ", " $foreign) }}
  {{- fail (print "the claim " . " contains data that the new ensemble would not have. To import it, see \"Import, restore or recover\" in " $page ". To begin empty, delete the old claims and remove persistence.existingClaim") }}
{{- end }}
{{- range uniq (list $name $fullname) }}
  {{- $servers := lookup "apps/v1" "StatefulSet" $namespace . }}
  {{- if and $servers (not (dig "metadata" "labels" $label "" $servers)) }}
    {{- fail (print "the data of StatefulSet " . " would be lost. Save it with `zke export`, and delete the StatefulSet") }}
  {{- end }}
{{- end }}
{{- $served := include "zke.served" (list .root $label) }}
{{- if and $served (ne $served $name) }}
  {{- fail (print "the ensemble " $served " would be replaced by an empty one. Set ensemble.name to " $served) }}
{{- end }}

{{- /* After `helm uninstall`, only the claims show the size. The last one may have been deleted. */}}
{{- $members := dig "metadata" "annotations" "zkensemble.dev/members" 0 $set | int }}
{{- if and (not $members) (ge $highest 0) }}{{ $members = div (add1 $highest) 2 | mul 2 | add1 | int }}{{ end }}
{{- if and $members .spec.hibernate }}
  {{- $_ := set .spec "replicas" $members }}
{{- else if and $members (ne $members (int .spec.replicas)) }}
  {{- fail (print "the ensemble " $name " has " $members " members, and a change of their number needs the operator. Set replicaCount to " $members ", or follow \"Move to the operator\" in " $page) }}
{{- end }}
{{- with $set.spec }}
  {{- if and (not $.spec.hibernate) (lt (int $set.status.readyReplicas) (int .replicas)) (gt (int .replicas) 1) }}
Not all members are ready, so the restart of another one may interrupt the service.
  {{- end }}
  {{- if ne (first .volumeClaimTemplates).spec.resources.requests.storage (toString $.spec.storage.size) }}
persistence.size is ignored, because the claims exist: raise spec.resources.requests.storage in each of them.
  {{- end }}
{{- end }}
{{- end }}
