{{- /* Asks a member for its state. If TLS is required, it only connects: the Service leads only to ready members. */}}
{{- $values := include "zke.values" . | fromJson }}
{{- $spec := (include "zke.translation" . | fromJson).spec }}
{{- $image := $spec.image | default dict }}
{{- $name := include "zke.fullname" . }}
{{- $metadata := include "zke.metadata" (list . (print $name "-test") (dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded")) | fromYaml }}
{{- if eq (toString $values.networkPolicy.allowExternal) "false" }}{{ $_ := set $metadata.labels (print $name "-client") "true" }}{{ end }}
{{- $_ := merge $metadata.labels ((.Values.test).podLabels | default dict) }}
{{- $ensemble := include "zke.ensemble" . }}
{{- $_ := set $metadata.labels "zkensemble.dev/ensemble" $ensemble }}
{{- /* Only the operator has its default registry. It sets the image, and adds its pull secrets to the ensemble's account. */}}
{{- if and (include "zke.usesOperator" .) (not $image.repository) }}{{ $_ := set $metadata.labels "zkensemble.dev/image-of" $ensemble }}{{ end }}
apiVersion: v1
kind: Pod
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  restartPolicy: Never
  serviceAccountName: {{ (($spec.podTemplate).spec).serviceAccountName | default $ensemble | quote }}
  automountServiceAccountToken: false
  imagePullSecrets: {{ $image.pullSecrets | default list | toJson }}
  {{- range $field, $value := pick ($spec.scheduling | default dict) "nodeSelector" "tolerations" }}
  {{ $field }}: {{ toJson $value }}
  {{- end }}
  containers:
  - name: test
    image: {{ include "zke.image" $spec | quote }}
    {{- with $image.pullPolicy }}
    imagePullPolicy: {{ . }}
    {{- end }}
    command:
    - zkd
    - reach
    - {{ include "zke.ensemble" . }}-client:{{ (($spec.services).client).port | default 2181 }}
    {{- if eq (toString (($spec.tls).client).mode) "Required" }}
    - --connect-only
    {{- end }}
    resources:
      limits: {cpu: 100m, memory: 64Mi}
    securityContext:
      allowPrivilegeEscalation: false
      readOnlyRootFilesystem: true
      runAsNonRoot: true
      seccompProfile: {type: RuntimeDefault}
      capabilities: {drop: [ALL]}
