apiVersion: batch/v1
kind: Job
metadata:
  annotations:
    zkensemble.dev/ensemble-id: 0000000000000000000000000000000a
    zkensemble.dev/member: shop-2
  labels:
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd-backup
    zkensemble.dev/backup: before-sale
    zkensemble.dev/ensemble: shop
  name: before-sale-backup
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkBackup
    name: before-sale
    uid: 99999999-aaaa-bbbb-cccc-dddddddddddd
spec:
  activeDeadlineSeconds: 555
  backoffLimit: 2
  template:
    metadata:
      labels:
        app.kubernetes.io/managed-by: zke-operator
        app.kubernetes.io/name: zkd-backup
        zkensemble.dev/backup: before-sale
        zkensemble.dev/ensemble: shop
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - zkd
        - backup
        - --member
        - zkensemble://retail/shop/shop-2
        - --address
        - shop-2.shop-headless.retail.svc.cluster.local:2889
        - --tls-dir
        - /etc/zkd-tls
        - --name
        - before-sale-99999999
        - --to
        - /backup/zk/shop
        - --report
        - /dev/termination-log
        env:
        - name: ZKD_BACKUP_ENSEMBLE_ID
          value: 0000000000000000000000000000000a
        - name: ZKD_BACKUP_REUSE
          value: "true"
        - name: ZKD_BACKUP_VOLUME
          value: /backup
        - name: ZKD_BACKUP_OF
          value: retail/shop
        - name: ZKD_BACKUP_PURPOSE
          value: regular
        image: ghcr.io/zkensemble/zkd:9.8.7
        imagePullPolicy: Always
        name: zkd
        resources:
          limits:
            cpu: "1"
            memory: 256Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /backup
          name: backup
        - mountPath: /etc/zkd-tls
          name: tls
          readOnly: true
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        disk: fast
      priorityClassName: high
      restartPolicy: Never
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seLinuxOptions:
          level: s0:c259,c760
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: shop
      tolerations:
      - key: storage
        operator: Exists
      volumes:
      - name: backup
        persistentVolumeClaim:
          claimName: vault
      - name: tls
        secret:
          defaultMode: 288
          secretName: shop-backup-tls
---
apiVersion: batch/v1
kind: Job
metadata:
  labels:
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd-backup
    zkensemble.dev/backup: before-sale
    zkensemble.dev/ensemble: shop
  name: zkb-remove-99999999-aaaa-bbbb-cccc-dddddddddddd
  namespace: retail
spec:
  activeDeadlineSeconds: 1800
  backoffLimit: 2
  template:
    metadata:
      labels:
        app.kubernetes.io/managed-by: zke-operator
        app.kubernetes.io/name: zkd-backup
        zkensemble.dev/backup: before-sale
        zkensemble.dev/ensemble: shop
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - zkd
        - prune
        - --dir
        - /backup/zk/shop
        - --report
        - /dev/termination-log
        - 0000000000000000000000000000000a/before-sale-99999999.zks
        env:
        - name: ZKD_BACKUP_VOLUME
          value: /backup
        image: ghcr.io/zkensemble/zkd:9.8.7
        imagePullPolicy: Always
        name: zkd
        resources:
          limits:
            cpu: "1"
            memory: 256Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /backup
          name: backup
      enableServiceLinks: false
      imagePullSecrets:
      - name: registry
      nodeSelector:
        disk: fast
      priorityClassName: high
      restartPolicy: Never
      securityContext:
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seLinuxOptions:
          level: s0:c259,c760
        seccompProfile:
          type: RuntimeDefault
        supplementalGroups:
        - 10001
      serviceAccountName: shop
      tolerations:
      - key: storage
        operator: Exists
      volumes:
      - name: backup
        persistentVolumeClaim:
          claimName: vault
  ttlSecondsAfterFinished: 3600
---
apiVersion: batch/v1
kind: Job
metadata:
  labels:
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd-backup
    zkensemble.dev/backup: before-sale
    zkensemble.dev/ensemble: shop
  name: zkb-remove-99999999-aaaa-bbbb-cccc-dddddddddddd
  namespace: retail
spec:
  activeDeadlineSeconds: 1800
  backoffLimit: 2
  template:
    metadata:
      labels:
        app.kubernetes.io/managed-by: zke-operator
        app.kubernetes.io/name: zkd-backup
        zkensemble.dev/backup: before-sale
        zkensemble.dev/ensemble: shop
    spec:
      automountServiceAccountToken: false
      containers:
      - command:
        - zkd
        - prune
        - --dir
        - /backup/zk/shop
        - --report
        - /dev/termination-log
        - 0000000000000000000000000000000a/before-sale-99999999.zks
        env:
        - name: ZKD_BACKUP_VOLUME
          value: /backup
        image: ghcr.io/zkensemble/zkd:9.8.7
        name: zkd
        resources:
          limits:
            cpu: "1"
            memory: 256Mi
          requests:
            cpu: 50m
            memory: 64Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePath: /dev/termination-log
        terminationMessagePolicy: FallbackToLogsOnError
        volumeMounts:
        - mountPath: /backup
          name: backup
      enableServiceLinks: false
      restartPolicy: Never
      securityContext:
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seLinuxOptions:
          level: s0:c259,c760
        seccompProfile:
          type: RuntimeDefault
        supplementalGroups:
        - 10001
      volumes:
      - name: backup
        persistentVolumeClaim:
          claimName: vault
  ttlSecondsAfterFinished: 3600
