apiVersion: v1
kind: ServiceAccount
automountServiceAccountToken: false
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
---
apiVersion: v1
kind: ConfigMap
data:
  zoo.cfg: |
    dataDir=/var/lib/zkd
    clientPort=2181
    tickTime=2000
    minSessionTimeout=3000
    jute.maxbuffer=2097152
    admin.serverPort=8080
    zke.mode=managed
    zke.ensemble=retail/shop
    zke.peerPort=2888
    zke.adminPort=2889
    zke.tlsDir=/etc/zkd-tls
    zke.peerAddress={pod}.shop-headless.retail.svc.cluster.local:2888
    dynamicConfigFile=/etc/zkd-live/zoo.cfg
    zke.configHash=3c9a284080a70381
immutable: true
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop-config-3c9a284080a70381
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
---
apiVersion: v1
kind: ConfigMap
data:
  RUST_LOG: info,openraft=error,h2=error,hyper=error,tonic=error,rustls=error
  ensemble.json: "{\"addresses\":{},\"formerIds\":[]}"
  zoo.cfg: |
    maxClientCnxns=60
    4lw.commands.whitelist=ruok,srvr,mntr
    zke.logFilter=info,openraft=error,h2=error,hyper=error,tonic=error,rustls=error
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop-live-config
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
---
apiVersion: v1
kind: ConfigMap
data:
  ZOOKEEPER: >-
    shop-0.shop-headless.retail.svc.cluster.local:2181,shop-1.shop-headless.retail.svc.cluster.local:2181,shop-2.shop-headless.retail.svc.cluster.local:2181
  ZOOKEEPER_CLIENT_PORT: "2181"
  ZOOKEEPER_HOSTS: >-
    shop-0.shop-headless.retail.svc.cluster.local:2181,shop-1.shop-headless.retail.svc.cluster.local:2181,shop-2.shop-headless.retail.svc.cluster.local:2181
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop-discovery
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop-headless
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
spec:
  clusterIP: None
  ports:
  - name: client
    port: 2181
    protocol: TCP
    targetPort: client
  - name: peer
    port: 2888
    protocol: TCP
    targetPort: peer
  - name: admin
    port: 2889
    protocol: TCP
    targetPort: admin
  - name: http
    port: 8080
    protocol: TCP
    targetPort: http
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop-client
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
spec:
  ports:
  - name: client
    port: 2181
    protocol: TCP
    targetPort: client
  selector:
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  type: ClusterIP
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
spec:
  minAvailable: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: zkd
      zkensemble.dev/name: shop
  unhealthyPodEvictionPolicy: AlwaysAllow
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  annotations:
    zkensemble.dev/operator: platform/keeper
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop-members
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/name: zkd
          zkensemble.dev/name: shop
    ports:
    - port: 2888
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: platform
      podSelector:
        matchLabels:
          app.kubernetes.io/name: keeper
    - podSelector:
        matchLabels:
          app.kubernetes.io/managed-by: zke-operator
          zkensemble.dev/ensemble: shop
    ports:
    - port: 2889
      protocol: TCP
  - ports:
    - port: 2181
      protocol: TCP
    - port: 2281
      protocol: TCP
  - ports:
    - port: 8080
      protocol: TCP
    - port: 7000
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/name: zkd
      zkensemble.dev/name: shop
  policyTypes:
  - Ingress
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  annotations:
    zkensemble.dev/claims: "[\"5Gi\",\"fast\",{},{\"team\":\"orders\"}]"
    zkensemble.dev/template: shop-template-bd93a68b62ce5905
  labels:
    app.kubernetes.io/instance: shop
    app.kubernetes.io/managed-by: zke-operator
    app.kubernetes.io/name: zkd
    zkensemble.dev/name: shop
  name: shop
  namespace: retail
  ownerReferences:
  - apiVersion: zkensemble.dev/v1alpha1
    controller: true
    kind: ZkEnsemble
    name: shop
    uid: 11111111-2222-3333-4444-555555555555
spec:
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/name: zkd
      zkensemble.dev/name: shop
  serviceName: shop-headless
  template:
    metadata:
      annotations:
        config.linkerd.io/skip-inbound-ports: 2888,2889
        config.linkerd.io/skip-outbound-ports: 2888,2889
        zkensemble.dev/config-hash: 3c9a284080a70381
      labels:
        app.kubernetes.io/instance: shop
        app.kubernetes.io/managed-by: zke-operator
        app.kubernetes.io/name: zkd
        zkensemble.dev/name: shop
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: zkd
                  zkensemble.dev/name: shop
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - command:
        - zkd
        - --config
        - /etc/zkd/zoo.cfg
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: POD_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: RUST_LOG
          valueFrom:
            configMapKeyRef:
              key: RUST_LOG
              name: shop-live-config
        - name: ZKD_LOG
          value: json
        image: ghcr.io/zkensemble/zkd:9.8.7
        livenessProbe:
          failureThreshold: 3
          httpGet:
            path: /livez
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
        name: zkd
        ports:
        - containerPort: 2181
          name: client
          protocol: TCP
        - containerPort: 2888
          name: peer
          protocol: TCP
        - containerPort: 2889
          name: admin
          protocol: TCP
        - containerPort: 8080
          name: http
          protocol: TCP
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 2
          timeoutSeconds: 2
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 250m
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 300
          httpGet:
            path: /livez
            port: http
          periodSeconds: 2
          timeoutSeconds: 2
        volumeMounts:
        - mountPath: /var/lib/zkd
          name: data
        - mountPath: /etc/zkd
          name: config
          readOnly: true
        - mountPath: /etc/zkd-tls
          name: tls
          readOnly: true
        - mountPath: /etc/zkd-live
          name: live-config
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: shop
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: zkd
            zkensemble.dev/name: shop
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - configMap:
          name: shop-config-3c9a284080a70381
        name: config
      - name: tls
        secret:
          defaultMode: 288
          secretName: shop-peer-tls
      - configMap:
          name: shop-live-config
        name: live-config
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      annotations:
        team: orders
        zkensemble.dev/created-for: fast/5Gi/
      labels:
        app.kubernetes.io/managed-by: zke-operator
        app.kubernetes.io/name: zkd
        zkensemble.dev/name: shop
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 5Gi
      storageClassName: fast
