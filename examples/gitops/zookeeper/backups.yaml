# Never pruned, because it holds the backups. They do not survive the deletion of the namespace, or the loss of the
# cluster: for that, use the folder zookeeper-bucket instead.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    kustomize.toolkit.fluxcd.io/prune: disabled
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 8Gi}
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackupSchedule
metadata:
  name: nightly
spec:
  ensembleRef: {name: main}
  schedule: "0 3 * * *"
  # Most claims are pending until the first backup, and the sync waits for them.
  immediate: true
  retention: {keepLast: 14}
  template:
    destination:
      persistentVolumeClaim: {claimName: backups}
