# A pod from which files on the claim of examples/backup.yaml can be copied. See docs/tasks/restore.md#look-into-a-backup.
apiVersion: v1
kind: Pod
metadata:
  name: backup-reader
spec:
  restartPolicy: Never
  terminationGracePeriodSeconds: 1
  securityContext:
    # The status.jobUser of the ZkBackup.
    runAsUser: 10001
    runAsGroup: 10001
    runAsNonRoot: true
    seccompProfile: {type: RuntimeDefault}
  containers:
  - name: reader
    image: busybox:1.37
    command: [sleep, "3600"]
    securityContext:
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
    volumeMounts:
    - {name: backup, mountPath: /backup, readOnly: true}
  volumes:
  - name: backup
    # Only the mount is read-only. With SELinux, a read-only volume keeps its writer's label, and cannot be read.
    persistentVolumeClaim: {claimName: zk-backups}
