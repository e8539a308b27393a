{{/* The pod template of the members, as JSON. It follows that of the operator. Arguments: the root, the translated spec. */}}
{{- define "zke.plain.pod" -}}
{{- $root := first . }}
{{- $spec := last . }}
{{- $selector := dict "matchLabels" (include "zke.plain.selector" $root | fromJson) }}
{{- $scheduling := $spec.scheduling | default dict }}
{{- $given := ($spec.podTemplate).spec | default dict }}
{{- $server := dict }}
{{- $sidecars := list }}
{{- range $given.containers }}
  {{- if eq .name "zkd" }}{{ $server = . }}{{ else }}{{ $sidecars = append $sidecars . }}{{ end }}
{{- end }}
{{- $container := include "zke.plain.container" . | fromYaml }}
{{- range list "env" "ports" "volumeMounts" }}{{ $_ := set $server . (concat (get $container .) (get $server . | default list)) }}{{ end }}

{{- /* Bitnami's user owns the files of ZooKeeper, and some volumes ignore fsGroup. */}}
{{- $user := include "zke.isDropIn" $root | empty | ternary 10001 1001 }}
{{- $ids := dict "runAsUser" $user "runAsGroup" $user "fsGroup" $user }}
{{- $context := include "zke.securityContext" (list $root $ids) | fromJson }}
{{- /* With SELinux, the pod of a backup can mount the claim of a running member only if it has the same level. OpenShift assigns one. */}}
{{- if and $context.runAsUser (not ($root.Capabilities.APIVersions.Has "security.openshift.io/v1")) }}
  {{- $hash := include "zke.namespace" $root | adler32sum | int64 }}
  {{- $_ := set $context "seLinuxOptions" (dict "level" (printf "s0:c%d,c%d" (mod $hash 512) (add 512 (mod (div $hash 65536) 512)))) }}
{{- end }}
{{- $_ := merge $context (dict "runAsNonRoot" true "seccompProfile" (dict "type" "RuntimeDefault")) }}

{{- $term := dict "labelSelector" $selector "topologyKey" "kubernetes.io/hostname" }}
{{- $apart := dict "preferredDuringSchedulingIgnoredDuringExecution" (list (dict "weight" 100 "podAffinityTerm" $term)) }}
{{- if eq (toString $scheduling.antiAffinity) "Required" }}{{ $apart = dict "requiredDuringSchedulingIgnoredDuringExecution" (list $term) }}{{ end }}
{{- $spread := $scheduling.topologySpreadConstraints | default list }}
{{- with and (not $spread) (get (dict "Zone" "topology.kubernetes.io/zone" "Node" "kubernetes.io/hostname") ($scheduling.spread | default "Zone")) }}
  {{- $spread = list (dict "maxSkew" 1 "topologyKey" . "whenUnsatisfiable" "ScheduleAnyway") }}
{{- end }}
{{- range $spread }}{{ $_ := set . "labelSelector" (.labelSelector | default $selector) }}{{ end }}

{{- $pod := pick $scheduling "nodeSelector" "tolerations" "priorityClassName" }}
{{- $_ := merge $pod (dict "securityContext" $context "affinity" (dict "podAntiAffinity" $apart) "topologySpreadConstraints" $spread "serviceAccountName" (include "zke.ensemble" $root)) }}
{{- with ($spec.image).pullSecrets }}{{ $_ := set $pod "imagePullSecrets" . }}{{ end }}
{{- /* zkd could mistake variables that are named after Services for settings. */}}
{{- $_ := set $pod "enableServiceLinks" false }}
{{- $_ := set $pod "automountServiceAccountToken" false }}
{{- $_ := mergeOverwrite $pod $given }}
{{- $_ := set $pod "containers" (prepend $sidecars (mergeOverwrite $container $server)) }}
{{- $volumes := concat ($spec.volumes | default list) ($given.volumes | default list) }}
{{- with $spec.access.sources }}{{ $volumes = append $volumes (dict "name" "access" "projected" (dict "sources" .)) }}{{ end }}
{{- with $volumes }}{{ $_ := set $pod "volumes" . }}{{ end }}

