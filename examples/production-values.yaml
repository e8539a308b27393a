# The ensemble of production.yaml, as values of the chart zke for the release `shop`. As a subchart, put them below `zookeeper:`.
#
# After a move to the operator, add them only when the ensemble is Ready, and keep the values of the move.
replicaCount: 3
resources:
  requests: {cpu: 500m, memory: 4Gi}
  limits: {memory: 4Gi}
# After a move, keep the size that you have.
persistence:
  size: 4Gi

backup:
  enabled: true
  schedule: "0 */6 * * *"
  keepLast: 28
  log: {enabled: true}
  destination: &destination
    s3:
      bucket: zk-backups
      region: eu-central-1
      credentialsSecretRef: {name: bucket-keys}
    encryption:
      secretRef: {name: backup-key}
  spec:
    retention: {keepWithin: 168h}
    verify: {interval: 24h}

ensemble:
  spec:
    scheduling:
      antiAffinity: Required
      topologySpreadConstraints:
      - {topologyKey: topology.kubernetes.io/zone, maxSkew: 1, minDomains: 3, whenUnsatisfiable: DoNotSchedule}
    # These three refuse clients without TLS, a login or the label. Prepare running applications first.
    tls:
      client: {mode: Required}
    auth:
      requireAuthentication: true
      superDigestSecretRef: {name: shop-zookeeper-admin}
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
    bootstrap:
      restore:
        latest:
          # Change it to Fail after the first backup.
          ifNone: StartEmpty
          destination: *destination

extraDeploy:
- apiVersion: zkensemble.dev/v1alpha1
  kind: ZkUser
  metadata: {name: admin}
  spec:
    ensembleRef: {name: shop-zookeeper}
    authentication: Password
    secretName: shop-zookeeper-admin
- apiVersion: zkensemble.dev/v1alpha1
  kind: ZkUser
  metadata: {name: app}
  spec:
    ensembleRef: {name: shop-zookeeper}
    authentication: Certificate
