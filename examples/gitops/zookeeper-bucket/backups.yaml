# The backups survive the namespace and the cluster. Give each cluster its own prefix, here and in ensemble.yaml.
# The Secrets bucket-keys and backup-key are not in Git: see docs/tasks/buckets.md.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata:
  name: nightly
spec:
  ensembleRef: {name: main}
  schedule: "0 3 * * *"
  immediate: true
  retention: {keepLast: 14}
  verify: {interval: 24h}
  template:
    destination:
      s3:
        bucket: zk-backups
        prefix: production
        region: eu-central-1
        credentialsSecretRef: {name: bucket-keys}
      encryption:
        secretRef: {name: backup-key}
