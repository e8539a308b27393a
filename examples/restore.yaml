# A new ensemble with the data of the ZkBackup "first" of examples/backup.yaml. It must be in the same namespace.
#
#   kubectl apply -f examples/restore.yaml
#   kubectl wait --for=condition=Ready zke/restored
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: restored
spec:
  replicas: 3
  storage:
    size: 4Gi
  bootstrap:
    restore:
      backupRef:
        name: first
