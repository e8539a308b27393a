apiVersion: v2
name: shop
description: A parent chart for tests, with the habits of charts that were written for Bitnami's ZooKeeper chart
version: 1.0.0
dependencies:
- {name: zke, alias: zookeeper, version: ">=0.0.0-0", condition: zookeeper.enabled}
