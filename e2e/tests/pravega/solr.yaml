# The fields that Solr's operator sets for the SolrCloud `shop`, with the empty objects that Go adds.
apiVersion: zookeeper.pravega.io/v1beta1
kind: ZookeeperCluster
metadata:
  name: shop-solrcloud-zookeeper
  labels: {solr-cloud: shop, technology: zookeeper}
spec:
  replicas: 3
  image: {repository: pravega/zookeeper, pullPolicy: IfNotPresent}
  labels: {solr-cloud: shop, technology: zookeeper}
  ports:
  - {name: client, containerPort: 2181}
  - {name: quorum, containerPort: 2888}
  - {name: leader-election, containerPort: 3888}
  storageType: persistence
  persistence:
    reclaimPolicy: Delete
    spec:
      resources:
        requests: {storage: 300Mi}
  pod:
    labels: {solr-cloud: shop, technology: zookeeper}
    resources: {}
    env: [{name: SERVER_JVMFLAGS, value: -Djute.maxbuffer=0x9fffff}]
  config: {initLimit: 10, tickTime: 2000, syncLimit: 2, maxClientCnxns: 60, snapCount: 10000, snapSizeLimitInKb: 4194304, preAllocSize: 65536}
  maxUnavailableReplicas: 1
  adminServerService: {}
  clientService: {}
  headlessService: {}
