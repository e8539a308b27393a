# Pruning this object keeps the volumes. For placement and resources, see examples/production.yaml.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: main
spec:
  replicas: 3
  version: 0.7.0
  storage: {size: 4Gi}
  tls:
    client: {mode: Required}
  auth: {requireAuthentication: true}
  # Without volumes, the ensemble starts from its latest backup. Keep this destination equal to that of the schedule.
  bootstrap:
    restore:
      latest:
        # For the first start only. After the first backup, change it to Fail: otherwise a rebuild that finds no
        # backup, for example because of a wrong bucket, starts with an empty tree.
        ifNone: StartEmpty
        destination:
          s3:
            bucket: zk-backups
            prefix: production
            region: eu-central-1
            credentialsSecretRef: {name: bucket-keys}
          encryption:
            secretRef: {name: backup-key}
