{{- $name := print .Release.Name "-zookeeper" }}
{{- $members := list }}
{{- range until (int .Values.zookeeper.replicaCount) }}
  {{- $members = append $members (printf "%s-%d.%s-headless:2181" $name . $name) }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-settings
  labels: {costCenter: tests}
data:
  addresses: {{ concat (list (print $name ":2181") (print $name "-headless:2181")) $members | join " " | quote }}