{{- $metadata := ($spec.podTemplate).metadata | default dict }}
{{- $_ := set $metadata "labels" (merge (include "zke.selector" $root | fromJson) $selector.matchLabels ($metadata.labels | default dict) (dict "app.kubernetes.io/name" (include "zke.name" $root))) }}
{{- /* Linkerd would move the members' traffic to the port of its proxy. */}}
{{- $unmeshed := dict "config.linkerd.io/skip-inbound-ports" "2888" "config.linkerd.io/skip-outbound-ports" "2888" }}
{{- $_ := set $metadata "annotations" (merge dict ($metadata.annotations | default dict) (($spec.inheritedMetadata).annotations | default dict) $unmeshed) }}
{{- dict "metadata" $metadata "spec" $pod | toJson }}
{{- end }}

{{/* The container zkd. Arguments: the root, the translated spec. */}}
{{- define "zke.plain.container" -}}
{{- $spec := last . }}
{{- $resources := deepCopy ($spec.resources | default dict) }}
{{- range $resource, $amount := dict "cpu" "50m" "memory" "128Mi" }}
  {{- if not (or (dig "requests" $resource "" $resources) (dig "limits" $resource "" $resources)) }}
    {{- $_ := merge $resources (dict "requests" (dict $resource $amount)) }}
  {{- end }}
{{- end -}}
name: zkd
image: {{ include "zke.image" $spec | quote }}
imagePullPolicy: {{ ($spec.image).pullPolicy | default "IfNotPresent" | quote }}
command: [zkd]
env:
- name: ZOO_MY_ID
  valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
{{- /* The operator creates this ConfigMap. A rollback cannot look it up, so the pod does. */}}
- name: ZKD_ZKE_HASMOVED
  valueFrom: {configMapKeyRef: {name: {{ include "zke.ensemble" (first .) }}-moved, key: hasMoved, optional: true}}
{{- $variables := include "zke.plain.variables" . | fromJson }}
{{- range $name, $value := $variables }}
- {name: {{ quote $name }}, value: {{ toString $value | replace "$" "$$" | toJson }}}
{{- end }}
ports:
- {name: client, containerPort: 2181}
{{- if $spec.tls }}
- {name: client-tls, containerPort: 3181}
{{- end }}
- {name: peer, containerPort: 2888}
- {name: http, containerPort: 8080}
{{- /* Reading a large log takes time. */}}
startupProbe: {httpGet: {path: /livez, port: http}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 600}
{{- /* A pause of up to syncLimit ticks must not restart a member. */}}
{{- $tickMs := coalesce $variables.ZKD_TICKTIME $variables.ZOO_TICK_TIME 2000 }}
{{- $failures := div (mul ($variables.ZKD_SYNCLIMIT | default 5) $tickMs | add 9999) 10000 | add1 | max 3 | min 999999 }}
livenessProbe: {httpGet: {path: /livez, port: http}, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: {{ $failures }}}
readinessProbe: {httpGet: {path: /readyz, port: http}, periodSeconds: 1, timeoutSeconds: 2, failureThreshold: 4}
resources: {{ toJson $resources }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
volumeMounts:
- {name: data, mountPath: /data}
{{- if $variables.ZOO_DATA_LOG_DIR }}
- {name: data-log, mountPath: /data-log}
{{- end }}
{{- if $spec.access.sources }}
- {name: access, mountPath: /etc/zkd-access, readOnly: true}
{{- end }}
{{- end }}

{{/* The settings of zkd, as a JSON object of variables. Arguments: the root, the translated spec. */}}
{{- define "zke.plain.variables" -}}
{{- $spec := last . }}
{{- $server := $spec.server }}
{{- $name := include "zke.ensemble" (first .) }}
{{- $domain := print (include "zke.plain.serviceName" (first .)) "." (include "zke.namespace" (first .)) ".svc." ($spec.clusterDomain | default "cluster.local") }}
{{- $servers := list }}
{{- /* Only voters are listed, so the second step of a shrink restarts no member. */}}
{{- range until (int $spec.voters) }}{{ $servers = append $servers (printf "server.%d=%s-%d.%s:2888:3888;2181" . $name . $domain) }}{{ end }}
{{- /* The NetworkPolicy protects the members' port, whatever addresses the pods have. */}}
{{- $settings := dict "zke.helmChart" "true" "sslQuorum" "false" "quorumListenOnAllIPs" "true" }}
{{- if include "zke.isDropIn" (first .) }}{{ $_ := set $settings "zke.replaceZooKeeper" "true" }}{{ end }}
{{- $_ := merge $settings $spec.access.settings }}
{{- /* The stop itself gets the last ten seconds. */}}
{{- with (($spec.podTemplate).spec).terminationGracePeriodSeconds }}{{ $_ := set $settings "zke.maxStopDelayMs" (sub . 10 | max 0 | mul 1000 | toString) }}{{ end }}
{{- with ($server.session).maxTimeout }}{{ $_ := set $settings "maxSessionTimeout" (include "zke.milliseconds" .) }}{{ end }}
{{- if eq (toString ($spec.auth).enforceAcl) "false" }}{{ $_ := set $settings "skipACL" "yes" }}{{ end }}
{{- /* Other data is at the root of the volume, where the server looks for it. */}}
{{- $variables := dict "ZOO_SERVERS" (join " " $servers) "ZOO_STANDALONE_ENABLED" "false" "ZOO_DATA_DIR" "/data/zkd" "ZOO_4LW_COMMANDS_WHITELIST" (join "," $server.fourLetterWords) }}
{{- if and (include "zke.isDropIn" (first .)) (first .).Values.dataLogDir }}{{ $_ := set $variables "ZOO_DATA_LOG_DIR" "/data-log/zkd" }}{{ end }}
{{- with $server.tickTime }}{{ $_ := set $variables "ZOO_TICK_TIME" (include "zke.milliseconds" .) }}{{ end }}
{{- with $server.limits }}{{ $_ := set $variables "ZOO_MAX_CLIENT_CNXNS" (int .maxClientConnections | toString) }}{{ end }}
{{- $_ := set $variables "RUST_LOG" (print $server.logging.level ",openraft=error,h2=error,hyper=error,tonic=error,rustls=error") }}
{{- range $key, $value := mergeOverwrite $settings ($server.extraConfig | default dict) }}
  {{- $_ := set $variables (regexReplaceAll "[^A-Z0-9]" (upper $key) "_" | print "ZKD_") (kindIs "string" $value | ternary $value (toJson $value)) }}
{{- end }}
{{- /* The probes and the Services depend on these. They have priority over extraEnvVarsCM and extraEnvVarsSecret. */}}
{{- $pinned := dict "ZKD_ADMIN_ENABLESERVER" "true" "ZKD_ADMIN_SERVERPORT" "8080" "ZKD_ADMIN_SERVERADDRESS" "0.0.0.0" "ZKD_CLIENTPORT" "2181" "ZKD_CLIENTPORTADDRESS" "0.0.0.0" }}
{{- if $spec.tls }}{{ $_ := merge $pinned (dict "ZKD_SECURECLIENTPORT" "3181" "ZKD_SECURECLIENTPORTADDRESS" "0.0.0.0") }}{{ end }}
{{- $stated := deepCopy $variables }}
{{- range (($spec.podTemplate).spec).containers }}
  {{- if eq .name "zkd" }}{{ range .env }}{{ $_ := set $stated .name .value }}{{ end }}{{ end }}
{{- end }}
{{- range $name, $value := $stated }}
  {{- range $variable, $needed := $pinned }}
    {{- if and (eq (replace "_" "" $name | upper) (replace "_" "" $variable)) (ne (toString $value | lower) $needed) }}
      {{- fail (print "extraEnvVars or ensemble.spec.server.extraConfig sets " $name " to " $value ", but the probes and the Services need " $needed ": remove that variable or key") }}
    {{- end }}
  {{- end }}
  {{- /* Kubernetes refuses a variable that is listed twice. */}}
  {{- $_ := unset $pinned $name }}
{{- end }}
{{- merge $variables $pinned | toJson }}
{{- end }}

{{/* Converts a duration such as 1m30s. */}}
{{- define "zke.milliseconds" -}}
{{- if not (regexMatch "^([0-9]+([.][0-9]+)?(ms|s|m|h))+$" .) }}{{ fail (print "cannot read the duration " . ": write milliseconds, or a number with ms, s, m or h") }}{{ end }}
{{- $sum := 0 }}
{{- range regexFindAll "[0-9.]+[a-z]+" . -1 }}
  {{- $sum = get (dict "ms" 1 "s" 1000 "m" 60000 "h" 3600000) (regexFind "[a-z]+" .) | mulf (regexFind "[0-9.]+" .) | addf $sum }}
{{- end }}
{{- int64 $sum }}
{{- end }}
