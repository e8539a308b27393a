{{- $name := include "zke-operator.fullname" . }}
{{- if .Values.watchNamespaces }}
{{- range $namespace := .Values.watchNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "zke-operator.labels" $ | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
rules: {{- include "zke-operator.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $namespace }}
  labels: {{- include "zke-operator.labels" $ | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ include "zke-operator.serviceAccount" $ }}
  namespace: {{ $.Release.Namespace }}
{{- end }}
{{- else }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}
  labels: {{- include "zke-operator.labels" . | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
rules: {{- include "zke-operator.rules" . | nindent 2 }}
  # To find the zones of members. To replace a member: find out whether its node is lost and the new class exists, and keep its old volume.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "zke-operator.labels" . | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ $name }}
subjects:
- kind: ServiceAccount
  name: {{ include "zke-operator.serviceAccount" $ }}
  namespace: {{ .Release.Namespace }}
{{- end }}
