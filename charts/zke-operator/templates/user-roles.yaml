{{- /* A release for single namespaces without CRDs has no cluster-wide object, so it needs no cluster-wide right. */}}
{{- if and (ne (toString (.Values.rbac).aggregate) "false") (or .Values.crds.enabled (not .Values.watchNamespaces)) }}
{{- $write := list "create" "update" "patch" "delete" "deletecollection" }}
{{- $ensembles := list "zkensembles" "zkensembles/scale" }}
{{- /* These kinds read or replace all data, or grant access to it. */}}
{{- $others := list "zkbackups" "zkbackupschedules" "zkrestores" "zkrecoveries" "zkusers" }}
{{- /* Kubernetes adds view to edit, and edit to admin. */}}
{{- $roles := dict "view" (list (concat $ensembles $others) (list "get" "list" "watch")) "edit" (list $ensembles $write) "admin" (list $others $write) }}
{{- range $role, $rule := $roles }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "zke-operator.fullname" $ }}-{{ $role }}
  labels: {{- include "zke-operator.labelsWith" (list $ (dict (print "rbac.authorization.k8s.io/aggregate-to-" $role) "true")) | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
rules:
- apiGroups: [zkensemble.dev]
  resources: {{ first $rule | toJson }}
  verbs: {{ last $rule | toJson }}
{{- end }}
{{- end }}
