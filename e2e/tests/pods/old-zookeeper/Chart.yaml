apiVersion: v2
name: zookeeper
description: Apache ZooKeeper for tests, with the names, the volumes and the immutable fields of Bitnami's chart
version: 1.0.0
