{{- define "zke-operator.name" -}}
{{ .Values.nameOverride | default .Chart.Name }}
{{- end }}

{{/* Arguments: the name of the release, the name of the chart. */}}
{{- define "zke-operator.joined" -}}
{{ contains (last .) (first .) | ternary (first .) (join "-" .) | trunc 63 | trimSuffix "-" }}
{{- end }}

{{/* The name of the Lease ignores both overrides, so that a renamed operator waits until the old one has stopped. */}}
{{- define "zke-operator.lease" -}}
{{ include "zke-operator.joined" (list .Release.Name .Chart.Name) }}
{{- end }}

{{/* 55 characters leave room for the suffix of the Service. */}}
{{- define "zke-operator.fullname" -}}
{{ .Values.fullnameOverride | default (include "zke-operator.joined" (list .Release.Name (include "zke-operator.name" .))) | trunc 55 | trimSuffix "-" }}
{{- end }}

{{- define "zke-operator.serviceAccount" -}}
{{ .Values.serviceAccount.name | default (include "zke-operator.fullname" .) | quote }}
{{- end }}

{{/* The field annotations of an object, or nothing. Arguments: the root, more annotations. */}}
{{- define "zke-operator.annotations" -}}
{{- with merge dict (last . | default dict) ((first .).Values.commonAnnotations | default dict) }}
  annotations: {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}

{{- define "zke-operator.selector" -}}
app.kubernetes.io/name: {{ include "zke-operator.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "zke-operator.labels" -}}
{{ include "zke-operator.labelsWith" (list . dict) }}
{{- end }}

{{/* The labels of an object, each key once. Arguments: the root, more labels. */}}
{{- define "zke-operator.labelsWith" -}}
{{- $root := first . }}
{{- /* Flux appends "+" and a revision to the version. */}}
{{- $chart := printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_" | trunc 63 | trimAll "-_." }}
{{- $own := dict "app.kubernetes.io/version" $root.Chart.AppVersion "app.kubernetes.io/managed-by" $root.Release.Service "helm.sh/chart" $chart }}
{{- merge dict (last . | default dict) (include "zke-operator.selector" $root | fromYaml) $own ($root.Values.commonLabels | default dict) | toYaml }}
{{- end }}

{{/* A repository that the user has given with its registry stays as it is, as in the chart zke. */}}
{{- define "zke-operator.repository" -}}
{{- $repository := .Values.image.repository }}
{{- $registries := list (.Values.global).imageRegistry .Values.image.registry | compact }}
{{- if eq $repository "ghcr.io/zkensemble/zke-operator" }}
  {{- $repository = trimPrefix "ghcr.io/" $repository }}
  {{- /* Parent charts name Docker Hub for other images. Anybody may own our name there. */}}
  {{- $registries = append (without $registries "docker.io" "registry-1.docker.io") "ghcr.io" }}
{{- end }}
{{- if and $registries (not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $repository)) }}{{ first $registries | trimSuffix "/" }}/{{ end }}
{{- $repository }}
{{- end }}

{{- define "zke-operator.serverRepository" -}}
{{ .Values.serverRepository | default (regexReplaceAll "[^/]+$" (include "zke-operator.repository" .) "zkd") }}
{{- end }}

{{- define "zke-operator.image" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion }}
{{- include "zke-operator.repository" . }}
{{- with .Values.image.digest }}@{{ . }}{{ else }}:{{ kindIs "string" $tag | ternary $tag (int64 $tag) }}{{ end }}
{{- end }}

{{/* The pull secrets as JSON, or nothing. */}}
{{- define "zke-operator.pullSecrets" -}}
{{- $secrets := list }}
{{- range concat ((.Values.global).imagePullSecrets | default list) (.Values.imagePullSecrets | default list) }}
  {{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)) | uniq }}
{{- end }}
{{- with $secrets }}{{ toJson . }}{{ end }}
{{- end }}

{{/* The rights of the operator in the namespaces of its ensembles. Every verb is needed; there is no wildcard. */}}
{{- define "zke-operator.rules" -}}
# The patch writes the finalizer for whenDeleted: Delete.
- apiGroups: [zkensemble.dev]
  resources: [zkensembles, zkbackupschedules]
  verbs: [get, list, watch, patch]
# Schedules create and delete backups. Finalizers are written with a patch.
- apiGroups: [zkensemble.dev]
  resources: [zkbackups]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [zkensemble.dev]
  resources: [zkrecoveries, zkrestores, zkusers]
  verbs: [get, list, watch]
# The patch is for objects that this version of the operator cannot fully parse.
- apiGroups: [zkensemble.dev]
  resources: [zkensembles/status, zkbackups/status, zkbackupschedules/status, zkrecoveries/status, zkrestores/status, zkusers/status]
  verbs: [update, patch]
{{- if (.Values.pravega).enabled }}
- apiGroups: [zookeeper.pravega.io]
  resources: [zookeeperclusters]
  verbs: [get, list, watch]
- apiGroups: [zookeeper.pravega.io]
  resources: [zookeeperclusters/status]
  verbs: [patch]
# Changing an owner needs the right to delete: see below.
- apiGroups: [zkensemble.dev]
  resources: [zkensembles]
  verbs: [create, delete]
{{- end }}
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, delete]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# A Deployment runs the archiver of a schedule with spec.log.
- apiGroups: [apps]
  resources: [deployments]
  verbs: [get, create, patch, delete]
# ControllerRevisions keep the pod templates in use. A new operator release changes none of them, and the last good one
# is restored if the next one fails.
- apiGroups: [apps]
  resources: [controllerrevisions]
  verbs: [get, list, create, patch, delete]
- apiGroups: [""]
  resources: [services]
  verbs: [get, list, watch, create, patch]
- apiGroups: [""]
  resources: [configmaps]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [""]
  resources: [serviceaccounts]
  verbs: [get, create, patch]
# The operator reads Secrets only by name. It cannot list or watch them.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch]
# On OpenShift, the namespace names the user ids that its pods may have.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
{{- if .Values.watchNamespaces }}
# The deletion of the namespace also deletes this Role, so the operator must remove its finalizers first.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [watch]
{{- end }}
{{- if ne (toString (.Values.rbac).checkPods) "false" }}
# Before a member stops, the operator creates its next pod in a dry run, and checks the quotas.
- apiGroups: [""]
  resources: [pods]
  verbs: [create]
- apiGroups: [""]
  resources: [resourcequotas, limitranges]
  verbs: [list]
{{- end }}
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [get, create, patch]
# The operator never deletes these objects. It sets their owner again after Velero or --cascade=orphan has removed it.
# With the admission plugin OwnerReferencesPermissionEnforcement, as on OpenShift, that needs the right to delete.
- apiGroups: [""]
  resources: [services, serviceaccounts, secrets]
  verbs: [delete]
- apiGroups: [cert-manager.io]
  resources: [certificates]
  verbs: [delete]
# An annotation records the template that a pod was resized to.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, patch, delete]
- apiGroups: [""]
  resources: [pods/resize]
  verbs: [patch]
- apiGroups: [""]
  resources: [pods/eviction]
  verbs: [create]
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
# The policies of others are read, so that ours opens nothing that they have closed.
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
# Only events show why the API server refuses a pod, and why a claim has no volume.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
{{- end }}
