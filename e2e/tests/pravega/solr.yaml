# The fields that Solr's operator sets for the SolrCloud `shop`, with pravega's defaults and the empty objects that Go adds.
# The user has made pravega's preferred anti-affinity a required one.
apiVersion: zookeeper.pravega.io/v1beta1
kind: ZookeeperCluster
metadata:
  name: shop-solrcloud-zookeeper
  labels: {solr-cloud: shop, technology: zookeeper}
spec:
  replicas: 3
  image: {repository: pravega/zookeeper, tag: 0.2.15, pullPolicy: IfNotPresent}
  labels: {solr-cloud: shop, technology: zookeeper, app: shop-solrcloud-zookeeper, release: shop-solrcloud-zookeeper}
  ports:
  - {name: client, containerPort: 2181}
  - {name: quorum, containerPort: 2888}
  - {name: leader-election, containerPort: 3888}
  - {name: metrics, containerPort: 7000}
  - {name: admin-server, containerPort: 8080}
  probes:
    readinessProbe: {initialDelaySeconds: 10, periodSeconds: 10, failureThreshold: 3, successThreshold: 1, timeoutSeconds: 10}
    livenessProbe: {initialDelaySeconds: 10, periodSeconds: 10, failureThreshold: 3, successThreshold: 0, timeoutSeconds: 10}
  storageType: persistence
  persistence:
    reclaimPolicy: Delete
    spec:
      accessModes: [ReadWriteOnce]
      resources:
        requests: {storage: 300Mi}
  pod:
    labels: {solr-cloud: shop, technology: zookeeper, app: shop-solrcloud-zookeeper, release: shop-solrcloud-zookeeper}
    affinity:
      podAntiAffinity:
        requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchExpressions: [{key: app, operator: In, values: [shop-solrcloud-zookeeper]}]
    serviceAccountName: default
    terminationGracePeriodSeconds: 30
    resources: {}
    env: [{name: SERVER_JVMFLAGS, value: -Djute.maxbuffer=0x9fffff}]
  config:
    initLimit: 10
    tickTime: 2000
    syncLimit: 2
    maxClientCnxns: 60
    snapCount: 10000
    snapSizeLimitInKb: 4194304
    preAllocSize: 65536
    globalOutstandingLimit: 1000
    commitLogCount: 500
    minSessionTimeout: 4000
    maxSessionTimeout: 40000
    autoPurgeSnapRetainCount: 3
    autoPurgePurgeInterval: 1
  maxUnavailableReplicas: 1
  adminServerService: {}
  clientService: {}
  headlessService: {}
