{{- /* Pulls the default image of ensembles. The Service accepts a connection only if the operator is ready. */}}
{{- $name := include "zke-operator.fullname" . }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  namespace: {{ .Release.Namespace }}
  labels: {{- include "zke-operator.labelsWith" (list . (dict "app.kubernetes.io/name" "zke-operator-test")) | nindent 4 }}
  {{- include "zke-operator.annotations" (list . (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) }}
spec:
  restartPolicy: Never
  {{- /* The account may have the pull secrets. */}}
  serviceAccountName: {{ include "zke-operator.serviceAccount" . }}
  automountServiceAccountToken: false
  {{- with include "zke-operator.pullSecrets" . }}
  imagePullSecrets: {{ . }}
  {{- end }}
  {{- range $field, $value := pick .Values "nodeSelector" "tolerations" }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  containers:
  - name: test
    image: {{ include "zke-operator.serverRepository" . }}:{{ .Chart.AppVersion }}
    command: [zkd, reach, --connect-only, "{{ $name }}-metrics:8080"]
    resources:
      limits: {cpu: 100m, memory: 64Mi}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      runAsNonRoot: true
      seccompProfile: {type: RuntimeDefault}
      capabilities: {drop: [ALL]}
