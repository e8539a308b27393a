zookeeper:
  enabled: true
  replicaCount: 3
  heapSize: 1024
  minServerId: 1
  image: {registry: docker.io, repository: shop/zookeeper, tag: 3.7.1}
  fourlwCommandsWhitelist: srvr,mntr,conf,ruok
  service: {port: 2181}
  persistence: {size: 1Gi}
  podAnnotations: {shop.example/scrape: "true", shop.example/port: "9141"}
  ensemble: {dropIn: true}
