{{- /* An installed CRD is never replaced. Without a cluster, as under Argo CD, `lookup` is empty, and nothing is known about it. */}}
{{- if and (.Values.pravega).enabled .Values.crds.enabled (lookup "v1" "ConfigMap" .Release.Namespace "") }}
{{- if not (lookup "apiextensions.k8s.io/v1" "CustomResourceDefinition" "" "zookeeperclusters.zookeeper.pravega.io") }}
{{ .Files.Get "pravega/crd.yaml" }}
{{- end }}
{{- end }}
