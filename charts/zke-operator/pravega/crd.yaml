# For clusters without the CRD of pravega's operator. It keeps all fields, because Solr's operator would write a dropped one forever.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: zookeeperclusters.zookeeper.pravega.io
  annotations: {helm.sh/resource-policy: keep}
spec:
  group: zookeeper.pravega.io
  names: {kind: ZookeeperCluster, plural: zookeeperclusters, shortNames: [zk]}
  scope: Namespaced
  versions:
  - name: v1beta1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Replicas, type: integer, jsonPath: .status.replicas}
    - {name: Ready, type: integer, jsonPath: .status.readyReplicas}
    - {name: Error, type: string, jsonPath: ".status.conditions[?(@.type=='Error')].reason"}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    schema:
      openAPIV3Schema:
        description: A request for a ZkEnsemble of this name. The condition FieldsIgnored lists what has no effect.
        type: object
        properties:
          spec:
            type: object
            x-kubernetes-preserve-unknown-fields: true
            properties:
              replicas: {type: integer, format: int32, minimum: 0, description: "Number of members, 3 by default."}
              storageType: {type: string, description: "persistence or ephemeral. Both get volume claims."}
              labels: {type: object, additionalProperties: {type: string}}
              ports: {type: array, items: {type: object, x-kubernetes-preserve-unknown-fields: true}}
              pod: {type: object, x-kubernetes-preserve-unknown-fields: true}
              config: {type: object, x-kubernetes-preserve-unknown-fields: true}
              persistence:
                type: object
                x-kubernetes-preserve-unknown-fields: true
                properties:
                  reclaimPolicy: {type: string, enum: [Retain, Delete]}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
