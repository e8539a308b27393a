# One backup of the ensemble quickstart, and the volume claim in which it is stored.
#
#   kubectl apply -f examples/backup.yaml
#   kubectl wait --for=condition=Ready zkb/first
#   kubectl get zkb
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: zk-backups
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 4Gi
---
apiVersion: zkensemble.dev/v1alpha1
kind: ZkBackup
metadata:
  name: first
spec:
  ensembleRef:
    name: quickstart
  destination:
    persistentVolumeClaim:
      claimName: zk-backups
