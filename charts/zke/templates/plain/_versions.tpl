{{/*
Refuses to start members of a version that is too old, or beside such members. Arguments: the spec, the present StatefulSet.
A tag in the spec may refer to any version.
For 0.6.0: it is the oldest supported release.
*/}}
{{- define "zke.plain.checkVersions" -}}
{{- $spec := first . }}
{{- $live := last . }}
{{- $old := "v?0[.][0-5][.][0-9]+" }}
{{- if not (or $spec.hibernate ($spec.image).tag) }}
  {{- if regexMatch (print "^" $old) (toString $spec.version) }}
    {{- fail (print "zkd " $spec.version " is too old for this chart: remove image.tag and ensemble.spec.version. If this is your own tag for zkd 0.6.0 or later, set it in ensemble.spec.image.tag. If members of that version run, see docs/tasks/upgrade.md#from-an-older-release") }}
  {{- end }}
  {{- range dig "spec" "template" "spec" "containers" list $live }}
    {{- if and (eq .name "zkd") (regexMatch (print ":" $old "[^/]*$") .image) (or $live.spec.replicas ($live.status).replicas) }}
      {{- fail (print "the members run " .image ", which is too old for a rolling update to this chart. To upgrade without a pause, upgrade to the chart 0.6.0 first. Or, if the members have persistent volumes, make a full stop: upgrade with replicaCount=0, wait until the pods have ended, and set replicaCount back. See docs/tasks/upgrade.md#from-an-older-release") }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
