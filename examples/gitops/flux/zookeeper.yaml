apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: zookeeper
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: zke}
  path: zookeeper
  interval: 10m
  retryInterval: 1m
  prune: true
  targetNamespace: zookeeper
  dependsOn: [{name: zke-root}]
  wait: true
  # Longer than the ensemble's progressDeadlineSeconds.
  timeout: 15m
