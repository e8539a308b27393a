apiVersion: v2
name: zke-operator
description: Runs ensembles of replicated servers that speak Apache ZooKeeper's client protocol
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/zkensemble/zkensemble
sources:
  - https://github.com/zkensemble/zkensemble
keywords: [zookeeper, coordination, operator]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/links: |
    - {name: changelog, url: "https://github.com/zkensemble/zkensemble/blob/main/CHANGELOG.md"}
    - {name: support, url: "https://github.com/zkensemble/zkensemble/issues"}
  artifacthub.io/operator: "true"
  artifacthub.io/operatorCapabilities: Deep Insights
  artifacthub.io/crds: |
    - {kind: ZkEnsemble, version: v1alpha1, name: zkensembles.zkensemble.dev, displayName: Ensemble, description: Replicated servers}
    - {kind: ZkUser, version: v1alpha1, name: zkusers.zkensemble.dev, displayName: User, description: Credentials for an application}
    - {kind: ZkBackup, version: v1alpha1, name: zkbackups.zkensemble.dev, displayName: Backup, description: One backup}
    - {kind: ZkBackupSchedule, version: v1alpha1, name: zkbackupschedules.zkensemble.dev, displayName: Schedule, description: Regular backups}
    - {kind: ZkRestore, version: v1alpha1, name: zkrestores.zkensemble.dev, displayName: Restore, description: Restore of a backup in place}
    - {kind: ZkRecovery, version: v1alpha1, name: zkrecoveries.zkensemble.dev, displayName: Recovery, description: Recovery from a lost majority}
  artifacthub.io/crdsExamples: |
    - apiVersion: zkensemble.dev/v1alpha1
      kind: ZkEnsemble
      metadata: {name: quickstart}
      spec: {replicas: 3, storage: {size: 4Gi}}
