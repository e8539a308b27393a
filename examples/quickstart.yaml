# Three replicated servers in the current namespace, each with its own volume.
#
#   kubectl apply -f examples/quickstart.yaml
#   kubectl wait --for=condition=Ready zke/quickstart
#
# Clients in the cluster connect to quickstart-client:2181, or read the address from ZOOKEEPER in the ConfigMap
# quickstart-discovery.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: quickstart
spec:
  replicas: 3
  storage:
    size: 4Gi
