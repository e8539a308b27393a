{{/* The parts of "zke.translation" for members, image and storage. */}}
{{- define "zke.spec.members" -}}
{{- $name := include "zke.ensemble" .root }}
{{- $longest := empty .usesOperator | ternary 52 40 }}
{{- if gt (len $name) $longest }}
  {{- fail (print "the name " $name " has more than " $longest " characters: set a shorter ensemble.name. The Services keep their names") }}
{{- end }}
{{- $isUnset := kindIs "invalid" .values.replicaCount }}
{{- $count := $isUnset | ternary 1 .values.replicaCount }}
{{- if not (regexMatch "^[0-9]+$" (toString $count)) }}{{ fail "replicaCount must be 1, 3, 5 or 7" }}{{ end }}
{{- $asked := int64 $count }}
{{- $live := dict }}
{{- if not .usesOperator }}
  {{- with dig "metadata" "annotations" "zkensemble.dev/members" "" .set }}
    {{- $live = dict "spec" (dict "replicas" (int .)) }}
  {{- end }}
{{- else if and (or $isUnset (not $asked)) (.root.Capabilities.APIVersions.Has "zkensemble.dev/v1alpha1") }}
  {{- $live = lookup "zkensemble.dev/v1alpha1" "ZkEnsemble" (include "zke.namespace" .root) $name }}
{{- end }}
{{- /* `helm upgrade --set` resets all other values. */}}
{{- $present := dig "spec" "replicas" 1 $live | int }}
{{- if and $isUnset (not .own.replicas) (gt $present 1) }}
  {{- fail (print "the " (empty .usesOperator | ternary "ensemble " "ZkEnsemble ") $name " has " $present " members, but replicaCount is not set, so other values may be missing too. Add --reuse-values, or your values file with replicaCount. Setting only replicaCount resets all other values") }}
{{- end }}
{{- $replicas := include "zke.memberCount" $asked | int64 }}
{{- if not $asked }}
  {{- /* `zke resume` ends the hibernation with this number of members. */}}
  {{- $replicas = dig "spec" "replicas" $replicas $live }}
  {{- if and .usesOperator (not (or $live .own.replicas)) }}
replicaCount is 0 and no ZkEnsemble was found, so `zke resume` would keep only 1 member: end the hibernation by setting replicaCount.
  {{- end }}
{{- else if ne $asked $replicas }}
replicaCount is {{ $asked }}, but {{ $replicas }} members are created: an ensemble has 1, 3, 5 or 7.
  {{- if and .isDropIn (not (include "zke.seesCluster" .root)) }} A swap cannot change the number: first set replicaCount to {{ $replicas }} with ZooKeeper's chart.{{ end }}
{{- end }}
{{- $_ := merge .spec (dict "replicas" $replicas "hibernate" (not $asked)) (pick .values "clusterDomain") }}
{{- range $amounts := .values.resources }}
  {{- /* Helm reads numbers as floats, and a null removes an amount. */}}
  {{- range $name, $amount := $amounts }}{{ $_ := set $amounts $name (toJson $amount | trimAll "\"" | replace "null" "") }}{{ end }}
  {{- include "zke.compact" $amounts }}
{{- end }}
{{- with .values.resources }}{{ include "zke.compact" . }}{{ $_ := set $.spec "resources" . }}{{ end }}
{{- if eq (toString (.values.pdb).create) "false" }}{{ $_ := set .spec "podDisruptionBudget" (dict "enabled" false) }}{{ end }}
{{- if contains "OnDelete" (toJson .values.updateStrategy) }}{{ $_ := set .spec "updatePolicy" (dict "type" "Manual") }}{{ end }}
{{- if and (kindIs "map" .values.updateStrategy) .values.updateStrategy.rollingUpdate }}
updateStrategy.rollingUpdate is ignored: all members are updated, one at a time.
{{- end }}
{{- $inherited := dict "labels" (deepCopy .values.commonLabels) "annotations" (deepCopy .values.commonAnnotations) }}
{{- range $entries := $inherited }}
  {{- range keys $entries }}
    {{- if regexMatch "^(zkensemble[.]dev/|app[.]kubernetes[.]io/(name|instance|managed-by)$)" . }}{{ $_ := unset $entries . }}{{ end }}
  {{- end }}
{{- end }}
{{- include "zke.compact" $inherited }}
{{- $_ := set .spec "inheritedMetadata" $inherited }}
{{- end }}

{{/* The number of members for a replicaCount. */}}
{{- define "zke.memberCount" -}}
{{ div . 2 | mul 2 | add1 | min 7 }}
{{- end }}

