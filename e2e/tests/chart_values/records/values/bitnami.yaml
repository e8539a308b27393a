# Values for Bitnami's chart: metrics, a volume for the log, Services, pods, and values that only cause a warning.
global: {imagePullSecrets: [registry], storageClass: fast}
image: {registry: docker.io, repository: bitnami/zookeeper, tag: 3.9.3-debian-12-r21}
commonLabels: {team: shop}
commonAnnotations: {owner: "{{ .Release.Name }}"}
replicaCount: 3
heapSize: 2048
initLimit: 10
autopurge: {snapRetainCount: 10, purgeInterval: 1}
fourlwCommandsWhitelist: "*"
dataLogDir: /bitnami/zookeeper/dataLog
persistence:
  size: 20Gi
  labels: {backup: daily}
  dataLogDir: {size: 4Gi}
volumePermissions: {enabled: true}
metrics:
  enabled: true
  serviceMonitor: {enabled: true, interval: 15s, additionalLabels: {release: prometheus}}
service:
  type: NodePort
  nodePorts: {client: 30181}
  annotations: {purpose: clients}
serviceAccount: {create: true, name: keeper}
pdb: {create: true, maxUnavailable: 1}
resources:
  requests: {cpu: 0.5, memory: 1Gi}
  limits: {memory: 2Gi}
podLabels: {tier: data}
podAnnotations: {revision: 7}
podSecurityContext: {enabled: true, fsGroup: 1001}
containerSecurityContext: {enabled: true, runAsUser: 1001, runAsNonRoot: true}
podAntiAffinityPreset: hard
nodeSelector: {pool: data}
tolerations: [{key: dedicated, operator: Exists}]
priorityClassName: high
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [{name: scratch, mountPath: /scratch}]
sidecars: [{name: agent, image: "example.com/agent:1"}]
extraDeploy:
  - {apiVersion: v1, kind: ConfigMap, metadata: {name: '{{ include "common.names.fullname" . }}-extra'}}
