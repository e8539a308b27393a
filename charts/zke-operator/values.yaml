# Only one replica is active. A second one takes over within lease.durationSeconds if the first one fails.
replicas: 1

# Replaces the name of the chart in the names of objects and in the label app.kubernetes.io/name. A Deployment's selector
# cannot change: if you change this value and the Deployment keeps its name, delete the Deployment first.
nameOverride: ""
# Names the objects of this chart instead of the release.
fullnameOverride: ""
# Added to the pods and to all objects except the CRDs.
commonLabels: {}
commonAnnotations: {}

# A parent chart shares these with the chart zke.
global:
  # Has priority over image.registry.
  imageRegistry: ""
  imagePullSecrets: []

image:
  # Replaces ghcr.io in the default repository, or precedes a repository that names no registry.
  registry: ""
  # Without a tag or a digest.
  repository: ghcr.io/zkensemble/zke-operator
  # The chart's appVersion when empty.
  tag: ""
  # For example sha256:…. If it is set, the tag is ignored.
  digest: ""
  pullPolicy: IfNotPresent
# Also the default of new ensembles, which need a Secret of the same name in their own namespace.
imagePullSecrets: []
# The default repository of new ensembles. Empty: zkd, beside the operator's repository. Existing ensembles keep theirs.
serverRepository: ""

# Namespaces in which the operator runs ZkEnsembles. Empty: all namespaces. Otherwise, its rights are limited to these.
watchNamespaces: []

# How many ensembles may restart healthy members at the same time. 0: no limit.
maxConcurrentUpdates: 0

crds:
  # Install and upgrade the CRDs with this chart. They are kept on uninstall: deleting them deletes every ensemble.
  enabled: true

pravega:
  # Also serve the ZookeeperCluster objects of pravega's operator, which Solr's operator creates: see docs/tasks/pravega.md.
  enabled: false

rbac:
  # Add the custom resources to Kubernetes' roles: view reads all, edit also writes ZkEnsembles, and admin writes all.
  # A release with watchNamespaces and without CRDs leaves this to the release that has the CRDs.
  aggregate: true
  # Let the operator check that a new pod would be admitted before it stops a member. A dry run needs the right to create pods.
  checkPods: true

# If the API server needs more than two seconds for a call, raise durationSeconds and renewDeadlineSeconds.
lease:
  durationSeconds: 15
  renewDeadlineSeconds: 10
  retryPeriodSeconds: 2

log:
  # A tracing filter: error, warn, info, debug, or per module.
  level: info
  # json or text
  format: json

# The policy of the operator's own pods. That of members is spec.networkPolicy of their ZkEnsemble.
networkPolicy:
  enabled: true
  # Who may read the metrics, written like `from` in a NetworkPolicy. Empty: everybody, unless Helm finds a default-deny
  # policy in the namespace.
  metricsFrom: []

serviceAccount:
  # false: use an existing account.
  create: true
  # The name of the Deployment when empty.
  name: ""
  annotations: {}

# The memory grows with the number of ensembles and ZkBackups. The limit is meant for 300 ensembles with 30 backups each.
resources:
  requests:
    cpu: 20m
    memory: 48Mi
  limits:
    memory: 512Mi

# Added to the security context of the pod. Without runAsUser, the user is 10001, or the one that OpenShift chooses.
podSecurityContext: {}
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
# A constraint without a labelSelector counts the pods of this release.
topologySpreadConstraints: []
priorityClassName: ""

# Needs the Prometheus operator's CRDs.
serviceMonitor:
  enabled: false
  labels: {}
  interval: 30s

# Alerts for all ensembles. They need serviceMonitor, and spec.monitoring.podMonitor in each ZkEnsemble.
prometheusRule:
  enabled: false
  labels: {}
  # Changes of single alerts, for example {ZkeMemberDown: {for: 30m}, ZkeBackupTooOld: {enabled: false}}.
  alerts: {}

# A ConfigMap with the dashboard, for the sidecar of Grafana's chart.
dashboard:
  enabled: false
  # The namespace of the release when empty.
  namespace: ""
  labels:
    grafana_dashboard: "1"
