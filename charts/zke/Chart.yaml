apiVersion: v2
name: zke
description: One ensemble that speaks Apache ZooKeeper's client protocol, with the values of Bitnami's ZooKeeper chart
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.30.0-0"
home: https://github.com/zkensemble/zkensemble
sources:
  - https://github.com/zkensemble/zkensemble
keywords: [zookeeper, coordination]
annotations:
  artifacthub.io/category: database
  artifacthub.io/license: Apache-2.0
  artifacthub.io/links: |
    - {name: changelog, url: "https://github.com/zkensemble/zkensemble/blob/main/CHANGELOG.md"}
    - {name: support, url: "https://github.com/zkensemble/zkensemble/issues"}
