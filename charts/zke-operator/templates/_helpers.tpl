{{- define "zke-operator.fullname" -}}
{{- if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 63 | trimSuffix "-" }}
{{- else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 63 | trimSuffix "-" }}{{ end }}
{{- end }}

{{- define "zke-operator.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "zke-operator.labels" -}}
{{ include "zke-operator.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version }}
{{- end }}

{{- define "zke-operator.image" -}}
{{- if .Values.image.digest }}{{ .Values.image.repository }}@{{ .Values.image.digest }}
{{- else }}{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}{{ end }}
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
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, delete]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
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
  verbs: [get, list, watch, patch, delete]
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
