# Tells Kustomize which fields name other objects, so that they follow namePrefix, nameSuffix and generated names.
# Copy this file beside your kustomization.yaml, and add:
#
#   configurations: [kustomize-config.yaml]
nameReference:
- kind: ZkEnsemble
  fieldSpecs:
  - {kind: ZkBackup, path: spec/ensembleRef/name}
  - {kind: ZkBackupSchedule, path: spec/ensembleRef/name}
  - {kind: ZkRecovery, path: spec/ensembleRef/name}
  - {kind: ZkRestore, path: spec/ensembleRef/name}
  - {kind: ZkUser, path: spec/ensembleRef/name}
- kind: ZkBackup
  fieldSpecs:
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/backupRef/name}
  - {kind: ZkRestore, path: spec/backupRef/name}
- kind: Secret
  fieldSpecs:
  - {kind: ZkBackup, path: spec/destination/azure/caSecretRef/name}
  - {kind: ZkBackup, path: spec/destination/gcs/caSecretRef/name}
  - {kind: ZkBackup, path: spec/destination/azure/credentialsSecretRef/name}
  - {kind: ZkBackup, path: spec/destination/gcs/credentialsSecretRef/name}
  - {kind: ZkBackup, path: spec/destination/encryption/secretRef/name}
  - {kind: ZkBackup, path: spec/destination/s3/caSecretRef/name}
  - {kind: ZkBackup, path: spec/destination/s3/credentialsSecretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/azure/caSecretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/gcs/caSecretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/azure/credentialsSecretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/gcs/credentialsSecretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/encryption/secretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/s3/caSecretRef/name}
  - {kind: ZkBackupSchedule, path: spec/template/destination/s3/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/auth/superDigestSecretRef/name}
  - {kind: ZkEnsemble, path: spec/auth/usersSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/azure/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/gcs/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/azure/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/gcs/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/encryption/secretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/s3/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/s3/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/image/pullSecrets/name}
  - {kind: ZkEnsemble, path: spec/tls/client/clientCASecretRef/name}
  - {kind: ZkEnsemble, path: spec/tls/client/secretRef/name}
  - {kind: ZkEnsemble, path: spec/tls/internal/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/azure/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/gcs/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/azure/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/gcs/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/azure/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/gcs/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/azure/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/gcs/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/encryption/secretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/encryption/secretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/s3/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/s3/caSecretRef/name}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/s3/credentialsSecretRef/name}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/s3/credentialsSecretRef/name}
  - {kind: ZkRestore, path: spec/azure/caSecretRef/name}
  - {kind: ZkRestore, path: spec/gcs/caSecretRef/name}
  - {kind: ZkRestore, path: spec/azure/credentialsSecretRef/name}
  - {kind: ZkRestore, path: spec/gcs/credentialsSecretRef/name}
  - {kind: ZkRestore, path: spec/encryption/secretRef/name}
  - {kind: ZkRestore, path: spec/s3/caSecretRef/name}
  - {kind: ZkRestore, path: spec/s3/credentialsSecretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/azure/caSecretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/gcs/caSecretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/azure/credentialsSecretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/gcs/credentialsSecretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/encryption/secretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/s3/caSecretRef/name}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/s3/credentialsSecretRef/name}
  - {kind: ZkUser, path: spec/passwordSecretRef/name}
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/volumes/secret/secretName}
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/containers/env/valueFrom/secretKeyRef/name}
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/containers/envFrom/secretRef/name}
- kind: PersistentVolumeClaim
  fieldSpecs:
  - {kind: ZkBackup, path: spec/destination/persistentVolumeClaim/claimName}
  - {kind: ZkBackupSchedule, path: spec/template/destination/persistentVolumeClaim/claimName}
  - {kind: ZkEnsemble, path: spec/bootstrap/import/persistentVolumeClaims/claimName}
  - {kind: ZkEnsemble, path: spec/bootstrap/import/persistentVolumeClaims/logClaimName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/persistentVolumeClaim/claimName}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/persistentVolumeClaim/claimName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/persistentVolumeClaim/claimName}
  - {kind: ZkRestore, path: spec/persistentVolumeClaim/claimName}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/persistentVolumeClaim/claimName}
- kind: ServiceAccount
  fieldSpecs:
  - {kind: ZkBackup, path: spec/destination/azure/serviceAccountName}
  - {kind: ZkBackup, path: spec/destination/gcs/serviceAccountName}
  - {kind: ZkBackup, path: spec/destination/s3/serviceAccountName}
  - {kind: ZkBackupSchedule, path: spec/template/destination/azure/serviceAccountName}
  - {kind: ZkBackupSchedule, path: spec/template/destination/gcs/serviceAccountName}
  - {kind: ZkBackupSchedule, path: spec/template/destination/s3/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/azure/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/gcs/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/s3/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/azure/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/gcs/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/azure/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/gcs/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/updatePolicy/snapshotDestination/s3/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/bootstrap/restore/latest/destination/s3/serviceAccountName}
  - {kind: ZkRestore, path: spec/azure/serviceAccountName}
  - {kind: ZkRestore, path: spec/gcs/serviceAccountName}
  - {kind: ZkRestore, path: spec/s3/serviceAccountName}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/azure/serviceAccountName}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/gcs/serviceAccountName}
  - {kind: ZkRestore, path: spec/safetyBackup/destination/s3/serviceAccountName}
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/serviceAccountName}
- kind: Issuer
  fieldSpecs:
  - {kind: ZkEnsemble, path: spec/tls/client/certManager/issuerRef/name}
- kind: ClusterIssuer
  fieldSpecs:
  - {kind: ZkEnsemble, path: spec/tls/client/certManager/issuerRef/name}
- kind: StorageClass
  fieldSpecs:
  - {kind: ZkEnsemble, path: spec/storage/storageClassName}
- kind: PriorityClass
  fieldSpecs:
  - {kind: ZkEnsemble, path: spec/scheduling/priorityClassName}
- kind: ConfigMap
  fieldSpecs:
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/volumes/configMap/name}
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/containers/env/valueFrom/configMapKeyRef/name}
  - {kind: ZkEnsemble, path: spec/podTemplate/spec/containers/envFrom/configMapRef/name}
