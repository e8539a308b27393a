# Pruning this object keeps the volumes. For placement and resources, see examples/production.yaml.
apiVersion: zkensemble.dev/v1alpha1
kind: ZkEnsemble
metadata:
  name: main
spec:
  replicas: 3
  version: 0.7.0
  storage: {size: 4Gi}
  tls:
    client: {mode: Required}
  auth: {requireAuthentication: true}
