# Apply this file once. It syncs this folder.
apiVersion: source.toolkit.fluxcd.io/v1
kind: GitRepository
metadata:
  name: zke
  namespace: flux-system
spec:
  url: https://git.example.com/platform.git
  ref: {branch: main}
  interval: 1m
---
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: zke-root
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: zke}
  path: flux
  interval: 10m
  retryInterval: 1m
  prune: true
  healthChecks:
  - {apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, name: zke-operator, namespace: flux-system}
