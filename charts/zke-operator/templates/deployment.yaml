{{- $name := include "zke-operator.fullname" . }}
{{- $values := .Values }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "zke-operator.labels" . | nindent 4 }}
  {{- include "zke-operator.annotations" (list $ dict) }}
spec:
  replicas: {{ $values.replicas }}
  selector:
    matchLabels: {{- include "zke-operator.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "zke-operator.labelsWith" (list . $values.podLabels) | nindent 8 }}
      {{- with merge dict ($values.podAnnotations | default dict) ($values.commonAnnotations | default dict) }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "zke-operator.serviceAccount" . }}
      {{- with include "zke-operator.pullSecrets" . }}
      imagePullSecrets: {{ . }}
      {{- end }}
      {{- with $values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15
      {{- $restricted := dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault") }}
      securityContext: {{- mergeOverwrite $restricted ($values.podSecurityContext | default dict) | toYaml | nindent 8 }}
      containers:
      - name: zke-operator
        image: {{ include "zke-operator.image" . }}
        imagePullPolicy: {{ $values.image.pullPolicy }}
        command: [zke-operator]
        args:
        - --http-address=0.0.0.0:8080
        - --app-name={{ include "zke-operator.name" . }}
        - --lease-name={{ include "zke-operator.lease" . }}
        - --lease-duration-seconds={{ $values.lease.durationSeconds }}
        - --renew-deadline-seconds={{ $values.lease.renewDeadlineSeconds }}
        - --retry-period-seconds={{ $values.lease.retryPeriodSeconds }}
        - --log-format={{ $values.log.format }}
        - --max-concurrent-updates={{ $values.maxConcurrentUpdates | default 0 }}
        {{- if ($values.pravega).enabled }}
        - --pravega
        {{- end }}
        {{- range $values.watchNamespaces }}
        - --watch-namespace={{ . }}
        {{- end }}
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: SERVER_REPOSITORY
          value: {{ include "zke-operator.serverRepository" . | quote }}
        {{- with include "zke-operator.pullSecrets" . }}
        - name: SERVER_PULL_SECRETS
          value: "{{ range $position, $secret := fromJsonArray . }}{{ if $position }},{{ end }}{{ $secret.name }}{{ end }}"
        {{- end }}
        - name: RUST_LOG
          value: {{ $values.log.level | quote }}
        ports:
        - name: http
          containerPort: 8080
        livenessProbe:
          httpGet: {path: /livez, port: http}
          periodSeconds: 10
          timeoutSeconds: 5
        readinessProbe:
          httpGet: {path: /readyz, port: http}
          periodSeconds: 2
          timeoutSeconds: 2
        resources: {{- toYaml $values.resources | nindent 10 }}
        securityContext:
          allowPrivilegeEscalation: false
          readOnlyRootFilesystem: true
          capabilities:
            drop: [ALL]
      {{- with $values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $values.tolerations }}
      tolerations: {{- toYaml . | nindent 6 }}
      {{- end }}
      {{- with $values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $values.topologySpreadConstraints }}
      {{- $own := dict "matchLabels" (include "zke-operator.selector" $ | fromYaml) }}
      topologySpreadConstraints:
      {{- range . }}
      - {{ set (deepCopy .) "labelSelector" (.labelSelector | default $own) | toJson }}
      {{- end }}
      {{- end }}