{{- define "zke.spec.image" -}}
{{- $image := .values.image }}
{{- $secrets := list }}
{{- range concat (.values.global.imagePullSecrets | default list) ($image.pullSecrets | default list) }}
  {{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)) | uniq }}
{{- end }}
{{- if or (contains "zookeeper" (base (toString $image.repository))) (regexMatch "^(3[.]|latest$)" (toString $image.tag)) }}
image is ignored, because it names ZooKeeper or the tag latest: set image.registry and image.repository to your copy of zkd, and remove image.tag. If zkd has such a tag, set ensemble.spec.image.tag.
  {{- $registry := regexFind "^[^/]*[.:][^/]*/" (toString $image.repository) | trimSuffix "/" | default $image.registry | default "docker.io" }}
  {{- if not (or .usesOperator (hasSuffix "docker.io" $registry) .values.global.imageRegistry (.own.image).repository (hasSuffix "zkd" (toString $image.repository))) }}
The registry {{ $registry }} is replaced by ghcr.io. To keep it, copy the image zkensemble/zkd there, and set global.imageRegistry.
  {{- end }}
  {{- $image = hasSuffix "zkd" (toString $image.repository) | ternary (pick $image "registry" "repository") dict }}
{{- end }}
{{- $repository := $image.repository | default "zkensemble/zkd" }}
{{- if not (regexMatch "^([^/]*[.:][^/]*|localhost)/" $repository) }}
  {{- $registries := list .values.global.imageRegistry $image.registry | compact }}
  {{- /* This is the registry of Bitnami's image. Anybody may own our name there. */}}
  {{- if eq $repository "zkensemble/zkd" }}{{ $registries = without $registries "docker.io" "registry-1.docker.io" }}{{ end }}
  {{- $isDefault := and (not $registries) (eq $repository "zkensemble/zkd") }}
  {{- $repository = $isDefault | ternary "" (print (first $registries | default "ghcr.io" | trimSuffix "/") "/" $repository) }}
{{- end }}
{{- $_ := set .spec "image" (merge (dict "repository" $repository "pullSecrets" $secrets) (pick $image "digest" "pullPolicy")) }}
{{- /* Tools that pin images write TAG@DIGEST. */}}
{{- $tag := $image.tag | default "" | toJson | trimAll "\"" | split "@" }}
{{- $isVersion := regexMatch "^[0-9]+[.][0-9]+[.][0-9]+([-.][0-9A-Za-z.-]+)?$" $tag._0 }}
{{- $_ := merge .spec.image (dict "tag" ($isVersion | ternary "" $tag._0) "digest" $tag._1) }}
{{- include "zke.compact" .spec.image }}
{{- $_ := set .spec "version" ($isVersion | ternary $tag._0 .root.Chart.AppVersion) }}
{{- end }}

{{- define "zke.spec.storage" -}}
{{- $persistence := .values.persistence }}
{{- $class := coalesce .values.global.storageClass $persistence.storageClass .values.global.defaultStorageClass }}
{{- /* Without persistence, Bitnami's chart uses no class, so no volume was prepared. An existing ensemble keeps its class. */}}
{{- if and (eq (toString $class) "-") (eq (toString $persistence.enabled) "false") (not (include "zke.hasEmptyClass" .)) }}
  {{- $class = .values.global.defaultStorageClass | default "" | toString | trimPrefix "-" }}
{{- end }}
{{- $storage := dict "size" ($persistence.size | default "8Gi") "storageClassName" $class "selector" $persistence.selector "claimMetadata" (pick $persistence "labels" "annotations") }}
{{- if and (eq (toString $persistence.enabled) "false") (not .isDropIn) }}
persistence.enabled is false, but members need volumes: claims are created, and deleted with the release.
  {{- $_ := set $storage "retention" (dict "whenDeleted" "Delete" "whenScaled" "Delete") }}
{{- end }}
{{- include "zke.compact" $storage.claimMetadata }}
{{- include "zke.compact" $storage }}
{{- if eq (toString $class) "-" }}{{ $_ := set $storage "storageClassName" "" }}{{ end }}
{{- if .isMoved }}{{ $_ := set $storage "claimPrefix" "zke" }}{{ end }}
{{- $_ := set .spec "storage" $storage }}
{{- end }}

{{/* Prints "true" if a ZkEnsemble exists whose claims have no class. In an upgrade without a cluster, one may exist. */}}
{{- define "zke.hasEmptyClass" -}}
{{- $namespace := include "zke.namespace" .root }}
{{- if not .usesOperator }}
{{- else if not (include "zke.seesCluster" .root) }}
  {{- if .root.Release.IsUpgrade }}true{{ end }}
{{- else if .root.Capabilities.APIVersions.Has "zkensemble.dev/v1alpha1" }}
  {{- $live := lookup "zkensemble.dev/v1alpha1" "ZkEnsemble" $namespace (include "zke.ensemble" .root) }}
  {{- if eq (dig "spec" "storage" "storageClassName" "unset" $live) "" }}true{{ end }}
{{- end }}
{{- end }}
