# An ensemble that survives the loss of a zone, with TLS, logins, verified backups in a bucket, and monitoring.
#
# It needs nodes in three zones, the Prometheus operator, and the bucket with its Secrets: see docs/tasks/buckets.md.
# After the loss of the cluster, this file brings the data back: see docs/tasks/restore-new.md#start-from-the-latest-backup.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: main
spec:
  replicas: 3
  # By default, both rules are only preferences, for which an autoscaler adds no node.
  scheduling:
    antiAffinity: Required
    topologySpreadConstraints:
    - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, minDomains: 3, whenUnsatisfiable: DoNotSchedule}
  # The volume and the memory limit both bound the tree: see docs/reference/sizing.md.
  storage:
    size: 4Gi
  resources:
    requests: {cpu: 500m, memory: 4Gi}
    limits: {memory: 4Gi}
  tls:
    client:
      mode: Required
  auth:
    requireAuthentication: true
    superDigestSecretRef: {name: main-admin}
  networkPolicy:
    clientFrom:
    - podSelector:
        matchLabels: {zookeeper-client: "true"}
    metricsFrom:
    - namespaceSelector:
        matchLabels: {kubernetes.io/metadata.name: monitoring}
  monitoring:
    podMonitor: {enabled: true}
  updatePolicy:
    snapshotBefore: VersionChange
  # Without volumes, the ensemble starts from its latest backup and the archived log. Keep this destination equal to
  # that of the schedule.
  bootstrap:
    restore:
      latest:
        # For the first start only. After the first backup, change it to Fail: otherwise a rebuild that finds no
        # backup, for example because of a wrong bucket, starts with an empty tree.
        ifNone: StartEmpty
        destination:
          s3:
            bucket: zk-backups
            region: eu-central-1
            credentialsSecretRef: {name: bucket-keys}
          encryption:
            secretRef: {name: backup-key}
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkUser
metadata:
  name: admin
spec:
  ensembleRef: {name: main}
  authentication: Password
  secretName: main-admin
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkUser
metadata:
  name: app
spec:
  ensembleRef: {name: main}
  authentication: Certificate
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata:
  name: main
spec:
  ensembleRef: {name: main}
  schedule: "0 */6 * * *"
  immediate: true
  retention: {keepLast: 28, keepWithin: 168h}
  # Archives each write between the backups: see docs/tasks/restore.md#archive-the-log.
  log: {}
  verify: {interval: 24h}
  template:
    destination:
      s3:
        bucket: zk-backups
        region: eu-central-1
        credentialsSecretRef: {name: bucket-keys}
      encryption:
        secretRef: {name: backup-key}
