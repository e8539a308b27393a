# These values have the names of Bitnami's ZooKeeper chart, except for `ensemble` and `backup`. Other values cause a warning.

ensemble:
  # If false, the chart runs a plain StatefulSet, and needs no CRD and only the rights of a namespace. TLS, users,
  # scheduled backups and another number of members then cannot be set. Choose before the first install: see
  # docs/tasks/subchart.md.
  useOperator: true
  # Name of the ZkEnsemble, of its pods and of its claims. The full name when empty.
  name: ""
  # Any fields of a ZkEnsemble's spec. They have priority over all other values. A list replaces the whole list.
  spec: {}

backup:
  enabled: false
  # A cron expression, in UTC. The first backup is made at once.
  schedule: "0 3 * * *"
  keepLast: 7
  # The destination of a ZkBackup, such as {s3: {bucket: backups}}. Without one, the chart creates the claim below.
  destination: {}
  # Also archives the log, so that any moment can be restored. The destination must be a bucket with encryption.
  log:
    enabled: false
  # The claim FULLNAME-backups. It is kept when the release is uninstalled.
  persistence:
    size: 8Gi
    storageClass: ""
  # Any fields of a ZkBackupSchedule's spec, such as timeZone and verify. They have priority.
  spec: {}

# The full name is RELEASE-zookeeper, or RELEASE if it contains "zookeeper". The Services have this name.
nameOverride: ""
fullnameOverride: ""
namespaceOverride: ""
clusterDomain: cluster.local
commonLabels: {}
commonAnnotations: {}
extraDeploy: []

global:
  imageRegistry: ""
  imagePullSecrets: []
  storageClass: ""
  defaultStorageClass: ""
  compatibility:
    openshift:
      # Ignore the user and group ids below: auto (on OpenShift), force or disabled.
      adaptSecurityContext: auto

# An image or a tag of ZooKeeper is ignored, and so is the tag latest.
image:
  # Without a registry, the default repository is the one from the operator's chart.
  registry: ""
  repository: zkensemble/zkd
  # The chart's appVersion when empty.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# 1, 3, 5 or 7. Use 3 or more in production. 0 removes all pods and keeps the data.
# Under Argo CD, 0 also sets the number of members to 1: set ensemble.spec.hibernate to true instead.
# 1 when not set. `helm upgrade` then refuses to shrink a larger ensemble.
# A parent chart that builds the addresses of the members from this value must set it.
replicaCount: null

# Under the operator, a change of these three restarts no member.
logLevel: INFO
maxClientCnxns: 60
fourlwCommandsWhitelist: srvr, mntr, ruok
# In milliseconds, or with a unit.
tickTime: 2000
maxSessionTimeout: 40000
# In ticks: the longest stall during which a member keeps its clients.
syncLimit: 5
# With 0, the interval between snapshots grows with the tree.
snapCount: 0
# Lines of zoo.cfg, and -D options. files/bitnami.yaml lists the keys that are taken from them.
configuration: ""
jvmFlags: ""

auth:
  client:
    # SASL DIGEST-MD5.
    enabled: false
    # Separated by commas. Other clients are refused. Without serverPasswords, each user keeps its password, and a new
    # user gets a random one.
    serverUsers: ""
    serverPasswords: ""
    # The only user if serverUsers is empty. Clients without a password can then still connect, unless you set
    # ensemble.spec.auth.requireAuthentication.
    clientUser: ""
    # The password of clientUser. The members use serverPasswords instead if both lists are set.
    clientPassword: ""
    # A Secret with the key server-password, or client-password without serverUsers. The members follow its changes.
    existingSecret: ""

tls:
  client:
    enabled: false
    # Whether clients show a certificate: none, want or need. As with want, none refuses a certificate of an unknown CA.
    auth: none
    # A Secret with tls.crt, tls.key and ca.crt. When empty, the operator creates the certificate.
    existingSecret: ""

persistence:
  # If false, the claims are deleted with the release.
  enabled: true
  # The size limits the tree: 8Gi allows 2.8 GiB. The tree is held in memory, so set resources.limits.memory too.
  # See "Memory" in docs/reference/sizing.md.
  size: 8Gi
  # "-" for prepared volumes without a class. A new ensemble ignores "-" if enabled is false.
  storageClass: ""
  selector: {}
  labels: {}
  annotations: {}

service:
  type: ClusterIP
  ports: {client: 2181, tls: 3181}
  nodePorts: {client: "", tls: ""}
  # Accept only TLS.
  disableBaseClientPort: false
  annotations: {}
  clusterIP: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  externalTrafficPolicy: ""
  sessionAffinity: ""
  sessionAffinityConfig: {}
  extraPorts: []
  headless:
    servicenameOverride: ""

networkPolicy:
  enabled: true
  # If false, clients need the label FULLNAME-client=true, or the labels below.
  allowExternal: true
  ingressNSMatchLabels: {}
  ingressNSPodMatchLabels: {}

metrics:
  # The Service FULLNAME-metrics.
  enabled: false
  service:
    type: ClusterIP
    port: 9141
    annotations: {prometheus.io/scrape: "true", prometheus.io/path: /metrics}
  # Creates a PodMonitor.
  serviceMonitor:
    enabled: false
    interval: ""
    additionalLabels: {}

pdb:
  create: true
serviceAccount:
  create: true
  # When empty, the ensemble gets its own. Change it in an upgrade of its own: Helm deletes the earlier account, so the
  # operator cannot roll back a failed update.
  name: ""

resources: {}
podLabels: {}
podAnnotations: {}
podSecurityContext: {}
containerSecurityContext: {}
automountServiceAccountToken: false
extraEnvVars: []
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
extraVolumes: []
extraVolumeMounts: []
sidecars: []
initContainers: []
hostAliases: []
dnsPolicy: ""
dnsConfig: {}

# soft or hard. The presets are ignored if affinity is set.
podAntiAffinityPreset: soft
nodeAffinityPreset: {type: "", key: "", values: []}
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
schedulerName: ""

test:
  # Labels with which the pod of `helm test` passes your network policies.
  podLabels: {}
