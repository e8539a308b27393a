# These values have the names of Bitnami's ZooKeeper chart, except for `ensemble` and `backup`. Other values cause a warning.
# The switches for logins, TLS and the NetworkPolicy are null, so that `helm upgrade` can tell an omission from a wish. It refuses
# to remove a protection unless the values say so.

ensemble:
  # If true, the chart runs a StatefulSet with the immutable fields of Bitnami's chart, and no operator. It then needs no CRD,
  # and only the rights of a namespace. Choose before the first install: see docs/tasks/subchart.md.
  # An upgrade from Bitnami's chart then continues with its data: see docs/tasks/swap.md.
  dropIn: false
  # Keep false for a release that was installed with false. Its StatefulSet has other immutable fields than with dropIn.
  useOperator: true
  # Hands a release with Helm only over to the operator, while applications keep running: first set check, and then move.
  # Keep move and the two values above afterwards. See docs/tasks/chart-operations.md.
  moveToOperator: ""
  # With Helm only: the number of members with a vote, as the first step of a shrink. replicaCount when not set.
  voters: null
  # With Helm only: allows logins for several members although networkPolicy.enabled is false. Below apply level 9, port 2888 has no login.
  allowOpenMemberPort: false
  # Name of the ZkEnsemble, of its pods and of its claims. The full name when empty.
  name: ""
  # Any fields of a ZkEnsemble's spec. They have priority over all other values. A list replaces the whole list.
  spec: {}

# Needs the operator. Without it, use `zke backup`.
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
      # Ignore the user and group ids below: auto (on OpenShift), force or disabled. `helm template` needs force there.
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
# With the operator under Argo CD, 0 also sets the number of members to 1: set ensemble.spec.hibernate to true instead.
# 1 when not set. `helm upgrade` then refuses to shrink a larger ensemble.
# A parent chart that builds the addresses of the members from this value must set it.
replicaCount: null

# With the operator, a change of these three restarts no member.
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
    # SASL DIGEST-MD5. false when not set.
    enabled: null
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
    # false when not set.
    enabled: null
    # Whether clients show a certificate: none (when not set), want or need. With the operator, none also refuses a certificate of an unknown CA.
    auth: null
    # A Secret with tls.crt, tls.key and ca.crt. When empty, the operator creates the certificate.
    existingSecret: ""
    # With Helm only and without existingSecret: Helm creates the Secret FULLNAME-client-crt.
    autoGenerated: false
    # With Helm only, existingSecret may have zookeeper.keystore.jks and zookeeper.truststore.jks instead. Their
    # passwords are keystore-password and truststore-password in this Secret, or the two values below.
    passwordsSecretName: ""
    keystorePassword: ""
    truststorePassword: ""

# With dropIn: any path gives the log a claim of its own, of persistence.dataLogDir.size.
dataLogDir: ""
persistence:
  # If false, the claims are deleted with the release. With dropIn, the members use emptyDir volumes instead.
  enabled: true
  # With dropIn and one member: a claim that exists.
  existingClaim: ""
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
  # Accept only TLS. false when not set.
  disableBaseClientPort: null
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
  # If false, clients need the label FULLNAME-client=true, or the labels below. When not set, everybody may connect, unless
  # your own policies select the members. See "NetworkPolicies" in docs/tasks/subchart.md.
  allowExternal: null
  # With Helm only: true allows all outgoing connections, and false only those to the members, to DNS, and extraEgress.
  allowExternalEgress: null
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
  # Creates the account with the name below, unless it is default, or exists outside the release.
  create: true
  # When empty, the ensemble gets its own. After a swap, Helm keeps that of the pods instead.
  # Change it in an upgrade of its own: Helm deletes the earlier account, so the operator cannot roll back a failed update.
  name: ""
  # For Helm only.
  annotations: {}

resources: {}
# With dropIn, if resources is empty: none, nano, micro, small, medium, large, xlarge or 2xlarge.
# After a swap, Helm keeps each request and limit that the values do not set, unless this is none.
resourcesPreset: ""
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
